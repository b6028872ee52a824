/** A longer interval between two heartbeats is a pause. */
export const PAUSE_MS_MIN = 2_000;
/**
 * After this many pauses without progress, each further one doubles the threshold. Otherwise a process that is
 * paused during every reconnection would never receive an event.
 */
const STRICT_COUNT = 2;

/**
 * Detects that the process was frozen or its event loop blocked. It takes wall-clock times, because the monotonic
 * clock stops while a host is suspended. A clock step only costs a reconnection.
 */
export class PauseDetector {
  #lastBeatMs: number;
  /** Pauses since the last progress. */
  #count = 0;

  constructor(nowMs: number) {
    this.#lastBeatMs = nowMs;
  }

  isOverdue(nowMs: number): boolean {
    return Math.abs(nowMs - this.#lastBeatMs) > PAUSE_MS_MIN;
  }

  /** Records a heartbeat, and returns whether a pause preceded it. */
  beat(nowMs: number): boolean {
    const thresholdMs = PAUSE_MS_MIN * 2 ** Math.max(this.#count - STRICT_COUNT, 0);
    const isPause = Math.abs(nowMs - this.#lastBeatMs) > thresholdMs;
    this.#lastBeatMs = nowMs;
    this.#count += Number(isPause);
    return isPause;
  }

  /** The game has taken an event, or has none to take. */
  progress(): void {
    this.#count = 0;
  }
}
