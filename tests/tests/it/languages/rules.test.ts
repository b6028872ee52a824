// Tests of Node's rules that the shared cases cannot express. They use the agent at CAIRN_ADDR.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import * as http from "node:http";
import type { Duplex } from "node:stream";
import { text } from "node:stream/consumers";
import { test } from "node:test";

import { type Asked, open, playerId } from "cairn";

const login = { on: "login", nowMs: 0, seed: 0, player: 0, rates: { logins: 0 } };
// Rules that a failed test leaves open would keep the process alive.
setTimeout(() => process.exit(1), 300_000).unref();

await test("an invalid request does not affect its batch", async (context) => {
  const rules = await open();
  context.after(() => rules.close());
  const first = { ...login, rates: { logins: 1 } };
  const last = { ...login, rates: { logins: 2 } };
  const expected = await rules.eval(first, last);
  const invalid: [unknown, RegExp][] = [
    [{ on: "nobody" }, /no trigger `nobody`/],
    [{ on: "boss_kill" }, /`level` of `boss_kill` is missing/],
    [{ ...login, player: "b".repeat(1025) }, /1025 bytes, limit 1024/],
    [{ ...login, seed: 0.5 }, /0\.5/],
    [{ bytes: () => undefined }, /not set/],
    [{ bytes: () => new Uint8Array(3) }, /context/],
    [null, /null/],
  ];
  for (const [request, message] of invalid) {
    const [before, answer, after] = await rules.eval(first, request as Asked, last);
    assert.equal(answer?.error?.code, "bad-context");
    assert.match(answer.error.message, message);
    assert.deepEqual([before, after], expected);
  }
  const misses = { chest: { crown: 3 } };
  const [alone] = await rules.eval({ on: "nobody", misses });
  assert.deepEqual([alone?.error?.code, alone?.misses], ["bad-context", misses]);
});

await test("a UUID is the same player as in the HTTP API", async (context) => {
  const rules = await open();
  context.after(() => rules.close());
  assert.equal(playerId("123E4567-e89b-12d3-a456-426614174000"), 0xb6680701fc8c52d3n);
  assert.equal(playerId(-1), 2n ** 64n - 1n);
  for (let digit = 0; digit < 10; digit++) {
    const player = `123e4567-e89b-12d3-a456-42661417400${digit}`;
    const [byUuid, byId] = await rules.eval({ ...login, player }, { ...login, player: playerId(player) });
    assert.deepEqual(byUuid, byId);
  }
});

await test("a roll refuses a seed or misses beside its context", async (context) => {
  const rules = await open();
  context.after(() => rules.close());
  const misses = { vault: { crown: 3 } };
  const { drops, seed } = await rules.roll({ table: "vault", context: { ...login, seed: -1, misses } });
  assert.deepEqual([drops, seed], [[{ item: "crown", count: 1 }], 2n ** 64n - 1n]);
  for (const second of [{ seed: 0 }, { misses }]) {
    await assert.rejects(rules.roll({ table: "gems", context: login, ...second }), /seed and misses from it/);
  }
});

const UPGRADE = "HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: cairn/1\r\n\r\n";
const PATIENT = { waitMs: 600_000, timeoutMs: 600_000 };

/** An agent whose connections the test answers. It listens from the first `accept`. */
function mock(name: string) {
  const path = `${name}-${process.pid}.sock`;
  const server = http.createServer().unref();
  async function accept(): Promise<{ url: string | undefined; socket: Duplex }> {
    if (!server.listening) {
      server.listen(path);
    }
    const [{ url, socket }] = (await once(server, "upgrade")) as [http.IncomingMessage];
    return { url, socket: socket.unref().on("error", () => undefined) };
  }
  return { options: { address: `unix:${path}`, ...PATIENT }, accept };
}

function announce(socket: Duplex, version: string, rest: object = {}): void {
  const body = JSON.stringify({ channel: "a/b", version, digest: version, params: [], off: [], ...rest });
  socket.write(new Uint8Array(Uint32Array.of(body.length, 16).buffer));
  socket.write(body);
}

function refuse(socket: Duplex, status: number, body: string): void {
  socket.end(`HTTP/1.1 ${status} No\r\ncontent-type: application/problem+json\r\n\r\n${body}`);
}

/** Runs a CommonJS program, which must succeed, and returns its standard error. */
async function run(source: string, flags: string[] = []): Promise<string> {
  const child = spawn(process.execPath, [...flags, "--input-type=commonjs", "--eval", source]);
  const [stderr, [code]] = await Promise.all([text(child.stderr), once(child, "exit")]);
  assert.equal(code, 0, stderr);
  return stderr;
}

await test("tasks that share the rules get their own answers", async () => {
  const rules = await open(PATIENT);
  const players = Array.from({ length: 200 }, (_, index) => BigInt(index));
  const answers = players.map(async (player) => {
    await rules.eval(login);
    await assert.rejects(rules.roll({ table: `no_${player}_`, seed: 0 }), new RegExp(`no_${player}_`));
    return (await rules.for(player)).player;
  });
  assert.deepEqual(await Promise.all(answers), players);
  rules.close();
});

