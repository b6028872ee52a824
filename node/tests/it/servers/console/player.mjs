// @ts-check
// A player killed the lich and got no crown. Her level, her luck and a kill switch are each the reason in turn.

import { browser, check, follow, look, open, page, says, send, tabTo, wrong } from "./browser.mjs";

/** @type {{ url: string }} */
const given = JSON.parse(process.argv[2] ?? "");
/** @param {string} selector @param {RegExp} text */
const shows = (selector, text) => page.locator(selector, { hasText: text }).first().waitFor();
const RULE = "#rules tr:has(strong:text-is('crypt_drop'))";

/** @param {Record<string, string>} fields */
async function show(fields) {
  await page.locator("#player").focus();
  for (const [field, text] of Object.entries(fields)) {
    await tabTo(field);
    await page.keyboard.type(text);
  }
  await follow("Show", "A player's");
}

await page.goto(given.url);
await follow("Player", "A player's");
await show({ player: "zoë", trigger: "boss_kill" });
await look("trigger");
await show({ "trigger.level": "7", "trigger.zone": "crypt", "trigger.boss": "lich", "trigger.took": "3m" });
await shows(RULE, /does not fire.*trigger\.level >= 10 is false: trigger\.level is 7/s);
await look("no-drop");

await show({ "trigger.level": "20" });
await shows(RULE, /unlucky.*this seed misses its chance of 6\.25 %/s);
await shows(".chances", /crypt_rare.*gold_pile.*%.*lich_crown.*trigger\.level >= 40 is false.*cannot drop/s);
await look("unlucky");
const lookup = page.url();

const plain = await (await browser.newContext({ javaScriptEnabled: false })).newPage();
await plain.goto(given.url);
await plain.goto(lookup);
await plain.fill("[name='trigger.level']", "40");
await plain.press("[name='trigger.level']", "Enter");
await plain.locator(".chances tr", { hasText: /^lich_crown[\d.]+ %$/ }).first().waitFor();

await page.goto(given.url);
await open("Disable a rule");
await tabTo("q");
await page.keyboard.type("crypt_drop");
await tabTo("rule");
await page.keyboard.press("Space");
await send("drops twice");
await says(/crypt_drop is disabled/);
await page.goto(lookup);
await shows(RULE, /disabled.*Kill switch by .*drops twice/s);

await follow("Rules", "Edit rules");
await shows(".listing li", /crypt_drop.*disabled.*drops twice/s);
await look("disabled-rule");
await open("Enable");
await send("fixed");
await says(/Healthy/);

check(wrong.length === 0, wrong.join("\n"));
await browser.close();
