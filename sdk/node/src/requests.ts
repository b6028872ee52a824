import { Activity } from "./progress.js";

/** The default of `ServiceOptions.timeoutMs`. */
const TIMEOUT_MS = 10_000;
/** The time without progress after which an agent takes a game for hung. */
const HUNG_AFTER_MS = 10_000;

/** Configures the request scope. */
export interface ServiceOptions {
  /** The time after which an open request is overdue, and has failed. Defaults to 10,000. */
  readonly timeoutMs?: number | undefined;
  /** Keeps the game's other progress observed, in a process that also has a frame loop. */
  readonly hasFrames?: boolean | undefined;
}

/** One request of a web service. Its handler may set these properties. */
export interface RequestScope {
  /** The HTTP status of the response. From 500, the request has failed. */
  status?: number;
  /** The result, whatever the status or an exception says. An overdue request has failed all the same. */
  ok?: boolean;
  /** Declares a long poll or a stream, which is never overdue. */
  longLived?: boolean;
}

/** The requests of one `Rules`. @internal */
export class Requests {
  /** Undefined until the game opts in. */
  options: ServiceOptions | undefined;
  readonly #open = new Map<RequestScope, { readonly beganMs: number; hasFailed: boolean }>();
  /** These cover the time since the last report. */
  #counts = { begun: 0, finished: 0, failed: 0 };
  #hasProgressed = false;

  get #timeoutMs(): number {
    const timeoutMs = this.options?.timeoutMs ?? 0;
    return timeoutMs > 0 ? timeoutMs : TIMEOUT_MS;
  }

  async run<T>(handler: (request: RequestScope) => T | PromiseLike<T>): Promise<T> {
    this.options ??= {};
    const request: RequestScope = {};
    const open = { beganMs: performance.now(), hasFailed: false };
    this.#open.set(request, open);
    this.#counts.begun++;
    let hasReturned = false;
    try {
      const result = await handler(request);
      hasReturned = true;
      return result;
    } finally {
      this.#open.delete(request);
      if (!open.hasFailed) {
        const isInTime = request.longLived === true || performance.now() - open.beganMs < this.#timeoutMs;
        const isOk = request.ok ?? (hasReturned && (request.status ?? 0) < 500);
        this.#hasProgressed ||= isInTime;
        this.#counts[isOk && isInTime ? "finished" : "failed"]++;
      }
    }
  }

  /** Returns the activity to report in place of that of the frames, and the end of the progress frame. */
  take(frames: number): [number, Uint8Array[]] {
    if (this.options === undefined) {
      return [frames, []];
    }
    let isStalling = false;
    for (const [request, open] of this.#open) {
      if (request.longLived !== true) {
        const ageMs = performance.now() - open.beganMs;
        if (ageMs >= this.#timeoutMs && !open.hasFailed) {
          open.hasFailed = true;
          this.#counts.failed++;
        }
        // The agent's patience then ends just as the request is overdue.
        isStalling ||= ageMs + HUNG_AFTER_MS >= this.#timeoutMs;
      }
    }
    const own = this.#hasProgressed ? Activity.active : isStalling ? Activity.quiet : Activity.idle;
    const replaces = frames <= Activity.idle && (this.options.hasFrames !== true || own === Activity.quiet);
    const { begun, finished, failed } = this.#counts;
    const numbers = Buffer.alloc(12);
    [begun, finished, failed].forEach((number, at) => numbers.writeUInt32LE(number, 4 * at));
    this.#counts = { begun: 0, finished: 0, failed: 0 };
    this.#hasProgressed = false;
    return [replaces ? own : frames, [numbers]];
  }
}
