import {
  type AgentOptions,
  type Body,
  type Call,
  checkName,
  Client,
  CLOSE_TIMEOUT_MS,
  Failure,
  type Health,
  REQUEST_TIMEOUT_MS,
} from "./client.js";
import { cancelFlushAtExit, flushAtExit } from "./exit.js";
import { PAUSE_MS_MIN, PauseDetector } from "./pause.js";
import { type Message, messages } from "./stream.js";
import { backoffMs, Condition } from "./wait.js";

/** Three of the agent's heartbeats. */
const SILENCE_MS_MAX = 30_000;
/** Far above the agent's limit of unacknowledged events. A session that exceeds it is restarted. */
const QUEUE_COUNT_MAX = 4_096;
/**
 * An abandoned request may reach the agent after its retry, and replace the retry's session. Within this time
 * of such a retry, a replacement is not attributed to another consumer.
 */
const REORDER_WINDOW_MS = 2_000;
const HEARTBEAT_MS = 250;

let lastInstance = 0;

/** Microseconds since 1970, strictly increasing. */
function nextInstance(): number {
  lastInstance = Math.max(lastInstance + 1, Date.now() * 1_000);
  return lastInstance;
}

export interface ConsumerOptions extends AgentOptions {
  /** Identifies the cursor that the agent keeps. Each running instance needs its own. */
  readonly name: string;
  /** Defaults to all topics. */
  readonly topics?: readonly string[] | undefined;
  /** Defaults to those that the agent serves. */
  readonly channels?: readonly string[] | undefined;
  /**
   * Overrides the agent's cursor. Save the latest message's `cursor` with the game's state, and pass it here.
   * Otherwise a crash loses the events that were acknowledged after the last save.
   */
  readonly cursor?: string | undefined;
  /** Skips older events, and reports them as a gap. It must be positive. */
  readonly maxAgeMs?: number | undefined;
}

/** A place in the sequence of messages that the game has taken. */
interface Position {
  readonly cursor: string;
  readonly messages: number;
  readonly events: number;
}

/** Receives each event once, and reconnects by itself. It keeps the process alive until it is closed. */
export class Consumer implements AsyncIterable<Message> {
  readonly #client: Client;
  readonly #name: string;
  readonly #query: URLSearchParams;
  readonly #changed = new Condition();
  readonly #positions = new WeakMap<Message, Position>();
  /** Tells this consumer from its replacement. */
  readonly #instance = { "cairn-instance": String(nextInstance()) };
  readonly #pauses = new PauseDetector(Date.now());
  readonly #heartbeat: ReturnType<typeof setInterval>;
  #stream: Body | undefined;
  #queue: Message[] = [];
  /** A replacement may have handled this session's messages, so they are withheld. */
  #isStale = false;
  /** Returned to the game, acknowledged by it, and on the agent's disk: stored ≤ acked ≤ taken. */
  #taken: Position;
  #acked: Position;
  #stored: Position;
  /** The number of the last event or gap that was taken. */
  #lastEffect = 0;
  /**
   * The agent merges every acknowledgement with the session's starting cursor. An acknowledgement before this
   * message would therefore also cover events or a gap that the game has not processed.
   */
  #barrier = 0;
  #isSubscribed = false;
  /** The agent did not know the name, and the game has not learned that yet. */
  #isNew = false;
  #isClosing = false;
  #problem: Failure | undefined;
  /** Why the subscription is over. */
  #ended: Error | undefined;

