// The component: a serializer.

import { defineSerializer } from "bellwether-guest/stage";

import { deserialize, serialize } from "./stage";

export const serializer = defineSerializer({ serialize, deserialize });

// With this export, the host passes plain values as JSON, which the engine parses much faster than CBOR.
export const jsonValues = serializer;
