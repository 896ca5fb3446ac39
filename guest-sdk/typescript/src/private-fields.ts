// Data that no encoder reaches: private fields, and properties that are not enumerable.

/** Only the source of a class shows that. */
export function hasPrivateFields(object: object): boolean {
  return prototypesOf(object).some(({ constructor }) => /\.#[\w$]/.test(String(constructor)));
}

/** The getters and the `toJSON` through which an instance offers private fields. Other private fields need not be data. */
export function privateReaders(object: object): (() => unknown)[] {
  const members = prototypesOf(object).flatMap((prototype) => Object.entries<Member>(Object.getOwnPropertyDescriptors(prototype)));
  return members.flatMap(([name, { get, value }]) => {
    const reader = name === "toJSON" ? value : get;
    if (typeof reader !== "function") return [];
    // `toJSON` can also get the fields from other methods.
    const source = String(reader) + (name === "toJSON" ? String(object.constructor) : "");
    return USES_FIELD.test(source) ? [reader as () => unknown] : [];
  });
}

interface Member {
  get?: unknown;
  value?: unknown;
}

/** Not the call of a private method. */
const USES_FIELD = /\.#[\w$]+(?![\w$(])/;

function prototypesOf(object: object): object[] {
  const prototype = Object.getPrototypeOf(object) as object | null;
  return prototype === null || prototype === Object.prototype ? [] : [prototype, ...prototypesOf(prototype)];
}

/**
 * Whether a property is not enumerable, and only accompanies the data of a plain object or an array, as the id of a request does. JSON
 * ignores it too. A hidden method still counts, and so do the properties of an object that shows none.
 */
export function isAnnotation(object: object, key: PropertyKey): boolean {
  const own = Object.getOwnPropertyDescriptor(object, key);
  if (own === undefined || own.enumerable || typeof own.value === "function") return false;
  if (Array.isArray(object)) return key !== "length";
  const prototype = Reflect.getPrototypeOf(object);
  return (prototype === null || prototype === Object.prototype) && Object.keys(object).length > 0;
}
