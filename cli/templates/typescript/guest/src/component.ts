// The component: a program that greets its arguments, or else Ann.

import { main } from "bellwether-guest";
import { getArguments } from "wasi:cli/environment@0.2.10";

import { greet } from "./greeting";

export const run = main(async () => {
  // The first argument is the name of the program.
  const names = getArguments().slice(1);
  for (const name of names.length > 0 ? names : ["Ann"]) console.log(await greet(name));
});
