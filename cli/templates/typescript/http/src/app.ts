import { BellwetherError, Cache, RateLimiter } from "bellwether-guest";
import { Hono } from "hono";

const reports = new Cache("reports");
const counters = new Cache<number>("counters");
const limiter = new RateLimiter("limits", { count: 5, period: 60_000 });

export const app = new Hono()
  .get("/reports/:id", async (c) => {
    const id = c.req.param("id");
    const compute = async () => ({ id, computation: await counters.increment("computations") });
    return c.json(await reports.getOrCompute(id, compute, { expire: 60_000 }));
  })
  .post("/counters/:name", async (c) => {
    const by = (await c.req.json<{ by?: unknown } | null>().catch(() => null))?.by;
    if (typeof by !== "number" || !Number.isInteger(by) || Math.abs(by) >= 2 ** 31) {
      return c.text('send an integer as JSON, such as {"by": 1}', 400);
    }
    // A `get` and then a `set` could lose the update of another request. `increment` and `update` do not.
    return c.json({ count: await counters.increment(c.req.param("name"), by) });
  })
  .get("/limited/:user", async (c) => {
    const { allowed, remaining, retryAfter } = await limiter.take(c.req.param("user"));
    return allowed ? c.json({ remaining }) : c.text("Too Many Requests", 429, { "retry-after": String(Math.ceil(retryAfter / 1000)) });
  })
  .get("/large", (c) => c.body("x".repeat(1_000_000), 200, { "cache-control": "max-age=60" }))
  .onError((error, c) => {
    // Middleware such as `basicAuth` and `validator` throws an `HTTPException`, which has its own response.
    if ("getResponse" in error) {
      const response = error.getResponse();
      return c.newResponse(response.body, response);
    }
    console.error(error);
    const mayRetry = error instanceof BellwetherError && (error.transient || ["BusyError", "ComputationFailedError"].includes(error.name));
    return mayRetry ? c.text(error.message, 503) : c.text("Internal Server Error", 500);
  });
