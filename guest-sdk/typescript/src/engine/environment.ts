// For a world that imports `wasi:cli/environment`.

import { getEnvironment } from "wasi:cli/environment@0.2.10";

export const readEnvironment: (() => [string, string][]) | undefined = getEnvironment;
