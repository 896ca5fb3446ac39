// For a world that imports `wasi:config/store`.

import { get } from "wasi:config/store@0.2.0-rc.1";

export const readConfig: ((name: string) => string | undefined) | undefined = get;
