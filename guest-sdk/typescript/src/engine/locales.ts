// The engine has no `Intl`, and would ignore a locale or an option without an error. A call that names neither only warns.

export function refuseLocales(): void {
  for (const { prototype } of [Number, BigInt, Date, String]) {
    const methods = prototype as unknown as Record<string, (...args: unknown[]) => unknown>;
    for (const name of ["toLocaleString", "toLocaleDateString", "toLocaleTimeString", "localeCompare"]) {
      const original = Object.hasOwn(methods, name) ? methods[name] : undefined;
      if (original === undefined) continue;
      let hasWarned = false;
      methods[name] = function (...args) {
        const isLocalized = args.slice(name === "localeCompare" ? 1 : 0).some((given) => given !== undefined);
        if (isLocalized) throw new RangeError(`\`${name}\` takes no locale and no options, because a component has no Intl: use a library for them`);
        if (!hasWarned) console.warn(`\`${name}\` follows no locale, because a component has no Intl: use a library for that`);
        hasWarned = true;
        return original.apply(this, args);
      };
    }
  }
}
