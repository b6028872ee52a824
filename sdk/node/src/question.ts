import { Encoded, FIRST_COUNTER_BIT, HEAD_BYTES, PLAYER, SEED, TIME, timerShape } from "./inputs.js";
import { playerId } from "./player.js";
import type { Slot, Version } from "./version.js";

/** A generated context type. */
export interface Context {
  /** The encoded context; undefined while a field is unset. */
  bytes(): Uint8Array | undefined;
}

/** One player's pity counters, by table and entry. Store them with the player. */
export type Misses = Readonly<Record<string, Readonly<Record<string, number>>>>;

/**
 * A field value. A bigint is a raw value: a decimal times 1,000,000, milliseconds or an index. A number is
 * taken at face value, as milliseconds for a duration. A string is an enum value or a decimal.
 */
export type Plain = boolean | number | bigint | string | Date;

/**
 * A context specified by name, without generated code. If a rule reads a player, a counter or pity that it omits, the
 * evaluation fails with the problem `missing-input`.
 */
export interface Question {
  /** The trigger, or `timer.NAME`. */
  readonly on: string;
  /** Every field of the trigger. */
  readonly fields?: Readonly<Record<string, Plain>>;
  /** The seed of the random draws: 64 bits. Defaults to a fresh one. Pass an answer's `seed` to replay it. */
  readonly seed?: bigint | number | undefined;
  /** The player: a 64-bit id, a UUID or other text. */
  readonly player?: bigint | number | string | undefined;
  /** Milliseconds since 1970; defaults to the current time. */
  readonly nowMs?: bigint | number | undefined;
  /** Hits in the windows of counters. Name each one that a rule reads, even if it is 0. */
  readonly rates?: Readonly<Record<string, bigint | number>>;
  /** Overrides whether timers are active; the others follow their schedules. */
  readonly active?: Readonly<Record<string, boolean>>;
  /** The player's current pity counters; `{}` for a new player. */
  readonly misses?: Misses | undefined;
}

/** The input of an evaluation: a generated context, with or without pity counters, or a
 * `Question`. */
export type Asked = Context | { readonly context: Context; readonly misses: Misses } | Question;

/** A request to roll a loot table outside any rule. */
export interface Roll {
  /** The table's game id or its name in the rules. */
  readonly table: string;
  /** The number of rolls; defaults to 1. */
  readonly count?: number;
  /**
   * Decides conditional entries, so a table that has any needs one. It holds all inputs of the roll, including the
   * seed, the misses and the counters.
   */
  readonly context?: Asked | undefined;
  /** As in a `Question`, for a roll without a `context`. Beside one, it is an error. */
  readonly seed?: bigint | number | undefined;
  /** As in a `Question`, for a roll without a `context`. Beside one, it is an error. */
  readonly misses?: Misses | undefined;
}

/** One encoded context, and the inputs that its result needs. @internal */
export interface Packed {
  readonly parts: Uint8Array[];
  readonly seed: bigint;
  readonly misses: Misses;
}

/** Returns `undefined` if pity is omitted. @internal */
export function missesOf(asked: Asked | undefined): Misses | undefined {
  return asked && typeof asked === "object" && "misses" in asked ? (asked.misses ?? undefined) : undefined;
}

// The bytes of a context, see docs/socket.md.
const SET_AT = 32;
const SET_MAX = 192;
const TIMER = "timer.";

const FOR_TRIGGER = 0;
const FOR_TIMER = 1;
const FOR_NOTHING = 2;

const texts = new TextEncoder();

/** A name with its length before it. @internal */
export function named(name: string): Uint8Array[] {
  const text = texts.encode(name).subarray(0, 0xffff);
  const length = new Uint8Array(2);
  new DataView(length.buffer).setUint16(0, text.length, true);
  return [length, text];
}

/** The trigger of a question. Empty for any other input, including an invalid one. @internal */
export function triggerOf(asked: unknown): string {
  return asked && typeof asked === "object" && "on" in asked && typeof asked.on === "string" ? asked.on : "";
}

/** One context as a frame has it. @internal */
export function pack(asked: Asked, version: Version): Packed {
  const misses = missesOf(asked);
  if ("on" in asked) {
    return item(asked.on.startsWith(TIMER) ? FOR_TIMER : FOR_TRIGGER, lay(asked, version), misses);
  }
  const bytes = ("context" in asked ? asked.context : asked).bytes();
  if (bytes === undefined) {
    throw new TypeError("a field of the context is not set");
  }
  return item(FOR_TRIGGER, new Encoded(Buffer.from(bytes)), misses);
}

/** Encodes the context of a roll. @internal */
export function packRoll({ context, seed, misses }: Roll, version: Version): Packed {
  if (context === undefined) {
    const encoded = Encoded.empty();
    encoded.supply(SEED, seed);
    return item(FOR_NOTHING, encoded, misses ?? undefined);
  }
  if ((seed ?? misses ?? undefined) !== undefined) {
    throw new TypeError(
      "a roll with a `context` takes its seed and misses from it: write `context: { on, fields, seed, misses }`, " +
        "or `context: { context: generated.seed(seed), misses }`",
    );
  }
  return pack(context, version);
}

