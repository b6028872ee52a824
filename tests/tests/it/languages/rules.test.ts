// Tests of Node's evaluations that the shared cases cannot express. They use the agent at CAIRN_ADDR.
import assert from "node:assert/strict";
import { test } from "node:test";

import { type Asked, open, playerId } from "cairn";

const login = { on: "login", nowMs: 0 };

await test("an invalid request does not affect its batch", async (context) => {
  const rules = await open();
  context.after(() => rules.close());
  const first = { ...login, rates: { logins: 1 } };
  const last = { ...login, rates: { logins: 2 } };
  const expected = await rules.eval(first, last);
  const invalid: [unknown, RegExp][] = [
    [{ on: "nobody" }, /no trigger `nobody`/],
    [{ on: "boss_kill" }, /`level` of `boss_kill` is missing/],
    [{ ...login, player: "b".repeat(1025) }, /1025 bytes, limit 1024/],
    [{ ...login, seed: 0.5 }, /0\.5/],
    [{ bytes: () => undefined }, /not set/],
    [{ bytes: () => new Uint8Array(3) }, /context/],
    [null, /null/],
  ];
  for (const [request, message] of invalid) {
    const [before, answer, after] = await rules.eval(first, request as Asked, last);
    assert.equal(answer?.error?.code, "bad-context");
    assert.match(answer.error.message, message);
    assert.deepEqual([before, after], expected);
  }
  const misses = { chest: { crown: 3 } };
  const [alone] = await rules.eval({ on: "nobody", misses });
  assert.deepEqual([alone?.error?.code, alone?.misses], ["bad-context", misses]);
});

await test("a UUID is the same player as in the HTTP API", async (context) => {
  const rules = await open();
  context.after(() => rules.close());
  assert.equal(playerId("123E4567-e89b-12d3-a456-426614174000"), 0xb6680701fc8c52d3n);
  assert.equal(playerId(-1), 2n ** 64n - 1n);
  for (let digit = 0; digit < 10; digit++) {
    const player = `123e4567-e89b-12d3-a456-42661417400${digit}`;
    const [byUuid, byId] = await rules.eval({ ...login, player }, { ...login, player: playerId(player) });
    assert.deepEqual(byUuid, byId);
  }
});
