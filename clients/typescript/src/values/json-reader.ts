// Reads the JSON that other programs have stored: payloads, headers, results and progress.

import type { Warnings } from "../common/log.js";
import { bigIntegersOf } from "./decode.js";

/** Producers choose the names in a path. */
const MAX_PATH_LENGTH = 200;

const BECAME_STRING = "so it has become a string";
const IS_ROUNDED =
  "so it may be rounded. With queen.use_defaults('0.5'), it arrives as a string. " +
  "A handler also finds all digits of its payload in `context.payloadText`";

export class JsonReader {
  constructor(
    private readonly defaults: { readonly bigIntegersAsStrings?: boolean },
    private readonly warnings?: Warnings,
  ) {}

  /** `name` begins the paths in warnings. */
  parse(json: string, name?: string): unknown {
    const value = JSON.parse(json);
    const prepared = this.prepare(json, name);
    return prepared === json ? value : JSON.parse(prepared);
  }

  /** Returns the text to give to `JSON.parse`, and warns of the integers that are too large for it. */
  prepare(json: string, name?: string): string {
    const { bigIntegersAsStrings } = this.defaults;
    let quoted = "";
    let end = 0;
    for (const { text, start, path } of bigIntegersOf(json)) {
      const place = (name ? [name, ...path] : path).join(".").slice(0, MAX_PATH_LENGTH);
      const effect = bigIntegersAsStrings ? BECAME_STRING : IS_ROUNDED;
      const warning = `the integer at \`${place}\` is too large for a number, ${effect}`;
      // The elements of an array share one warning.
      this.warnings?.once(warning, warning.replace(/\.\d+/g, ".*"));
      quoted += `${json.slice(end, start)}"${text}"`;
      end = start + text.length;
    }
    return bigIntegersAsStrings ? quoted + json.slice(end) : json;
  }
}
