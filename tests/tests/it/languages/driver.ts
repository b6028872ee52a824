// Answers the shared cases with the package and the types that `cairn codegen` wrote.
import { createInterface } from "node:readline";

import {
  type Answer,
  type Asked,
  type Drop,
  type Misses,
  open,
  playerId,
  Problem,
  type Rules,
  type Value,
} from "cairn";

import { BossKillContext, CreditOutcomeLabel, decodeCreditOutcome, PARAMS, Params, Zone } from "./cases.js";
import { content } from "./content.js";

const plain = (value: Value): string =>
  ["bool", "enum", "symbol"].includes(value.kind) ? String(value.value) : String(value.raw);

const fallen = (drops: readonly Drop[]): string =>
  drops.map((drop) => `${drop.item}*${drop.count}`).join(",");

function missed(misses: Misses): string {
  const all = Object.entries(misses).flatMap(([table, entries]) =>
    Object.entries(entries)
      .filter(([, count]) => count > 0)
      .map(([entry, count]) => ` ${table}.${entry}=${count}`),
  );
  return all.length > 0 ? ` ; pity${all.join("")}` : "";
}

function decided(answer: Answer): string {
  if (answer.error !== undefined) {
    return "refused";
  }
  const off = answer.off.length > 0 ? ` off=${answer.off.join(",")}` : "";
  const outcomes = answer.outcomes.map((outcome) => {
    const loot = outcome.drops.length > 0 ? ` loot=${fallen(outcome.drops)}` : "";
    const values = outcome.values.map((value) => ` ${value.name}=${plain(value)}`).join("");
    // The generated type of the label takes the outcome as it is.
    const isCredit = outcome.label === CreditOutcomeLabel;
    if (isCredit && decodeCreditOutcome(outcome.raw)?.coins !== outcome.raw.get("coins")) {
      return "the generated type has other values";
    }
    const audience = outcome.broadcast ? "cluster" : "caller";
    return ` ; ${outcome.rule} ${outcome.label} ${audience}${loot}${values}`;
  });
  return `fired=${answer.fired.join(",")}${off}${outcomes.join("")}${missed(answer.misses)}`;
}

type Words = ReadonlyMap<string, string>;

const number = (words: Words, name: string): bigint => BigInt(words.get(name) ?? "0");

function boss(words: Words): BossKillContext {
  const kill = new BossKillContext().seed(number(words, "seed")).player(number(words, "player"));
  kill.nowMs(number(words, "now"));
  const set = (name: string, set: (raw: bigint) => void): void => {
    if (words.has(name)) {
      set(number(words, name));
    }
  };
  set("level", (raw) => kill.setLevel(raw));
  set("zone", (raw) => kill.setZone(Zone[Number(raw)] ?? ("nowhere" as Zone)));
  set("first", (raw) => kill.setFirst(raw === 1n));
  set("took", (raw) => kill.setTook(raw));
  set("share", (raw) => kill.setShare(raw));
  set("born", (raw) => kill.setBorn(raw));
  return kill;
}

function question(on: string, words: Words, misses: Misses): Asked {
  const group = (kind: string): [string, bigint][] =>
    [...words.keys()]
      .filter((name) => name.startsWith(`${kind}.`))
      .map((name) => [name.slice(kind.length + 1), number(words, name)]);
  const common = ["now", "seed", "player", "count", "on"];
  const fields = [...words.keys()].filter((name) => !common.includes(name) && !name.includes("."));
  return {
    on,
    fields: Object.fromEntries(fields.map((name) => [name, number(words, name)])),
    seed: number(words, "seed"),
    player: number(words, "player"),
    nowMs: number(words, "now"),
    rates: Object.fromEntries(group("rate")),
    active: Object.fromEntries(group("active").map(([name, raw]) => [name, raw === 1n])),
    misses,
  };
}

async function answer(
  rules: Rules,
  kind: string,
  what: string,
  words: Words,
  misses: Misses,
): Promise<string> {
  if (kind === "serve") {
    rules.serveRequests({ timeoutMs: 60_000 });
    await rules.request((request) => (request.longLived = true));
    await rules.request((request) => (request.status = 503));
    await rules.request(() => Promise.reject(new Error("failed"))).catch(() => undefined);
    await rules.request((request) => Object.assign(request, { status: 503, ok: true }));
    return "served";
  }
  if (kind === "idle") {
    rules.idle();
    return "idle";
  }
  if (kind === "fail") {
    if (what === "exiting") {
      process.on("exit", () => rules.close());
      process.exit(1);
    }
    try {
      throw new Error(what);
    } finally {
      rules.close();
      if (what === "slowly") {
        await new Promise((wake) => setTimeout(wake, 50));
      }
    }
  }
  if (kind === "outlive") {
    rules.close();
    await new Promise((wake) => setTimeout(wake, 2500));
    return "closed";
  }
  if (kind === "signal") {
    await rules.signal(false, what);
    return "signalled";
  }
  if (kind === "param") {
    const { version } = rules;
    if (new Params(version.reader(PARAMS)).coins() !== version.param("coins")?.raw) {
      return "the generated type has other parameters";
    }
    const value = version.param(what);
    return value === undefined ? "none" : plain(value);
  }
  if (kind === "player" || kind.endsWith("_for")) {
    const player = decodeURIComponent(words.get("player") ?? words.get("text") ?? "");
    const version = await rules.for(player, number(words, "now"));
    if (kind === "player") {
      return playerId(player) === version.player ? String(version.player) : "eval and for disagree";
    }
    const value = kind === "param_for" ? version.param(what) : undefined;
    const shown = kind === "value_for" ? content(version, "value", what, words) : value ? plain(value) : "refused";
    return shown === "refused" ? shown : `${shown} variant=${version.variant(what)}`;
  }
  const on = words.get("on");
  if (kind === "roll") {
    const context = on === undefined ? {} : { context: question(on, words, misses) };
    const [count, seed] = [Number(number(words, "count")), number(words, "seed")];
    const rolled = await rules.roll({ table: what, count, seed, misses, ...context });
    return `loot=${fallen(rolled.drops)}${missed(rolled.misses)}`;
  }
  if (kind !== "eval") {
    return content(rules.version, kind, what, words);
  }
  const isGenerated = what === "boss_kill" && ![...words.keys()].some((name) => name.includes("."));
  const asked = isGenerated ? { context: boss(words), misses } : question(what, words, misses);
  const [decision] = await rules.eval(asked);
  return decision === undefined ? "nothing" : decided(decision);
}

const places = new Map<string, Rules>();
for await (const line of createInterface(process.stdin)) {
  const [kind = "", what = "", ...rest] = line.split(" ");
  const words = new Map(rest.map((word) => word.split("=") as [string, string]));
  const misses: Record<string, Record<string, number>> = {};
  for (const [name, count] of words) {
    const [pity, table = "", entry = ""] = name.split(".");
    if (pity === "pity") {
      (misses[table] ??= {})[entry] = Number(count);
      words.delete(name);
    }
  }
  const place = words.get("at") ?? "/";
  words.delete("at");
  const [zone = "", shard = ""] = place.split("/");
  const rules = places.get(place) ?? (await open({ channel: process.argv[3], zone, shard }));
  places.set(place, rules);
  try {
    console.log(await answer(rules, kind, what, words, misses));
  } catch (error) {
    if (!(error instanceof Problem || error instanceof RangeError || error instanceof TypeError)) {
      throw error;
    }
    console.log("refused");
  }
}
places.forEach((rules) => rules.close());
