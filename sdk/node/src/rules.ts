import { randomUUID } from "node:crypto";
import { write } from "node:fs";

import { type Answer, answers, type Rolled, rolled } from "./answer.js";
import { Broken, isTransient, Link, post, Problem, type Reply } from "./link.js";
import { HttpRequests, type Middleware, type MiddlewareOptions } from "./middleware.js";
import { Activity, atExit, ending, settleSoon } from "./progress.js";
import { playerId } from "./player.js";
import { type Asked, named, pack, type Packed, packRoll, type Roll, triggerOf } from "./question.js";
import { Requests, type RequestScope, type ServiceOptions } from "./requests.js";
import type { Values } from "./values.js";
import type { Value, Version } from "./version.js";
import { backoffMs, Condition } from "./wait.js";

const EVALUATE = 1;
const ROLL = 2;
const PROGRESS = 4;
const RESOLVE = 5;
const NAMES = 9;
/** Keeps a request below the size at which the agent closes the connection. */
const PLAYER_BYTES_MAX = 1 << 16;
const PROGRESS_PERIOD_MS = 500;
const TIMEOUT_MS = 5_000;
/** Far above a round trip to a busy agent, and below the patience of a service's clients. */
const FLAG_TIMEOUT_MS = 250;
const LATE = "the agent did not answer in time";

/** Selects the agent, the channel and the scope. */
export interface Options {
  /**
   * `http://127.0.0.1:PORT`, `unix:PATH` or, on another machine, `https://HOST:PORT`. Defaults to
   * `CAIRN_ADDR`, then to `http://127.0.0.1:7600`.
   */
  readonly address?: string | undefined;
  /** `RULESET/NAME`. Optional if the agent serves only one channel. */
  readonly channel?: string | undefined;
  /** Selects parameter overrides. Defaults to the agent's own, which `"@host"` also selects; `""` means none. */
  readonly zone?: string | undefined;
  readonly shard?: string | undefined;
  /** The bearer token for a remote agent: see `cairn token`. */
  readonly token?: string | undefined;
  /** The CA certificates to trust for https, as PEM. */
  readonly ca?: string | undefined;
  /** The request timeout, which also applies while the agent is unreachable. Defaults to 5,000. */
  readonly timeoutMs?: number | undefined;
  /** How long `flag` waits for an agent that is connected but does not answer. Defaults to 250. */
  readonly flagTimeoutMs?: number | undefined;
  /**
   * The names of the data tables and `files` blocks to keep in this process. Defaults to all of them. Text and
   * list parameters are always available.
   */
  readonly content?: readonly string[] | undefined;
  /**
   * How long `open` waits for an agent that is not listening yet or has no live version. By default it tries once.
   * Errors that waiting cannot cure, such as a wrong token or channel, are not delayed.
   */
  readonly waitMs?: number | undefined;
  /** Cancels `open`, which rejects with the signal's reason. It has no effect on open rules. */
  readonly signal?: AbortSignal | undefined;
}

/** The result of `Rules.flag`. */
export interface Flag<T> {
  readonly value: T;
  /** Whether `value` is the caller's fallback. */
  readonly fellBack: boolean;
  /** The source of the value, as in `Version.variant`, unless it fell back. */
  readonly variant?: string | undefined;
  /** The reason why it fell back. */
  readonly error?: Error;
}

/** Connects to the agent. Rejects if the agent refuses the request or does not respond. */
export async function open(options: Options = {}): Promise<Rules> {
  const rules = new Rules(options);
  await rules.start();
  return rules;
}

/** The live rules of one channel in one zone and shard. */
export class Rules {
  #version: Version | undefined;
  #link: Link | undefined;
  readonly #closing = new AbortController();
  #activity: number = Activity.active;
  readonly #requests = new Requests();
  readonly #http = new HttpRequests(this.#requests);
  /** A link that owes a flag's answer beyond its time. */
  #stalled: Link | undefined;
  #reporting: NodeJS.Timeout | undefined;
  /** Notified when there is a link, and on closing. */
  readonly #changed = new Condition();
  readonly #listeners = new Set<(version: Version) => void>();
  readonly #timeoutMs: number;
  /** Distinguishes the signals of these rules from those of other games. */
  readonly #game = randomUUID();
  /** The reason of the failure that was signalled for the live version. */
  #alarm: string | undefined;
  /** The last signal. The next one waits for it, so that they arrive in order. */
  #signalled: Promise<unknown> = Promise.resolve();

  /** @internal */
  constructor(readonly options: Options) {
    this.#timeoutMs = options.timeoutMs ?? TIMEOUT_MS;
  }

