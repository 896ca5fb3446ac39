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
import { refuseLocales } from "./locales";
import { repairMessages } from "./messages";
import { repairPerformance } from "./performance";
import { provideProcessEnv } from "./settings";
import { repairStreams } from "./streams";
import { repairUrls } from "./url";

if (IS_DEFAULT_ENGINE) {
  trackTimers();
  logStacks();
  nameTypes();
  if (!("Intl" in globalThis)) refuseLocales();
  repairMessages();
  repairBodies();
  replaceFetch();
  repairStreams();
  repairDecompression();
  repairUrls();
  repairBuffer();
  repairPerformance();
  provideProcessEnv();
}

/** Libraries such as axios know these types by `Object.prototype.toString`. */
function nameTypes(): void {
  const names = ["AbortController", "AbortSignal", "Blob", "File", "FormData", "Headers", "ReadableStream", "URL", "URLSearchParams"] as const;
  for (const value of names) {
    const { prototype } = globalThis[value];
    if (!Object.hasOwn(prototype, Symbol.toStringTag)) Object.defineProperty(prototype, Symbol.toStringTag, { value, configurable: true });
  }
}

/** The engine prints an error without its stack. */
function logStacks(): void {
  for (const level of ["debug", "log", "info", "warn", "error"] as const) {
    const print = console[level].bind(console);
    console[level] = (...parts: unknown[]) => print(...parts.map((part) => (part instanceof Error ? reportOf(part) : part)));
  }
}
