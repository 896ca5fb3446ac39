// The component: an identity.

import { withErrorText } from "bellwether-guest/stage";

import { generate } from "./stage";

export const identity = { generate: withErrorText(generate) };
