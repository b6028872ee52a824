const RETRY_MS = 50;
const RETRY_MS_MAX = 2_000;
/** Node fires a longer timer at once. */
const TIMER_MS_MAX = 2 ** 31 - 1;

/** The pause before a retry: exponential in the number of earlier retries, with jitter. */
export function backoffMs(retries: number): number {
  return Math.min(RETRY_MS * 2 ** retries, RETRY_MS_MAX) * (1 - Math.random() / 2);
}

/** A condition variable. */
export class Condition {
  readonly #waiting = new Set<() => void>();

  notify(): void {
    for (const check of this.#waiting) {
      check();
    }
  }

  /** Resolves to true once `ready` holds, now or at a `notify`; or to false at the timeout. */
  until(ready: () => boolean, timeoutMs = Infinity): Promise<boolean> {
    return new Promise((resolve) => {
      const finish = (result: boolean): void => {
        clearTimeout(timer);
        this.#waiting.delete(check);
        resolve(result);
      };
      const check = (): void => {
        if (ready()) {
          finish(true);
        }
      };
      const timer = timeoutMs > TIMER_MS_MAX ? undefined : setTimeout(finish, Math.max(timeoutMs, 0), false);
      this.#waiting.add(check);
      check();
    });
  }
}