await test("open waits for the socket and for a live version, and omits @host", async () => {
  const { options, accept } = mock("late");
  const cancel = new AbortController();
  const opening = open({ ...options, zone: "@host", shard: "@host", signal: cancel.signal });
  await assert.rejects(open({ address: options.address }), { code: "ENOENT" });
  refuse((await accept()).socket, 503, '{"code": "nothing-live"}');
  const { url, socket } = await accept();
  socket.write(UPGRADE);
  announce(socket, "1");
  const rules = await opening;
  cancel.abort();
  assert.deepEqual([url, rules.connected], ["/v1/socket?", true]);
  rules.close();
});

await test("the wait ends at its limit, at a lasting error, and when it is cancelled", async () => {
  const { options, accept } = mock("never");
  await assert.rejects(open({ ...options, waitMs: 1 }), /not ready after 1 ms/);
  await assert.rejects(open({ ...PATIENT, channel: "no/such" }), { code: "unknown-channel" });
  const refused = open(options);
  refuse((await accept()).socket, 401, '{"code": "bad-token"}');
  await assert.rejects(refused, { code: "bad-token" });
  const cancel = new AbortController();
  const unanswered = open({ ...options, signal: cancel.signal });
  await accept();
  cancel.abort();
  await assert.rejects(unanswered, { name: "AbortError" });
});

await test("an unreadable version is reported and retried while the last one serves", async () => {
  const { options, accept } = mock("faulty");
  const opening = open(options);
  let { socket } = await accept();
  socket.write(UPGRADE);
  announce(socket, "1");
  const rules = await opening;
  announce(socket, "2", { content: { params: [], tables: [], files: [{ path: "a", part: "unsent" }] } });
  const [report, retry] = await Promise.all([text(socket), accept()]);
  assert.match(report, /cannot load this version: .*incomplete content/);
  refuse(retry.socket, 503, "{truncated");
  ({ socket } = await accept());
  assert.equal(rules.version.version, "1");
  socket.write(UPGRADE);
  announce(socket, "3");
  await new Promise((resolve) => rules.onChange(resolve));
  assert.equal(rules.version.version, "3");
  rules.close();
});

// A 0.11 agent reads an omitted seed or time as 0.
await test("the client fills in seed and time only in its copy of a context that omits them", async () => {
  const { options, accept } = mock("omits");
  const opening = open(options);
  const { socket } = await accept();
  socket.write(UPGRADE);
  const counters = [...Array<string>(17).fill(""), "last"];
  announce(socket, "1", { triggers: [{ name: "a", shape: 1, fields: [] }], counters, timers: [] });
  const rules = await opening;
  const [zeros, end] = ["\0".repeat(64), "LG\x01\0\0\0\0\0"];
  const [earlier, omitting] = [`${zeros}\x07claimed${end}`, `${zeros}\x07\xff\xffomits${end}`];
  const [original, began] = [Buffer.from(omitting, "latin1"), Date.now()];
  const byName = { on: "a", player: 0, rates: { last: 0 }, misses: {} };
  rules.eval({ bytes: () => Buffer.from(earlier) }, { bytes: () => original }, byName).catch(() => undefined);
  let sent = Buffer.alloc(0);
  for await (const chunk of socket) {
    sent = Buffer.concat([sent, chunk as Buffer]);
    if (sent.includes("LG\x02")) {
      break;
    }
  }
  rules.close();
  assert.ok(sent.includes(earlier));
  assert.ok(sent.includes("\xfd\xff\xffomits\0\xff\xffomitsLG\x02", 0, "latin1"));
  const start = sent.indexOf(`\x0c\xff\xffomits${end}`, 0, "latin1") - 64;
  assert.ok(sent.readBigInt64LE(start + 8) >= began && sent.readBigUInt64LE(start + 16) !== 0n);
  assert.equal(original.toString("latin1"), omitting);
});

await test("the names that were read are reported until the digest changes", async () => {
  const { options, accept } = mock("names");
  const opening = open(options);
  const { socket } = await accept();
  const columns = ["key", "x"].map((name) => ({ name, type: "int", min: "0", max: "1" }));
  const about = {
    names: true,
    params: ["a", "b", "unread"].map((name) => ({ name, type: "int", raw: "1" })),
    content: {
      params: [{ name: "c", items: [] }],
      tables: [{ name: "t", part: "0".repeat(64), rows: 0, columns }],
      files: [],
    },
  };
  socket.write(UPGRADE);
  // An empty part.
  socket.write(Buffer.concat([new Uint8Array(Uint32Array.of(40, 20).buffer)], 48));
  announce(socket, "1", about);
  const rules = await opening;
  async function reportAfter(digest: string): Promise<string[] | null> {
    announce(socket, digest, { ...about, generation: 2 });
    await new Promise((resolve) => rules.onChange(resolve));
    rules.version.param("b");
    let sent = "";
    while (!sent.includes("param.b")) {
      sent = String(await once(socket, "data"));
    }
    return sent.match(/(param|table)[.a-z]+/g);
  }
  const { version } = rules;
  version.reader(["a:int"])(0);
  version.param("absent");
  version.text("c");
  version.table("t")?.column("x");
  assert.deepEqual(await reportAfter("1"), ["param.a", "param.c", "param.b", "table.t", "table.t.x"]);
  assert.deepEqual(await reportAfter("2"), ["param.b"]);
  rules.close();
});

