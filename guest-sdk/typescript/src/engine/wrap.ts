// Puts a repair around a function or a class of the engine.

/** Replaces a method. `repair` gets the object, the engine's method for that object, and the arguments. */
export function wrapMethod<T extends object>(
  owner: T,
  name: keyof T,
  repair: (self: T, original: (...args: unknown[]) => unknown, ...args: never[]) => unknown,
): void {
  const original = owner[name] as (...args: unknown[]) => unknown;
  Reflect.set(owner, name, function (this: T, ...args: never[]) {
    return repair(this, original.bind(this), ...args);
  });
}

/** Replaces the getter of a property. `repair` gets the object, and the engine's value. */
export function wrapGetter<T extends object, K extends keyof T>(owner: T, name: K, repair: (self: T, value: T[K]) => T[K]): void {
  const { get } = Object.getOwnPropertyDescriptor(owner, name) as { get: (this: T) => T[K] };
  Object.defineProperty(owner, name, {
    get(this: T) {
      return repair(this, get.call(this));
    },
  });
}

/** Replaces the constructor of a global class. A subclass would not do, because the engine makes instances too. */
export function wrapConstructor<T extends object>(
  type: { new (...args: never[]): T; prototype: T },
  repair: (create: (...args: unknown[]) => T, ...args: never[]) => T,
): void {
  const wrapped: typeof type = new Proxy(type, {
    construct: (_, args: never[], target) =>
      repair((...given) => Reflect.construct(type, given, target === wrapped ? type : target) as T, ...args),
  });
  type.prototype.constructor = wrapped;
  Reflect.set(globalThis, type.name, wrapped);
}
