// The settings of a component, for `setting`, `process.env`, and the second argument of a handler.

import { readConfig } from "#config";
import { readEnvironment } from "#environment";

import { invalid } from "../calls";
import { UnavailableError } from "../errors";
import { addedInterfaces } from "./wasi";

export type Settings = Record<string, string | undefined>;

const HAS_SETTINGS = readConfig !== undefined || readEnvironment !== undefined;
const ADD_IMPORT =
  "add `import wasi:config/store@0.2.0-rc.1;` or `import wasi:cli/environment@0.2.10;` to the world, " +
  "and build it with the bundle.mjs of a new project";

// Frameworks look for their own properties in the settings of a request, so a world without settings is no error there.
const REQUEST_VIEW = viewOf(HAS_SETTINGS ? readSetting : (name) => void console.warn(`the setting ${name} cannot be read: ${ADD_IMPORT}`));

/** An instance's environment does not change. */
let variables: Map<string, string> | undefined;
/** The variables that were read while the component was built. */
const readEarly = new Set<string>();
let isRunning = false;

export function readSetting(name: string): string | undefined {
  if (!HAS_SETTINGS) throw invalid(`the setting ${name} cannot be read: ${ADD_IMPORT}`);
  if (isBeingBuilt()) throw invalid(`the setting ${name} is read while the component is built, and has no value yet: read it in a function`);
  try {
    return readConfig?.(name) ?? environment().get(name);
  } catch (cause) {
    const why = (cause as { payload?: { val: string } }).payload?.val;
    throw why === undefined ? cause : new UnavailableError(`unavailable: the setting ${name} cannot be read: ${why}`, { cause });
  }
}

export function howToSet(name: string): string {
  const [table, flag] = readConfig === undefined ? ["env", "--env"] : ["config", "--config-value"];
  const flags = `\`${flag} ${name}=VALUE\`${readConfig && environmentReader() ? ` or \`--env ${name}=VALUE\`` : ""}`;
  return `add it to \`${table}\` in the guest's table of the configuration, or give it to all guests with ${flags}`;
}

/** The settings for one request. Only those of the environment can be listed. */
export function settingsOfRequest(): Settings {
  for (const name of readEarly) {
    if (environment().has(name)) console.error(`process.env.${name} was read while the component was built, so that code lacks its value`);
  }
  readEarly.clear();
  return new Proxy({}, REQUEST_VIEW);
}

export function provideProcessEnv(): void {
  if (readEnvironment === undefined) return;
  const deleted = new Set<string | symbol>();
  const view = viewOf((name) => {
    if (deleted.has(name)) return undefined;
    if (isBeingBuilt()) noteEarlyRead(name);
    return environment().get(name);
  });
  const env = new Proxy<Settings>({}, {
    ...view,
    set: (own, name, value) => Reflect.set(own, name, String(value)),
    deleteProperty(own, name) {
      deleted.add(name);
      return Reflect.deleteProperty(own, name);
    },
  });
  // The `process` that jco adds to the bundle reads `__env__`. Libraries such as Hono read `globalThis.process.env` if there is an
  // `EdgeRuntime`, which stands for an engine with the interfaces of the web and without those of Node.js.
  Object.assign(globalThis, { __env__: env, process: { env }, EdgeRuntime: "bellwether" });
}

/** Packages look for optional variables at their tops, and the author cannot move that. `NODE_ENV` describes the build itself. */
function noteEarlyRead(name: string): void {
  const problem = `process.env.${name} is read while the component is built, and has no value yet: read it in a function`;
  const isOwnCall = Reflect.get(globalThis, Symbol.for("bellwether.isOwnCall")) as (() => boolean) | undefined;
  if (name !== "NODE_ENV" && isOwnCall?.()) throw invalid(problem);
  // The build shows only the standard output.
  if (!readEarly.has(name)) console.log(`warning: ${problem}`);
  readEarly.add(name);
}

function environment(): Map<string, string> {
  if (variables === undefined && isBeingBuilt()) return new Map();
  return (variables ??= new Map(environmentReader()?.()));
}

/** With `settingsFromEnvironment`, the build adds the environment to a world that lacks it, so that `setting` does not ignore `--env`. */
function environmentReader(): typeof readEnvironment {
  return readEnvironment ?? addedInterfaces()["wasi:cli/environment"]?.getEnvironment;
}

/** Lets an object read its properties when they are used. It keeps what is assigned to it. */
function viewOf(read: (name: string) => string | undefined): ProxyHandler<Settings> {
  const isSetting = (own: Settings, name: string | symbol): name is string => typeof name === "string" && !(name in own);
  return {
    get: (own, name): unknown => (isSetting(own, name) ? read(name) : Reflect.get(own, name)),
    set: (own, name, value) => Reflect.set(own, name, value),
    has: (own, name) => (isSetting(own, name) ? read(name) !== undefined : name in own),
    ownKeys: (own) => [...new Set([...environment().keys(), ...Reflect.ownKeys(own)])],
    getOwnPropertyDescriptor(own, name) {
      if (!isSetting(own, name)) return Reflect.getOwnPropertyDescriptor(own, name);
      const value = read(name);
      return value === undefined ? undefined : { value, writable: true, enumerable: true, configurable: true };
    },
  };
}

/** A call of the host would trap then. The engine has no flag for it, but it refuses timers. */
export function isBeingBuilt(): boolean {
  try {
    if (!isRunning) globalThis.clearTimeout?.(globalThis.setTimeout(() => undefined));
    isRunning = true;
  } catch {
    return true;
  }
  return false;
}
