// A component for the world of a new plugin. It sends a request, and imports modules of Node.js.

import { readFileSync } from "node:fs";
import * as os from "node:os";
import process from "node:process";

import { setting, withErrorText } from "../../src/index";

/** The bundler drops this. */
const unused = () => readFileSync("prices");
void unused;

const ORDERS: Record<string, () => unknown> = {
  setting: () => setting("MODE", "live"),
  optional: () => import("node:tls").then(() => "loaded", String),
  others: () => [os.hostname(), typeof os.userInfo, typeof process.nextTick],
};

export const greet = withErrorText(async (order: string) => String(order in ORDERS ? await ORDERS[order]() : (await fetch(order)).status));
