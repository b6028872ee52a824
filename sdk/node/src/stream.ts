import { type EventKey, Failure, RESPONSE_LENGTH_MAX } from "./client.js";

/** An event, a gap or the start of a session. `cursor` is the position after it. */
export type Message = Delivery | Gap | Subscribed;

/** A delivered event. */
export interface Delivery {
  readonly kind: "event";
  readonly cursor: string;
  /** The id that its publisher received. */
  readonly id: string;
  readonly topic: string;
  /** Undefined unless the event was published for exactly one channel. */
  readonly channel: string | undefined;
  readonly payload: unknown;
  /** The payload's text, for integers that `JSON.parse` rounds. */
  readonly payloadJson: string;
  readonly key: EventKey<bigint> | undefined;
  /** The time of publication, in Unix milliseconds. */
  readonly timeMs: number;
}

/** Events were skipped: they expired, exceeded the maximum age, or might be repeats. */
export interface Gap {
  readonly kind: "gap";
  readonly cursor: string;
  /** How many; undefined if that is unknown. */
  readonly missed: number | undefined;
}

/** Follows every connection and reconnection. */
export interface Subscribed {
  readonly kind: "subscribed";
  readonly cursor: string;
  /** Whether the agent had no cursor for the name. */
  readonly newConsumer: boolean;
}

interface Opened {
  cursor: string;
  gap?: { events: number | null };
  new_consumer?: boolean;
}

interface Delivered extends Pick<Delivery, "cursor" | "id" | "topic" | "channel" | "payload"> {
  key: { scope: string } | null;
  time_ms: number;
}

/**
 * Decodes the server-sent events of one session. An incomplete last one is discarded.
 * @internal
 */
export async function* messages(body: AsyncIterable<string>): AsyncGenerator<Message> {
  let [rest, name, id, data] = ["", "", "", ""];
  for await (const chunk of body) {
    // A lone CR ends a line too, but one at the end may be half of a CRLF.
    const lines = (rest + chunk).split(/\r\n|\n|\r(?!$)/);
    rest = lines.pop() ?? "";
    for (const line of lines) {
      const [, field, value = ""] = /^(\w+): ?(.*)/s.exec(line) ?? [];
      if (line === "") {
        yield* decode(name, id, data);
        name = id = data = "";
      } else if (field === "event") {
        name = value;
      } else if (field === "id") {
        id = value;
      } else if (field === "data") {
        data += `${value}\n`;
      }
    }
    if (rest.length + data.length > RESPONSE_LENGTH_MAX) {
      throw new Error(`a message has more than ${String(RESPONSE_LENGTH_MAX)} characters`);
    }
  }
}

function* decode(name: string, id: string, data: string): Generator<Message> {
  if (name === "end" && id === "replaced") {
    const detail = "another session took over the consumer name";
    throw new Failure({ code: "consumer-replaced", detail, hint: "give each instance its own name" }, 409);
  } else if (name === "open") {
    const { cursor, gap, new_consumer: newConsumer = false } = JSON.parse(data) as Opened;
    if (gap) {
      yield { kind: "gap", cursor, missed: gap.events ?? undefined };
    }
    yield { kind: "subscribed", cursor, newConsumer };
  } else if (name === "" && data !== "") {
    const { key, time_ms: timeMs, ...event } = JSON.parse(data) as Delivered;
    const exactKey = key ? { scope: key.scope, n: BigInt(member(member(data, "key"), "n")) } : undefined;
    yield { ...event, kind: "event", payloadJson: member(data, "payload"), key: exactKey, timeMs };
  }
}

/** The text of one member of a valid JSON object. `JSON.parse` provides it only for primitive values. */
function member(json: string, name: string): string {
  let [depth, previous, start] = [0, "", 0];
  for (const { 0: token, index } of json.matchAll(/"(?:[^"\\]|\\.)*"|[{}[\]:,]/g)) {
    if (depth === 1 && start > 0 && (token === "," || token === "}")) {
      return json.slice(start, index);
    } else if (depth === 1 && token === ":" && previous === `"${name}"`) {
      start = index + 1;
    } else if (token === "{" || token === "[") {
      depth++;
    } else if (token === "}" || token === "]") {
      depth--;
    }
    previous = token;
  }
  return "null";
}
