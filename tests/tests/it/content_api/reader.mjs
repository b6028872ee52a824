// Prints the content of two versions; clients.rs has the expected output.
import { open } from "./cairn/index.js";

const spell = (cell) => (typeof cell.value === "string" ? cell.value : String(cell.raw));
const spellList = (items) => `[${items.map(spell).join(" ")}]`;

function show(version) {
  console.log(`${version.version}\n${version.text("motd")} ${spellList(version.list("rates"))}`);
  const [weapons, tiers, levels] = ["weapons", "tiers", "levels"].map((name) => version.table(name));
  for (const table of [weapons, tiers]) {
    for (const listed of table) {
      const row = table.row(listed.cell(table.key).value);
      const cells = table.columns.map(({ name }) => {
        const [cell, items] = [row.cell(name), row.list(name)];
        return cell ? spell(cell) : items ? spellList(items) : "-";
      });
      console.log(cells.join("|"));
    }
  }
  let found = 0;
  for (let level = -200; level < 3000; level++) {
    found += Number(levels.row(level % 2 ? level : BigInt(level))?.cell("level").value === level);
  }
  const wrong = [...[2400, 1.5, NaN, "1"].map((key) => levels.row(key)), weapons.row("axe"), tiers.row(1)];
  console.log(`${found} levels by key, ${wrong.filter(Boolean).length} wrong keys\n${version.files()}`);
  const sum = version.file("config/map.bin").reduce((sum, byte) => sum + byte, 0);
  console.log(`${new TextDecoder().decode(version.file("config/server.txt"))} ${sum}`);
}

const rules = await open({ zone: "eu" });
const first = rules.version;
const changed = new Promise((resolve) => rules.onChange(resolve));
console.log("ready");
await changed;
const [answer] = await rules.eval({ on: "kill", fields: {} });
show(first);
show(answer.version);
const few = await open({ content: ["tiers"] });
console.log(`${few.version.tables()} ${few.version.files().length}`);
few.close();

setTimeout(() => process.exit(1), 60_000).unref();
await new Promise((resolve) => rules.onChange(resolve));
const kept = await new Promise((resolve) => rules.onChange(resolve));
rules.close();
const seconds = () => Math.floor(Date.now() / 1000);
for (const seen = new Set(); seen.size < 2; await new Promise((resolve) => setTimeout(resolve, 1))) {
  const [second, parity] = [seconds(), kept.text("parity")];
  if (second === seconds() && parity !== String(second % 2)) {
    throw new Error(`parity is ${parity} at ${second}`);
  }
  seen.add(parity);
}
