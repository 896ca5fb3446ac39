// Warns of code that gives another result than under Node.js, and no error, because the engine has no `Intl`.

const UTC_OFFSET = /^[+-]\d\d/;

export function warnOfLocales(): void {
  for (const { prototype } of [Number, BigInt, Date, String]) {
    const methods = prototype as unknown as Record<string, (...args: unknown[]) => unknown>;
    for (const name of ["toLocaleString", "toLocaleDateString", "toLocaleTimeString", "localeCompare"]) {
      const original = Object.hasOwn(methods, name) ? methods[name] : undefined;
      if (original === undefined) continue;
      let hasWarned = false;
      methods[name] = function (...args) {
        if (!hasWarned) console.warn(`\`${name}\` ignores locales and options, because a component has no Intl: use a library for them`);
        hasWarned = true;
        return original.apply(this, args);
      };
    }
  }
}

/** The bundler lets `Intl.DateTimeFormat` lead here. Libraries catch its error, and go on with NaN or with UTC. */
export function watchTimeZones(): void {
  let hasWarned = false;
  function refuse(_: unknown, options?: Intl.DateTimeFormatOptions): never {
    const zone = options?.timeZone;
    const problem = "a component has no Intl";
    if (zone === undefined || UTC_OFFSET.test(zone)) throw new ReferenceError(`${problem}: use a library that does without it`);
    const remedy = 'give an offset such as "+02:00", or use a package with its own time zones, such as moment-timezone';
    const text = `the time zone ${JSON.stringify(zone)} is unknown, because ${problem}: ${remedy}`;
    if (!hasWarned) console.warn(text);
    hasWarned = true;
    throw new ReferenceError(text);
  }
  // A program can bring its own `Intl`.
  Object.defineProperty(globalThis, "bellwetherIntl", { configurable: true, get: () => globalThis.Intl ?? { DateTimeFormat: refuse } });
}
