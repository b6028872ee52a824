//! Benchmarks Cairn against other engines in one process: `cargo xtask bench rivals [SECTION...]`.
//!
//! Sections: `decide` (one condition, 293 conditions), `compile` (bundles, machine code, an edit, a large
//! file), `sim` (a million rolls with the `cairn` binary). The default is all sections.

#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock")]

mod alloc;
mod compile;
mod decide;
mod engines;
mod rolls;
mod rounds;
mod rules;
#[path = "../../../sdk/tests/support/mod.rs"]
mod support;

use std::process::ExitCode;

const SECTIONS: [(&str, fn()); 3] =
    [("decide", decide::run), ("compile", compile::run), ("sim", rolls::run)];

fn main() -> ExitCode {
    let selected: Vec<String> = std::env::args().skip(1).collect();
    if let Some(unknown) =
        selected.iter().find(|name| SECTIONS.iter().all(|(known, _)| *known != name.as_str()))
    {
        eprintln!("unknown section `{unknown}`; expected decide, compile or sim");
        return ExitCode::from(2);
    }
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    println!("load before: {}", load.trim());
    for (name, run) in SECTIONS {
        if selected.is_empty() || selected.iter().any(|one| one == name) {
            run();
        }
    }
    ExitCode::SUCCESS
}
