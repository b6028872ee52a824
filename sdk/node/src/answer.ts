import { Problem, type Reply } from "./link.js";
import { type Asked, type Misses, missesOf, type Packed } from "./question.js";
import type { Value, Version } from "./version.js";

/** An item dropped by a loot table. */
export interface Drop {
  readonly item: string;
  readonly count: number;
}

/** An outcome emitted by a rule that fired. */
export interface Outcome {
  readonly rule: string;
  readonly label: string;
  /** Whether the outcome is meant for everyone. This publishes nothing. */
  readonly broadcast: boolean;
  readonly values: readonly Value[];
  /** The values by name, for the `decode` functions of generated code. */
  readonly raw: ReadonlyMap<string, bigint>;
  readonly drops: readonly Drop[];
}

/** The result of evaluating one context. */
export interface Answer {
  /** The version that was evaluated. */
  readonly version: Version;
  /** The reason this context was rejected. If it is set, there are no results. */
  readonly error?: Problem;
  /** The seed that was used. Pass it back, with the same time, to repeat the evaluation. */
  readonly seed: bigint;
  /** Names of the rules that fired. */
  readonly fired: readonly string[];
  /** Rules on the same trigger that a kill switch disables. */
  readonly off: readonly string[];
  readonly outcomes: readonly Outcome[];
  /** The updated pity counters. Store them with the player in place of the previous ones. */
  readonly misses: Misses;
}

/** The result of a roll. */
export interface Rolled {
  readonly version: Version;
  /** The seed that was used. Pass it back to repeat the roll. */
  readonly seed: bigint;
  readonly drops: readonly Drop[];
  /** The updated pity counters. Store them with the player in place of the previous ones. */
  readonly misses: Misses;
}

const texts = new TextDecoder();

/** Reads what docs/socket.md lays out. */
class Reader {
  #at = 0;
  readonly #view: DataView;

  constructor(
    readonly bytes: Uint8Array,
    readonly version: Version,
  ) {
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }

  uint16(): number {
    this.#at += 2;
    return this.#view.getUint16(this.#at - 2, true);
  }

  uint32(): number {
    this.#at += 4;
    return this.#view.getUint32(this.#at - 4, true);
  }

  int64(): bigint {
    this.#at += 8;
    return this.#view.getBigInt64(this.#at - 8, true);
  }

  take(length: number): Uint8Array {
    this.#at += length;
    return this.bytes.subarray(this.#at - length, this.#at);
  }

  rest(): string {
    return texts.decode(this.bytes.subarray(this.#at));
  }

  /** So many things, one after the other. */
  list<T>(read: () => T): T[] {
    return Array.from({ length: this.uint32() }, read);
  }

  rule(): string {
    return this.#rule(this.uint16(), this.uint16()).name;
  }

  #rule(fragment: number, rule: number) {
    return known(this.version.about.fragments[fragment]?.rules[rule]);
  }

  outcome(): Outcome {
    const rule = this.#rule(this.uint16(), this.uint16());
    const about = known(rule.outcomes[this.uint16()]);
    let at = 0;
    const values = this.list(() => this.version.meaning(known(about.payload[at++]), this.int64()));
    return {
      rule: rule.name,
      label: about.name,
      broadcast: about.audience === "cluster",
      values,
      raw: new Map(values.map((value) => [value.name, value.raw])),
      drops: this.drops(),
    };
  }

  drops(): Drop[] {
    return this.list(() => {
      const count = this.uint32();
      return { item: texts.decode(this.take(this.uint16())), count };
    });
  }

  /** Those that were given, as this version has them now, and the others that are not 0. */
  misses(given: Misses): Misses {
    const now = new Map(this.list(() => [this.uint32(), this.uint32()] as const));
    const kept: Record<string, Record<string, number>> = {};
    for (const [table, entries] of Object.entries(given)) {
      kept[table] = { ...entries };
    }
    // What this version does not know stays as it was given.
    this.version.about.pity.forEach(([table, entry], slot) => {
      const count = now.get(slot) ?? 0;
      if (count > 0 || given[table]?.[entry] !== undefined) {
        (kept[table] ??= {})[entry] = count;
      }
    });
    return kept;
  }
}

function known<T>(value: T | undefined): T {
  if (value === undefined) {
    throw new Error("the agent's response does not match its version");
  }
  return value;
}

/** `packed` has a problem for each context that was not sent. @internal */
export function answers(reply: Reply, asked: readonly Asked[], packed: readonly (Packed | Problem)[]): Answer[] {
  const all = new Reader(reply.body, reply.version);
  all.uint32(); // How old the newest word about the channel is.
  return packed.map((one, index) => {
    const { version } = reply;
    const rejected = (error: Problem): Answer => {
      return { version, error, seed: 0n, fired: [], off: [], outcomes: [], misses: missesOf(asked[index]) ?? {} };
    };
    if (one instanceof Problem) {
      return rejected(one);
    }
    const read = new Reader(all.take(all.uint32()), version);
    if (read.uint16() !== 0) {
      return rejected(new Problem(JSON.parse(read.rest()) as object));
    }
    const [fired, off] = [read.list(() => read.rule()), read.list(() => read.rule())];
    const outcomes = read.list(() => read.outcome());
    return { version, seed: one.seed, fired, off, outcomes, misses: read.misses(one.misses) };
  });
}

/** @internal */
export function rolled(reply: Reply, { seed, misses }: Packed): Rolled {
  const read = new Reader(reply.body, reply.version);
  read.uint32();
  return { version: reply.version, seed, drops: read.drops(), misses: read.misses(misses) };
}
