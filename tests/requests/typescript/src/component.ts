import { withErrorText } from "bellwether-guest";

import { carryOut } from "./orders";

export const greet = withErrorText(carryOut);
