// The functions of `plugin.wit` that pass integers.

export const show = (signed: bigint, unsigned: bigint, ...amounts: { val: unknown }[]) => [signed, unsigned, amounts.map(({ val }) => val)].join();
export const signed = (text: string) => BigInt(text);
export const unsigned = (text: string) => Number(text);
