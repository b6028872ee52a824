// Sends what is still queued when `process.exit` or an uncaught error ends the process. The event loop no longer
// runs then, so a worker thread sends the requests while the main thread blocks.

import { writeSync } from "node:fs";
import { Worker } from "node:worker_threads";

import { type Call, type Client, CLOSE_TIMEOUT_MS } from "./client.js";

/** Each client's function that lists its unconfirmed requests, in order. */
const backlogs = new Map<Client, () => Call[]>();

/** The worker's code. It is text, because a bundler would not keep a file of its own. */
const SENDER = `
const { workerData: { jobs, done } } = require("node:worker_threads");
const { setTimeout: sleep } = require("node:timers/promises");
const post = ({ protocol, ...options }, body) => new Promise((resolve) => {
  const request = require(protocol === "https:" ? "node:https" : "node:http").request(options, (response) => {
    resolve(response.resume().statusCode);
  });
  request.on("error", () => resolve(0)).end(body);
});
const deliver = async ({ routes, body }) => {
  for (;; await sleep(100)) {
    for (const route of routes) {
      const status = await post(route, body);
      if (status > 0 && status < 500 && status !== 408 && status !== 429) return status < 300;
    }
  }
};
Promise.all(jobs.map(async (requests) => {
  let isConfirmed = true;
  for (const request of requests) isConfirmed = (await deliver(request)) && isConfirmed;
  return isConfirmed;
})).then((results) => {
  Atomics.store(done, 0, results.every(Boolean) ? 1 : 2);
  Atomics.notify(done, 0);
});
`;

/** Sends `backlog` if the process exits before `cancelFlushAtExit`. @internal */
export function flushAtExit(client: Client, backlog: () => Call[]): void {
  if (backlogs.size === 0) {
    process.on("exit", flush);
  }
  backlogs.set(client, backlog);
}

/** @internal */
export function cancelFlushAtExit(client: Client): void {
  if (backlogs.delete(client) && backlogs.size === 0) {
    process.off("exit", flush);
  }
}

function flush(): void {
  try {
    if (!send()) {
      writeSync(2, "cairn: exiting with events or acknowledgements that the agent has not confirmed\n");
    }
  } catch {
    // Standard error is closed. An exception would change the exit status.
  }
}

/** Returns whether the agent has confirmed every request. */
function send(): boolean {
  const jobs = [...backlogs].map(([client, backlog]) =>
    backlog().map((call) => ({ routes: client.routes(call), body: call.body })),
  );
  if (jobs.every((requests) => requests.length === 0)) {
    return true;
  }
  const done = new Int32Array(new SharedArrayBuffer(4));
  try {
    // The program's flags could preload modules, which may need the main thread.
    new Worker(SENDER, { eval: true, execArgv: [], env: {}, workerData: { jobs, done } });
  } catch {
    // The permission model can forbid workers.
    return false;
  }
  Atomics.wait(done, 0, 0, CLOSE_TIMEOUT_MS);
  return Atomics.load(done, 0) === 1;
}
