// Tests of the middleware with Express 4 and 5. A mock agent decodes the progress frames.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import * as http from "node:http";
import { createRequire } from "node:module";
import * as net from "node:net";
import { pipeline, Readable } from "node:stream";
import { test, type TestContext } from "node:test";

import { open, type RequestScope } from "cairn";
import express5 from "express";

const express4 = createRequire(import.meta.url)("express4") as typeof express5;
const NAMES = ["begun", "finished", "failed", "longLived", "watched", "abandoned"];
const PROGRESS = 4;
/** The bytes of a progress frame before its request counters, with the version "1" and no message. */
const COUNTERS_AT = 8 + 28 + 3 + 2;
/** A request that is left open is overdue at the next report. */
const IMPATIENT = { timeoutMs: 1 };
// Rules that a failed test leaves open would keep the process alive.
setTimeout(() => process.exit(1), 300_000).unref();

async function listen(server: net.Server): Promise<number> {
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return (server.address() as net.AddressInfo).port;
}

/** Opens rules on a mock agent. */
async function observed(context: TestContext) {
  const reports = new EventEmitter();
  const totals: Record<string, number> = {};
  const buckets: number[] = [];
  const agent = http.createServer().on("upgrade", (_, socket: net.Socket) => {
    const about = JSON.stringify({ channel: "a/b", version: "1", digest: "d", params: [], off: [] });
    socket.unref().write("HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: cairn/1\r\n\r\n");
    socket.write(Buffer.concat([new Uint8Array(Uint32Array.of(about.length, 16).buffer), Buffer.from(about)]));
    let inbox = Buffer.alloc(0);
    socket.on("data", (data: Buffer) => {
      inbox = Buffer.concat([inbox, data]);
      while (inbox.length >= 8 && inbox.length >= 8 + inbox.readUInt32LE(0)) {
        assert.equal(inbox.readUInt32LE(4), PROGRESS);
        const end = 8 + inbox.readUInt32LE(0);
        for (let counter = 0; COUNTERS_AT + 4 * counter < end; counter++) {
          const [name, count] = [NAMES[counter], inbox.readUInt32LE(COUNTERS_AT + 4 * counter)];
          if (name === undefined) {
            buckets.push(...Array<number>(count).fill(counter - NAMES.length));
          } else if (count > 0) {
            totals[name] = (totals[name] ?? 0) + count;
          }
        }
        inbox = inbox.subarray(end);
        reports.emit("report");
      }
    });
  });
  const rules = await open({ address: `http://127.0.0.1:${await listen(agent)}`, timeoutMs: 600_000 });
  context.after(() => rules.close());
  rules.serveRequests({ timeoutMs: 600_000 });
  /** Waits until a report has made `isDone` true, and for one more. */
  async function reported(isDone: () => unknown): Promise<void> {
    while (!isDone()) {
      await once(reports, "report");
    }
    await once(reports, "report");
  }
  async function expect(expected: Record<string, number>): Promise<void> {
    await reported(() => (totals["finished"] ?? 0) + (totals["failed"] ?? 0) >= (expected["begun"] ?? 1));
    assert.deepEqual({ ...totals }, { begun: 1, ...expected });
    assert.equal(buckets.length + (totals["longLived"] ?? 0), totals["begun"]);
  }
  return { rules, buckets, expect, begun: () => reported(() => totals["begun"]) };
}

const OK = { finished: 1, watched: 1 };
const FAILED = { failed: 1, watched: 1 };
const ABANDONED = { ...OK, abandoned: 1 };
const STREAM = { finished: 1, longLived: 1 };
const OVERDUE = { failed: 1 };

interface Case {
  readonly handler: (response: express5.Response, scope: RequestScope, next: express5.NextFunction) => unknown;
  readonly expected: Record<string, number>;
  /** The client leaves in this way, after the request has been reported as open. */
  readonly leave?: "destroy" | "resetAndDestroy";
  readonly header?: string;
  readonly isImpatient?: boolean;
}

const hang = (): void => undefined;
const fail = (): never => assert.fail("a bug");
const stream = { expected: STREAM, leave: "destroy", isImpatient: true } as const;
const EVENTS = { "Content-Type": "text/event-stream" };
const reset = Object.assign(new Error("the upstream is gone"), { code: "ECONNRESET" });

