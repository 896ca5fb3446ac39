// The entry of the component, as in a new HTTP handler.

import { serve } from "../../src/http";
import { handle } from "./handler";

export const incomingHandler = serve(handle);
