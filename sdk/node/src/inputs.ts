// The bytes of a context, and the inputs that they omit; see docs/socket.md.
import { randomInt } from "node:crypto";

import { deriveKey } from "./player.js";

/** @internal */
export const HEAD_BYTES = 64;
const KNOWN_AT = 56;

/** An input's bit among the omitted ones, and the offset of its value. */
type Input = readonly [bit: number, at: number];

/** @internal */
export const SEED: Input = [0, 16];
/** @internal */
export const TIME: Input = [1, 8];
/** @internal */
export const PLAYER: Input = [2, 24];
const PITY_BIT = 3;
/** @internal */
export const FIRST_COUNTER_BIT = 8;

/** Each word that lists omitted inputs has this many bits, and then the marker. */
const INPUTS_PER_WORD = 24;
const MARKER = "omits";

/** The bytes of a context. @internal */
export class Encoded {
  constructor(readonly bytes: Buffer) {}

  /** Returns a context that omits the seed, the time, the player and every counter. */
  static empty({ index = 0, shape = 0, fields = 0, counters = 0, timers = 0 } = {}): Encoded {
    const words = Math.ceil((FIRST_COUNTER_BIT + counters) / INPUTS_PER_WORD);
    const guardAt = HEAD_BYTES + 8 * (fields + counters + timers);
    const bytes = Buffer.allocUnsafe(guardAt + 8 * (words + 1)).fill(0);
    bytes.writeUInt32LE(1, 0);
    bytes.writeUInt32LE(index, 4);
    bytes.writeUInt16LE(counters, KNOWN_AT);
    bytes.writeUInt16LE(timers + words + 1, KNOWN_AT + 2);
    bytes.writeUInt32LE(shape, KNOWN_AT + 4);
    bytes.write(`${`\xff\xff\xff${MARKER}`.repeat(words)}LG${String.fromCharCode(words)}`, guardAt, "latin1");
    bytes.writeUInt8((1 << SEED[0]) | (1 << TIME[0]) | (1 << PLAYER[0]), bytes.length - 16);
    return new Encoded(bytes);
  }

  put(at: number, value: bigint): void {
    this.bytes.writeBigUInt64LE(BigInt.asUintN(64, value), at);
  }

  /** Writes the value of an input and clears its mark, unless there is none. */
  supply([bit, at]: Input, value: bigint | number | null | undefined): void {
    if (value !== undefined && value !== null) {
      this.put(at, BigInt(value));
      const byte = this.bytes.length - 16 - 8 * Math.floor(bit / INPUTS_PER_WORD) + ((bit % INPUTS_PER_WORD) >> 3);
      this.bytes.writeUInt8(this.bytes.readUInt8(byte) & ~(1 << (bit & 7)), byte);
    }
  }

  /**
   * Fills in an omitted seed and time, which a 0.11 agent would not, and returns the seed. It changes nothing in a
   * context that does not list its omissions, as those of code that 0.11 generated.
   */
  complete(hasPity: boolean): bigint {
    const { bytes } = this;
    if (bytes.length < HEAD_BYTES) {
      return 0n;
    }
    const first = bytes.length - 16;
    if (bytes.toString("latin1", first + 3, first + 10) === `${MARKER}LG`) {
      const omitted = bytes.readUInt8(first) | (hasPity ? 0 : 1 << PITY_BIT);
      bytes.writeUInt8(omitted, first);
      // It is never 0, which Go could not replay.
      this.supply(SEED, omitted & (1 << SEED[0]) ? randomInt(1, 2 ** 48) : undefined);
      this.supply(TIME, omitted & (1 << TIME[0]) ? Date.now() : undefined);
    }
    return bytes.readBigUInt64LE(SEED[1]);
  }
}

/** Returns the shape of a timer's context, which a version does not list. @internal */
export function timerShape(name: string): number {
  const input = Buffer.concat([Buffer.alloc(8), Buffer.from(name)]);
  input.writeUInt32LE(input.length - 8);
  return deriveKey("cairn 2026 trigger shape v1", input)[0] || 1;
}
