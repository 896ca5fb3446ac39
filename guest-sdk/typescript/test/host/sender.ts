// A component for `plugin.wit` that sends a request.

import { withErrorText } from "../../src/exports";

export * from "./integers";

export const load = withErrorText(async (url: string) => String((await fetch(url)).status));
export const [outcome, report] = [String, String];