function item(about: number, encoded: Encoded, misses: Misses | undefined): Packed {
  const [context, seed] = [encoded.bytes, encoded.complete(misses !== undefined)];
  const all = Object.entries(misses ?? {}).flatMap(([table, entries]) =>
    Object.entries(entries).map(([entry, count]) => [table, entry, count] as const),
  );
  const head = new Uint8Array(8);
  const view = new DataView(head.buffer);
  view.setUint16(0, about, true);
  view.setUint16(2, all.length, true);
  view.setUint32(4, context.length, true);
  const counts = all.flatMap(([table, entry, count]) => {
    const number = new Uint8Array(4);
    new DataView(number.buffer).setUint32(0, count, true);
    return [number, ...named(table), ...named(entry)];
  });
  return { parts: [head, context, ...counts], seed, misses: misses ?? {} };
}

function lay(question: Question, version: Version): Encoded {
  const { about } = version;
  const timer = question.on.startsWith(TIMER) ? question.on.slice(TIMER.length) : undefined;
  const index =
    timer === undefined
      ? about.triggers.findIndex((trigger) => trigger.name === question.on)
      : about.timers.indexOf(timer);
  if (index < 0) {
    throw new RangeError(`no trigger \`${question.on}\` in ${about.ruleset} ${about.version}`);
  }
  const trigger = timer === undefined ? about.triggers[index] : undefined;
  const fields = trigger?.fields ?? [];
  const counters = HEAD_BYTES + 8 * fields.length;
  const timers = counters + 8 * about.counters.length;
  const encoded = Encoded.empty({
    index,
    shape: trigger?.shape ?? timerShape(timer ?? ""),
    fields: fields.length,
    counters: about.counters.length,
    timers: about.timers.length,
  });
  const player = question.player ?? undefined;
  encoded.supply(TIME, question.nowMs);
  encoded.supply(SEED, question.seed);
  encoded.supply(PLAYER, player === undefined ? undefined : playerId(player));
  const given = new Map(Object.entries(question.fields ?? {}));
  fields.forEach((field, at) => {
    const value = given.get(field.name);
    if (value === undefined) {
      throw new TypeError(`the field \`${field.name}\` of \`${question.on}\` is missing`);
    }
    given.delete(field.name);
    encoded.put(HEAD_BYTES + 8 * at, rawOf(version, field, value));
  });
  for (const name of given.keys()) {
    throw new RangeError(`\`${question.on}\` has no field \`${name}\``);
  }
  const place = (names: readonly string[], name: string, what: string): number => {
    const at = names.indexOf(name);
    if (at < 0) {
      throw new RangeError(`no ${what} \`${name}\` in ${about.ruleset} ${about.version}`);
    }
    return at;
  };
  for (const [name, count] of Object.entries(question.rates ?? {})) {
    const at = place(about.counters, name, "counter");
    encoded.supply([FIRST_COUNTER_BIT + at, counters + 8 * at], count);
  }
  for (const [name, active] of Object.entries(question.active ?? {})) {
    const at = place(about.timers.slice(0, SET_MAX), name, "timer that can be set");
    const byte = SET_AT + (at >> 3);
    encoded.bytes.writeUInt8(encoded.bytes.readUInt8(byte) | (1 << (at & 7)), byte);
    encoded.put(timers + 8 * at, active ? 1n : 0n);
  }
  return encoded;
}

const UNITS: Readonly<Record<string, bigint>> = {
  d: 86_400_000n,
  h: 3_600_000n,
  m: 60_000n,
  s: 1000n,
  ms: 1n,
};

/** A value as a context holds it. Ranges are the agent's to check. */
function rawOf(version: Version, slot: Slot, value: Plain): bigint {
  const wrong = (): never => {
    throw new TypeError(`\`${slot.name}\` is ${String(value)}, expected a ${slot.type}`);
  };
  if (typeof value === "bigint") {
    return value;
  }
  switch (slot.type) {
    case "bool":
      return typeof value === "boolean" ? BigInt(value) : wrong();
    case "enum": {
      const names = version.about.enums[slot.enum ?? -1]?.values ?? [];
      const at = names.indexOf(String(value));
      if (at < 0) {
        throw new RangeError(`\`${slot.name}\` is ${String(value)}, valid values are ${names.join(", ")}`);
      }
      return BigInt(at);
    }
    case "decimal":
      return typeof value === "number" || typeof value === "string" ? millionths(value, wrong) : wrong();
    case "duration":
      return typeof value === "string" ? milliseconds(value, wrong) : whole(value, wrong);
    case "instant": {
      const at = typeof value === "string" ? new Date(value) : value;
      return whole(at instanceof Date ? at.getTime() : at, wrong);
    }
    default:
      return whole(value, wrong);
  }
}

function whole(value: Plain, wrong: () => never): bigint {
  return typeof value === "number" && Number.isInteger(value) ? BigInt(value) : wrong();
}

/** `1h30m`, `250ms`. */
function milliseconds(text: string, wrong: () => never): bigint {
  const parts = [...text.matchAll(/(\d+)(ms|[dhms])/g)];
  return parts.length > 0 && parts.map(([part]) => part).join("") === text
    ? parts.reduce((sum, [, count, unit]) => sum + BigInt(count ?? 0) * (UNITS[unit ?? ""] ?? 0n), 0n)
    : wrong();
}

/** Decimal digits, exactly. */
function millionths(value: number | string, wrong: () => never): bigint {
  const text = typeof value === "string" ? value : value.toFixed(6);
  const [, sign, digits, rest = ""] = /^(-?)(\d+)(?:\.(\d{1,6}))?$/.exec(text) ?? wrong();
  const raw = BigInt(`${digits ?? ""}${rest.padEnd(6, "0")}`);
  return sign === "-" ? -raw : raw;
}
