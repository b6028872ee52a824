// Tests of the Node event API that the driver cannot express. They use the agent at CAIRN_ADDR.
import assert from "node:assert/strict";
import { once } from "node:events";
import * as http from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";

import { Consumer, type Delivery, type Message, Publisher } from "cairn";

const agent = process.env["CAIRN_ADDR"] ?? "";
// A consumer that a failed test leaves open would keep the process alive.
setTimeout(() => process.exit(1), 120_000).unref();

/** Forwards to the agent. It cuts the connection in place of the first `lost` responses. */
async function proxy(lost: number): Promise<{ address: string; server: http.Server }> {
  const server = http.createServer((request, response) => {
    const { method, headers, url: path } = request;
    const forward = http.request(agent, { method, headers, path }, (answer) => {
      response.on("close", () => answer.destroy());
      if (lost-- > 0) {
        response.destroy();
      } else {
        answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers));
      }
    });
    request.pipe(forward);
  });
  return { address: await listen(server), server };
}

async function listen(server: http.Server): Promise<string> {
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

async function next(consumer: Consumer): Promise<Message> {
  return (await consumer.messages().next()).value ?? assert.fail("the consumer is closed");
}

async function nextEvent(consumer: Consumer): Promise<Delivery> {
  const message = await next(consumer);
  assert(message.kind === "event");
  return message;
}

/** Consumes one topic, under a name that needs escaping. */
async function subscribe(topic: string, address = agent): Promise<Consumer> {
  const consumer = new Consumer({ name: `${topic} /?&é`, topics: [topic], address });
  assert.equal((await next(consumer)).kind, "subscribed");
  return consumer;
}

await test("lost responses duplicate nothing", async ({ name: topic }) => {
  const [consumer, publisher] = [await subscribe(topic), new Publisher(await proxy(2))];
  for (let n = 0; n < 2; n++) {
    assert.equal(await publisher.publish({ topic }), (await nextEvent(consumer)).id);
  }
  // A refusal does not tell what became of the attempt before it.
  const unsure = new Publisher(await proxy(1));
  await assert.rejects(unsure.publish({ topic, channel: "no/such" }), { maybeStored: true });
  await Promise.all([consumer.close(), publisher.close(), unsure.close()]);
});

await test("bad events fail alone", async ({ name: topic }) => {
  const [publisher, payload] = [new Publisher(), "x".repeat((16 << 10) - 2)];
  await Promise.all([
    assert.rejects(publisher.publish({ topic, channel: "no/such" }), {
      code: "unknown-channel",
      maybeStored: false,
    }),
    assert.rejects(publisher.publish({ topic: "" }), RangeError),
    assert.rejects(publisher.publish({ topic: "\ud800" }), TypeError),
    assert.rejects(publisher.publish({ topic, payload: `${payload}x` }), RangeError),
    assert.rejects(publisher.publish({ topic, key: { scope: "s", n: -1 } }), RangeError),
    // Together they exceed one request.
    ...Array.from({ length: 70 }, () => publisher.publish({ topic, payload })),
  ]);
});

await test("publishing without an agent is bounded", async ({ name: topic }) => {
  const address = "unix:absent.sock";
  await assert.rejects(new Publisher({ address, timeoutMs: 100 }).publish({ topic }), { maybeStored: false });
  const publisher = new Publisher({ address, timeoutMs: Infinity });
  const failures = Array.from({ length: 4_096 }, () =>
    assert.rejects(publisher.publish({ topic }), { maybeStored: false }),
  );
  await assert.rejects(publisher.publish({ topic }), { code: "queue-full" });
  await assert.rejects(publisher.close(0), /4096 events are not confirmed/);
  await Promise.all(failures);
});

await test("64-bit numbers and multiline payloads arrive intact", async ({ name: topic }) => {
  const [consumer, key] = [await subscribe(topic), { scope: '"n":1,', n: 2n ** 64n - 1n }];
  const payload = '{"key":\r["},\\"\u2028",\r\n\n76561197980428154]}';
  await fetch(`${agent}/v1/events`, { method: "POST", body: `{"topic":"${topic}","payload":${payload}}` });
  const first = await nextEvent(consumer);
  assert.equal(first.payloadJson.replace(/\n/g, ""), payload.replace(/[\r\n]/g, ""));
  await new Publisher().publish({ topic, key, payload: first.payload, after: first.cursor });
  assert.deepEqual((await nextEvent(consumer)).key, key);
  await consumer.close();
});

await test("an abort or close ends a waiting loop", async ({ name: topic }) => {
  const [consumer, stop] = [await subscribe(topic), new AbortController()];
  const [aborted, closed] = [consumer.messages(stop.signal).next(), consumer.messages().next()];
  stop.abort();
  assert((await aborted).done);
  await consumer.close();
  assert((await closed).done);
});

await test("a reconnection does not acknowledge unprocessed events", async ({ name: topic }) => {
  const { address, server } = await proxy(0);
  const [consumer, publisher] = [await subscribe(topic, address), new Publisher()];
  await Promise.all([publisher.publish({ topic }), publisher.publish({ topic })]);
  const [first, second] = [await nextEvent(consumer), await nextEvent(consumer)];
  server.closeAllConnections();
  assert.equal((await next(consumer)).kind, "subscribed");
  consumer.ack(first);
  assert.equal(consumer.health.pending, 1);
  await assert.rejects(consumer.flush(200), /not stored/);

  const successor = await subscribe(topic);
  assert.equal((await nextEvent(successor)).id, first.id);
  assert.equal((await nextEvent(successor)).id, second.id);
  await assert.rejects(next(consumer), { code: "consumer-replaced" });
  await successor.close();
});

await test("a game that blocks all the time receives each event once", async (context) => {
  const topic = context.name;
  const [consumer, publisher] = [await subscribe(topic), new Publisher()];
  const ids = await Promise.all([1, 2, 3].map(() => publisher.publish({ topic })));
  let nowMs = Date.now();
  context.mock.method(Date, "now", () => nowMs);
  const received: string[] = [];
  while (received.length < ids.length) {
    // Each tick appears to block for 3 s.
    await new Promise((resolve) => setTimeout(resolve, 10));
    nowMs += 3_000;
    const message = consumer.poll();
    if (message?.kind === "event") {
      received.push(message.id);
      consumer.ack(message);
    }
  }
  assert.deepEqual(received, ids);
  await consumer.close();
});

await test("a maximum age must be positive", () => {
  for (const maxAgeMs of [0, -1, NaN, Infinity]) {
    assert.throws(() => new Consumer({ name: "aged", maxAgeMs }), RangeError);
  }
});

// The stream is canned, because an agent needs days to produce a gap of unknown size.
await test("gaps are reported", async () => {
  for (const missed of [120, undefined]) {
    const open = `:\n\nevent: open\ndata: {"cursor":"c","gap":{"events":${missed ?? null}}}\n\n`;
    const address = await listen(http.createServer((_, response) => response.write(open)));
    const consumer = new Consumer({ name: "late", address });
    assert.deepEqual(await next(consumer), { kind: "gap", cursor: "c", missed });
    await consumer.close();
  }
});
