//! The shared cases about content, as the Rust SDK and its generated row types answer them.
#![allow(unreachable_pub, reason = "generated types are public")]

use std::path::Path;
use std::sync::Arc;

use cairn_ruleset::codegen::rust_data;
use cairn_ruleset::contents::Contents;
use cairn_sdk::content::ContentError;
use cairn_sdk::{Cell, Key, Version};

use crate::cases::{SCOPES, build_ruleset};

include!("earlier.rs.txt");

/// Returns the path and the expected text of the generated code.
pub(crate) fn generated_code() -> (std::path::PathBuf, String) {
    let built = build_ruleset("earlier");
    let contents = Contents::of_bundle(&built.manifest, &built.blobs).unwrap();
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/earlier.rs.txt");
    (path, rust_data(&contents).unwrap())
}

#[test]
fn generated_row_types_are_up_to_date() {
    let (path, text) = generated_code();
    let committed = std::fs::read_to_string(path).unwrap();
    assert!(committed == text, "write them with the ignored test `write_the_cases`");
}

pub(crate) fn queries() -> Vec<String> {
    let mut queries = Vec::new();
    for kind in ["value", "typed"] {
        for name in ["motd", "rewards"] {
            queries.extend(SCOPES.map(|scope| format!("{kind} {name}{scope}")));
        }
        queries.extend(["tips", "tiers", "version"].map(|name| format!("{kind} {name}")));
    }
    for kind in ["row", "typed"] {
        let keys = ["sword", "épée 🗡", "bow", "axe", "Sword", "swor", "sword\0", "", "1"];
        queries.extend(keys.map(|key| format!("{kind} weapons text={}", escaped(key.as_bytes()))));
        let keys = [-1, 0, 1, 2, 3, 1 << 53, (1 << 53) + 1, i64::MIN, i64::MAX];
        queries.extend(keys.map(|key| format!("{kind} levels int={key}")));
    }
    queries.extend(["meadow", "crypt", "reef", "0"].map(|key| format!("row homes text={key}")));
    queries.extend(["weapons", "levels", "homes", "nothing"].map(|name| format!("keys {name}")));
    let changed = ["homes", "renamed", "retyped", "rekeyed", "loosened", "class"];
    queries.extend(changed.map(|name| format!("typed {name}")));
    let classes = ["mage", r"é,|\,/%", "monk", ""];
    queries.extend(classes.map(|key| format!("typed stats text={}", escaped(key.as_bytes()))));
    queries.extend((0..5).map(|number| format!("typed waves int={number}")));
    queries.extend(["typed swapped", "keys stats", "keys waves"].map(str::to_owned));
    let paths = ["server.yaml", "empty.txt", "items/icon.bin", "items", "Server.yaml"];
    queries.extend(paths.map(|path| format!("file config/{path}")));
    // A loot table is not a data table, and each kind of parameter has its own call.
    let others = ["files all", "row chest text=coin", "value coins", "param motd"];
    queries.extend(others.map(str::to_owned));
    queries
}

/// Answers a content query, or returns `None` on error. `arg` holds the row key, if any.
pub(crate) fn answer(
    version: &Arc<Version>,
    kind: &str,
    target: &str,
    arg: Option<&(&str, &str)>,
) -> Option<String> {
    let text = arg.map(|(_, text)| unescaped(text)).unwrap_or_default();
    let key = match arg {
        Some(("int", number)) => Key::Int(number.parse().unwrap()),
        _ => Key::Text(&text),
    };
    Some(match kind {
        "value" => version.param_cell(target)?.show(),
        "file" => format!("'{}'", escaped(version.file(target).ok()?)),
        "files" => list(version.content().files().map(|file| file.path)),
        "keys" => list(version.data_table(target).ok()?.rows().map(|row| match row.key() {
            Key::Int(key) => Cell::Int(key),
            Key::Text(key) => Cell::Text(key),
        })),
        "row" => version.data_table(target).ok()?.row(key).map_or("none".to_owned(), |row| {
            let cells =
                row.cells().map(|(column, cell)| format!("{}={}", column.name, cell.show()));
            cells.collect::<Vec<_>>().join(" ")
        }),
        "typed" => typed_answer(version, target, key).unwrap_or_else(|error| {
            let message = error.to_string();
            let names: Vec<_> = message.split('`').skip(1).step_by(2).collect();
            format!("refused {}", names.join(" "))
        }),
        _ => return None,
    })
}

