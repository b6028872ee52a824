// Answers the shared cases about content, with the package and the types generated from the earlier rule set.
import type { Cell, Version } from "cairn";

import * as earlier from "./earlier.js";

type Shown = undefined | boolean | bigint | string | Uint8Array | Cell | readonly Shown[];

function show(value: Shown): string {
  if (value === undefined) {
    return "-";
  }
  if (typeof value === "string" || value instanceof Uint8Array) {
    const letters = Buffer.from(typeof value === "string" ? new TextEncoder().encode(value) : value);
    const escape = (one: string): string => `%${one.charCodeAt(0).toString(16).toUpperCase().padStart(2, "0")}`;
    return `'${letters.toString("latin1").replace(/[^A-Za-z0-9]/g, escape)}'`;
  }
  if (typeof value !== "object") {
    return String(value);
  }
  if ("kind" in value) {
    return show(typeof value.value === "number" ? value.raw : value.value);
  }
  return `[${value.map(show).join(",")}]`;
}

const cells = (...all: Shown[]): string => all.map(show).join(" ");

function typed(version: Version, what: string, key: string): string {
  const params = new earlier.ContentParams(version);
  switch (what) {
    case "weapons": {
      const row = new earlier.WeaponsTable(version).row(key);
      if (row === undefined) {
        return "none";
      }
      const { steps, rarity, id, tiers, melee, crit, name, damage, upgrade, serial, tags, slots, reforged } = row;
      return cells(steps, rarity, id, tiers, melee, crit, name, damage, upgrade, serial, tags, slots, reforged);
    }
    case "levels": {
      const row = new earlier.LevelsTable(version).row(BigInt(key));
      return row === undefined ? "none" : cells(row.gems, row.coins, row.level);
    }
    case "stats":
      return String(new earlier.StatsTable(version).row("rare", key, -3, true)?.hp ?? "none");
    case "waves":
      return String(new earlier.WavesTable(version).row(BigInt(key))?.foes ?? "none");
    case "swapped":
      return `${new earlier.SwappedTable(version).size} rows`;
    case "homes":
      return `${new earlier.HomesTable(version).size} rows`;
    case "renamed":
      return `${new earlier.RenamedTable(version).size} rows`;
    case "retyped":
      return `${new earlier.RetypedTable(version).size} rows`;
    case "rekeyed":
      return `${new earlier.RekeyedTable(version).size} rows`;
    case "loosened":
      return `${new earlier.LoosenedTable(version).size} rows`;
    case "class":
      return `${new earlier.ClassTable(version).size} rows`;
    default:
      return show(params[what as keyof earlier.ContentParams]());
  }
}

export function content(version: Version, kind: string, what: string, words: ReadonlyMap<string, string>): string {
  const key = decodeURIComponent(words.get("text") ?? words.get("int") ?? "");
  if (kind === "typed") {
    try {
      return typed(version, what, key);
    } catch (error) {
      return ["refused", ...String(error).split("`").filter((_, at) => at % 2 === 1)].join(" ");
    }
  }
  if (kind === "files") {
    return show(version.files());
  }
  if (kind === "file" || kind === "value") {
    const value = kind === "file" ? version.file(what) : (version.text(what) ?? version.list(what));
    return value === undefined ? "refused" : show(value);
  }
  const table = version.table(what);
  if (table === undefined) {
    return "refused";
  }
  if (kind === "keys") {
    return show([...table].map((row) => row.cell(table.key)));
  }
  const row = table.row(words.has("int") ? BigInt(key) : key);
  if (row === undefined) {
    return "none";
  }
  return table.columns.map(({ name, list }) => `${name}=${show(list ? row.list(name) : row.cell(name))}`).join(" ");
}
