// @ts-check
// Alice and Bob change one value and adjacent ones. Each approves the other's versions, also while the remote is
// unreachable or rejects pushes.

import { renameSync, rmSync, writeFileSync } from "node:fs";

import { browser, check, follow, look, open, origins, page, says, send, tabTo, wrong } from "./browser.mjs";

/** @type {{ url: string, bob: string, origin: string }} */
const given = JSON.parse(process.argv[2] ?? "");
origins.push(new URL(given.bob).origin);
const [alice, bob] = [given.url, given.bob];
const REVIEW = "Review and publish";
/** @param {string} selector @param {RegExp} text */
const shows = (selector, text) => page.locator(selector, { hasText: text }).first().waitFor();

/** @param {string} designer */
async function rules(designer) {
  await page.goto(designer);
  await follow("Edit rules", "Edit rules");
}

/** @param {string} name @param {Record<string, string>} fields */
async function edit(name, fields) {
  await follow("Rules", "Edit rules");
  await follow(name, name);
  for (const [field, text] of Object.entries(fields)) {
    await tabTo(field);
    await page.keyboard.press("Control+A");
    await page.keyboard.type(text);
  }
  await follow("Save", REVIEW);
}

/** Reloads until a background fetch has found the colleague's commits. @param {string} heading */
async function getChanges(heading) {
  while (!(await page.innerText("#git")).includes("behind")) await page.reload();
  await look("behind");
  await follow("Get changes", heading);
}

/** @param {string} button @param {string} version */
async function publish(button, version) {
  check((await page.locator("#reverts").count()) === 0, "the review shows a revert");
  check((await page.inputValue("[name=revision]")) !== "", "the version has no revision");
  await follow(button, `Published hunt ${version}`);
}

/** Publishes while the push fails. @param {RegExp} reason @param {string} version */
async function hotfix(reason, version) {
  await follow("Publish", REVIEW);
  await shows("[role=alert]", reason);
  check(wrong.pop()?.includes("status of 409") === true, "the browser logs the refusal");
  await look("unpushed");
  await publish("Publish without pushing", version);
}

async function push() {
  await follow("Push them", "Shared changes");
  await look("outgoing");
  await follow("Push", "Shared changes");
  await shows("#git", /Up to date/);
}

/** @param {string} approver @param {string} version @param {RegExp} change */
async function approve(approver, version, change) {
  await page.goto(approver);
  await follow("Unreleased versions", "Unreleased versions");
  await open(`Roll out ${version}`);
  await shows("main", change);
  const text = await page.innerText("main");
  check(!/reverts|source/i.test(text), `the approver reads: ${text}`);
  await tabTo("how");
  if (!(await page.isChecked("#how-once"))) await page.keyboard.press("ArrowDown");
  await send("reviewed");
  await says(new RegExp(`serves? ${version}`));
}

await rules(bob);
await shows("#git", /Up to date/);
await edit("spawns", { default: "6" });
await edit("chest", { "weight-crown": "20" });
await rules(alice);
await edit("spawns", { default: "5" });
await edit("chest", { "weight-coin": "80" });
await shows("#git", /2 commits ahead/);
await look("ahead");
await publish("Publish", "1.0.1");
await approve(bob, "1.0.1", /3 → 5/);

await rules(bob);
await getChanges("Choose between two changes");
check((await page.locator(".conflict").count()) === 1, "not exactly one conflict");
await shows(".conflict", /spawns.*6 by bob.*5 by alice/s);
await look("conflict");
await tabTo("keep-");
await page.keyboard.press("Space");
await follow("Keep the chosen values", "Shared changes");
await follow(REVIEW, REVIEW);
await shows("#changes", /5 → 6.*crown.*10 → 20/s);
await publish("Publish", "1.0.2");
await approve(alice, "1.0.2", /5 → 6/);

await rules(alice);
await getChanges("Shared changes");
renameSync(given.origin, `${given.origin}.away`);
await edit("elites", { default: "2" });
await hotfix(/cannot reach origin/i, "1.0.3");
renameSync(`${given.origin}.away`, given.origin);
await push();
await approve(bob, "1.0.3", /1 → 2/);

await rules(bob);
await getChanges("Shared changes");
const hook = `${given.origin}/hooks/pre-receive`;
writeFileSync(hook, "#!/bin/sh\necho '<b>protected</b> branch'; exit 1\n", { mode: 0o755 });
await edit("spawns", { default: "9" });
await hotfix(/did not accept the push.*<b>protected<\/b> branch/s, "1.0.4");
rmSync(hook);
await push();
await approve(alice, "1.0.4", /6 → 9/);
await rules(alice);
await getChanges("Shared changes");

check(wrong.length === 0, wrong.join("\n"));
await browser.close();
