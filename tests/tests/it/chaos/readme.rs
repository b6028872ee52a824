//! The README's tour runs in order, and prints what the README shows.

use std::os::unix::fs::symlink;
use std::path::Path;

use cairn_harness::blocking::Cli;
use cairn_harness::signal::Signal;
use cairn_harness::{TIMEOUT, files, slot};
use cairn_tests::etcd;

use crate::BINARY;

const README: &str = include_str!("../../../../README.md");
const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Returns each command of the tour, with the lines that follow it.
fn tour() -> Vec<(&'static str, Vec<&'static str>)> {
    let section = README.split("\n## ").find(|one| one.starts_with("A short tour")).unwrap();
    let blocks = section.split("```console").skip(1).filter_map(|rest| rest.split("```").next());
    let commands = blocks.flat_map(|block| block.split("\n$ ").skip(1)).map(|text| {
        let mut lines = text.lines();
        (lines.next().unwrap(), lines.collect())
    });
    commands.collect()
}

/// Creates the parts of a built clone that the tour uses.
fn clone_into(home: &Path) -> Cli {
    files::copy(format!("{ROOT}/examples/treasure-hunt"), home.join("examples/treasure-hunt"));
    symlink(format!("{ROOT}/chaos"), home.join("chaos")).unwrap();
    std::fs::create_dir_all(home.join("target/debug")).unwrap();
    symlink(BINARY, home.join("target/debug/cairn")).unwrap();
    symlink(env!("CARGO_BIN_EXE_cairn-chaos"), home.join("target/debug/cairn-chaos")).unwrap();
    let shell = Cli::new("sh").dir(home).env("GIT_CONFIG_GLOBAL", "/dev/null").env("TMPDIR", home);
    shell.ok(&["-c", "git init && git add examples"]);
    shell.env("CAIRN_ETCD", etcd::program().unwrap()).timeout(10 * TIMEOUT)
}

#[test]
#[ignore = "needs root, etcd and ip"]
fn the_tour_runs_in_order() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let shell = clone_into(home.path());
    let mut dev = Cli::new(BINARY).dir(home.path()).spawn("dev examples/treasure-hunt");
    let ready = dev.line(|line| line.starts_with("ready "));
    let export = ready.trim_start_matches("ready");
    let tour = tour();
    assert!(tour.len() >= 6, "{tour:?}");
    for (command, expected) in tour {
        // The test runs as root, on binaries that are built.
        if command.starts_with("cargo build ") {
            // The rest does not use `dev`. Suspended, it keeps its ports, but compiles no further version.
            dev.signal(Signal::STOP);
            continue;
        }
        let line = format!("{export}\n{}", command.trim_start_matches("sudo "));
        let printed = shell.run(&["-c", &line]).ok().text();
        let mut rest = &*printed;
        for part in expected.iter().flat_map(|line| line.split('…')) {
            let found = rest.split_once(part.trim());
            rest = found.unwrap_or_else(|| panic!("`{command}` lacks `{part}`:\n{printed}")).1;
        }
        if command.starts_with("sed ") {
            dev.line(|line| line.starts_with("activated  0.0.2"));
        }
    }
}
