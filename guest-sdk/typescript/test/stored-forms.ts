// The bytes that released SDKs have stored for values, and those from which they have derived the keys of contents.
//
// Entries outlive programs, so never change or delete a form. Each was recorded by running the release, and has the commit of the first
// release that wrote it.

import { Buffer } from "node:buffer";

import { decode, encodeItem } from "../src/cbor";
import { Float, Tagged, Uuid } from "../src/index";

/**
 * `writers` are the calls that still write these bytes for the value. `plain` and `json` are computations in a cache with that option or
 * serializer. `read` is what the bytes are read as, if that differs from the value.
 */
type Form = [since: string, writers: string, hex: string, read?: unknown];

export const hexOf = (bytes: Uint8Array) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
export const bytesOf = (hex: string) => Uint8Array.from(hex.match(/../g) ?? [], (pair) => parseInt(pair, 16));

const EXACT = "85e0d81d006a7479706573637269707401";

const fromPlain = (tag: number, content: unknown) => decode(encodeItem(new Tagged(tag, content)));

class Customer {
  id = 7;
}

const VALUES: [value: unknown, ...forms: Form[]][] = [
  // Numbers
  [[null, true, false], ["6000e5e", "set compute update plain json content", "83f6f5f4"]],
  [
    [0, 23, 24, 255, 256, 65535, 65536, 2 ** 32 - 1, 2 ** 32, 2 ** 53 - 1],
    ["6000e5e", "set compute update plain json content", "8a0017181818ff19010019ffff1a000100001affffffff1b00000001000000001b001fffffffffffff"],
  ],
  [
    [-1, -24, -25, -256, -257, -65537, -(2 ** 32) - 1, 1 - 2 ** 53],
    ["6000e5e", "set compute update plain json content", "882037381838ff3901003a000100003b00000001000000003b001ffffffffffffe"],
  ],
  [[2 ** 53, -(2 ** 53), 2 ** 64, 1e300], ["6000e5e", "set compute update plain json content", "84fa5a000000fada000000fa5f800000fb7e37e43c8800759c"]],
  [
    [0.5, -1.5, 0.1, 1 + 2 ** -10, 1 + 2 ** -11, 1 + 2 ** -23, 1 + 2 ** -24],
    ["6000e5e", "set compute update plain json content", "87f93800f9be00fb3fb999999999999af93c01fa3f801000fa3f800001fb3ff0000010000000"],
  ],
  [[-0, NaN, Infinity, -Infinity], ["6000e5e", "set compute update plain content", "84f98000f97e00f97c00f9fc00"]],
  [
    [new Float(0), new Float(2), new Float(65504), new Float(65536), new Float(2 ** 40 + 1)],
    ["6000e5e", "set compute update plain json content", "85f90000f94000f97bfffa47800000fb4270000000001000", [0, 2, 65504, 65536, 1099511627777]],
  ],
  // Subnormal numbers of 16, 32 and 64 bits
  [
    [2 ** -14, 2 ** -15, 2 ** -24, -(2 ** -24), 2 ** -25],
    ["6000e5e", "set compute update plain json content", "85f90400f90200f90001f98001fa33000000"],
  ],
  [
    [3 * 2 ** -16, 3 * 2 ** -24, -3 * 2 ** -24, 1023 * 2 ** -24],
    ["6000e5e", "set compute update plain json content", "84fa38400000fa34400000fab4400000fa387fc000"],
  ],
  [
    [2 ** -126, 2 ** -127, 2 ** -149, 2 ** -150, Number.MIN_VALUE],
    ["6000e5e", "set compute update plain json content", "85fa00800000fa00400000fa00000001fb3690000000000000fb0000000000000001"],
  ],
  // Bigints
  [7n, ["6000e5e", "plain content", "07", 7], ["4282f13", "compute", `${EXACT}c24107`]],
  [
    [0n, -7n, 2n ** 53n - 1n],
    ["6000e5e", "plain content", "8300261b001fffffffffffff", [0, -7, 9007199254740991]],
    ["4282f13", "compute update", `${EXACT}83c24100c34106c2471fffffffffffff`],
  ],
  [
    [2n ** 53n, -(2n ** 53n), 2n ** 64n - 1n, -(2n ** 64n)],
    ["6000e5e", "set compute update plain content", "841b00200000000000003b001fffffffffffff1bffffffffffffffff3bffffffffffffffff"],
  ],
  [
    [2n ** 64n, -(2n ** 64n) - 1n, 10n ** 30n],
    ["4282f13", "set compute update", `${EXACT}83c249010000000000000000c349010000000000000000c24d0c9f2c9cd04674edea40000000`],
    ["4282f13", "plain content", "83c249010000000000000000c349010000000000000000c24d0c9f2c9cd04674edea40000000"],
  ],
  // Texts
  [
    ["", "tea", "\0\x7f\x80", "Grüß €🐑", "\ufeffa"],
    ["6000e5e", "set compute update plain json content", "85606374656164007fc2806e4772c3bcc39f20e282acf09f909164efbbbf61"],
  ],
  [
    ["a".repeat(23), "a".repeat(24), "é".repeat(12)],
    [
      "6000e5e", "set compute update plain json content",
      "8377616161616161616161616161616161616161616161616178186161616161616161616161616161616161616161616161617818c3a9c3a9c3a9c3a9c3a9c3a9c3a9c3a9c3a9c3a9c3a9c3a9",
    ],
  ],
  ["a\ud83d", ["6000e5e", "plain", "6461efbfbd", "a\ufffd"]],
  // Bytes
  [
    [new Uint8Array(), Uint8Array.of(0, 255), Uint8Array.of(1, 2, 3).subarray(1)],
    ["6000e5e", "set compute update plain content", "83404200ff420203"],
  ],
  [Uint8Array.of(1, 2).buffer, ["6000e5e", "plain content", "420102", Uint8Array.of(1, 2)], ["4282f13", "compute update", `${EXACT}d840420102`]],
  [
    [Buffer.from([1]), new DataView(Uint8Array.of(1, 2).buffer, 1)],
    ["6000e5e", "plain content", "8241014102", [Uint8Array.of(1), Uint8Array.of(2)]],
  ],
  [
    Uint8ClampedArray.of(1),
    ["6000e5e", "plain", "4101", Uint8Array.of(1)],
    ["4282f13", "compute update", `${EXACT}d8444101`],
    ["4282f13", "content", "d8444101", new Tagged(68, Uint8Array.of(1))],
  ],
  [
    Float32Array.of(1.5),
    ["6000e5e", "plain", "440000c03f", Uint8Array.of(0, 0, 192, 63)],
    ["4282f13", "set compute update", `${EXACT}d855440000c03f`],
    ["4282f13", "content", "d855440000c03f", new Tagged(85, Uint8Array.of(0, 0, 192, 63))],
  ],
  [
    [Int8Array.of(-1), Int16Array.of(-1), Int32Array.of(-1), BigInt64Array.of(-1n)],
    [
      "6000e5e", "plain",
      "8441ff42ffff44ffffffff48ffffffffffffffff",
      [Uint8Array.of(255), Uint8Array.of(255, 255), Uint8Array.of(255, 255, 255, 255), new Uint8Array(8).fill(255)],
    ],
    ["4282f13", "set compute update", `${EXACT}84d84841ffd84d42ffffd84e44ffffffffd84f48ffffffffffffffff`],
    [
      "4282f13", "content",
      "84d84841ffd84d42ffffd84e44ffffffffd84f48ffffffffffffffff",
      [new Tagged(72, Uint8Array.of(255)), new Tagged(77, Uint8Array.of(255, 255)),
        new Tagged(78, Uint8Array.of(255, 255, 255, 255)), new Tagged(79, new Uint8Array(8).fill(255))],
    ],
  ],
  [
    [Uint16Array.of(1), Uint32Array.of(1), BigUint64Array.of(1n), Float64Array.of(0.1)],
    [
      "6000e5e", "plain",
      "844201004401000000480100000000000000489a9999999999b93f",
      [Uint8Array.of(1, 0), Uint8Array.of(1, 0, 0, 0), Uint8Array.of(1, 0, 0, 0, 0, 0, 0, 0), Uint8Array.of(154, 153, 153, 153, 153, 153, 185, 63)],
    ],
    ["4282f13", "set compute update", `${EXACT}84d845420100d8464401000000d847480100000000000000d856489a9999999999b93f`],
    [
      "4282f13", "content",
      "84d845420100d8464401000000d847480100000000000000d856489a9999999999b93f",
      [new Tagged(69, Uint8Array.of(1, 0)), new Tagged(70, Uint8Array.of(1, 0, 0, 0)),
        new Tagged(71, Uint8Array.of(1, 0, 0, 0, 0, 0, 0, 0)), new Tagged(86, Uint8Array.of(154, 153, 153, 153, 153, 153, 185, 63))],
    ],
  ],
  // Lists and maps
  [
    [[], {}, new Array(24).fill(0)],
    ["6000e5e", "set compute update plain json content", "8380a09818000000000000000000000000000000000000000000000000"],
  ],
  [
    { name: "tea", price: 1.5, sold: true, sizes: [1, 2] },
    ["6000e5e", "set compute update plain json", "a4646e616d6563746561657072696365f93e0064736f6c64f56573697a6573820102"],
    ["6000e5e", "content", "a4646e616d656374656164736f6c64f5657072696365f93e006573697a6573820102"],
  ],
  [
    { bb: 1, a: { z: 1, y: 2 }, B: 3, 10: 4, 9: 5, "": 6 },
    ["6000e5e", "set compute update plain json", "a661390562313004626262016161a2617a016179026142036006"],
    ["6000e5e", "content", "a660066139056142036161a2617902617a016231300462626201"],
  ],
  [
    { "€": 1, é: 2, zz: 3, abc: 4, z: 5 },
    ["6000e5e", "set compute update plain json", "a563e282ac0162c3a902627a7a036361626304617a05"],
    ["6000e5e", "content", "a5617a05627a7a0362c3a902636162630463e282ac01"],
  ],
  [{ ["__proto__"]: 1, constructor: 2 }, ["6000e5e", "set compute update plain json content", "a2695f5f70726f746f5f5f016b636f6e7374727563746f7202"]],
  [{ name: "tea", note: undefined }, ["6000e5e", "set compute update plain json content", "a1646e616d6563746561", { name: "tea" }]],
  [[1, undefined], ["6000e5e", "plain content", "8201f6", [1, null]], ["4282f13", "compute update", `${EXACT}8201f7`]],
  [Object.assign(Object.create(null), { id: 7 }), ["6000e5e", "set compute update plain json content", "a162696407", { id: 7 }]],
  [
    new Map([["tea", 3], ["a", 1]]),
    ["6000e5e", "plain", "a26374656103616101", { tea: 3, a: 1 }],
    ["6000e5e", "content", "a26161016374656103", { a: 1, tea: 3 }],
    ["4282f13", "compute update", `${EXACT}d90103a26374656103616101`],
  ],
  [
    new Map([[256, "a"], [2, "b"], [-1, "c"]]),
    ["6000e5e", "set compute update plain", "a31901006161026162206163"],
    ["6000e5e", "content", "a30261621901006161206163"],
  ],
  [new Map([[1, "a"], ["b", 2]] as [unknown, unknown][]), ["6000e5e", "set compute update plain content", "a2016161616202"]],
  // What no form keeps
  [
    [new Customer()],
    ["6000e5e", "plain", "81a162696407", [{ id: 7 }]],
    ["4282f13", "content", "81d81b8268437573746f6d6572a162696407", [new Tagged(27, ["Customer", { id: 7 }])]],
  ],
  ["a-7".match(/\d/), ["6000e5e", "plain", "816137", ["7"]]],
  [Object.assign(new Array(2), { 1: 1 }), ["6000e5e", "plain", "82f601", [null, 1]]],
  // Dates, sets and tags
  [
    new Date(1_709_168_523_004),
    ["4282f13", "set compute update", `${EXACT}c0781d323032342d30322d32395430313a30323a30332e3030342b30303a3030`],
    ["4282f13", "plain content", "c0781d323032342d30322d32395430313a30323a30332e3030342b30303a3030"],
  ],
  [new Set([2, 1]), ["4282f13", "set compute update", `${EXACT}d90102820201`], ["4282f13", "plain content", "d90102820201"]],
  [
    { due: new Date(0), stock: new Map([["tea", 7n]]), sizes: new Set([undefined]) },
    [
      "4282f13", "set compute update",
      `${EXACT}a363647565c0781d313937302d30312d30315430303a30303a30302e3030302b30303a30306573746f636bd90103a163746561c241076573697a6573d9010281f7`,
    ],
    [
      "4282f13", "content",
      "a363647565c0781d313937302d30312d30315430303a30303a30302e3030302b30303a30306573697a6573d9010281f66573746f636ba16374656107",
      { due: new Date("1970-01-01T00:00:00.000Z"), sizes: new Set([null]), stock: { tea: 7 } },
    ],
    [
      "9bb1756e", "plain",
      "a363647565c0781d313937302d30312d30315430303a30303a30302e3030302b30303a30306573746f636ba163746561076573697a6573d9010281f6",
      { due: new Date("1970-01-01T00:00:00.000Z"), stock: { tea: 7 }, sizes: new Set([null]) },
    ],
  ],
  [new Uuid("123e4567-e89b-12d3-a456-426614174000"), ["9bb1756e", "set compute update plain content", "d82550123e4567e89b12d3a456426614174000"]],
  [
    new Tagged(0, "2024-02-29T01:02:03Z"),
    ["6000e5e", "set compute update plain content", "c074323032342d30322d32395430313a30323a30335a", new Date("2024-02-29T01:02:03.000Z")],
  ],
  [new Tagged(258, [2, 1]), ["6000e5e", "set compute update plain content", "d90102820201", new Set([2, 1])]],
  [
    new Tagged(2, Uint8Array.of(1, 0, 0, 0, 0, 0, 0, 0, 0)),
    ["6000e5e", "set compute update plain content", "c249010000000000000000", 18446744073709551616n],
  ],
  [
    [new Tagged(1004, "2024-02-29"), new Tagged(27, ["Point", 1, 2]), new Tagged(4711, "a")],
    ["6000e5e", "set compute update plain content", "83d903ec6a323032342d30322d3239d81b8365506f696e740102d912676161"],
  ],
  [
    new Tagged(37, new Uint8Array(16)),
    ["6000e5e", "set compute update plain content", "d8255000000000000000000000000000000000", new Uuid("00000000-0000-0000-0000-000000000000")],
  ],
  [[new Tagged(258, [1]), 7n], ["6000e5e", "plain content", "82d90102810107", [new Set([1]), 7]]],
  [
    [new Tagged(0, "1970-01-01T00:00:00.000+00:00"), 7n],
    [
      "6000e5e", "plain content",
      "82c0781d313937302d30312d30315430303a30303a30302e3030302b30303a303007",
      [new Date("1970-01-01T00:00:00.000Z"), 7],
    ],
  ],
  [
    [new Tagged(85, Uint8Array.of(0, 0, 128, 63)), 7n],
    ["6000e5e", "plain content", "82d855440000803f07", [new Tagged(85, Uint8Array.of(0, 0, 128, 63)), 7]],
  ],
  [
    [new Tagged(258, [1]), Float32Array.of(1)],
    ["6000e5e", "plain", "82d901028101440000803f", [new Set([1]), Uint8Array.of(0, 0, 128, 63)]],
    ["4282f13", "content", "82d901028101d855440000803f", [new Set([1]), new Tagged(85, Uint8Array.of(0, 0, 128, 63))]],
    ["9bb1756e", "", `${EXACT}82d901028101d855440000803f`, [new Set([1]), Float32Array.of(1)]],
  ],
  // Dates and sets that were read from the plain form
  [
    fromPlain(0, "2026-01-02T03:04:00.123456+01:00"),
    ["6000e5e", "set compute update plain content", "c07820323032362d30312d30325430333a30343a30302e3132333435362b30313a3030"],
  ],
  [fromPlain(258, [2, 1, 2]), ["6000e5e", "set compute update plain content", "d9010283020102"]],
  [
    [fromPlain(0, "2026-01-02T03:04:00.123456+01:00"), 7n],
    ["6000e5e", "plain content", "82c07820323032362d30312d30325430333a30343a30302e3132333435362b30313a303007", [new Date("2026-01-02T02:04:00.123Z"), 7]],
    ["4282f13", "compute update", `${EXACT}82c07820323032362d30312d30325430333a30343a30302e3132333435362b30313a3030c24107`],
  ],
  [
    [fromPlain(0, "1970-01-01T00:00:00.000+00:00"), 7n],
    ["6000e5e", "plain content", "82c0781d313937302d30312d30315430303a30303a30302e3030302b30303a303007", [new Date("1970-01-01T00:00:00.000Z"), 7]],
    ["9bb1756e", "compute update", `${EXACT}82c0781d313937302d30312d30315430303a30303a30302e3030302b30303a3030c24107`],
  ],
  [
    [fromPlain(258, [1]), 7n],
    ["6000e5e", "plain content", "82d90102810107", [new Set([1]), 7]],
    ["9bb1756e", "compute update", `${EXACT}82d901028101c24107`],
  ],
  [
    [fromPlain(258, [1]), new Date(0)],
    ["4282f13", "set compute update plain content", "82d901028101c0781d313937302d30312d30315430303a30303a30302e3030302b30303a3030"],
  ],
  [
    [fromPlain(258, [1]), Float32Array.of(1)],
    ["6000e5e", "plain", "82d901028101440000803f", [new Set([1]), Uint8Array.of(0, 0, 128, 63)]],
    ["4282f13", "content", "82d901028101d855440000803f", [new Set([1]), new Tagged(85, Uint8Array.of(0, 0, 128, 63))]],
    ["9bb1756e", "set compute update", `${EXACT}82d901028101d855440000803f`],
  ],
];

export const STORED_FORMS = VALUES.flatMap(([value, ...forms]) =>
  forms.map(([since, writers, hex, read = value]) => ({ value, since, writers: writers.split(" "), hex, read })),
);
