// Player ids, as the agent and every other SDK derive them.

const INTEGER = /^[+-]?[0-9]+$/;
const UUID = /^([0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{32})$/i;
/** One chunk of BLAKE3. */
const TEXT_BYTES_MAX = 1024;

/**
 * Returns a player's unsigned id, as generated contexts take it. A 64-bit integer is its own id, that of a UUID is
 * the XOR of its halves, and other text is hashed.
 */
export function playerId(player: bigint | number | string): bigint {
  if (typeof player !== "string") {
    try {
      return BigInt.asUintN(64, BigInt(player));
    } catch {
      throw new RangeError(`the player is ${String(player)}, expected an integer or text`);
    }
  }
  const number = player === "" || INTEGER.test(player) ? BigInt(player) : undefined;
  if (number !== undefined && number >= -(2n ** 63n) && number < 2n ** 64n) {
    return BigInt.asUintN(64, number);
  }
  if (UUID.test(player)) {
    const bits = BigInt(`0x${player.replaceAll("-", "")}`);
    return BigInt.asUintN(64, (bits >> 64n) ^ bits);
  }
  const text = new TextEncoder().encode(player);
  if (text.length > TEXT_BYTES_MAX) {
    throw new RangeError(`the player has ${String(text.length)} bytes, limit ${String(TEXT_BYTES_MAX)}`);
  }
  const [low = 0, high = 0] = deriveKey("cairn 2026 rule name v1", text);
  return (BigInt(high) << 32n) | BigInt(low);
}

// BLAKE3's key derivation, which Node lacks. The package has no dependencies.

const IV = Uint32Array.of(0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19);
const PERMUTATION = [2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8];
const CHUNK_START = 1;
const CHUNK_END_AND_ROOT = 2 | 8;
const DERIVE_KEY_CONTEXT = 32;
const DERIVE_KEY_MATERIAL = 64;
const BLOCK_BYTES = 64;

const keys = new Map<string, Uint32Array>();

/** Derives a key from 1 to 1,024 bytes. @internal */
export function deriveKey(domain: string, material: Uint8Array): Uint32Array {
  const key = keys.get(domain) ?? hash(IV, new TextEncoder().encode(domain), DERIVE_KEY_CONTEXT);
  keys.set(domain, key);
  return hash(key, material, DERIVE_KEY_MATERIAL);
}

/** Hashes a single chunk that is not empty. */
function hash(initial: Uint32Array, input: Uint8Array, mode: number): Uint32Array {
  let chain = initial;
  for (let at = 0; at < input.length; at += BLOCK_BYTES) {
    const flags = mode | (at === 0 ? CHUNK_START : 0) | (at + BLOCK_BYTES >= input.length ? CHUNK_END_AND_ROOT : 0);
    chain = compress(chain, input.subarray(at, at + BLOCK_BYTES), flags);
  }
  return chain;
}

function compress(chain: Uint32Array, bytes: Uint8Array, flags: number): Uint32Array {
  const block = new DataView(new ArrayBuffer(BLOCK_BYTES));
  new Uint8Array(block.buffer).set(bytes);
  const state = Uint32Array.of(...chain, ...IV.subarray(0, 4), 0, 0, bytes.length, flags);
  const word = (at: number): number => state[at] ?? 0;
  const step = (sum: number, added: number, extra: number, rotated: number, bits: number): void => {
    state[sum] = word(sum) + word(added) + extra;
    const mixed = word(rotated) ^ word(sum);
    state[rotated] = (mixed >>> bits) | (mixed << (32 - bits));
  };
  let message = PERMUTATION.map((_, at) => block.getUint32(4 * at, true));
  for (let round = 0; round < 7; round++) {
    // Four columns, then four diagonals.
    for (let mix = 0; mix < 8; mix++) {
      const at = (row: number): number => 4 * row + ((mix + (mix < 4 ? 0 : row)) % 4);
      step(at(0), at(1), message[2 * mix] ?? 0, at(3), 16);
      step(at(2), at(3), 0, at(1), 12);
      step(at(0), at(1), message[2 * mix + 1] ?? 0, at(3), 8);
      step(at(2), at(3), 0, at(1), 7);
    }
    const previous = message;
    message = PERMUTATION.map((at) => previous[at] ?? 0);
  }
  return chain.map((_, at) => word(at) ^ word(at + 8));
}
