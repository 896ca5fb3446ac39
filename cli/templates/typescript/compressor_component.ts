// The component: a compressor.

import { compress, decompress } from "./stage";

let minSize = 0;

export const settings = {
  // Runs once for each instance. `--setting min_size=64` leaves shorter values as they are.
  configure(given: [string, Uint8Array][]): void {
    for (const [name, value] of given) {
      if (name !== "min_size") throw `there is no setting \`${name}\`: choose from \`min_size\``;
      minSize = Number(new TextDecoder().decode(value));
      if (!Number.isInteger(minSize)) throw "`min_size` is not a number";
    }
  },
};

export const compressor = {
  compress: (bytes: Uint8Array) => (bytes.length < minSize ? undefined : compress(bytes)),
  decompress,
};
