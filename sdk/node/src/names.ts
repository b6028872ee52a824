import { named } from "./question.js";

/** The number of progress frames after which unchanged names are sent again. */
const PERIOD = 20;
/** Keeps a frame well below the agent's limit. */
const NAMES_PER_FRAME = 1024;

/** The names that the game has read of one version, so that a release cannot remove them; see docs/socket.md. @internal */
export class Names {
  /** The names by their prefix in a frame, so that a read joins no strings. */
  readonly #groups = new Map<string, Set<string>>();
  readonly params = this.group("param.");
  readonly tables = this.group("table.");
  /** The number of names that were sent last, and of progress frames since then. */
  #sent = 0;
  #age = 0;

  group(prefix: string): Set<string> {
    const names = this.#groups.get(prefix) ?? new Set();
    this.#groups.set(prefix, names);
    return names;
  }

  /** Copies the names of an earlier announcement of the same digest, whose values the game may still hold. */
  keep(earlier: Names): void {
    for (const [prefix, names] of earlier.#groups) {
      names.forEach((name) => this.group(prefix).add(name));
    }
  }

  /** Returns the bodies of the frames that are due before a progress frame. */
  take(): Uint8Array[][] {
    const count = this.#groups.values().reduce((sum, names) => sum + names.size, 0);
    if (++this.#age < PERIOD && count === this.#sent) {
      return [];
    }
    [this.#sent, this.#age] = [count, 0];
    const all = [...this.#groups].flatMap(([prefix, names]) => [...names].map((name) => prefix + name));
    return Array.from({ length: Math.ceil(count / NAMES_PER_FRAME) }, () =>
      all.splice(0, NAMES_PER_FRAME).flatMap(named),
    );
  }
}
