// The component: a serializer.

import { defineSerializer } from "bellwether-guest/stage";

import { deserialize, serialize } from "./stage";

export const serializer = defineSerializer({ serialize, deserialize });