  /**
   * An immutable snapshot of the live version. Read it once a frame: like `eval` and `roll`, that counts as
   * progress, and a game without progress holds a staged rollout.
   */
  get version(): Version {
    this.#activity = Activity.active;
    return this.#current();
  }

  get #closed(): boolean {
    return this.#closing.signal.aborted;
  }

  #current(): Version {
    if (this.#version === undefined) {
      throw new Error("the rules are not open");
    }
    return this.#version;
  }

  /** Whether the agent is reachable. While it is not, `version` is unchanged and `eval` waits. */
  get connected(): boolean {
    return this.#link !== undefined && !this.#closed;
  }

  /**
   * Calls `listener` when the live version or a kill switch changes, and at every scheduled change of a parameter.
   * Returns an unsubscribe function. An error that a listener throws is an uncaught exception.
   */
  onChange(listener: (version: Version) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Declares that the game pauses on purpose. Until its next progress, it does not count as hung. */
  idle(): void {
    this.#activity = Activity.idle;
  }

  /**
   * Declares a web service, which is judged by its requests instead of its calls on the rules, and is idle while none
   * is open. The first `request` does that with the defaults.
   */
  serveRequests(options: ServiceOptions = {}): void {
    this.#requests.options = options;
  }

  /** Runs a handler as one request, and passes on its result. An exception is a failure. */
  request<T>(handler: (request: RequestScope) => T | PromiseLike<T>): Promise<T> {
    return this.#requests.run(handler);
  }

  /**
   * Returns a middleware for Express that counts every request: `app.use(rules.middleware())`, before the routes. It
   * declares a web service, like `serveRequests`.
   */
  middleware(options: MiddlewareOptions = {}): Middleware {
    return this.#http.middleware(options);
  }

  /** Returns the scope that `middleware` opened for an HTTP request. If there is none, the result has no effect. */
  requestOf(request: object): RequestScope {
    return this.#http.scopeOf(request);
  }

  #report(): void {
    const version = this.#current();
    const [activity, counts] = this.#requests.take(this.#activity);
    if (version.about.names === true) {
      version.reads.names.take().forEach((body) => this.#link?.send(NAMES, body));
    }
    this.#link?.send(PROGRESS, [...version.reads.take(activity, version.version), ...counts]);
    if (this.#activity === Activity.active) {
      this.#activity = Activity.quiet;
    }
  }

  /** Sends the last report. */
  readonly #end = (exitCode: number): void => {
    if (this.#link?.socket.destroyed === false) {
      this.#activity = ending(exitCode, this.#closed);
      this.#report();
      this.#link.socket.destroy();
    }
  };

  /**
   * Closes the rules, so that they no longer keep the process alive. It reports an orderly exit, unless the
   * process fails within two seconds.
   */
  close(): void {
    this.#closing.abort();
    clearInterval(this.#reporting);
    this.#link?.release();
    settleSoon(this.#end);
    this.#changed.notify();
  }

  /**
   * Evaluates several contexts in one round trip, all on the same version, and returns one answer for each,
   * in order. An invalid context gets an `error` and does not affect the others. Do not modify a context
   * until the promise has settled.
   */
  async eval(...asked: readonly Asked[]): Promise<Answer[]> {
    for (;;) {
      const laidFor = this.version;
      const packed = asked.map((one) => packOrRefuse(one, laidFor));
      const parts = packed.flatMap((one) => (one instanceof Problem ? [] : one.parts));
      const reply = await this.#ask(EVALUATE, () => parts);
      const all = answers(reply, asked, packed);
      // Another version with other fields came in between: names are laid out anew.
      if (reply.version === laidFor || !all.some(({ error }) => error?.code === "bad-context")) {
        packed.forEach((one, index) => {
          if (one instanceof Problem) {
            this.#reportInvalid(triggerOf(asked[index]), one, laidFor);
          }
        });
        return all;
      }
    }
  }

  /**
   * Returns the live version with its parameters resolved for a player and a time, in one round trip. The player is
   * an id, a UUID or other text; without a time, the values follow their schedules. Call this again on a change.
   */
  async for(player: bigint | number | string, nowMs: bigint | number = 0): Promise<Version> {
    const parts = packPlayer(player, nowMs);
    return resolved(await this.#ask(RESOLVE, () => parts));
  }

  /**
   * Reads one parameter for a player, and never rejects. It returns the fallback at once while the agent is
   * unreachable, and after `flagTimeoutMs` if it does not answer. A parameter that is missing, or of another type than
   * the fallback, falls back too, and is a failed read.
   */
  flag(name: string, player: bigint | number | string, fallback: boolean): Promise<Flag<boolean>>;
  flag(name: string, player: bigint | number | string, fallback: number): Promise<Flag<number>>;
  flag(name: string, player: bigint | number | string, fallback: string): Promise<Flag<string>>;
  async flag(name: string, player: bigint | number | string, fallback: Value["value"]): Promise<Flag<Value["value"]>> {
    try {
      const version = resolved(await this.#askOnce(RESOLVE, packPlayer(player, 0)));
      const value = version.typed(name, typeof fallback);
      if (value === undefined) {
        throw new RangeError(`${version.version} has no parameter \`${name}\` that is a ${typeof fallback}`);
      }
      return { value, fellBack: false, variant: version.variant(name) };
    } catch (error) {
      return { value: fallback, fellBack: true, error: error as Error };
    }
  }

  /** Rolls a loot table. */
  async roll(roll: Roll): Promise<Rolled> {
    let packed!: Packed;
    const reply = await this.#ask(ROLL, () => {
      const count = new Uint8Array(4);
      new DataView(count.buffer).setUint32(0, roll.count ?? 1, true);
      packed = packRoll(roll, this.version);
      return [count, ...named(roll.table), ...packed.parts];
    });
    return rolled(reply, packed);
  }

  /**
   * Reports the game's own verdict on the live version. A failure fails this host's canary in a staged rollout.
   * It lasts until these rules signal `ok` or another version is live, and is sent again after the agent
   * restarts. On another machine, the token needs the publisher role.
   */
  signal(ok: boolean, reason = ""): Promise<void> {
    const { channel, version } = this.#current().about;
    const body = { ok, reason: reason.trim() || "no reason given", version, game: this.#game };
    this.#alarm = ok ? undefined : reason;
    const path = `/v1/signals?channel=${encodeURIComponent(channel)}`;
    const sent = this.#signalled.then(() => post(this.options, path, body, this.#timeoutMs));
    // The caller gets the error.
    this.#signalled = sent.catch(() => undefined);
    return sent;
  }

  /** Reports a context that could not be encoded, so that the agent's gates count the error. */
  #reportInvalid(trigger: string, problem: Problem, version: Version): void {
    if (version === this.#version) {
      this.#link?.reportError(trigger, problem.message);
    }
  }

  /** Makes the first connection. @internal */
  async start(): Promise<void> {
    const { waitMs = 0, signal } = this.options;
    if (typeof waitMs !== "number" || !(waitMs >= 0)) {
      throw new RangeError(`waitMs is ${String(waitMs)}; use 0 or a positive number`);
    }
    signal?.throwIfAborted();
    const cancel = (): void => {
      this.close();
    };
    signal?.addEventListener("abort", cancel);
    void this.#awaitLink(waitMs || Infinity).then((isInTime) => isInTime || cancel());
    let cause: unknown;
    try {
      await this.#connectOrRetry((error) => {
        if (waitMs === 0 || !isTransient(error)) {
          cancel();
          throw error;
        }
        cause = error;
      });
    } finally {
      signal?.removeEventListener("abort", cancel);
    }
    if (this.#closed) {
      signal?.throwIfAborted();
      const reason = String(cause ?? "it does not answer");
      throw new Error(`the agent is not ready after ${String(waitMs)} ms: ${reason}`, { cause });
    }
  }

  async #connect(): Promise<void> {
    const tell = (version: Version): void => {
      if (this.#closed) {
        return;
      }
      const before = this.#version;
      this.#version = version;
      if (before?.about.digest !== version.about.digest) {
        this.#alarm = undefined;
      } else {
        version.reads.names.keep(before.reads.names);
      }
      if (before?.isSame(version) === false) {
        this.#listeners.forEach((listener) => {
          try {
            listener(version);
          } catch (error) {
            // The error is the game's, and must not disturb the connection or the other listeners.
            queueMicrotask(() => {
              throw error;
            });
          }
        });
      }
    };
    const gone = (): void => {
      // One that ended before it was whole is tried again by whoever opened it.
      if (this.#link !== undefined) {
        this.#link = undefined;
        void this.#reconnect();
      }
    };
    const link = await Link.open(this.options, tell, gone, this.#timeoutMs, this.#closing.signal);
    if (this.#closed) {
      link.socket.destroy();
    } else if (link.ended) {
      throw new Broken("the connection to the agent ended");
    } else {
      this.#link = link;
      atExit(this.#end);
      this.#report();
      this.#reporting ??= setInterval(() => {
        this.#report();
      }, PROGRESS_PERIOD_MS).unref();
      this.#changed.notify();
      if (this.#alarm !== undefined) {
        // If the agent is gone again, the next connection repeats it.
        this.signal(false, this.#alarm).catch(() => undefined);
      }
    }
  }

  /** Tries until there is a link, the rules are closed, or `failed` throws. */
  async #connectOrRetry(failed: (error: unknown) => void): Promise<void> {
    for (let retries = 0; !this.#closed; retries++) {
      try {
        await this.#connect();
        return;
      } catch (error) {
        if (!this.#closed) {
          failed(error);
        }
        // Evaluations wait for an agent that restarts, and a refused connection costs it nothing.
        if (error instanceof Error && "code" in error && ["ECONNREFUSED", "ENOENT"].includes(String(error.code))) {
          retries = 0;
        }
      }
      await this.#awaitLink(backoffMs(retries));
    }
  }

  async #reconnect(): Promise<void> {
    await this.#awaitLink(backoffMs(0));
    let logged = "";
    await this.#connectOrRetry((error) => {
      const { channel, version } = this.#current();
      const line = `cairn: ${channel}: keeping ${version} and reconnecting: ${String(error)}\n`;
      if (line !== logged) {
        logged = line;
        // With `process.stderr`, a closed pipe would be an uncaught exception.
        write(2, line, () => undefined);
      }
    });
  }

  /** Resolves to true once there is a link or the rules are closed, and to false at the timeout. */
  #awaitLink(timeoutMs: number): Promise<boolean> {
    return this.#changed.until(() => this.#link !== undefined || this.#closed, timeoutMs);
  }

  /** Asks on the current connection only. After a timeout, it fails at once until the agent has caught up. */
  async #askOnce(kind: number, parts: Uint8Array[]): Promise<Reply> {
    this.#activity = Activity.active;
    const link = this.#link;
    if (link === undefined || this.#closed) {
      throw new Error(this.#closed ? "the rules are closed" : "the agent is unreachable");
    }
    if (link === this.#stalled) {
      throw new Error(LATE);
    }
    const reply = link.ask(kind, parts);
    try {
      return await within(Date.now() + (this.options.flagTimeoutMs ?? FLAG_TIMEOUT_MS), reply);
    } catch (error) {
      // If the error is the reply's own, this is undone before the caller resumes.
      this.#stalled = link;
      const resume = (): void => {
        this.#stalled = undefined;
      };
      reply.then(resume, resume);
      throw error;
    }
  }

  /** A connection that breaks is no answer: what is asked changes nothing, so it is asked again on the next one. */
  async #ask(kind: number, lay: () => Uint8Array[]): Promise<Reply> {
    this.#activity = Activity.active;
    const deadline = Date.now() + this.#timeoutMs;
    for (;;) {
      if (this.#closed) {
        throw new Error("the rules are closed");
      }
      if (this.#link === undefined) {
        if (!(await this.#awaitLink(deadline - Date.now()))) {
          throw new Error(LATE);
        }
        continue;
      }
      try {
        return await within(deadline, this.#link.ask(kind, lay()));
      } catch (error) {
        if (!(error instanceof Broken)) {
          throw error;
        }
      }
    }
  }
}

