// The README's plugin. It takes the place of `src/component.ts` in what `bellwether new plugin` creates.

import { Cache, withErrorText, withLock } from "bellwether-guest";

const prices = new Cache<number>("prices");
const sales = new Cache<number>("sales");

export const sell = withErrorText(async (show: string): Promise<number> => {
  const base = await prices.getOrCompute(show, () => 40);
  const sold = await withLock(show, (guard) => sales.update(show, (sold = 0) => sold + 1, { guard }));
  return base + sold - 1;
});
