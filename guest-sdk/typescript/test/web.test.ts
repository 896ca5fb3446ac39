import { after, test } from "node:test";

import { WEB_CASES } from "./web-cases";
import { startServer } from "./web-server";

const server = await startServer();

after(server.stop);

for (const [name, run] of Object.entries(WEB_CASES)) test(name, () => run(server.url));
