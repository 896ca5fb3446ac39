// The component: what `wit/plugin.wit` exports.

import { withErrorText } from "bellwether-guest";

import * as greeting from "./greeting";

export const greet = withErrorText(greeting.greet);
