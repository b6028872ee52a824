// @ts-check
// Goes through a release, a canary that fails, a way back and a kill, by keyboard alone.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer, request } from "node:http";
import { createInterface } from "node:readline";
import { browser, check, look, open, origins, page, says, send, tabTo, watch, wrong } from "./browser.mjs";

/**
 * What the test says about the fleet that it started.
 * @type {{ cairn: string, url: string, agents: string[], fleet: number, console: number,
 *   files: string[] }}
 */
const given = JSON.parse(process.argv[2] ?? "");
/** Nodes of the large fleet, its zones, and updates of the page that are measured. */
const [NODES, ZONES, UPDATES] = [5000, 12, 10];
/** What people wrote. */
const SCRIPT = `<script>alert("1")</script>`;
/** What was measured. */
const figures = /** @type {Record<string, number>} */ ({});

/** How long something takes. @param {() => Promise<unknown>} what */
async function time(what) {
  const began = performance.now();
  await what();
  return Math.round(performance.now() - began);
}

/**
 * A real agent's answers, in which its members are many times as many. With each answer others lag, and a new
 * generation comes to one zone after the other.
 * @param {string} agent
 */
async function crowd(agent) {
  let [looks, generation, since] = [0, 0, -Infinity];
  const server = createServer(async (request, response) => {
    const answer = await fetch(`${agent}${request.url}`);
    const body = await answer.json();
    if (request.url === "/v1/status") {
      looks += 1;
      const [one] = body.members;
      if (generation > 0 && one.channels[0].active_generation > generation) since = looks;
      generation = one.channels[0].active_generation;
      body.members = Array.from({ length: NODES - 1 }, (_, index) => {
        const lags = index % 500 === looks % 500;
        const waits = looks - since < (index % ZONES) / 2 + (index % 5) - 2;
        const late = { ...one.channels[0], active_generation: one.channels[0].active_generation - 1 };
        return {
          ...one,
          node: index.toString(16).padStart(32, "0"),
          name: `game-${index}`,
          zone: `region-${index % ZONES}`,
          state: lags ? "lagging" : "up",
          detail: lags ? `${late.channel} is at generation ${late.active_generation}` : null,
          channels: [lags || waits ? late : one.channels[0]],
        };
      });
      for (const { state, name, detail } of body.members) {
        if (state !== "lagging") continue;
        const message = `${name} is LAGGING: ${detail}`;
        body.findings.push({ code: "member_lagging", severity: "problem", node: name, channel: null, since_ms: 0, message, next_step: "read its log" });
      }
    }
    response.writeHead(answer.status, { "content-type": "application/json" });
    response.end(JSON.stringify(body));
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", () => resolve(null)));
  const address = server.address();
  check(typeof address === "object" && address !== null, "no address");
  return { server, url: `http://127.0.0.1:${address.port}` };
}

/** What an update of five thousand nodes costs the browser. */
async function large() {
  const { server, url } = await crowd(given.agents[0] ?? "");
  const served = spawn(given.cairn, ["console", "--port", "0", "--addr", url], { stdio: ["ignore", "pipe", "inherit"] });
  try {
    const [first] = await once(createInterface(served.stdout), "line");
    origins.push(new URL(String(first)).origin);
    await page.goto(String(first));
    await says(/of 5,000 nodes serve .* are lagging/);
    const back = spawn(given.cairn, ["rollout", "2.0.0", "--override", "--reason", "a large fleet"], { stdio: ["ignore", "ignore", "inherit"] });
    check((await once(back, "exit"))[0] === 0, "2.0.0 is not released again");
    await page.locator(".heat", { hasText: `region-${ZONES - 1}` }).waitFor({ timeout: 60_000 });
    await look("large");
    const session = await page.context().newCDPSession(page);
    // Processor time of the page's thread: what else the machine does has no part in it.
    await session.send("Performance.enable", { timeDomain: "threadTicks" });
    const spent = async () => {
      const { metrics } = await session.send("Performance.getMetrics");
      return metrics.find((metric) => metric.name === "TaskDuration")?.value ?? NaN;
    };
    const before = await spent();
    // Counted in the page: to ask it again and again would cost more than the updates.
    await page.evaluate((updates) => new Promise((resolve) => {
      let left = updates;
      const observer = new MutationObserver((changes) => {
        const isUpdate = changes.some((change) => document.getElementById("troubles")?.contains(change.target));
        if (isUpdate && (left -= 1) === 0) resolve(null);
      });
      observer.observe(document.body, { characterData: true, childList: true, subtree: true });
    }), UPDATES);
    figures["an update of 5,000 nodes costs the browser ms"] = (await spent() - before) * 1000 / UPDATES;
    // A stream that is cut off would be an error in the browser's log.
    await page.goto("about:blank");
  } finally {
    served.kill("SIGINT");
    server.close();
  }
}

await page.goto(given.url);
await says(/Healthy: all 20 nodes serve/);
check((await page.title()).startsWith("✓"), `the tab is called ${await page.title()}`);
await look("well");

// Nobody else gets in: no other user of this machine, no other name for it, no form that is not the page's.
const [cookie] = await page.context().cookies();
check(cookie !== undefined && cookie.httpOnly, "there is no cookie, or scripts can read it");
const known = { cookie: `${cookie.name}=${cookie.value}` };
for (const [path, method, headers] of /** @type {const} */ ([
  ["/", "GET", {}],
  ["/", "GET", { ...known, host: "game.example" }],
  ["/", "GET", { ...known, "sec-fetch-site": "cross-site" }],
  ["/do/freeze?channel=treasure_hunt%2Fdev", "POST", { ...known, "content-type": "application/x-www-form-urlencoded" }],
])) {
  // Each on a connection of its own: a server may close one whose request it did not read to the end.
  const asked = request(new URL(path, given.url), { method, headers, agent: false });
  asked.end(method === "POST" ? "reason=none&token=none" : undefined);
  const [answer] = await once(asked, "response");
  answer.resume();
  check(answer.statusCode === 403, `${method} ${path} with ${JSON.stringify(headers)} is answered ${answer.statusCode}`);
}

// A release to all nodes at once.
await open("Roll out a version");
await look("versions");
await open("Roll out 2.0.0");
await look("release");
await tabTo("how");
await page.keyboard.press("ArrowDown");
await send("autumn event");
await says(/all 20 nodes serve 2\.0\.0/);

// A canary that fails goes back by itself.
await open("Roll out a version");
await open("Roll out 3.0.0");
await send("more gold");
await says(/Canary: 3\.0\.0 on 2 of 20 nodes/);
await look("canary");
const signal = JSON.stringify({ ok: false, reason: "players leave", version: "3.0.0" });
const told = given.agents.map((agent) => fetch(`${agent}/v1/signals`, { method: "POST", body: signal }));
const taken = (await Promise.all(told)).filter((answer) => answer.ok).length;
check(taken === 2, `${taken} agents try 3.0.0`);
await says(/3\.0\.0 was rolled back to 2\.0\.0 automatically: .*players leave/);
await says(/all 20 nodes serve 2\.0\.0/);
await look("went-back");

// Who opens a form by mistake is back where they were with one key. Then in earnest.
await open("Roll back to 0.0.1");
await look("back");
await page.keyboard.press("Enter");
await page.locator("#acts :focus", { hasText: "Roll back" }).waitFor();
await open("Roll back to 0.0.1");
// The leader has just rolled back, so going further takes a confirmation.
await tabTo("further");
await page.keyboard.press("Space");
// The reason contains markup, which must be shown as text.
await send(SCRIPT);
await says(/all 20 nodes serve 0\.0\.1/);
check((await page.locator("#history").innerText()).includes(SCRIPT), "the reason is not shown as it was written");

await open("Disable a rule");
await tabTo("q");
await page.keyboard.type("crypt_drop");
await tabTo("rule");
await page.keyboard.press("Space");
await send("drops twice");
await says(/crypt_drop is disabled: drops twice/);
await page.locator("#off", { hasText: "Disabled on 20 of 20 nodes" }).waitFor();
await page.locator("#deeds .well", { hasText: "cairn kill crypt_drop" }).waitFor();
await look("killed");

// Whoever does not answer is called stale, first the agent, then the console itself.
process.kill(given.fleet, "SIGSTOP");
figures["stale after ms, without the agent"] = await time(() => says(/Stale: .* has not responded since/));
await look("stale");
process.kill(given.fleet, "SIGCONT");
figures["well again after ms"] = await time(() => says(/Healthy/));
process.kill(given.console, "SIGSTOP");
figures["stale after ms, without the console"] = await time(() => page.locator("#live.stale").waitFor());
process.kill(given.console, "SIGCONT");
figures["live again after ms"] = await time(() => page.locator("#live:not(.stale)").waitFor());

// An agent's own page shows the same, and has nothing to press.
const own = await browser.newPage();
watch(own);
await own.goto(`${given.agents[3]}/console`);
await own.locator("#verdict", { hasText: "Healthy" }).waitFor();
await own.locator("#live", { hasText: "live" }).waitFor();
check((await own.locator("form, .button").count()) === 0, "an agent's own page offers changes");
// Without scripts there is the same to read.
const plain = await (await browser.newContext({ javaScriptEnabled: false })).newPage();
await plain.goto(`${given.agents[3]}/console`);
check((await plain.locator("h1").innerText()).startsWith("Healthy"), "nothing to read without scripts");
// It would reload every few seconds.
await plain.close();

await large();

// Pages in files need nothing but themselves.
for (const [index, file] of given.files.entries()) {
  await page.goto(`file://${file}`);
  await look(`file-${index}`);
}
check((await page.locator("body").innerText()).includes(SCRIPT), "an item is not shown as it was written");
check(wrong.length === 0, wrong.join("\n"));
await browser.close();
console.log(JSON.stringify(figures));
