// @ts-check
// An A/B test from start to end, a released event that is cancelled, and a draft that is discarded.

import { browser, check, follow, look, open, page, says, send, tabTo, wrong } from "./browser.mjs";

/** @type {{ url: string, agents: string[] }} */
const given = JSON.parse(process.argv[2] ?? "");
const RATE = "monsters_per_player";
/** @param {number} days */
const day = (days) => new Date(Date.now() + days * 86_400_000).toISOString().slice(0, 10);
/** @param {string} selector @param {RegExp} text */
const shows = (selector, text) => page.locator(selector, { hasText: text }).first().waitFor();
const save = () => follow("Save", "Review and publish");

/** @param {Record<string, string>} fields */
async function type(fields) {
  for (const [field, text] of Object.entries(fields)) {
    await tabTo(field);
    await page.keyboard.press("Control+A");
    await page.keyboard.type(text);
  }
}

/** @param {string} name */
async function edit(name) {
  await follow("Rules", "Edit rules");
  await follow(name, name);
}

/** Removing what a release has added needs a confirmation, in the review and in the rollout's form. */
async function confirm() {
  if (await page.locator("#confirm").count()) await page.check("#confirm");
}

/** @param {string} version */
async function ship(version) {
  await confirm();
  await follow("Publish", `Published hunt ${version}`);
  await open(`Roll out ${version}`);
  await page.check("[name=how][value=once]");
  await confirm();
  await send("as planned");
  await says(new RegExp(`serves? ${version}`));
}

await page.goto(given.url);
await follow("Rules", "Edit rules");
await follow("Create an experiment", "New experiment");
await look("experiment-param");
await follow("Continue", `New experiment on ${RATE}`);
await type({ name: "crowds", share: "50", "arm-2": "many", "value-2": "50" });
await follow("Save", "New experiment");
await shows("#value-2-fault", /50 is outside 0 to 20/);
check(wrong.pop()?.includes("status of 400") === true, "the browser logs the refusal");
await look("experiment-fault");
await type({ "value-2": "5" });
await tabTo("More arms");
await page.keyboard.press("Enter");
await type({ "arm-3": "few", "value-3": "2" });
await look("experiment-new");
await save();
await look("experiment-review");
await ship("1.0.1");

await edit("crowds");
await shows("#arms", /control.*= 3.*many.*= 5.*few.*= 2/s);
await type({ share: "100" });
await look("experiment");
await save();
await ship("1.0.2");
const seen = new Set();
for (let player = 1; player <= 12; player += 1) {
  const param = await (await fetch(`${given.agents[0]}/v1/params/${RATE}?player=${player}`)).json();
  seen.add(`${param.value} ${param.variant}`);
}
check([...seen].sort().join() === "2 crowds.few,3 crowds.control,5 crowds.many", [...seen].join());

await edit("crowds");
await follow("End this experiment", "End crowds");
await tabTo("keep");
await page.keyboard.press("ArrowDown");
await look("experiment-end");
await follow("End the experiment", "Review and publish");
await look("experiment-ended");
await ship("1.0.3");

await follow("Rules", "Edit rules");
await follow("Create an event", "New event");
await follow("One-off", "New event");
await type({ name: "fair", from: `${day(5)} 18:00`, until: `${day(7)} 06:00` });
await save();
await edit(RATE);
await follow("Add an override", "New override");
await type({ value: "9", during: "fair" });
await save();
await ship("1.0.4");
await edit("fair");
await look("event");
await follow("Cancel this event", "Cancel fair");
await shows("#overrides", /monsters_per_player = 9/);
await look("event-cancel");
await follow("Cancel the event", "Review and publish");
await look("event-cancelled");
await ship("1.0.5");
await page.goto(new URL("/edit/cancel/rush_hour", given.url).href);
await shows("[role=alert]", /rule rush_begins in spawns\.rules\.hcl, rule wave_spawns/);
await look("event-refused");

await edit(RATE);
await type({ default: "8" });
await save();
await edit("chest");
await type({ "weight-crown": "400" });
await save();
await follow("Recent saves", "Recent saves");
check((await page.locator("#saves > li").count()) === 2, "published saves are listed");
await shows("#saves > li:first-child del", /weight = 400/);
await look("saves");
await follow("Discard this save", "Recent saves");
await shows("[role=status]", /Restored loot\.rules\.hcl/);
await shows("#saves > li:first-child del", /default = 8/);
await follow("Discard this save", "Recent saves");
await shows("main", /There is nothing to discard/);
await look("saves-none");

check(wrong.length === 0, wrong.join("\n"));
await browser.close();
