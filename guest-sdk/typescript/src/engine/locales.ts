// Warns of code that gives another result than under Node.js, and no error, because the engine has no `Intl`.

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
