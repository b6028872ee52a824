// The TypeScript driver of events.rs.
import { createInterface } from "node:readline";

import { Consumer, Publisher } from "cairn";

const [mode, name = "", count, cursor, maxAge] = process.argv.slice(2);
if (mode === "publish" || mode === "exit") {
  const publisher = new Publisher();
  const ids: Promise<string>[] = [];
  for await (const line of createInterface(process.stdin)) {
    ids.push(publisher.publish({ topic: "drop", payload: JSON.parse(line) }));
  }
  if (mode === "exit") {
    process.exit(0);
  }
  await publisher.close(60_000);
  for (const id of await Promise.all(ids)) {
    console.log(`stored ${id}`);
  }
} else {
  const maxAgeMs = maxAge === undefined ? undefined : Number(maxAge);
  const consumer = new Consumer({ name, topics: ["drop"], cursor, maxAgeMs });
  let left = Number(count);
  for await (const message of consumer) {
    if (message.kind === "subscribed") {
      console.log(`subscribed ${message.newConsumer}`);
    } else if (message.kind === "gap") {
      console.log(`gap ${message.missed ?? -1}`);
    } else {
      console.log(`event ${message.id} ${message.cursor} ${JSON.stringify(message.payload)}`);
      left--;
    }
    consumer.ack(message);
    if (left === 0) {
      break;
    }
  }
  await consumer.close(60_000);
}