function packPlayer(player: bigint | number | string, nowMs: bigint | number): Uint8Array[] {
  const key = Buffer.from(typeof player === "string" ? player : String(playerId(player)));
  if (key.length > PLAYER_BYTES_MAX) {
    throw new RangeError(`the player has ${String(key.length)} bytes, limit ${String(PLAYER_BYTES_MAX)}`);
  }
  const time = Buffer.alloc(8);
  time.writeBigInt64LE(BigInt(nowMs));
  return [time, key];
}

function resolved({ version, body }: Reply): Version {
  return version.with(JSON.parse(new TextDecoder().decode(body)) as Values);
}

/** Encodes a context, or returns the reason why that is impossible. */
function packOrRefuse(asked: Asked, version: Version): Packed | Problem {
  try {
    return pack(asked, version);
  } catch (error) {
    return new Problem({ code: "bad-context", detail: error instanceof Error ? error.message : String(error) });
  }
}

/** The same promise, for as long as there is time. */
async function within<T>(deadline: number, promise: Promise<T>): Promise<T> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<never>((_, reject) => {
    const fail = (): void => {
      reject(new Error(LATE));
    };
    // After a busy spell, Node runs timers before it reads the answers that arrived meanwhile.
    timer = setTimeout(() => setImmediate(fail), Math.max(deadline - Date.now(), 0));
  });
  try {
    return await Promise.race([promise, late]);
  } finally {
    clearTimeout(timer);
  }
}
