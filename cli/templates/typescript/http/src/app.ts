import { BellwetherError, Cache, withLock } from "bellwether-guest";
import { Hono } from "hono";

const reports = new Cache("reports");
const counters = new Cache<number>("counters");

function increment(name: string, by: number): Promise<number> {
  return withLock(name, async () => {
    const count = ((await counters.get(name)) ?? 0) + by;
    await counters.set(name, count);
    return count;
  }, { wait: 10_000 });
}

export const app = new Hono()
  .get("/reports/:id", async (c) => {
    const id = c.req.param("id");
    return c.json(await reports.getOrCompute(id, async () => ({ id, computation: await increment("computations", 1) }), { expire: 60_000 }));
  })
  .post("/counters/:name", async (c) => {
    const body = await c.req.json().catch(() => null);
    if (!Number.isInteger(body?.by) || Math.abs(body.by) >= 2 ** 31) return c.text('send an integer as JSON, such as {"by": 1}', 400);
    return c.json({ count: await increment(c.req.param("name"), body.by) });
  })
  .get("/large", (c) => c.body("x".repeat(1_000_000), 200, { "cache-control": "max-age=60" }))
  .onError((error, c) => {
    // Middleware such as `basicAuth` and `validator` throws an `HTTPException`, which has its own response.
    if ("getResponse" in error) {
      const response = error.getResponse();
      return c.newResponse(response.body, response);
    }
    console.error(error);
    const mayRetry = error instanceof BellwetherError && (error.transient || error.name === "BusyError");
    return mayRetry ? c.text(error.message, 503) : c.text("Internal Server Error", 500);
  });