  /**
   * Subscribes in the background; the agent need not be running yet. A new name receives the events that are
   * published after its first `subscribed` message.
   */
  constructor(options: ConsumerOptions) {
    checkName("consumer name", options.name);
    this.#name = options.name;
    this.#query = new URLSearchParams({ consumer: options.name });
    for (const [parameter, names = []] of Object.entries({
      topics: options.topics,
      channel: options.channels,
    })) {
      if (!Array.isArray(names) || names.some((name) => typeof name !== "string" || !/^[^,]+$/.test(name))) {
        throw new TypeError(
          `cannot subscribe to ${JSON.stringify(names)}: pass an array of names without commas`,
        );
      }
      if (names.length > 0) {
        this.#query.set(parameter, names.join(","));
      }
    }
    const { maxAgeMs } = options;
    if (maxAgeMs !== undefined) {
      if (!Number.isFinite(maxAgeMs) || maxAgeMs <= 0 || maxAgeMs > Number.MAX_SAFE_INTEGER) {
        throw new RangeError(`maxAgeMs is ${String(maxAgeMs)}; use a positive number below 2^53`);
      }
      this.#query.set("max_age", `${String(Math.ceil(maxAgeMs))}ms`);
    }
    this.#client = new Client(options);
    this.#taken = this.#acked = this.#stored = { cursor: options.cursor ?? "", messages: 0, events: 0 };
    this.#heartbeat = this.#detectPauses();
    flushAtExit(this.#client, () => (this.#isSubscribed && this.#isAckDue() ? [this.#ackCall()] : []));
    void this.#run();
  }

  get health(): Health {
    const problem = this.#ended instanceof Failure ? this.#ended : this.#problem;
    return { pending: this.#taken.events - this.#acked.events, problem };
  }

  [Symbol.asyncIterator](): AsyncGenerator<Message, void> {
    return this.messages();
  }

  /**
   * Yields messages until `signal` aborts or `close` is called, and throws as `poll` does. To shut down without
   * interrupting a handler, abort the signal and close after the loop.
   */
  async *messages(signal?: AbortSignal): AsyncGenerator<Message, void> {
    const isOver = (): boolean => this.#isClosing || signal?.aborted === true;
    const wake = (): void => {
      this.#changed.notify();
    };
    signal?.addEventListener("abort", wake);
    try {
      while (!isOver()) {
        const message = this.poll();
        if (message) {
          yield message;
        } else {
          await this.#changed.until(() => this.#hasMessage() || this.#ended !== undefined || isOver());
        }
      }
    } finally {
      signal?.removeEventListener("abort", wake);
    }
  }

  /** Returns the next message if there is one. Throws a `Problem` once the agent has ended the subscription for good. */
  poll(): Message | undefined {
    if (this.#ended) {
      throw this.#ended;
    }
    // A timely poll is no heartbeat: a series of short handlers also keeps the event loop from reading.
    if (this.#pauses.isOverdue(Date.now())) {
      this.#beat();
    }
    const message = this.#isStale ? undefined : this.#queue.shift();
    if (message) {
      const events = this.#taken.events + Number(message.kind === "event");
      this.#taken = { cursor: message.cursor, messages: this.#taken.messages + 1, events };
      this.#positions.set(message, this.#taken);
      if (message.kind === "subscribed") {
        this.#isNew = false;
      } else {
        this.#lastEffect = this.#taken.messages;
      }
      if (message.kind === "event") {
        this.#pauses.progress();
      }
      if (this.#queue.length === 0) {
        this.#changed.notify();
      }
    }
    return message;
  }

  /**
   * Acknowledges a message and all before it, in the background. The agent pauses at 256 unacknowledged events,
   * also if the game keeps the cursor. Throws once the subscription is over.
   */
  ack(message: Message): void {
    const position = this.#positions.get(message);
    if (!position) {
      throw new TypeError("the message was not returned by this consumer");
    }
    if (this.#ended) {
      throw this.#ended;
    }
    if (position.messages > this.#acked.messages) {
      this.#acked = position;
      this.#changed.notify();
    }
  }

  /**
   * Waits until the acknowledgements so far are on the agent's disk, and rejects at the timeout (default 5,000).
   * After a reconnection, that requires acknowledging every event taken before it, and any gap.
   */
  flush(timeoutMs = CLOSE_TIMEOUT_MS): Promise<void> {
    const target = this.#acked.messages;
    return this.#flush(() => this.#stored.messages >= target, timeoutMs);
  }

  /** Ends the iteration, flushes, and disconnects even if that fails. */
  async close(timeoutMs = CLOSE_TIMEOUT_MS): Promise<void> {
    this.#isClosing = true;
    try {
      // A handler that is still running may acknowledge meanwhile.
      await this.#flush(() => this.#stored === this.#acked, timeoutMs);
    } finally {
      this.#end(new Error("the consumer is closed"));
    }
  }

  async #flush(isStored: () => boolean, timeoutMs: number): Promise<void> {
    await this.#changed.until(() => isStored() || this.#ended !== undefined, timeoutMs);
    if (!isStored()) {
      const message = `acknowledgements are not stored after ${String(timeoutMs)} ms`;
      throw this.#ended ?? new Error(message, { cause: this.#problem });
    }
  }

  #hasMessage(): boolean {
    return !this.#ended && !this.#isStale && this.#queue.length > 0;
  }

