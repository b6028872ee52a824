//! The output of `dev`: one line or one JSON object per step.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use cairn_authoring::compile::Compilation;
use cairn_authoring::diagnostics::{self, Tally};
use cairn_cli::output::{self, Format};
use cairn_merkle::Digest;
use cairn_ruleset::ir::Program;
use cairn_sources::Overlooked;
use cairn_types::duration::show;
use cairn_types::failure::Failure;
use cairn_types::text::{plural, sanitize, shell_word};
use serde_json::{Value, json};

use super::Options;
use crate::serving::node::NodeInfo;

/// A node's activation latency, measured from the edit.
#[derive(Clone, Debug)]
pub(super) struct Activation {
    pub(super) name: String,
    /// `None` on timeout.
    pub(super) after: Option<Duration>,
}

/// A progress event.
pub(super) enum Step<'a> {
    Compiled { program: &'a Program, files: usize, took: Duration },
    Keys { dir: &'a Path, persistent: bool },
    Started { info: &'a NodeInfo, took: Duration },
    Signed { version: &'a str, digest: Digest, bytes: u64, took: Duration },
    Published { version: &'a str, node: &'a str, took: Duration },
    Activated { version: &'a str, generation: u64, cause: &'a str, nodes: &'a [Activation] },
    Ready { options: &'a Options, api: &'a str, keys: &'a str, games: &'a str, console: &'a str },
    Warned { compiled: &'a Compilation },
    Broken { compiled: &'a Compilation, live: Option<String> },
    Unreadable { reason: String },
    Ignored { found: &'a [Overlooked] },
    Unchanged { version: &'a str },
    Refused { failure: &'a Failure },
    Stopped { took: Duration, state: Option<&'a Path> },
}

pub(super) struct Report {
    format: Format,
}

impl Report {
    pub(super) fn new(format: Format) -> Report {
        Report { format }
    }

    /// Prints a step. Write errors are ignored, so a closed pipe does not stop the fleet.
    pub(super) fn print(&self, step: &Step<'_>) {
        match self.format {
            Format::Table => output::log_line(&text(step)),
            Format::Json => output::log_line(&document(step).to_string()),
        }
    }
}

fn text(step: &Step<'_>) -> String {
    match step {
        Step::Compiled { program, files, took } => format!(
            "compiled   {} ({}, {}, {}) in {}",
            program.ruleset,
            plural(*files, "file"),
            plural(program.fragments.iter().map(|one| one.rules.len()).sum(), "rule"),
            plural(program.fragments.len(), "fragment"),
            show(*took)
        ),
        Step::Keys { dir, persistent: true } => {
            format!("keys       {} (for development only)", dir.display())
        }
        Step::Keys { dir, persistent: false } => {
            format!("keys       {} (throwaway)", dir.display())
        }
        Step::Started { info, took } => format!(
            "started    {} api {} gossip {} in {}",
            info.name,
            info.api,
            info.gossip,
            show(*took)
        ),
        Step::Signed { version, digest, bytes, took } => {
            format!("signed     {version} {digest} ({bytes} bytes) in {}", show(*took))
        }
        Step::Published { version, node, took } => {
            format!("published  {version} on {node} in {}", show(*took))
        }
        Step::Activated { version, generation, cause, nodes } => {
            let active = nodes.iter().filter(|node| node.after.is_some()).count();
            let last = nodes.iter().filter_map(|node| node.after).max().unwrap_or_default();
            let cause = sanitize(cause);
            let mut line = format!(
                "activated  {version} on {active}/{} nodes in {} (generation {generation}, {cause}):",
                nodes.len(),
                show(last)
            );
            for node in *nodes {
                let after = node.after.map_or_else(|| "not yet".to_owned(), show);
                let _ = write!(line, " {} {after}", node.name);
            }
            line
        }
        Step::Ready { options, api, keys, games, console } => format!(
            "ready      export CAIRN_ADDR={api} CAIRN_KEYS={keys} CAIRN_GAMES={games}\n\
             console    {console}\n\
             watching   {} (edit and save; Ctrl-C stops the fleet and {} its files)",
            options.rules.display(),
            if options.state.is_some() { "keeps" } else { "removes" },
            keys = shell_word(keys),
            games = shell_word(games)
        ),
        Step::Warned { compiled } => {
            let colour = diagnostics::colour_on_stdout();
            let rendered = diagnostics::render(
                &compiled.sources,
                &compiled.diagnostics,
                &compiled.problems,
                colour,
            );
            format!("{rendered}\nwarned     {}", Tally::of(&compiled.diagnostics).show())
        }
        Step::Broken { compiled, live } => {
            let colour = diagnostics::colour_on_stdout();
            let rendered = diagnostics::render(
                &compiled.sources,
                &compiled.diagnostics,
                &compiled.problems,
                colour,
            );
            let live = live.as_deref().unwrap_or("nothing");
            format!(
                "{rendered}\nbroken     {}; {live} stays live",
                Tally::of(&compiled.diagnostics).show()
            )
        }
        Step::Unreadable { reason } => format!("unreadable {reason}; live versions keep serving"),
        Step::Ignored { found } => {
            let lines = found.iter().map(|one| format!("left out   {one}; {}", one.hint()));
            lines.collect::<Vec<_>>().join("\n")
        }
        Step::Unchanged { version } => {
            format!("unchanged  the rules are equivalent to {version}, which stays live")
        }
        Step::Refused { failure } => format!("refused    {}", failure.to_text()),
        Step::Stopped { took, state: Some(state) } => {
            format!("stopped    in {}, state kept in {}", show(*took), state.display())
        }
        Step::Stopped { took, state: None } => {
            format!("stopped    in {}, nothing left behind", show(*took))
        }
    }
}

fn document(step: &Step<'_>) -> Value {
    let ms = |took: Duration| took.as_secs_f64() * 1_000.0;
    match step {
        Step::Compiled { program, files, took } => json!({
            "step": "compiled", "ruleset": program.ruleset, "files": files, "took_ms": ms(*took),
        }),
        Step::Keys { dir, .. } => json!({"step": "keys", "dir": dir.display().to_string()}),
        Step::Started { info, took } => {
            json!({"step": "started", "node": info, "took_ms": ms(*took)})
        }
        Step::Signed { version, digest, bytes, took } => json!({
            "step": "signed", "version": version, "digest": digest, "bytes": bytes,
            "took_ms": ms(*took),
        }),
        Step::Published { version, node, took } => json!({
            "step": "published", "version": version, "node": node, "took_ms": ms(*took),
        }),
        Step::Activated { version, generation, cause, nodes } => json!({
            "step": "activated", "version": version, "generation": generation, "why": cause,
            "nodes": nodes.iter().map(|node| json!({
                "name": node.name, "after_ms": node.after.map(ms),
            })).collect::<Vec<_>>(),
        }),
        Step::Ready { options, api, keys, games, console } => json!({
            "step": "ready", "watching": options.rules.display().to_string(), "api": api, "keys": keys,
            "games": games, "console": console,
        }),
        Step::Warned { compiled } => json!({
            "step": "warned",
            "findings": diagnostics::findings(&compiled.sources, &compiled.diagnostics, &compiled.problems),
        }),
        Step::Broken { compiled, live } => json!({
            "step": "broken", "live": live,
            "findings": diagnostics::findings(&compiled.sources, &compiled.diagnostics, &compiled.problems),
        }),
        Step::Unreadable { reason } => json!({"step": "unreadable", "reason": reason}),
        Step::Ignored { found } => json!({
            "step": "overlooked",
            "files": found.iter().map(|one| json!({
                "file": one.name, "message": one.to_string(), "hint": one.hint(),
            })).collect::<Vec<_>>(),
        }),
        Step::Unchanged { version } => json!({"step": "unchanged", "version": version}),
        Step::Refused { failure } => json!({
            "step": "refused", "message": failure.message, "hint": failure.hint,
        }),
        Step::Stopped { took, .. } => json!({"step": "stopped", "took_ms": ms(*took)}),
    }
}
