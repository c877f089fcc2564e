// What the copies of this package in one process share. A program can load both the ESM and the CommonJS build.

/** Returns the value of this name, which the first copy that asks creates. Give a value with a new shape a new name. */
export function shared<T>(name: string, create: () => T): T {
  const key = Symbol.for(`queen-jobs.${name}`);
  if (!(key in globalThis)) Object.defineProperty(globalThis, key, { value: create() });
  return Reflect.get(globalThis, key);
}

/** Makes `instanceof` true also for instances of the class of this name in another copy. */
export function shareClass(name: string, type: { prototype: object }): void {
  const brand = Symbol.for(`queen-jobs.class.${name}`);
  Object.defineProperty(type.prototype, brand, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: object, value: unknown): boolean {
      // A subclass inherits this method.
      if (this !== type) return Function.prototype[Symbol.hasInstance].call(this, value);
      return typeof value === "object" && value !== null && brand in value;
    },
  });
}
