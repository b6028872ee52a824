import { named } from "./question.js";

/** The game's activities; see docs/socket.md. @internal */
export const Activity = { quiet: 0, active: 1, idle: 2, closed: 3 } as const;

/** The kinds of reads, in the order of a progress frame. @internal */
export const Read = { param: 0, table: 1, file: 2 } as const;

/** Counts one version's lookups by name, for the error gate. @internal */
export class Reads {
  /** The successful and the failed ones of each kind. */
  readonly #counts = new Uint32Array(6);
  #missing: string | undefined;

  /** Counts a lookup, and returns its result. */
  count<T>(kind: number, name: string, found: T | undefined): T | undefined {
    const at = 2 * kind + Number(found === undefined);
    this.#counts[at] = (this.#counts[at] ?? 0) + 1;
    if (found === undefined) {
      this.#missing = name;
    }
    return found;
  }

  /** The body of a progress frame. It resets the counts. */
  take(activity: number, version: string): Uint8Array[] {
    const numbers = Buffer.alloc(4 + this.#counts.byteLength);
    [activity, ...this.#counts].forEach((number, at) => numbers.writeUInt32LE(number, 4 * at));
    const message = this.#missing === undefined ? "" : `this version has no \`${this.#missing}\``;
    this.#counts.fill(0);
    this.#missing = undefined;
    return [numbers, ...named(version), ...named(message)];
  }
}

/** How long a process must outlive `close` for that to count as orderly without an exit code. */
const SURVIVAL_MS = 2000;

/** The callbacks of `whenSettled` that have not run yet. */
const unsettled = new Set<(isOrderly: boolean) => void>();

function settle(exitCode: number): void {
  unsettled.forEach((end) => {
    end(exitCode === 0);
  });
}

/**
 * Calls `end` after `SURVIVAL_MS`, or at an earlier exit. By then, an error that was passing through `finally`
 * blocks has set the exit code, even if they await other cleanup. An exit handler is too late to call this.
 * @internal
 */
export function whenSettled(end: (isOrderly: boolean) => void): void {
  if (unsettled.add(end).size === 1) {
    process.on("exit", settle);
  }
  setTimeout(() => {
    unsettled.delete(end);
    if (unsettled.size === 0) {
      process.off("exit", settle);
    }
    end(Number(process.exitCode ?? 0) === 0);
  }, SURVIVAL_MS).unref();
}
