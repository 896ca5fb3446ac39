// The resources of a component whose world includes `bellwether:sync@1.3.0`.

import { Cache, Vacancy } from "bellwether:sync/cache@1.3.0";
import { Lock } from "bellwether:sync/lock@1.3.0";

import type { Contract } from "../host";

export const contract: Contract = { Cache, Vacancy, Lock };
