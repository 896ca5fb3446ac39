// The options with which rolldown bundles the tests.

import { testOptions } from "bellwether-guest/build";

export default testOptions();
