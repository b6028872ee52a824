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

import {
  BossKillContext,
  CreditOutcomeLabel,
  decodeCreditOutcome,
  LoginContext,
  PARAMS,
  Params,
  RedeemContext,
  Zone,
} from "./cases.js";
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

function refusal(error: unknown): string {
  if (!(error instanceof Problem || error instanceof RangeError || error instanceof TypeError)) {
    throw error;
  }
  const isOmission = error instanceof Problem && error.code === "missing-input";
  return isOmission ? `omitted ${/needs (?:the counter )?`(.+?)`/.exec(error.message)?.[1]}` : "refused";
}

function decided(answer: Answer): string {
  if (answer.error !== undefined) {
    return refusal(answer.error);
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

const optional = (words: Words, name: string): bigint | undefined =>
  words.has(name) ? number(words, name) : undefined;

const GENERATED = new Map(Object.entries({ boss_kill: BossKillContext, login: LoginContext, redeem: RedeemContext }));

function generated(on: string, words: Words, misses: Misses | undefined): Asked {
  const context = new (GENERATED.get(on) ?? LoginContext)();
  const set = (name: string, set: (raw: bigint) => void): void => {
    if (words.has(name)) {
      set(number(words, name));
    }
  };
  set("seed", (raw) => context.seed(raw));
  set("player", (raw) => context.player(raw));
  set("now", (raw) => context.nowMs(raw));
  set("rate.logins", (raw) => context.rateLogins(raw));
  set("rate.presents", (raw) => context.ratePresents(raw));
  set("active.night_hunt", (raw) => context.activeNightHunt(raw === 1n));
  set("active.tide", (raw) => context.activeTide(raw === 1n));
  set("active.bell", (raw) => context.activeBell(raw === 1n));
  if (context instanceof BossKillContext) {
    set("level", (raw) => context.setLevel(raw));
    set("zone", (raw) => context.setZone(Zone[Number(raw)] ?? ("nowhere" as Zone)));
    set("first", (raw) => context.setFirst(raw === 1n));
    set("took", (raw) => context.setTook(raw));
    set("share", (raw) => context.setShare(raw));
    set("born", (raw) => context.setBorn(raw));
  }
  return misses === undefined ? context : { context, misses };
}

function question(on: string, words: Words, misses: Misses | undefined): Asked {
  const group = (kind: string): [string, bigint][] =>
    [...words.keys()]
      .filter((name) => name.startsWith(`${kind}.`))
      .map((name) => [name.slice(kind.length + 1), number(words, name)]);
  const common = ["now", "seed", "player", "count", "on", "pity"];
  const fields = [...words.keys()].filter((name) => !common.includes(name) && !name.includes("."));
  return {
    on,
    fields: Object.fromEntries(fields.map((name) => [name, number(words, name)])),
    seed: optional(words, "seed"),
    player: optional(words, "player"),
    nowMs: optional(words, "now"),
    rates: Object.fromEntries(group("rate")),
    active: Object.fromEntries(group("active").map(([name, raw]) => [name, raw === 1n])),
    misses,
  };
}

/** Evaluates or rolls by name and, if the trigger has some, through generated code. Both must agree. */
async function draw(rules: Rules, kind: string, what: string, words: Words, pity: Misses): Promise<string> {
  const on = kind === "roll" ? words.get("on") : what;
  const misses = words.get("pity") === "omitted" ? undefined : pity;
  async function once(encode: typeof question, words: Words): Promise<[string, bigint | undefined]> {
    const context = on === undefined ? undefined : encode(on, words, misses);
    if (kind === "eval" && context !== undefined) {
      const [decision] = await rules.eval(context);
      return [decision === undefined ? "nothing" : decided(decision), decision?.seed];
    }
    const inputs = context === undefined ? { seed: optional(words, "seed"), misses } : { context };
    const rolled = await rules.roll({ table: what, count: Number(number(words, "count")), ...inputs });
    return [`loot=${fallen(rolled.drops)}${missed(rolled.misses)}`, rolled.seed];
  }
  async function run(encode: typeof question): Promise<string> {
    const [first, seed] = await once(encode, words);
    if (words.has("seed")) {
      return first;
    }
    const [, other] = await once(encode, words);
    const [replay, same] = await once(encode, new Map([...words, ["seed", String(seed)]]));
    const isFresh = seed !== other && same === seed && replay === first;
    return isFresh ? "fresh" : `${first} with the seeds ${[seed, other, same].join()}, and then ${replay}`;
  }
  const byName = await run(question).catch(refusal);
  // The tests of reports count the evaluations of such a complete ask.
  const isComplete = ["now", "seed", "player", "rate.logins"].every((name) => words.has(name));
  const typed = isComplete || !GENERATED.has(on ?? "") ? byName : await run(generated).catch(refusal);
  return typed === byName ? typed : `${typed}, but by name ${byName}`;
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
  const isDraw = kind === "eval" || kind === "roll";
  return isDraw ? draw(rules, kind, what, words, misses) : content(rules.version, kind, what, words);
}

const places = new Map<string, Rules>();
for await (const line of createInterface(process.stdin)) {
  const [kind = "", what = "", ...rest] = line.split(" ");
  const words = new Map(rest.map((word) => word.split("=") as [string, string]));
  const misses: Record<string, Record<string, number>> = {};
  for (const [name, count] of words) {
    const [pity, table = "", entry = ""] = name.split(".");
    if (pity === "pity" && entry !== "") {
      (misses[table] ??= {})[entry] = Number(count);
      words.delete(name);
    }
  }
  const place = words.get("at") ?? "/";
  words.delete("at");
  const [zone = "", shard = ""] = place.split("/");
  const rules = places.get(place) ?? (await open({ channel: process.argv[3], zone, shard }));
  places.set(place, rules);
  console.log(await answer(rules, kind, what, words, misses).catch(refusal));
}
places.forEach((rules) => rules.close());
