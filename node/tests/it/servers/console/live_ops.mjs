// @ts-check
// Alice schedules doubled spawns for 5 % of players and publishes. Only Bob can release. Prints the instant.

import { browser, check, follow, look, open, origins, page, says, screenshot, send, tabTo, wrong } from "./browser.mjs";

/** @type {{ url: string, bob: string, odds: string, screenshot: string | null }} */
const given = JSON.parse(process.argv[2] ?? "");
origins.push(new URL(given.bob).origin);
const day = `${new Date().getUTCFullYear() + 1}-01-08`;

/** @param {string} reason */
async function release(reason) {
  await open("Roll out 1.0.1");
  await tabTo("how");
  if (!(await page.isChecked("#how-once"))) await page.keyboard.press("ArrowDown");
  await send(reason);
}

await page.goto(given.url);
await says(/all 3 nodes serve 1\.0\.0/);
await follow("Edit rules", "Edit rules");
await look("edit");
await follow("spawn_rate", "spawn_rate");
await look("param");
await follow("Add an override", "spawn_rate");
// The time is in the browser's zone, Berlin.
for (const [field, text] of Object.entries({ value: "2", new_audience: "early", new_share: "5", from: `${day} 18:00` })) {
  await tabTo(field);
  await page.keyboard.type(text);
}
await look("override");
if (given.screenshot) await screenshot(given.screenshot, 785);
// A decimal comma is refused, and the other fields keep their input.
await tabTo("new_share");
await page.keyboard.type("0,5");
await follow("Save", "spawn_rate");
await page.locator("[role=alert]", { hasText: /0,5.* is not a number/ }).waitFor();
check(wrong.pop()?.includes("status of 400") === true, "the browser logs the refusal");
await look("invalid");
await tabTo("new_share");
await page.keyboard.type("5");
await follow("Save", "Review and publish");
await page.locator("#changes", { hasText: /spawn_rate.*early.*starts in/s }).waitFor();
await look("plan");
await follow("Publish", "Published hunt 1.0.1");
await look("published");
await release("my own change");
await page.locator("#deeds", { hasText: "requires a second person: alice published 1.0.1" }).waitFor();
await says(/all 3 nodes serve 1\.0\.0/);
await look("refused");

await page.goto(given.bob);
await page.locator("#awaiting", { hasText: /1\.0\.1.*alice/s }).waitFor();
await look("awaiting");
await follow("Unreleased versions", "Unreleased versions");
await page.locator("article", { hasText: /alice.*spawn_rate/s }).waitFor();
await look("pending");
await release("reviewed");
await says(/all 3 nodes serve 1\.0\.1/);
await look("approved");

await page.goto(`file://${given.odds}`);
await look("odds");
check(wrong.length === 0, wrong.join("\n"));
await browser.close();
console.log(Date.parse(`${day}T17:00:00Z`));
