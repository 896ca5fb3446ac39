// For a world that imports the draft of `wasi:config/store`.

import { get } from "wasi:config/store@0.2.0-draft";

export const readConfig: ((name: string) => string | undefined) | undefined = get;
