import { randomBytes } from "node:crypto";

import {
  type AgentOptions,
  type Call,
  checkName,
  Client,
  CLOSE_TIMEOUT_MS,
  type EventKey,
  Failure,
  type Health,
  REQUEST_TIMEOUT_MS,
} from "./client.js";
import { cancelFlushAtExit, flushAtExit } from "./exit.js";
import { Problem } from "./link.js";
import { backoffMs, Condition } from "./wait.js";

const PAYLOAD_BYTES_MAX = 16 << 10;
const BATCH_COUNT_MAX = 256;
/** Leaves half of a request for its cursor. */
const BATCH_BYTES_MAX = 512 << 10;
const QUEUE_COUNT_MAX = 4_096;

/** An event to publish. */
export interface Event {
  /** 1 to 128 bytes. */
  readonly topic: string;
  /** Encoded with `JSON.stringify`, to at most 16 KiB. */
  readonly payload?: unknown;
  /** Limits delivery to the consumers of `RULESET/NAME`; `*` means all. Defaults to the agent's channel names. */
  readonly channel?: string | undefined;
  /** Deduplicates the event across publishers and agents. Retries need none. */
  readonly key?: EventKey | undefined;
  /** A cursor. The event is ordered after everything that the cursor has seen. */
  readonly after?: string | undefined;
}

export interface PublisherOptions extends AgentOptions {
  /** How many other nodes must store an event before it is confirmed. Defaults to 0. */
  readonly replicas?: number | undefined;
  /** How long a batch is retried, counted from its newest event. Defaults to 60,000. */
  readonly timeoutMs?: number | undefined;
}

/** An event was not confirmed. `code` is the agent's, `unreachable`, `expired`, `queue-full` or `closed`. */
export class PublishError extends Problem {
  /** Whether an attempt may have stored the event, so that publishing it again could duplicate it. */
  readonly maybeStored: boolean;

  /** @internal */
  constructor(
    { code, message, hint }: { code: string; message: string; hint?: string | undefined },
    maybeStored = false,
  ) {
    super({ code, ...(hint && { hint }) });
    this.name = "PublishError";
    this.message = `the event ${maybeStored ? "may have been" : "was not"} stored: ${message}`;
    this.maybeStored = maybeStored;
  }
}

interface Queued extends Pick<Event, "channel" | "after"> {
  readonly json: string;
  readonly deadline: number;
  resolve(id: string): void;
  reject(error: PublishError): void;
}

/**
 * Publishes events in order, in batches that it retries under an idempotency key. It keeps the process alive only
 * while events are pending, and delays `process.exit` for up to 5 s to send them.
 */
export class Publisher {
  readonly #client: Client;
  readonly #level: string;
  readonly #timeoutMs: number;
  readonly #changed = new Condition();
  /** The events without a result. The batch in flight is at the front. */
  readonly #queue: Queued[] = [];
  /** The request for the first `count` events, which every retry repeats. */
  #inFlight: { readonly count: number; readonly call: Call } | undefined;
  /** How many events have a result. */
  #settled = 0;
  #state: "open" | "closing" | "closed" = "open";
  #problem: Failure | undefined;

  /** The agent need not be running yet. */
  constructor(options: PublisherOptions = {}) {
    const { replicas = 0, timeoutMs = 60_000 } = options;
    if (!Number.isInteger(replicas) || replicas < 0 || replicas > 255) {
      throw new RangeError(`replicas is ${String(replicas)}; use an integer from 0 to 255`);
    }
    if (typeof timeoutMs !== "number" || !(timeoutMs > 0)) {
      throw new RangeError(`timeoutMs is ${String(timeoutMs)}; use a positive number`);
    }
    this.#client = new Client(options);
    this.#level = replicas === 0 ? "local" : `replicated:${String(replicas)}`;
    this.#timeoutMs = timeoutMs;
  }

