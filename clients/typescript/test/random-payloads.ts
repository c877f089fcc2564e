// Random schemas and payloads. Each sample says what its function must get, without asking Zod or the library.

import { z } from "zod";

export interface Sample {
  readonly given: unknown;
  readonly meant: unknown;
  /** Whether a part of it cannot arrive as it is meant. Only such a payload may be refused. */
  readonly isMisfit: boolean;
}

export interface Shape {
  readonly schema: z.ZodType;
  sample(): Sample;
}

const same = (given: unknown, isMisfit = false): Sample => ({ given, meant: given, isMisfit });

const NAMES = ["a", "b", "order", "cents", "", "é", "0", "length", "toString", "a.b"];
const TEXTS = ["", "a", " salt & pepper ", "€😀", '"\\\n', "null", "9007199254740993", "\u2028"];
const NUMBERS = [
  0,
  1,
  -1,
  500,
  0.1,
  -2.5e-7,
  5e-324,
  Number.MAX_SAFE_INTEGER,
  2.5e18,
  1e21,
  2 ** 80,
  -Number.MAX_VALUE,
];

class Money {
  #cents = 500;
  get cents(): number {
    return this.#cents;
  }
}

const WITHOUT_JSON: (() => unknown)[] = [
  () => new Date(0),
  () => new Map([[1, 2]]),
  () => new Set([1]),
  () => 5n,
  () => Number.NaN,
  () => -Infinity,
  () => 2 ** 53 + 2,
  () => 1_767_225_600_123_000_000,
  () => [undefined],
  () => Array(2),
  () => Object.assign([1], { total: 9 }),
  () => Object.defineProperty([1], "toJSON", { value: () => "one" }),
  () => ({ toJSON: () => 1 }),
  () => Uint8Array.of(1),
  () => new Money(),
  () => /a/,
  () => "\ud83d",
  () => "\0",
];

export class RandomPayloads {
  #state: number;

  constructor(seed: number) {
    this.#state = seed >>> 0;
  }

  below(limit: number): number {
    this.#state = (Math.imul(this.#state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((this.#state / 2 ** 32) * limit);
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.below(choices.length)] as T;
  }

  #isRare(): boolean {
    return this.below(14) === 0;
  }

  #names(from = NAMES): string[] {
    return [...new Set(Array.from({ length: this.below(4) }, () => this.#pick(from)))];
  }

  /** A payload for a job without a schema. */
  untyped(depth: number): Sample {
    if (this.#isRare()) return same(this.#pick(WITHOUT_JSON)(), true);
    switch (this.below(depth > 0 ? 8 : 4)) {
      case 0:
        return same(this.#pick(TEXTS));
      case 1:
        return same(this.#pick(NUMBERS));
      case 2:
        return same(this.#pick([true, false, null]));
      case 3:
        return { given: -0, meant: 0, isMisfit: false };
      case 4:
        return listOf(this.#names().map(() => this.untyped(depth - 1)));
      case 5: {
        const fields = objectOf(this.#names().map((name) => [name, this.untyped(depth - 1)]));
        return { ...fields, given: Object.assign(new (class Dto {})(), fields.given, { missing: undefined }) };
      }
      default:
        return objectOf(this.#names().map((name) => [name, this.untyped(depth - 1)]));
    }
  }

  shape(depth: number): Shape {
    if (depth === 0) return this.#scalar();
    const inner = this.shape(this.below(depth));
    switch (this.below(8)) {
      case 0:
        return { schema: z.array(inner.schema), sample: () => listOf(this.#names().map(() => inner.sample())) };
      case 1:
        return {
          schema: z.record(z.string(), inner.schema),
          sample: () => objectOf(this.#names().map((name) => [name, inner.sample()])),
        };
      case 2:
        return { schema: inner.schema.refine(async () => true), sample: inner.sample };
      case 3:
        return this.#union(inner);
      default:
        return this.#object(depth);
    }
  }

  #scalar(): Shape {
    const typed = (schema: z.ZodType, values: unknown[], mean = (value: never): unknown => value): Shape => ({
      schema,
      sample: () => {
        if (this.#isRare()) return same(this.#pick([...WITHOUT_JSON, () => ({ wrong: 1 })])(), true);
        const given = this.#pick(values);
        return { given, meant: mean(given as never), isMisfit: false };
      },
    });
    const cents = (euros: number) => euros * 100;
    const escaped = (text: string) => text.replaceAll("&", "&amp;");
    return this.#pick<Shape>([
      typed(z.string(), TEXTS),
      typed(z.number(), NUMBERS),
      typed(z.boolean().nullable(), [true, false, null]),
      typed(z.int().transform(cents), [0, 5, 500], cents),
      typed(z.string().transform(escaped), TEXTS, escaped),
      typed(z.string().trim(), TEXTS, (text: string) => text.trim()),
      typed(z.coerce.bigint(), ["9007199254740993", 7], BigInt),
      typed(z.coerce.date(), ["2030-01-02T03:04:05.006Z", 0], (time: string) => new Date(time)),
      { schema: z.unknown(), sample: () => this.untyped(2) },
    ]);
  }

  /** The first branch accepts the values of the second, and strips their `cents`. */
  #union(inner: Shape): Shape {
    const [narrow, wide] = [z.object({ a: inner.schema }), z.object({ a: inner.schema, cents: z.int() })];
    const isNarrowFirst = this.below(2) === 0;
    return {
      schema: z.union(isNarrowFirst ? [narrow, wide] : [wide, narrow]),
      sample: () =>
        objectOf([["a", inner.sample()], ...(this.below(3) ? [] : [["cents", same(500, isNarrowFirst)] as const])]),
    };
  }

  #object(depth: number): Shape {
    const fields = this.#names().map((name) => [name, this.shape(this.below(depth))] as const);
    const members = {
      ...Object.fromEntries(fields.map(([name, { schema }]) => [name, schema])),
      days: z.int().default(7),
    };
    const kind = this.#pick(["stripping", "loose", "strict", "renaming"] as const);
    const rename = (all: unknown) =>
      Object.fromEntries(Object.entries(all as object).map(([name, value]) => [`_${name}`, value]));
    const schemas = {
      stripping: z.object(members),
      loose: z.looseObject(members),
      strict: z.strictObject(members),
      renaming: z.object(members).transform(rename),
    };
    const sample = () => {
      const days = this.#pick([{ given: undefined, meant: 7, isMisfit: false }, same(7), same(30)]);
      const surplus = this.#isRare()
        ? [["surplus", same(this.#pick([0, false, "a", [], {}]), kind !== "loose")] as const]
        : [];
      const all = objectOf([
        ...fields.map(([name, shape]) => [name, shape.sample()] as const),
        ["days", days],
        ...surplus,
      ]);
      return kind === "renaming" ? { ...all, meant: rename(all.meant) } : all;
    };
    return { schema: schemas[kind], sample };
  }
}

function listOf(samples: Sample[]): Sample {
  const isMisfit = samples.some((one) => one.isMisfit);
  return { given: samples.map((one) => one.given), meant: samples.map((one) => one.meant), isMisfit };
}

function objectOf(fields: (readonly [string, Sample])[]): Sample {
  const side = (key: "given" | "meant") => Object.fromEntries(fields.map(([name, one]) => [name, one[key]]));
  return { given: side("given"), meant: side("meant"), isMisfit: fields.some(([, one]) => one.isMisfit) };
}