fn typed_answer(
    version: &Arc<Version>,
    target: &str,
    key: Key<'_>,
) -> Result<String, ContentError> {
    let (params, none) = (data::ContentParams(version), || "none".to_owned());
    Ok(match (target, key) {
        ("weapons", Key::Text(key)) => {
            data::WeaponsTable::new(version)?.row(key).map_or_else(none, weapon)
        }
        ("levels", Key::Int(key)) => {
            data::LevelsTable::new(version)?.row(key).map_or_else(none, |row| {
                [row.gems().show(), row.coins().show(), row.level().show()].join(" ")
            })
        }
        ("stats", Key::Text(key)) => data::StatsTable::new(version)?
            .row(data::Rarity::Rare, key, -3, true)
            .map_or_else(none, |row| row.hp().show()),
        ("waves", Key::Int(key)) => {
            data::WavesTable::new(version)?.row(key).map_or_else(none, |row| row.foes().show())
        }
        ("swapped", _) => data::SwappedTable::new(version)?.rows().count().to_string(),
        ("homes", _) => data::HomesTable::new(version)?.rows().count().to_string(),
        ("renamed", _) => data::RenamedTable::new(version)?.rows().count().to_string(),
        ("retyped", _) => data::RetypedTable::new(version)?.rows().count().to_string(),
        ("rekeyed", _) => data::RekeyedTable::new(version)?.rows().count().to_string(),
        ("loosened", _) => data::LoosenedTable::new(version)?.rows().count().to_string(),
        ("class", _) => data::ClassTable::new(version)?.rows().count().to_string(),
        ("motd", _) => params.motd()?.show(),
        ("rewards", _) => list(params.rewards()?),
        ("tiers", _) => list(params.tiers()?),
        ("tips", _) => list(params.tips()?),
        _ => params.version()?.show(),
    })
}

fn weapon(row: data::WeaponsRow<'_>) -> String {
    let cells = [
        list(row.steps()),
        row.rarity().show(),
        row.id().show(),
        list(row.tiers()),
        row.melee().show(),
        row.crit().show(),
        row.name().show(),
        row.damage().show(),
        row.upgrade().show(),
        row.serial().show(),
        list(row.tags()),
        row.slots().map_or("-".to_owned(), list),
        row.reforged().show(),
    ];
    cells.join(" ")
}

/// Formats a value as the cases do.
pub(crate) trait Show {
    fn show(self) -> String;
}

impl Show for Cell<'_> {
    fn show(self) -> String {
        match (self, self.text()) {
            (Cell::List(items), _) => list(items),
            (Cell::Bool(flag), _) => flag.show(),
            (_, Some(text)) => text.show(),
            _ => self.raw().show(),
        }
    }
}

impl Show for bool {
    fn show(self) -> String {
        self.to_string()
    }
}

impl Show for i64 {
    fn show(self) -> String {
        self.to_string()
    }
}

impl Show for &str {
    fn show(self) -> String {
        format!("'{}'", escaped(self.as_bytes()))
    }
}

impl Show for data::Rarity {
    fn show(self) -> String {
        self.name().show()
    }
}

impl<T: Show> Show for Option<T> {
    fn show(self) -> String {
        self.map_or("-".to_owned(), Show::show)
    }
}

fn list(items: impl Iterator<Item = impl Show>) -> String {
    format!("[{}]", items.map(Show::show).collect::<Vec<_>>().join(","))
}

pub(crate) fn escaped(bytes: &[u8]) -> String {
    let escape = |byte: &u8| match byte.is_ascii_alphanumeric() {
        true => char::from(*byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    bytes.iter().map(escape).collect()
}

pub(crate) fn unescaped(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for (byte, rest) in parts.map(|part| part.split_at(2)) {
        bytes.push(u8::from_str_radix(byte, 16).unwrap());
        bytes.extend(rest.bytes());
    }
    String::from_utf8(bytes).unwrap()
}
