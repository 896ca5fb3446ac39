// A plugin for `integers.wit`, which is built without wasi:http.

import { withErrorText } from "../../src/exports";

export const show = (signed: bigint, unsigned: bigint, ...amounts: { val: unknown }[]) => [signed, unsigned, amounts.map(({ val }) => val)].join();
export const signed = (text: string) => BigInt(text);
export const unsigned = (text: string) => Number(text);
export const load = withErrorText(async (url: string) => (await fetch(url)).text());
