import process from "node:process";

import { carryOut } from "./orders";

// An upload that the server never reads would keep the process alive.
process.stdout.write(await carryOut(String(process.argv[2])), () => process.exit());
