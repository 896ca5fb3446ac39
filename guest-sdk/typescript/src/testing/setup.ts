// Runs before each file of tests that was bundled with `testOptions`.

import { afterEach } from "node:test";

import { watchErrors } from "../exports";
import { interceptRequests } from "./requests";

// A client can keep the `fetch` that it finds while its module is loaded.
interceptRequests();

// `withErrorText` leaves only the text of an error, so a failed test would not name its line.
let latest: unknown;
watchErrors((thrown) => (latest = thrown));
afterEach((test) => {
  if (latest instanceof Error && "passed" in test && test.passed === false) console.error(`The last error of an export in "${test.name}":`, latest);
  latest = undefined;
});