const CASES: Record<string, Case> = {
  "a response": { handler: (response) => response.send("ok"), expected: OK },
  "a response that closes": { handler: (response) => response.send("ok"), header: "connection: close", expected: OK },
  "no route": { handler: (_, __, next) => next(), expected: OK },
  "an error with the status 404": { handler: (_, __, next) => next({ status: 404 }), expected: OK },
  "a caught exception": { handler: fail, expected: FAILED },
  "a 503": { handler: (response) => response.sendStatus(503), expected: FAILED },
  "a 503 that is declared ok": {
    handler: (response, scope) => [(scope.ok = true), response.sendStatus(503)],
    expected: OK,
  },
  "an exception after the headers": { handler: (response) => [response.write("a"), fail()], expected: FAILED },
  "an exception in a stream": {
    handler: (response) => [response.writeHead(200, EVENTS), fail()],
    expected: { failed: 1, longLived: 1 },
  },
  "a source that fails": {
    handler: (response) => pipeline(new Readable({ read: hang }).destroy(reset), response, hang),
    expected: FAILED,
  },
  "a proxy that ends its destroyed response": {
    handler: (response) => [response.write("a"), response.destroy(reset), response.end()],
    expected: FAILED,
  },
  "a client that leaves a hung handler": { handler: hang, leave: "destroy", expected: ABANDONED },
  "a client that resets": { handler: hang, leave: "resetAndDestroy", expected: ABANDONED },
  "a client that leaves its upload": {
    handler: (response) => response.req.on("aborted", () => response.sendStatus(500)),
    header: "content-length: 9",
    leave: "destroy",
    expected: ABANDONED,
  },
  "a client that leaves its download": {
    handler: (response) => pipeline(new Readable({ read: hang }), response, hang).write("a"),
    leave: "destroy",
    expected: OK,
  },
  "a client that waits for a hung handler": { handler: hang, isImpatient: true, expected: OVERDUE },
  "a client that leaves too late": { handler: hang, ...stream, expected: OVERDUE },
  "a stream by writeHead": { handler: (response) => response.writeHead(200, EVENTS), ...stream },
  "a stream with unsent headers": { handler: (response) => response.set(EVENTS), ...stream },
  "a stream that never begins": { handler: hang, header: "accept: text/event-stream", ...stream, expected: OVERDUE },
  "a websocket": { handler: hang, header: "connection: upgrade\r\nupgrade: websocket", ...stream },
  "a declared long poll": { handler: (_, scope) => (scope.longLived = true), ...stream },
};

async function connect(app: express5.Express): Promise<net.Socket> {
  // Without any earlier header, `writeHead` does not store its own.
  app.set("env", "test").disable("x-powered-by");
  return net.connect(await listen(http.createServer(app)), "127.0.0.1").on("error", hang).resume();
}

function get(path: string, header = "accept: */*"): string {
  return `GET ${path} HTTP/1.1\r\nhost: a\r\n${header}\r\n\r\n`;
}

for (const [name, express] of Object.entries({ express4, express5 })) {
  await test(name, { concurrency: true }, async (parent) => {
    const cases = Object.entries(CASES).map(([name, { handler, expected, leave, header, isImpatient }]) =>
      parent.test(name, async (context) => {
        const { rules, expect, begun } = await observed(context);
        if (isImpatient) {
          rules.serveRequests(IMPATIENT);
        }
        const app = express().use(rules.middleware());
        app.get("/", (request, response, next) => void handler(response, rules.requestOf(request), next));
        const client = await connect(app);
        context.after(() => client.destroy());
        client.write(get("/", header));
        if (leave) {
          await begun();
          client[leave]();
        }
        await expect(expected);
      }),
    );
    await Promise.all(cases);
  });

  await test(`${name} excludes whole paths, and counts a request once`, async (context) => {
    const { rules, expect } = await observed(context);
    const middleware = rules.middleware({ exclude: ["/api/healthz"] });
    const client = await connect(express().use("/api", middleware, middleware));
    context.after(() => client.destroy());
    client.write(["/api/healthz", "/api/healthz?deep", "/api/healthz2", "/api/a"].map((path) => get(path)).join(""));
    await expect({ begun: 2, finished: 2, watched: 2 });
  });

  await test(`${name} ends requests that were queued, or whose client left before the middleware`, async (context) => {
    const { rules, expect, begun } = await observed(context);
    const app = express().use("/late", (request, _, next) => request.socket.on("close", () => next()));
    const client = await connect(app.use(rules.middleware(), hang));
    client.write(get("/") + get("/") + get("/late"));
    await begun();
    client.destroy();
    await expect({ begun: 3, finished: 3, watched: 3, abandoned: 3 });
  });
}

await test("a scope reports its duration, and its client only if the handler can tell", async (context) => {
  const { rules, buckets, expect } = await observed(context);
  rules.serveRequests({ timeoutMs: 1e9 });
  let nowMs = 0;
  context.mock.method(performance, "now", () => nowMs);
  const requests: [number, RequestScope][] = [
    [0, {}],
    [0.9, { clientLeft: false }],
    [1.1, { clientLeft: true }],
    [20, { clientLeft: true, status: 500 }],
    [10_000, {}],
    [1e8, {}],
    [5, { clientLeft: true, longLived: true }],
  ];
  for (const [durationMs, result] of requests) {
    await rules.request((request) => [Object.assign(request, result), (nowMs += durationMs)]);
  }
  await expect({ begun: 7, finished: 6, failed: 1, longLived: 1, watched: 3, abandoned: 1 });
  assert.deepEqual(buckets, [0, 0, 1, 9, 27, 31]);
});
