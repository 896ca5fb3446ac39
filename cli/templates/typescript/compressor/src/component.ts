// The component: a compressor.

import { withErrorText } from "bellwether-guest/stage";

import { compress, decompress } from "./stage";

let minSize = 0;

export const settings = {
  // Runs once for each instance. `--setting min_size=64` leaves shorter values as they are.
  configure: withErrorText((given: [string, Uint8Array][]) => {
    for (const [name, value] of given) {
      if (name !== "min_size") throw new Error(`there is no setting \`${name}\`: choose from \`min_size\``);
      minSize = Number(new TextDecoder().decode(value));
      if (!Number.isInteger(minSize)) throw new Error("`min_size` is not a number");
    }
  }),
};

export const compressor = {
  compress: withErrorText((bytes: Uint8Array) => (bytes.length < minSize ? undefined : compress(bytes))),
  decompress: withErrorText(decompress),
};
