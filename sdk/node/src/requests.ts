import { Activity } from "./progress.js";

/** The default of `ServiceOptions.timeoutMs`. */
const TIMEOUT_MS = 10_000;
/** The time without progress after which an agent takes a game for hung. */
const HUNG_AFTER_MS = 10_000;

/** The request counters of a progress frame; see docs/socket.md. */
const Counter = { begun: 0, finished: 1, failed: 2, longLived: 3, watched: 4, abandoned: 5, buckets: 6 } as const;
/** Bucket `k` of the durations ends at 2^(k/2) ms, and the last has no end. */
const BUCKETS = 32;

function bucketOf(durationMs: number): number {
  return Counter.buckets + Math.min(Math.ceil(2 * Math.log2(Math.max(durationMs, 1))), BUCKETS - 1);
}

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
  /**
   * Whether the client left before any response. Set it for every request if the server can tell, because only such
   * requests are compared with the baseline's.
   */
  clientLeft?: boolean;
}

interface Open {
  readonly beganMs: number;
  readonly isLongLived: () => boolean;
  /** It was overdue, and is counted. */
  hasFailed: boolean;
}

/** The requests of one `Rules`. @internal */
export class Requests {
  /** Undefined until the game opts in. */
  options: ServiceOptions | undefined;
  readonly #open = new Map<RequestScope, Open>();
  /** These cover the time since the last report. */
  readonly #counts = new Uint32Array(Counter.buckets + BUCKETS);
  #hasProgressed = false;

  get #timeoutMs(): number {
    const timeoutMs = this.options?.timeoutMs ?? 0;
    return timeoutMs > 0 ? timeoutMs : TIMEOUT_MS;
  }

  #increment(counter: number): void {
    this.#counts[counter] = (this.#counts[counter] ?? 0) + 1;
  }

  /** Opens a request. `isStream` decides whether it is long-lived, unless its handler does. */
  begin(isStream?: () => boolean): RequestScope {
    this.options ??= {};
    const request: RequestScope = {};
    const isLongLived = (): boolean => (request.longLived ?? isStream?.()) === true;
    this.#open.set(request, { beganMs: performance.now(), isLongLived, hasFailed: false });
    this.#increment(Counter.begun);
    return request;
  }

  /** Ends a request, unless it has ended already. */
  end(request: RequestScope, hasError: boolean): void {
    const open = this.#open.get(request);
    this.#open.delete(request);
    if (open === undefined || open.hasFailed) {
      return;
    }
    const ageMs = performance.now() - open.beganMs;
    const isLongLived = open.isLongLived();
    const isInTime = isLongLived || ageMs < this.#timeoutMs;
    const hasFinished = isInTime && (request.ok ?? (!hasError && (request.status ?? 0) < 500));
    this.#hasProgressed ||= isInTime;
    this.#increment(hasFinished ? Counter.finished : Counter.failed);
    this.#increment(isLongLived ? Counter.longLived : bucketOf(ageMs));
    if (!isLongLived && request.clientLeft !== undefined) {
      this.#increment(Counter.watched);
      if (request.clientLeft && hasFinished) {
        this.#increment(Counter.abandoned);
      }
    }
  }

  async run<T>(handler: (request: RequestScope) => T | PromiseLike<T>): Promise<T> {
    const request = this.begin();
    let hasError = true;
    try {
      const result = await handler(request);
      hasError = false;
      return result;
    } finally {
      this.end(request, hasError);
    }
  }

  /** Returns the activity to report in place of that of the frames, and the end of the progress frame. */
  take(frames: number): [number, Uint8Array[]] {
    if (this.options === undefined) {
      return [frames, []];
    }
    let isStalling = false;
    for (const open of this.#open.values()) {
      if (!open.isLongLived()) {
        const ageMs = performance.now() - open.beganMs;
        if (ageMs >= this.#timeoutMs && !open.hasFailed) {
          open.hasFailed = true;
          this.#increment(Counter.failed);
          this.#increment(bucketOf(ageMs));
        }
        // The agent's patience then ends just as the request is overdue.
        isStalling ||= ageMs + HUNG_AFTER_MS >= this.#timeoutMs;
      }
    }
    const own = this.#hasProgressed ? Activity.active : isStalling ? Activity.quiet : Activity.idle;
    const replaces = frames <= Activity.idle && (this.options.hasFrames !== true || own === Activity.quiet);
    const numbers = Buffer.alloc(this.#counts.byteLength);
    this.#counts.forEach((number, at) => numbers.writeUInt32LE(number, 4 * at));
    this.#counts.fill(0);
    this.#hasProgressed = false;
    return [replaces ? own : frames, [numbers]];
  }
}
