//! Imported values are exact, and omitted ones are listed with their positions.

mod drop_lists;
mod hytale;
mod odds;
mod random;
mod tables;
mod values;

use super::*;
use crate::ir::Program;
use crate::lang::{check, format};

fn target() -> Target {
    Target { ruleset: "imported".to_owned(), context: "imported@1".to_owned() }
}

fn import(files: &[(&str, &str)]) -> Imported {
    let inputs: Vec<Input> = (files.iter())
        .map(|(id, text)| Input {
            path: format!("{}.json", id.rsplit([':', '/']).next().unwrap()),
            id: (*id).to_owned(),
            text: (*text).to_owned(),
        })
        .collect();
    loot_tables(&inputs, &target(), &[]).unwrap_or_else(|error| panic!("{error}"))
}

/// Asserts that the generated rules are formatted, and compiles them.
fn program(imported: &Imported) -> Program {
    let mut rules = imported.files.clone();
    rules.retain(|file| file.name.ends_with(crate::lang::SUFFIX));
    for file in &rules {
        assert_eq!(format(&file.text).as_ref(), Ok(&file.text), "{}", file.name);
    }
    let checked = crate::lang::check_declarations(&rules);
    checked.program.unwrap_or_else(|| panic!("{:#?}", checked.diagnostics))
}

/// The mean count of each item in one roll, by table id or name. Generated inner tables are skipped.
pub(super) fn means(program: &Program) -> String {
    let mut lines = Vec::new();
    for (index, table) in
        (0..).zip(&program.tables).filter(|(_, table)| !table.name.contains("_pool"))
    {
        let means = odds::mean_counts(program, index).into_iter();
        let means: Vec<String> =
            means.map(|(item, mean)| format!("{item} {}", (mean * 1e12).round() / 1e12)).collect();
        lines.push(format!("{}: {}", table.id.as_ref().unwrap_or(&table.name), means.join(", ")));
    }
    lines.sort();
    lines.join("; ")
}

/// The effect and the pointer of each omission.
fn omissions(imported: &Imported) -> Vec<String> {
    let line = |item: &Item| format!("{} {}", item.effect.unwrap().word(), item.pointer);
    imported.report.with(Fate::LeftOut).map(line).collect()
}
