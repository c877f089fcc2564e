// Validates payloads with any library that implements https://standardschema.dev, such as Zod, Valibot or ArkType.

import { isThenable } from "../common/input.js";
import { shareClass } from "../common/shared.js";

export interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

type Result<Output> = { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

/** The part of a Standard Schema that the library uses. */
export interface Schema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly version: 1;
    readonly validate: (value: unknown) => Result<Output> | Promise<Result<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

/** A payload does not fit the schema of its job, or has a field that the schema would drop. */
export class PayloadError extends TypeError {
  override name = "PayloadError";
  readonly #issues: readonly Issue[];

  constructor(job: string, issues: readonly Issue[], message = refusalOf(job, issues)) {
    super(message);
    this.#issues = issues;
  }

  /** What the schema has found. It can quote the payload, so it stays out of messages and logs. */
  get issues(): readonly Issue[] {
    return this.#issues;
  }
}

shareClass("PayloadError", PayloadError);

function refusalOf(job: string, issues: readonly Issue[]): string {
  const places = issues.slice(0, 5).map(({ path = [] }) => {
    const keys = path.map((step) => String(typeof step === "object" ? step.key : step));
    return `\`${["payload", ...keys].join(".")}\``;
  });
  return `the schema of the job \`${job}\` refuses ${[...new Set(places)].join(", ")}`;
}

export async function validate<Output>(
  job: string,
  schema: Schema<unknown, Output>,
  payload: unknown,
): Promise<Output> {
  return validateAtOnce(job, schema, payload);
}

/** Rust stores a job without arguments as `null`. A schema that refuses that gets `{}`, as from other languages. */
export function validateNull(job: string, schema: Schema): Promise<unknown> {
  return validate(job, schema, null).catch((error) => {
    if (!(error instanceof PayloadError)) throw error;
    return validate(job, schema, {}).catch(() => Promise.reject(error));
  });
}

/** Returns a promise only if the schema does. */
export function validateAtOnce<Output>(
  job: string,
  schema: Schema<unknown, Output>,
  payload: unknown,
): Output | Promise<Output> {
  const outputOf = (result: Result<Output>) => {
    if (result.issues) throw new PayloadError(job, result.issues);
    return result.value;
  };
  const result = schema["~standard"].validate(payload);
  return isThenable(result) ? Promise.resolve(result).then(outputOf) : outputOf(result);
}

export function standardSchema(name: string, value: unknown): Schema {
  if (typeof (value as Schema | null)?.["~standard"]?.validate === "function") return value as Schema;
  throw new TypeError(`\`${name}\` must be a Standard Schema, such as one of Zod, Valibot or ArkType`);
}

/** Returns the schema of an array whose elements have the given one. */
export function listOf(name: string, element: unknown): Schema {
  const standard = standardSchema(name, element)["~standard"];
  const validate = async (list: unknown): Promise<Result<unknown>> => {
    const value: unknown[] = [];
    for (const one of list as unknown[]) {
      const result = await standard.validate(one);
      if (result.issues) return result;
      value.push(result.value);
    }
    return { value };
  };
  return { "~standard": { version: 1, validate } };
}
