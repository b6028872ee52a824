// An Express service for node_services.rs, which sends itself requests. With the argument "harmful", their handler
// throws on version 2.0.0. Its health check always fails there, and is excluded.
import { once } from "node:events";
import * as http from "node:http";
import type { AddressInfo } from "node:net";

import { open } from "cairn";
import express from "express";

const rules = await open({ waitMs: 60_000 });
// The environment "test" keeps Express from logging every error.
const app = express().set("env", "test");
app.use(rules.middleware({ exclude: ["/healthz"] }));
app.get("/healthz", (_, response) => response.sendStatus(rules.version.version === "2.0.0" ? 503 : 200));
app.get("/missing", (_, response) => response.sendStatus(rules.version.version === "2.0.0" ? 404 : 200));
app.get("/wave", async (_, response) => {
  const { value } = await rules.flag("monsters_per_player", "ann", 1);
  if (process.argv[2] === "harmful" && rules.version.version === "2.0.0") {
    throw new Error("a bug");
  }
  response.json(value);
});
app.get("/events", (_, response) => response.type("text/event-stream").flushHeaders());

const server = app.listen(0, "127.0.0.1");
await once(server, "listening");
const { port } = server.address() as AddressInfo;

function get(path: string): void {
  http.get({ host: "127.0.0.1", port, path }, (response) => response.resume()).on("error", console.error);
}

get("/events");
setInterval(() => ["/healthz", "/missing", "/wave"].forEach(get), 40);
console.log("ready");
