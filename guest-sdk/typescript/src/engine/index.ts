// Lets the engine of a component do what Node.js does, where the same code would otherwise give another result.
//
// This has to run before the modules that use timers, because jco binds those when the first such module is loaded.

import "./crypto";

import { trackTimers } from "../background";
import { reportOf } from "../text";
import { repairBodies } from "./bodies";
import { repairBuffer } from "./buffer";
import { repairDecompression } from "./compression";
import { replaceFetch } from "./fetch";
import { IS_DEFAULT_ENGINE } from "./kind";
import { repairMessages } from "./messages";
import { provideProcessEnv } from "./settings";
import { repairStreams } from "./streams";
import { repairUrls } from "./url";

if (IS_DEFAULT_ENGINE) {
  trackTimers();
  logStacks();
  if (!("Intl" in globalThis)) warnOfLocales();
  repairMessages();
  repairBodies();
  replaceFetch();
  repairStreams();
  repairDecompression();
  repairUrls();
  repairBuffer();
  provideProcessEnv();
}

/** The engine prints an error without its stack. */
function logStacks(): void {
  for (const level of ["debug", "log", "info", "warn", "error"] as const) {
    const print = console[level].bind(console);
    console[level] = (...parts: unknown[]) => print(...parts.map((part) => (part instanceof Error ? reportOf(part) : part)));
  }
}

/** Without `Intl`, these functions give another result than under Node.js, and no error. */
function warnOfLocales(): void {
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
