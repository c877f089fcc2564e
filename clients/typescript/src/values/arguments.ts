// Applies the schema of a job to its payload, and refuses a payload of which the function would get only a part.

import { isObject, isThenable } from "../common/input.js";
import { findDropped, type Path, suspectsOf, type Trials } from "./dropped.js";
import { PayloadError, type Schema, validateAtOnce, validateNull } from "./schema.js";

/** Producers choose the names of fields. */
const MAX_NAME_LENGTH = 100;

/**
 * Checks a payload that a producer has encoded as `json`. The schema's output is not stored, so a function gets a value
 * that was transformed once. Returns a promise only if the schema does.
 */
export function checkPayload(job: string, schema: Schema, payload: unknown, json: string): unknown {
  const copy = () => JSON.parse(json);
  const output = validateAtOnce(job, schema, copy());
  return refuseDropped(job, schema, output, (value) => suspectsOf(payload, value, Infinity), copy);
}

/**
 * Returns what the function gets for a stored payload, or a promise of it. Only top-level fields count as arguments
 * here, so that newer code can extend the objects in them. `copy` reads the payload again.
 */
export function argumentsOf(job: string, schema: Schema, payload: unknown, copy: () => unknown): unknown {
  if (payload === null) return validateNull(job, schema);
  // A schema may change its input.
  const given = isObject(payload) ? { ...payload } : undefined;
  const output = validateAtOnce(job, schema, payload);
  return refuseDropped(job, schema, output, (value) => suspectsOf(given, value, 1), copy);
}

function refuseDropped(
  job: string,
  schema: Schema,
  output: unknown,
  findAll: (output: unknown) => Path[],
  copy: () => unknown,
): unknown {
  const findSuspects = (value: unknown) => findAll(value).filter((path) => !isDeclared(schema, path));
  if (output instanceof Promise) {
    return output.then(async (value) => {
      const suspects = findSuspects(value);
      if (suspects.length > 0) refuse(job, await runLater(schema, findDropped(suspects, copy, value)));
      return value;
    });
  }
  const suspects = findSuspects(output);
  if (suspects.length > 0) refuse(job, runAtOnce(schema, findDropped(suspects, copy, output)));
  return output;
}

/** Zod lists the arguments that a transform gets. It may ignore one on purpose, such as an argument of older jobs. */
function isDeclared(schema: Schema, path: Path): boolean {
  const { shape } = Object(Object(schema).in);
  return path.length === 1 && isObject(shape) && Object.hasOwn(shape, path[0] as string);
}

/** An `enqueue` with a synchronous schema must not wait. Zod answers with a promise if a transform throws. */
function runAtOnce(schema: Schema, trials: Trials): Path | undefined {
  let step = trials.next();
  while (!step.done) {
    const result = tryPayload(schema, step.value);
    step = trials.next(result instanceof Promise ? undefined : result);
  }
  return step.value;
}

async function runLater(schema: Schema, trials: Trials): Promise<Path | undefined> {
  let step = trials.next();
  while (!step.done) step = trials.next(await tryPayload(schema, step.value));
  return step.value;
}

type Accepted = { readonly value: unknown } | undefined;

/** A schema that throws has refused the payload. */
function tryPayload(schema: Schema, payload: unknown): Accepted | Promise<Accepted> {
  const accepted = (result: Awaited<ReturnType<Schema["~standard"]["validate"]>>) =>
    result.issues ? undefined : result;
  try {
    const result = schema["~standard"].validate(payload);
    return isThenable(result) ? Promise.resolve(result).then(accepted, () => undefined) : accepted(result);
  } catch {
    return undefined;
  }
}

function refuse(job: string, path: Path | undefined): void {
  if (!path) return;
  throw new PayloadError(
    job,
    [{ message: "unknown field", path }],
    `unknown field \`${path.join(".").slice(0, MAX_NAME_LENGTH)}\`, which the schema of the job \`${job}\` would drop; ` +
      "add it to the schema, or remove it from the payload",
  );
}
