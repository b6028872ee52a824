import { Names } from "./names.js";
import { named } from "./question.js";

/** The game's activities; see docs/socket.md. @internal */
export const Activity = { quiet: 0, active: 1, idle: 2, closed: 3, exited: 4, failed: 5 } as const;

/** The kinds of reads, in the order of a progress frame. @internal */
export const Read = { param: 0, table: 1, file: 2 } as const;

/** Counts one version's lookups by name, for the error gate. @internal */
export class Reads {
  readonly names = new Names();
  /** The successful and the failed ones of each kind. */
  readonly #counts = new Uint32Array(6);
  #missing: string | undefined;

  /** Counts a lookup of a parameter, whose name may be `typed`, and returns its result. */
  param<T>(name: string, found: T | undefined, typed = name): T | undefined {
    if (found !== undefined) {
      this.names.params.add(name);
    }
    return this.count(Read.param, typed, found);
  }

  /** Counts a lookup of a table or a column, which belongs to a `group` of names, and returns its result. */
  table<T>(group: Set<string>, name: string, found: T | undefined): T | undefined {
    if (found !== undefined) {
      group.add(name);
    }
    return this.count(Read.table, name, found);
  }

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

/** The exit codes that stand for SIGINT and SIGTERM. */
const SIGNALLED = [130, 143];

/** Returns the activity that reports an exit code. @internal */
export function ending(exitCode: number, isClosed: boolean): number {
  if (exitCode === 0) {
    return isClosed ? Activity.closed : Activity.exited;
  }
  return SIGNALLED.includes(exitCode) ? Activity.quiet : Activity.failed;
}

/** The callbacks of `atExit`. They share one listener, because Node warns of more than ten. */
const unsettled = new Set<(exitCode: number) => void>();

function settle(exitCode: number): void {
  unsettled.forEach((end) => {
    end(exitCode);
  });
}

/** Calls `end` when the process exits. @internal */
export function atExit(end: (exitCode: number) => void): void {
  if (unsettled.size === 0) {
    process.on("exit", settle);
  }
  unsettled.add(end);
}

/**
 * Calls a callback of `atExit` after `SURVIVAL_MS` instead, unless the process exits before. By then, an error that
 * was passing through `finally` blocks has set the exit code, even if they await other cleanup.
 * @internal
 */
export function settleSoon(end: (exitCode: number) => void): void {
  setTimeout(() => {
    unsettled.delete(end);
    if (unsettled.size === 0) {
      process.off("exit", settle);
    }
    end(Number(process.exitCode ?? 0));
  }, SURVIVAL_MS).unref();
}
