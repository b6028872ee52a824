// @ts-check
// Alice changes a spawn rate and adds a loot entry. Bob's checkout lacks both; he moves a timer, schedules a weekend,
// kills it, and looks up a player. Alice then creates an event, and restores a former value.

import { browser, check, follow, look, open, origins, page, says, send, tabTo, wrong } from "./browser.mjs";

/** @type {{ url: string, bob: string }} */
const given = JSON.parse(process.argv[2] ?? "");
origins.push(new URL(given.bob).origin);
const RATE = "monsters_per_player";
/** @param {number} days */
const day = (days) => new Date(Date.now() + days * 86_400_000).toISOString().slice(0, 10);
/** @param {string} selector @param {RegExp} text */
const shows = (selector, text) => page.locator(selector, { hasText: text }).first().waitFor();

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

const save = () => follow("Save", "Review and publish");

/** @param {string} version @param {string} reason */
async function ship(version, reason) {
  check((await page.locator("#reverts").count()) === 0, "the plan undoes something");
  await follow("Publish", `Published hunt ${version}`);
  await open(`Roll out ${version}`);
  await tabTo("how");
  await page.keyboard.press("ArrowDown");
  await send(reason);
  await says(new RegExp(`serves? ${version}`));
}

await page.goto(given.url);
await follow("Edit rules", "Edit rules");
await follow(RATE, RATE);
await type({ default: "40" });
await follow("Save", RATE);
await shows("#default-fault", /40 is outside 0 to 20/);
check(wrong.pop()?.includes("status of 400") === true, "the browser logs the refusal");
await look("out-of-range");
await type({ default: "4" });
await save();
await edit("chest");
await type({ new_entry: "ring", new_weight: "10", new_count: "1 to 2" });
await look("loot");
await save();
await ship("1.0.1", "more monsters");

await page.goto(given.bob);
await follow("Edit rules", "Edit rules");
await look("stale");
await follow("rush_hour", "rush_hour");
await type({ cron: "30 21 * * *" });
await save();
await shows("#reverts", /4 → 3 reverts 1\.0\.1 by alice: “more monsters”/);
await look("reverts");
await tabTo("Publish");
await page.keyboard.press("Enter");
await page.locator("#confirm:focus").waitFor();
for (const name of [RATE, "chest"]) {
  await follow(`Open ${name}`, name);
  await look(`live-${name}`);
  await follow("Use the live value", name);
  await save();
}
await edit("rush_hour");
await shows("#next", /21:30/);
await look("timer");
await edit(RATE);
await follow("Add an override", RATE);
await type({ value: "8", from: `${day(-1)} 18:00`, until: `${day(3)} 06:00`, variant: "weekend" });
await save();
await ship("1.0.2", "weekend");
await shows("#running", /monsters_per_player = 8 \(variant weekend\)/);
await look("running");

await follow("Edit rules", "Edit rules");
await follow("Calendar", "Calendar");
await shows(".timelines", /param\.monsters_per_player = 8.*rush_hour/s);
await look("calendar");
await follow("Player", "values");
await type({ player: "zoë" });
await follow("Show", "values");
await shows("#values", /8.*variant weekend.*applies/s);
const lookup = page.url();
await page.goto(given.bob);
await open("Disable the overrides");
await look("kill-overrides");
await send("too many");
await shows("#deeds", /done in.*kill/s);
await page.locator("#running").waitFor({ state: "hidden" });
await page.goto(lookup);
await shows("#values", /4.*a kill switch disables it/s);
await look("player");

await page.goto(given.url);
await follow("Edit rules", "Edit rules");
await follow("Create an event", "New event");
await type({ name: "raid", time_zone: "Asia/Tokyo", start: "20:30", duration: "2h", until: "2999-01-08 18:00Z" });
await tabTo("Pick");
await page.keyboard.press("Enter");
const picker = page.locator("#until ~ input");
check((await picker.inputValue()) === "2999-01-09T03:00", "the picker opens in the form's time zone");
await page.keyboard.press("Escape");
await picker.fill("2999-01-10T03:00");
check((await page.inputValue("#until")) === "2999-01-10 03:00", "the picker fills in its field");
await look("new-event");
await save();
await shows(".changes", /raid.*every day at 20:30, Asia.Tokyo time/s);

await follow("History", "History");
await shows("#former tr", /^rush_hour.*Already as before/s);
await follow("1.0.0", "History");
await shows("#former", /ring.*absent.*weight 10/s);
await look("history");
await follow("Restore default", RATE);
await save();
await shows(".changes", /monsters_per_player.*4 → 3/s);

check(wrong.length === 0, wrong.join("\n"));
await browser.close();
