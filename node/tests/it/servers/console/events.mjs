// @ts-check
// On the example, with staging and production: two new events, a table row, and a changed drop that is released to a
// canary and killed.

import { browser, check, follow, look, open, page, says, send, tabTo, wrong } from "./browser.mjs";

/** @type {{ url: string }} */
const given = JSON.parse(process.argv[2] ?? "");
/** @param {number} days */
const day = (days) => new Date(Date.now() + days * 86_400_000).toISOString().slice(0, 10);
/** @param {string} selector @param {RegExp} text */
const shows = (selector, text) => page.locator(selector, { hasText: text }).first().waitFor();
const band = () => page.locator("#channel").evaluate((bar) => getComputedStyle(bar).backgroundColor);
const save = () => follow("Save", "Review and publish");

/** @param {Record<string, string>} fields */
async function type(fields) {
  for (const [field, text] of Object.entries(fields)) {
    await tabTo(field);
    await page.keyboard.type(text);
  }
}

await page.goto(given.url);
await says(/Healthy/);
const production = await band();
await look("production");
await follow("treasure_hunt/staging", "Healthy");
check(production !== (await band()), "staging looks like production");
await follow("Rules", "Edit rules");
const first = await page.locator(".listing li strong").first().boundingBox();
check(first !== null && first.y < 400, "the list of rules does not open with values");
await look("rules");

await follow("Create an event", "New event");
await type({ name: "market", days: "Sunday", week: "First", start: "10:00", duration: "8h" });
await look("monthly");
await save();
await shows(".changes", /market.*on the first Sunday of the month at 10:00/s);
await follow("Rules", "Edit rules");
await follow("Create an event", "New event");
await follow("One-off", "New event");
await type({ name: "sale", from: `${day(-1)} 18:00`, until: `${day(3)} 06:00` });
await look("one-off");
await save();
await shows(".changes .now", /^active now, until .* 06:00/);

await follow("Rules", "Edit rules");
await type({ q: "sale" });
await follow("Search", "Edit rules");
await follow("sale", "sale");
await follow("Move this event", "Move sale");
await type({ until: `${day(4)} 07:00` });
await look("move");
await save();
await shows(".changes .now", /^active now, until .* 07:00/);

await follow("Data tables", "Data tables");
await look("tables");
await follow("items", "items");
await type({ q: "crown" });
await follow("Search", "items");
await shows(".pages", /of \d+ rows/);
await look("rows");

await follow("Rules", "Edit rules");
await type({ q: "bone_flute" });
await look("search");
await follow("ossuary", "ossuary");
await type({ "weight-bone_flute": "9" });
await save();
check((await page.locator(".changes > li").count()) < 6, "the review lists unchanged rules");
await look("review");
await follow("Publish", "Published treasure_hunt 1.0.1");
await open("Roll out 1.0.1");
await look("approve");
await send("autumn");
await says(/Canary: 1\.0\.1/);
await open("Pause");
await send("lunch");
await says(/The rollout is paused/);
await open("Freeze");
await send("weekend");
await says(/does not advance while the channel is frozen/);
await look("frozen");

await open("Disable a rule");
await look("kill");
await type({ q: "crypt_drop" });
await tabTo("rule");
await page.keyboard.press("Space");
await look("kill-search");
await send("too generous");
await says(/crypt_drop is disabled/);
await follow("treasure_hunt/prod", "Healthy: the only node serves 1.0.0");

check(wrong.length === 0, wrong.join("\n"));
await browser.close();
