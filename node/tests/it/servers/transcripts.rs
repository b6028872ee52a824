//! Runs the transcripts of the rollout and monitoring guides on a fleet of two nodes.

use std::path::Path;

use cairn_harness::blocking::{Cli, until};
use cairn_harness::{TIMEOUT, exit, files, slot};

use super::launch::{Server, agent};
use crate::cairn;

const MONITORING: &str = include_str!("../../../../docs/monitoring.md");
const ROLLOUTS: &str = include_str!("../../../../docs/rollouts.md");
const CHECK: &str =
    r#"! grep -rq crypt "$CAIRN_FOLDER/" || { echo "unknown map: crypt" >&2; exit 1; }"#;

/// A `console` block: one command, and lines of its output.
struct Transcript {
    command: &'static str,
    output: &'static str,
}

impl Transcript {
    fn all<const COUNT: usize>(page: &'static str) -> [Transcript; COUNT] {
        let blocks: Vec<_> = page.split("```console\n$ cairn ").skip(1).collect();
        assert_eq!(blocks.len(), COUNT, "every transcript must be run");
        std::array::from_fn(|index| {
            let (block, _) = blocks[index].split_once("```").unwrap();
            let (command, output) = block.split_once('\n').unwrap();
            Transcript { command, output }
        })
    }

    /// Runs the command, and describes the first documented line that it does not print. Other lines and their
    /// order are ignored, because a busy machine adds progress lines and warnings.
    fn mismatch(&self, cli: &Cli, code: i32) -> Option<String> {
        let mut command = cli.clone();
        for (index, part) in self.command.split('"').enumerate() {
            command = if index % 2 == 0 { command.args(part) } else { command.arg(part) };
        }
        let output = command.run(&timeout()).exits(code);
        let text = output.text();
        let printed: Vec<_> = text.lines().map(masked).collect();
        let mut documented = self.output.lines().filter(|line| !matches!(*line, "" | "..."));
        let missing = documented.find(|line| !printed.contains(&masked(line)))?;
        Some(format!("the manual shows\n{missing}\nbut {output}"))
    }

    #[track_caller]
    fn check(&self, cli: &Cli, code: i32) {
        if let Some(mismatch) = self.mismatch(cli, code) {
            panic!("{mismatch}");
        }
    }

    /// Waits until the fleet is in the state that a read-only command shows.
    #[track_caller]
    fn wait(&self, cli: &Cli) {
        until(|| self.mismatch(cli, exit::OK).inspect(|text| eprintln!("{text}")).is_none());
    }
}

fn timeout() -> String {
    format!("--timeout {}s", TIMEOUT.as_secs())
}

/// Returns the words of a line, with placeholders for ids, generations, addresses and measured times.
fn masked(line: &str) -> Vec<&str> {
    let mut words = Vec::new();
    for word in line.split_whitespace() {
        let bare = word.trim_matches(|c: char| c.is_ascii_punctuation());
        if bare.len() == 12 && bare.chars().all(|c| c.is_ascii_hexdigit()) {
            words.push("<id>");
        } else if matches!(words.last(), Some(&("generation" | "(generation"))) {
            words.push("<generation>");
        } else if word.starts_with("127.0.0.1:") {
            words.push("<address>");
        } else if matches!(bare, "µs" | "ms" | "s") {
            words.pop();
            words.push("<time>");
        } else {
            words.push(word);
        }
    }
    words
}

fn host(home: &Path, name: &str) -> Cli {
    let flags = format!("--name {name} --state {name} --channel hunt/prod --gossip 127.0.0.1:0");
    agent(home, &cairn().dir(home)).args(&flags)
}

#[test]
fn guides_show_what_the_commands_print() {
    let _slot = slot::take();
    let [healthy] = Transcript::all(MONITORING);
    let [release, failure, stall, rollback] = Transcript::all(ROLLOUTS);
    let home = files::folder(&[("config/map.txt", "forest")]);
    let home = home.path();

    // The leader is the canary, so that no verdict depends on a timely answer from another process.
    let flags = "--embedded --label canary --files files --command-timeout 10m --check-files";
    let controller = Server::agent(home, &host(home, "host-1").args(flags).arg(CHECK));
    let seed = controller.process.ready_file()["gossip"].as_str().unwrap().to_owned();
    let _agent = Server::agent(home, &host(home, "host-2").arg("--seed").arg(seed));
    let cli = controller.cli.dir(home);
    let run = |command: &str| cli.args(command).run(&timeout());
    cli.ok("init hunt --files config");
    for (minor, map) in ["forest", "harbor", "crypt", "tower"].into_iter().enumerate() {
        files::write(home.join("config/map.txt"), map);
        run(&format!("publish hunt --version 1.{minor}.0")).ok();
    }
    run("rollout 1.0.0 --reason launch").ok();

    healthy.wait(&cli);
    release.check(&cli, exit::OK);
    failure.check(&cli, exit::ROLLED_BACK);

    let steps = "--steps label=canary,100% --min-evaluations 100 --bake 1s --progress-deadline 1s";
    run(&format!("rollout 1.3.0 --reason tower {steps}")).ok();
    stall.wait(&cli);

    run("rollout promote --all --reason tested").ok();
    rollback.check(&cli, exit::OK);
}