  /** Records that the event loop is running. After a pause, the session is stale. */
  #beat(): void {
    if (this.#pauses.beat(Date.now())) {
      this.#isStale = true;
    } else if (!this.#isStale && this.#isSubscribed && this.#queue.length === 0) {
      this.#pauses.progress();
    }
  }

  /**
   * Interrupts a stream one heartbeat after it is both stale and open. Until then the reader can find a buffered
   * replacement.
   */
  #detectPauses(): ReturnType<typeof setInterval> {
    let stale: Body | undefined;
    return setInterval(() => {
      stale?.destroy(new Error("the process was paused"));
      this.#beat();
      stale = this.#isStale && this.#isSubscribed ? this.#stream : undefined;
    }, HEARTBEAT_MS).unref();
  }

  #end(reason: Error): void {
    clearInterval(this.#heartbeat);
    cancelFlushAtExit(this.#client);
    this.#ended ??= reason;
    this.#client.close();
    this.#changed.notify();
  }

  /** Runs one session after another. Each resumes after the last message that the game has taken. */
  async #run(): Promise<void> {
    let isUnanswered = false;
    const headers: Record<string, string> = { accept: "text/event-stream", ...this.#instance };
    for (let retries = 0; !this.#ended; retries++) {
      this.#query.set("cursor", this.#taken.cursor);
      this.#barrier = this.#lastEffect;
      this.#beat();
      this.#isStale = false;
      const call = { path: `/v1/events?${this.#query.toString()}`, headers, timeoutMs: SILENCE_MS_MAX };
      let acknowledging: Promise<void> | undefined;
      let openedMs: number | undefined;
      let failure = Failure.of("the agent ended the stream");
      try {
        this.#stream = await this.#client.send(call);
        for await (const message of messages(this.#stream)) {
          this.#receive(message);
          if (message.kind === "subscribed") {
            headers["cairn-resume"] = "true";
            acknowledging ??= this.#acknowledge();
            openedMs = performance.now();
            retries = 0;
          }
        }
        if (this.#query.has("max_age")) {
          // The agent ends every stream at the same old event, until the game has taken the events before it.
          await this.#changed.until(() => !this.#hasMessage(), PAUSE_MS_MIN);
        }
      } catch (error) {
        failure = Failure.of(error);
      }
      // The only final failure of an open session is its replacement.
      const isReordered =
        isUnanswered && openedMs !== undefined && performance.now() - openedMs < REORDER_WINDOW_MS;
      isUnanswered = openedMs === undefined && (isUnanswered || failure.isAmbiguous);
      this.#queue = [];
      this.#isSubscribed = false;
      this.#changed.notify();
      // A request in flight could otherwise arrive in the next session and bypass its barrier.
      await acknowledging;
      this.#problem = failure;
      if (failure.isFinal && !isReordered) {
        this.#end(failure);
      }
      await this.#changed.until(() => this.#ended !== undefined, backoffMs(retries));
    }
  }

  #receive(message: Message): void {
    if (this.#queue.length >= QUEUE_COUNT_MAX) {
      throw new Error(`the agent sent more than ${String(QUEUE_COUNT_MAX)} unacknowledged events`);
    }
    if (message.kind === "gap") {
      // A gap is the first message of its session.
      this.#barrier = this.#taken.messages + 1;
    } else if (message.kind === "subscribed") {
      this.#isSubscribed = true;
      this.#problem = undefined;
      this.#isNew ||= message.newConsumer;
      message = { ...message, newConsumer: this.#isNew };
    }
    this.#queue.push(message);
    this.#changed.notify();
  }

  #isAckDue(): boolean {
    return this.#acked !== this.#stored && this.#acked.messages >= this.#barrier;
  }

  #ackCall(): Call {
    const path = `/v1/consumers/${encodeURIComponent(this.#name)}/ack`;
    const body = JSON.stringify({ cursor: this.#acked.cursor });
    return { path, headers: this.#instance, body, timeoutMs: REQUEST_TIMEOUT_MS };
  }

  /** Sends the newest acknowledgement until the session ends. */
  async #acknowledge(): Promise<void> {
    let retries = 0;
    for (;;) {
      await this.#changed.until(() => this.#isAckDue() || !this.#isSubscribed);
      if (!this.#isSubscribed) {
        return;
      }
      const acked = this.#acked;
      try {
        await this.#client.json(this.#ackCall());
        this.#stored = acked;
        this.#problem = undefined;
        retries = 0;
        this.#changed.notify();
      } catch (error) {
        this.#problem = Failure.of(error);
        if (this.#problem.code === "consumer-replaced") {
          this.#end(this.#problem);
          return;
        }
        await this.#changed.until(() => !this.#isSubscribed, backoffMs(retries++));
      }
    }
  }
}
