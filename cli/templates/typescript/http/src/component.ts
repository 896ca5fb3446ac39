import { serve } from "bellwether-guest/http";
import { app } from "./app";

export const incomingHandler = serve(app.fetch);
