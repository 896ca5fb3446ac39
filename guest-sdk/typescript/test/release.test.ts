// This SDK shares its entries with the last release. `SEEDS` sets the number of values in each comparison.
//
// Further seeds find one known difference. With a `parse`, an update writes a tag of the exact form again if it stands in a plain entry.

import assert from "node:assert/strict";
import { mock, test } from "node:test";

import { COMPARISONS, compare, compareSeeds, updateOf } from "./release/comparisons";
import { skip } from "./release/history";

mock.method(console, "warn", () => undefined);

for (const name of Object.keys(COMPARISONS)) {
  test(`${name} is that of the last release`, { skip }, () => {
    const refused = compareSeeds(name, 0, Number(process.env.SEEDS ?? 2000));
    assert.ok(refused > 0 && refused < (name.includes("damaged") ? 0.9 : 0.5), `the samples prove little, because ${refused} of them are refused`);
  });
}

test("floats of 16 bits are read and written as by the last release", { skip }, () => {
  const floats = Array.from({ length: 2 ** 16 }, (_, half) => [0xf9, half >> 8, half]);
  const list = Uint8Array.from([0x9f, ...floats.flat(), 0xff]);
  assert.deepEqual(compare("all floats", (sdk) => [() => sdk.decode(list), () => sdk.encodeItem(sdk.decodeItem(list))]), [false, false]);
});

test("heads are read or refused as by the last release", { skip }, () => {
  for (let first = 0; first < 256; first++) {
    for (const length of [0, 1, 2, 3, 4, 7, 8, 9]) {
      for (const filler of [0, 20, 0x40, 0xff]) {
        const bytes = Uint8Array.of(first, ...new Uint8Array(length).fill(filler));
        compare(bytes.join(), (sdk) => [() => sdk.decode(bytes), () => sdk.decodeItem(bytes)]);
      }
    }
  }
});

test("update of plain data that resembles the exact form is that of the last release", { skip }, () => {
  const refusals = compare("a list like the exact form", (sdk) => [() => updateOf(sdk, Uint8Array.of(0), () => [null, 0, "typescript", 1, 0])]);
  assert.deepEqual(refusals, [false]);
});

test("large values are read and written as by the last release", { skip }, () => {
  for (const length of [255, 256, 65535, 65536]) {
    const list = Array.from({ length }, (_, at) => (at % 7 === 0 ? `é${at}` : `k${at}`));
    const value = ["x".repeat(length), "€".repeat(length), list, new Set(list), { ...Object.fromEntries(list.map((key) => [key, 1])), absent: undefined }];
    const refusals = compare(`the length ${length}`, (sdk) => {
      const { cbor } = sdk.encodeValue(value, "exact");
      return [() => cbor, () => sdk.decode(cbor)];
    });
    assert.deepEqual(refusals, [false, false]);
  }
});
