// The calls that have to give the same result under Node.js and in a component.

import { setting } from "../../src/index";
import { BODY_CALLS } from "./bodies";
import { type Calls, each } from "./call";
import { CRYPTO_CALLS } from "./crypto";
import { FETCH_CALLS } from "./fetch";
import { MESSAGE_CALLS } from "./messages";
import { STREAM_CALLS } from "./streams";
import { TEXT_CALLS } from "./text";

/** The environment of both sides. */
export const VARIABLES = { SHOP_NAME: " é=🐑,\nb ", SHOP_EMPTY: "", SHOP_MARKED: "\ufeffa" };

const PROCESS_CALLS: Calls = {
  "performance tells the time of day": () => Math.abs(performance.timeOrigin + performance.now() - Date.now()) < 60_000,
  "settings are read": ({ pause }) =>
    each([...Object.keys(VARIABLES), "SHOP_ABSENT"], (name) => [
      process.env[name],
      name in process.env,
      pause(),
      setting(name, "fallback"),
    ]),
  "settings are listed": () =>
    Object.entries({ ...process.env })
      .filter(([name]) => name.startsWith("SHOP_"))
      .sort(),
  "settings are changed": () =>
    each(["SHOP_NAME", "SHOP_ABSENT"], (name) => {
      const before = process.env[name];
      const found = [
        Reflect.set(process.env, name, 5),
        process.env[name],
        Reflect.deleteProperty(process.env, name),
        process.env[name],
        Object.keys(process.env).includes(name),
      ];
      if (before !== undefined) process.env[name] = before;
      return found;
    }),
};

export const CALLS: Calls = { ...BODY_CALLS, ...CRYPTO_CALLS, ...FETCH_CALLS, ...MESSAGE_CALLS, ...STREAM_CALLS, ...TEXT_CALLS, ...PROCESS_CALLS };
