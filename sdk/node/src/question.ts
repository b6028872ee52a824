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

/** A context specified by name, without generated code. */
export interface Question {
  /** The trigger, or `timer.NAME`. */
  readonly on: string;
  /** Every field of the trigger. */
  readonly fields?: Readonly<Record<string, Plain>>;
  /** The seed of the random draws: 64 bits. Omitting it means 0, and warns once per process. */
  readonly seed?: bigint | number;
  /** The player: a 64-bit id, 0 by default, a UUID or other text. */
  readonly player?: bigint | number | string;
  /** Milliseconds since 1970; defaults to the current time. */
  readonly nowMs?: bigint | number;
  /** Hits in the windows of counters; 0 when left out. */
  readonly rates?: Readonly<Record<string, bigint | number>>;
  /** Overrides whether timers are active; the others follow their schedules. */
  readonly active?: Readonly<Record<string, boolean>>;
  /** The player's current pity counters. */
  readonly misses?: Misses;
}

/** The input of an evaluation: a generated context, with or without pity counters, or a
 * `Question`. */
export type Asked = Context | { readonly context: Context; readonly misses: Misses } | Question;

/** @internal */
export function missesOf(asked: Asked | undefined): Misses {
  return asked && typeof asked === "object" && "misses" in asked ? (asked.misses ?? {}) : {};
}

// The bytes of a context, see docs/socket.md.
const HEAD_BYTES = 64;
const SET_AT = 32;
const SET_MAX = 192;
const KNOWN_AT = 56;
const TIMER = "timer.";

const FOR_TRIGGER = 0;
const FOR_TIMER = 1;
const FOR_NOTHING = 2;

const texts = new TextEncoder();

let hasWarned = false;

/** Returns 0. The first call warns. @internal */
export function defaultSeed(): number {
  if (!hasWarned) {
    hasWarned = true;
    process.emitWarning(
      "no seed was given, so equal inputs always get the same draws and drops; " +
        "pass a random seed, or seed: 0 if that is intended",
      { code: "CAIRN_NO_SEED" },
    );
  }
  return 0;
}

/** A name with its length before it. @internal */
export function named(name: string): Uint8Array[] {
  const text = texts.encode(name).subarray(0, 0xffff);
  const length = new Uint8Array(2);
  new DataView(length.buffer).setUint16(0, text.length, true);
  return [length, text];
}

/** A context without a trigger. @internal */
export function seedOnly(seed: bigint): Uint8Array {
  const bytes = new Uint8Array(HEAD_BYTES);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, 1, true);
  view.setBigUint64(16, seed, true);
  return bytes;
}

/** The trigger of a question. Empty for any other input, including an invalid one. @internal */
export function triggerOf(asked: unknown): string {
  return asked && typeof asked === "object" && "on" in asked && typeof asked.on === "string" ? asked.on : "";
}

/** One context as a frame has it. @internal */
export function pack(asked: Asked, version: Version): Uint8Array[] {
  const misses = missesOf(asked);
  if ("on" in asked) {
    return item(asked.on.startsWith(TIMER) ? FOR_TIMER : FOR_TRIGGER, lay(asked, version), misses);
  }
  const bytes = ("context" in asked ? asked.context : asked).bytes();
  if (bytes === undefined) {
    throw new TypeError("a field of the context is not set");
  }
  return item(FOR_TRIGGER, bytes, misses);
}

/** A roll that asks no condition. @internal */
export function packSeed(seed: bigint, misses: Misses): Uint8Array[] {
  return item(FOR_NOTHING, seedOnly(seed), misses);
}

function item(about: number, context: Uint8Array, misses: Misses): Uint8Array[] {
  const all = Object.entries(misses).flatMap(([table, entries]) =>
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
  return [head, context, ...counts];
}

function lay(question: Question, version: Version): Uint8Array {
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
  const bytes = new Uint8Array(timers + 8 * about.timers.length);
  const view = new DataView(bytes.buffer);
  const put = (at: number, value: bigint): void => {
    view.setBigInt64(at, BigInt.asIntN(64, value), true);
  };
  view.setUint32(0, 1, true);
  view.setUint32(4, index, true);
  put(8, BigInt(question.nowMs ?? Date.now()));
  put(16, BigInt(question.seed ?? defaultSeed()));
  put(24, playerId(question.player ?? 0));
  if (trigger !== undefined) {
    view.setUint16(KNOWN_AT, about.counters.length, true);
    view.setUint16(KNOWN_AT + 2, about.timers.length, true);
    view.setUint32(KNOWN_AT + 4, trigger.shape, true);
  }
  const given = new Map(Object.entries(question.fields ?? {}));
  fields.forEach((field, at) => {
    const value = given.get(field.name);
    if (value === undefined) {
      throw new TypeError(`the field \`${field.name}\` of \`${question.on}\` is missing`);
    }
    given.delete(field.name);
    put(HEAD_BYTES + 8 * at, rawOf(version, field, value));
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
    put(counters + 8 * place(about.counters, name, "counter"), BigInt(count));
  }
  for (const [name, active] of Object.entries(question.active ?? {})) {
    const at = place(about.timers.slice(0, SET_MAX), name, "timer that can be set");
    const byte = SET_AT + (at >> 3);
    view.setUint8(byte, view.getUint8(byte) | (1 << (at & 7)));
    put(timers + 8 * at, active ? 1n : 0n);
  }
  return bytes;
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