  get health(): Health {
    return { pending: this.#queue.length, problem: this.#problem };
  }

  /**
   * Resolves to the event's id once it is stored. Events keep the order of the calls, awaited or not. Rejects with a
   * `TypeError` or `RangeError` for an invalid event, and otherwise with a {@link PublishError}.
   */
  publish(event: Event): Promise<string> {
    return new Promise((resolve, reject) => {
      const json = encode(event);
      if (this.#state !== "open") {
        throw new PublishError({ code: "closed", message: "the publisher is closed" });
      }
      if (this.#queue.length >= QUEUE_COUNT_MAX) {
        const message = `the limit of ${String(QUEUE_COUNT_MAX)} pending events is reached; flush, or publish later`;
        throw new PublishError({ code: "queue-full", message });
      }
      const deadline = performance.now() + this.#timeoutMs;
      this.#queue.push({ json, channel: event.channel, after: event.after, deadline, resolve, reject });
      if (this.#queue.length === 1) {
        flushAtExit(this.#client, () => this.#backlog());
        // Deferred, so that the events of one tick share a batch.
        queueMicrotask(() => void this.#run());
      }
    });
  }

  /** Waits until every event published so far has a result. Failures reject the promises of `publish`, not this one. */
  async flush(timeoutMs = Infinity): Promise<void> {
    const target = this.#settled + this.#queue.length;
    if (!(await this.#changed.until(() => this.#settled >= target, timeoutMs))) {
      const message = `${String(target - this.#settled)} events are not confirmed after ${String(timeoutMs)} ms`;
      throw new Error(message, { cause: this.#problem });
    }
  }

  /** Flushes and stops. At the timeout (default 5,000) it rejects, and the remaining events fail. */
  async close(timeoutMs = CLOSE_TIMEOUT_MS): Promise<void> {
    if (this.#state === "open") {
      this.#state = "closing";
    }
    try {
      await this.flush(timeoutMs);
    } finally {
      this.#state = "closed";
      this.#client.close();
      this.#changed.notify();
    }
  }

  async #run(): Promise<void> {
    while (this.#queue.length > 0) {
      const batch = firstBatch(this.#queue);
      this.#inFlight = { count: batch.length, call: this.#call(batch) };
      const result = await this.#deliver(batch, this.#inFlight.call);
      this.#inFlight = undefined;
      if (result instanceof PublishError) {
        batch.forEach((event) => {
          event.reject(result);
        });
      } else {
        result.forEach((id, index) => batch[index]?.resolve(id));
      }
      this.#settled += this.#queue.splice(0, batch.length).length;
      this.#changed.notify();
    }
    cancelFlushAtExit(this.#client);
  }

  /** Returns the requests for all queued events. */
  #backlog(): Call[] {
    if (this.#state === "closed") {
      return [];
    }
    const calls = this.#inFlight ? [this.#inFlight.call] : [];
    const rest = this.#queue.slice(this.#inFlight?.count);
    while (rest.length > 0) {
      calls.push(this.#call(rest.splice(0, firstBatch(rest).length)));
    }
    return calls;
  }

  /** Returns the request for a batch, with a new idempotency key. */
  #call(batch: readonly Queued[]): Call {
    const after = batch[0]?.after ?? null;
    const events = batch.map((event) => event.json).join(",");
    const body = `{"events":[${events}],"level":"${this.#level}","cursor":${JSON.stringify(after)}}`;
    const headers = { "idempotency-key": randomBytes(16).toString("hex"), "idempotency-scope": "fleet" };
    // An attempt may outlast the deadline: cutting it short would leave its outcome unknown.
    return { path: "/v1/events/batch", headers, body, timeoutMs: REQUEST_TIMEOUT_MS };
  }

  /** Repeats one request until it succeeds, is refused for good, or runs out of time. */
  async #deliver(batch: readonly Queued[], call: Call): Promise<string[] | PublishError> {
    const deadline = batch.at(-1)?.deadline ?? 0;
    const leftMs = (): number => (this.#state === "closed" ? 0 : Math.ceil(deadline - performance.now()));
    let result = new PublishError({
      code: "expired",
      message: "it was still queued at its timeout or at close",
    });
    for (let retries = 0; leftMs() > 0; retries++) {
      try {
        const response = await this.#client.json(call);
        const { ids = [] } = response as { ids?: string[] };
        if (!Array.isArray(ids) || ids.length !== batch.length) {
          throw new Error("the response does not have one id for each event");
        }
        this.#problem = undefined;
        return ids;
      } catch (error) {
        this.#problem = Failure.of(error);
      }
      result = new PublishError(this.#problem, result.maybeStored || this.#problem.isAmbiguous);
      const pauseMs = backoffMs(retries);
      if (this.#problem.isFinal || pauseMs >= leftMs()) {
        break;
      }
      await this.#changed.until(() => this.#state === "closed", pauseMs);
    }
    return result;
  }
}

/** The leading events that can share a request. They have one channel, because an unknown one fails the request. */
function firstBatch(queue: readonly Queued[]): Queued[] {
  const [first] = queue;
  let bytes = 0;
  const end = queue.findIndex((event, index) => {
    bytes += Buffer.byteLength(event.json);
    const isFull = index === BATCH_COUNT_MAX || bytes > BATCH_BYTES_MAX;
    return index > 0 && (isFull || event.channel !== first?.channel || event.after !== first?.after);
  });
  return queue.slice(0, end < 0 ? undefined : end);
}

/** Applies the agent's checks, because an invalid event would fail its whole batch there. */
function encode({ topic, payload, channel, key, after }: Event): string {
  checkName("topic", topic);
  if (typeof (channel ?? "") !== "string" || typeof (after ?? "") !== "string") {
    throw new TypeError("channel and after must be strings");
  }
  const json = JSON.stringify(payload ?? null) as string | undefined;
  if (json === undefined) {
    throw new TypeError(`the payload is a ${typeof payload}, which JSON cannot represent`);
  }
  const bytes = Buffer.byteLength(json);
  if (bytes > PAYLOAD_BYTES_MAX) {
    throw new RangeError(`the payload is ${String(bytes)} bytes, limit ${String(PAYLOAD_BYTES_MAX)}`);
  }
  const routing = `"topic":${JSON.stringify(topic)},"channel":${JSON.stringify(channel ?? null)}`;
  return `{${routing},"key":${key ? encodeKey(key) : "null"},"payload":${json}}`;
}

function encodeKey({ scope, n }: EventKey): string {
  checkName("key scope", scope);
  if (n < 0 || !(typeof n === "bigint" ? n < 2n ** 64n : Number.isSafeInteger(n))) {
    throw new RangeError(`the key's n is ${String(n)}; use a safe integer or a bigint from 0 to 2^64-1`);
  }
  return `{"scope":${JSON.stringify(scope)},"n":${String(n)}}`;
}
