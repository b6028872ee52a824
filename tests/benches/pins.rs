//! Benchmarks the pins of a C game, on 2,000 rules and 100,000 rows. It holds 50 at once, and evaluates on each.
//!
//! `CAIRN_RIVAL` names an earlier release's C library, which takes turns with this one. `CAIRN_LIBRARY` replaces this one.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock")]

mod common;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use cairn_harness::blocking::Cli;

const TRIGGERS: usize = 100;
const RULES_PER_TRIGGER: usize = 20;
const TABLE_ROWS: usize = 100_000;
const RUNS: usize = 15;
/// The label, unit and budget of each result of `pins.c`.
const ROWS: [(&str, &str, &str); 4] = [
    ("a pin after the first, and its first evaluation", "µs", " | 360 µs"),
    ("a pin after the first, memory", "KiB", ""),
    ("an evaluation by name in C", "ns", " | 550 ns"),
    ("an evaluation by name in C, on a pin", "ns", " | 550 ns"),
];
const HEAD: &str = r#"ruleset "large" {
  dialect = 1
  context = "large@1"
}
data_table "items" {
  from = "items.csv"
  key  = "id"
  column "id" { type = int }
  column "price" { type = int }
}
"#;

fn write_rules(folder: &Path) -> Result<()> {
    fs::create_dir(folder)?;
    fs::write(folder.join("head.rules.hcl"), HEAD)?;
    let rows = String::from_iter((0..TABLE_ROWS).map(|id| format!("{id},{}\n", id % 977)));
    fs::write(folder.join("items.csv"), format!("id,price\n{rows}"))?;
    for trigger in 0..TRIGGERS {
        let mut text = format!("trigger \"t{trigger}\" {{ fields = {{ level = int(0, 100) }} }}\n");
        text.extend((0..RULES_PER_TRIGGER).map(|level| {
            format!(
                "rule \"t{trigger}_at_{level}\" {{\n  on = t{trigger}\n  when = trigger.level == {level}\n  \
                 emit \"pay\" {{ coins = {trigger} + pick(9) }}\n}}\n"
            )
        }));
        fs::write(folder.join(format!("t{trigger}.rules.hcl")), text)?;
    }
    Ok(())
}

fn main() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let path = folder.path();
    write_rules(&path.join("rules"))?;
    let dev = Cli::new(common::under_test()).dir(path).args("dev rules --nodes 1 --ready-file");
    let dev = dev.serve(&[path.join("ready.json")]);
    let ready = dev.ready_file();
    let state = ready["nodes"][0]["state"].as_str().context("no state directory")?;

    let built = cairn_harness::artifacts::c_library("so")?;
    let ours = std::env::var_os("CAIRN_LIBRARY").map_or(built, PathBuf::from);
    let rival = std::env::var_os("CAIRN_RIVAL").map(PathBuf::from);
    fs::copy(&ours, path.join("libcairn.so"))?;
    fs::write(path.join("pins.c"), include_str!("pins.c"))?;
    fs::write(path.join("cairn.h"), include_str!("../../sdk/c/include/cairn.h"))?;
    Cli::new("cc")
        .dir(path)
        .ok("-O2 -Wall -Wextra -Werror -I. pins.c -o pins -L. -lcairn -Wl,-rpath,.");

    let mut best = [[f64::MAX; ROWS.len()]; 2];
    for _ in 0..RUNS {
        for (library, best) in [&ours].into_iter().chain(&rival).zip(&mut best) {
            fs::copy(library, path.join("libcairn.so"))?;
            let results = Cli::new(path.join("pins")).dir(path).ok(&[state, "large/dev"]);
            for (best, result) in best.iter_mut().zip(results.split_whitespace()) {
                *best = best.min(result.parse()?);
            }
        }
    }
    for (row, (label, unit, budget)) in ROWS.into_iter().enumerate() {
        let [result, theirs] = best.map(|results| results[row]);
        print!("figure: 2,000 rules: {label} | {result:.0} {unit}");
        if let Some(rival) = &rival {
            print!(" | {} = {theirs:.0} {unit} ({:.2}×)", common::name_of(rival), theirs / result);
        }
        println!("{budget}");
    }
    Ok(())
}