await test("a flag is the player's parameter, and falls back if that is missing or of another type", async (context) => {
  const rules = await open({ flagTimeoutMs: 600_000 });
  context.after(() => rules.close());
  let read = 0;
  for (const player of [0, 1, 7, "ann"]) {
    const version = await rules.for(player);
    for (const name of Object.keys((version.about as { values?: { params: object } }).values?.params ?? {})) {
      const value = version.param(name)?.value ?? version.text(name);
      const flags = await Promise.all([
        rules.flag(name, player, false),
        rules.flag(name, player, -1),
        rules.flag(name, player, "none"),
      ]);
      const found = value === undefined ? [] : [{ value, fellBack: false, variant: version.variant(name) }];
      assert.deepEqual(flags.filter(({ fellBack }) => !fellBack), found);
      read += found.length;
    }
  }
  assert.ok(read > 0);
  const { value, fellBack, error } = await rules.flag("absent", 1, true);
  assert.deepEqual([value, fellBack], [true, true]);
  assert.match(String(error), /no parameter `absent`/);
});

/** Opens rules on a mock agent, whose version has the flag `on`. */
async function withFlag(name: string, flagTimeoutMs: number) {
  const { options, accept } = mock(name);
  const opening = open({ ...options, flagTimeoutMs });
  const { socket } = await accept();
  socket.write(UPGRADE);
  announce(socket, "1", { params: [{ name: "on", type: "bool", raw: "1" }] });
  const rules = await opening;
  const answer = (): boolean => socket.write(Buffer.from([2, 0, 0, 0, 21, 0, 0, 0, ...Buffer.from("{}")]));
  const read = async (): Promise<unknown> => {
    const { value, fellBack, error } = await rules.flag("on", 1, false);
    assert.deepEqual([value, fellBack], [error === undefined, error !== undefined]);
    return error?.message ?? value;
  };
  return { rules, socket, answer, read };
}

await test("a flag falls back when the connection is lost, while it is, and after closing", async () => {
  const { rules, socket, read } = await withFlag("lost", 600_000);
  const during = read();
  await once(socket, "data");
  socket.destroy();
  assert.equal(await during, "the connection to the agent ended");
  assert.equal(await read(), "the agent is unreachable");
  rules.close();
  assert.equal(await read(), "the rules are closed");
});

await test("a frozen agent delays one flag, and a busy process is not taken for one", async () => {
  const { rules, socket, answer, read } = await withFlag("frozen", 1);
  assert.match(String(await read()), /in time/);
  const nextTurn = new Promise((resolve) => setImmediate(resolve, "it waited"));
  assert.match(String(await Promise.race([read(), nextTurn])), /in time/);
  answer();
  announce(socket, "2", { params: [{ name: "on", type: "bool", raw: "1" }] });
  await new Promise((resolve) => rules.onChange(resolve));
  await new Promise(setImmediate);
  const reading = read();
  answer();
  // The timer is then due before the answer is read.
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
  assert.equal(await reading, true);
  rules.close();
});

await test("signals stay the game's, and closing is safe during a call, at a signal and at exit", async () => {
  const stderr = await run(`require("cairn").open({ timeoutMs: 600000 }).then((rules) => {
    assert.deepEqual(process.eventNames().filter((name) => /^SIG(TERM|INT|HUP)/.test(String(name))), []);
    process.on("exit", () => rules.close());
    process.on("SIGTERM", () => {
      rules.for(1).catch((error) => console.error(error.message));
      rules.close();
      rules.close();
    });
    process.kill(process.pid);
  })`);
  assert.match(stderr, /the rules are closed/);
});

const NO_REQUIRE_MODULE = ["--no-experimental-require-module"].filter((flag) =>
  process.allowedNodeEnvironmentFlags.has(flag),
);

await test("the CommonJS build evaluates, with a fresh seed and no warning", async () => {
  const source = `require("cairn").open({ timeoutMs: 600000 }).then(async (rules) => {
    const [first, second] = await rules.eval({ on: "visit" }, { on: "visit" });
    assert.notEqual(first.seed, second.seed);
    rules.close();
  })`;
  assert.equal(await run(source, NO_REQUIRE_MODULE), "");
});

await test("require and import share one copy where Node can require an ES module", async () => {
  await run(`import("cairn").then(({ Problem }) =>
    assert.equal(Problem === require("cairn").Problem, process.features.require_module === true))`);
});
