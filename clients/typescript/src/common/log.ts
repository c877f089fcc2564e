import { now } from "./waiting.js";

/** `console`, pino and winston fit. */
export interface Logger {
  info(message: string): void;
  warn(message: string): void;
  error(message: string): void;
}

/** The logger as the library uses it. Producers choose parts of its entries, so they must not be able to begin a line. */
export type Log = Record<keyof Logger, (message: string, stack?: string) => void>;

const CONTROL = /[\p{Cc}\u2028\u2029]/gu;

/** A stack keeps the line breaks before its frames and causes. */
const CONTROL_IN_STACK = /(?!\n {4}at |\nCaused by: )[\p{Cc}\u2028\u2029]/gu;

const SHORT_ESCAPES: Record<string, string> = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

function escaped(character: string): string {
  return SHORT_ESCAPES[character] ?? `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

export function escaping(logger: Logger): Log {
  const writer = (level: keyof Logger) => (message: string, stack?: string) => {
    const line = message.replace(CONTROL, escaped);
    logger[level](stack ? `${line}\n    ${stack.replace(CONTROL_IN_STACK, escaped)}` : line);
  };
  return { info: writer("info"), warn: writer("warn"), error: writer("error") };
}

const writer = (level: string) => (message: string) => {
  console.error("%s %s queen-jobs: %s", new Date().toISOString(), level, message);
};

export const STDERR: Logger = { info: writer("INFO"), warn: writer("WARN"), error: writer("ERROR") };

/** Producers choose some of the topics, so they must fill neither the memory nor the log. */
const MAX_TOPICS = 1000;

/** Warns of each topic once, or at intervals. */
export class Warnings {
  readonly #quietUntil = new Map<string, number>();

  constructor(private readonly logger: Logger) {}

  once(message: string, topic = message): void {
    this.every(Infinity, message, topic);
  }

  every(seconds: number, message: string, topic = message): void {
    const quietUntil = this.#quietUntil.get(topic);
    if (quietUntil === undefined ? this.#quietUntil.size >= MAX_TOPICS : now() < quietUntil) return;
    this.#quietUntil.set(topic, now() + seconds);
    this.logger.warn(message);
  }
}
