//! `cairn dev`: the same agents, coordinator trait and code path as production, on one machine.
//!
//! It generates throwaway keys, starts agents with their own stores and ports, connected over TCP, then
//! publishes the rule directory, activates it and watches it. Each edit becomes the next version; an edit
//! with errors is reported and changes nothing. All files are in one temporary directory that is removed on
//! exit, unless `--state` names one to keep.

mod args;
mod fleet;
mod home;
mod release;
mod report;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Instant;

use cairn_agent::agent::Defects;
use cairn_agent::descriptors;
use cairn_agent::telemetry::{self, LogFormat};
use cairn_ruleset::lang::{self, Source};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use serde::Serialize;

use crate::authoring::compile::{self, Judged};
use crate::authoring::local;
use crate::authoring::watch::{Edit, Watch};
use crate::output::Format;
use crate::serving::node::{self, Node, Place};
use crate::signal::Stop;
use fleet::Fleet;
use release::Releases;
use report::{Report, Step};

pub use args::Args;

/// What to run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The folder that is followed.
    pub rules: PathBuf,
    /// How many agents.
    pub node_count: usize,
    /// Zones that the agents take in turn; none for agents without one.
    pub zones: Vec<String>,
    /// The first node's API address.
    pub api: Option<SocketAddr>,
    /// The directory to keep over restarts.
    pub state: Option<PathBuf>,
    /// Written once every node is active.
    pub ready_file: Option<PathBuf>,
    /// Whether to end then.
    pub exit_after_ready: bool,
    /// How lines are printed.
    pub format: Format,
    /// Fixed bugs put back; none in the shipped binary.
    pub defects: Defects,
}

#[derive(Serialize)]
struct Ready {
    channel: String,
    keys: String,
    nodes: Vec<Place>,
}

/// Runs until a signal asks it to end.
///
/// # Errors
/// When the folder has mistakes at the start, or a node does not start or stops by itself.
pub async fn run(options: Options) -> Result<Exit, Failure> {
    let logs = match options.format {
        Format::Table => LogFormat::Text,
        Format::Json => LogFormat::Json,
    };
    let wanted = std::env::var("RUST_LOG").ok().filter(|filter| !filter.is_empty());
    let wanted = wanted.as_deref().unwrap_or("warn");
    let _guard = telemetry::init(logs, wanted).map_err(|e| Failure::usage(e.to_string()))?;
    let mut stop = Stop::install()?;
    descriptors::raise_limit();
    // Lock first: a second `dev` on the same state must not remove the first one's ready file.
    let mut fleet = Fleet::new(&options)?;
    if let Some(path) = &options.ready_file {
        // It names a run that was killed. Never written is as good.
        let _ = std::fs::remove_file(path);
    }
    // Whatever ends the work, the fleet is stopped and its temporary files go.
    let outcome = tokio::select! {
        outcome = Box::pin(work(&options, &mut fleet)) => outcome,
        () = stop.requested() => Ok(()),
    };
    let report = Report::new(options.format);
    let stopping = Instant::now();
    let kept = options.exit_after_ready && outcome.is_ok();
    if let Some(path) = options.ready_file.as_ref().filter(|_| !kept) {
        // It names nodes that are gone. Never written is as good.
        let _ = std::fs::remove_file(path);
    }
    let removed = fleet.stop().await;
    outcome?;
    removed?;
    report.say(&Step::Stopped { took: stopping.elapsed(), state: options.state.as_deref() });
    Ok(Exit::Ok)
}

async fn work(options: &Options, fleet: &mut Fleet) -> Result<(), Failure> {
    let report = Report::new(options.format);
    let unreadable = |error| local::unreadable(&options.rules, &error);
    // Watching begins before the first read: no edit falls between the two.
    let mut watch = Watch::start(&options.rules, cairn_sources::read)?;
    let first = cairn_sources::read(&options.rules).map_err(unreadable)?;
    watch.seen(&first);
    let started = Instant::now();
    let judged = judge(options, first, &mut watch);
    let overlooked = watch.overlooked(&judged.sources).unwrap_or_default();
    if !overlooked.is_empty() {
        report.say(&Step::Overlooked { found: &overlooked });
    }
    let Some(program) = &judged.program else {
        return Err(local::wrong(&options.rules, &judged));
    };
    let took = started.elapsed();
    report.say(&Step::Compiled { program, files: judged.sources.len(), took });
    if !judged.diagnostics.is_empty() {
        report.say(&Step::Warned { judged: &judged });
    }
    fleet.start(&program.ruleset, options, &report).await?;
    let mut releases = Releases::new(fleet)?;
    releases.resume(program, &judged.content, &report).await?;
    drop(judged);
    let ready = Ready {
        channel: fleet.channel().to_owned(),
        keys: fleet.keys().display().to_string(),
        nodes: fleet.nodes().iter().map(Node::place).collect(),
    };
    if let Some(path) = &options.ready_file {
        node::write_ready(path, &ready).map_err(|error| {
            Failure::internal(format!("cannot write {}: {error}", path.display()))
        })?;
    }
    let first = ready.nodes.first();
    let (api, games) = first.map_or(("", ""), |place| (place.api.as_str(), place.state.as_str()));
    report.say(&Step::Ready {
        rules: &options.rules,
        api,
        keys: &ready.keys,
        games,
        is_kept: options.state.is_some(),
    });
    if options.exit_after_ready {
        return Ok(());
    }
    loop {
        tokio::select! {
            edited = watch.next() => match edited? {
                Edit::Sources(edited, at) => {
                    edit(options, edited, at, &mut watch, &mut releases, &report).await?;
                }
                Edit::Overlooked(found) => report.say(&Step::Overlooked { found: &found }),
                Edit::Unreadable(error) => {
                    report.say(&Step::Unreadable { reason: error.to_string() });
                }
            },
            generation = releases.foreign() => releases.follow(generation, &report).await,
            reason = fleet.any_stopped() => {
                return Err(Failure::internal(format!("a node stopped: {reason}")));
            }
        }
    }
}

/// Compiles the sources, and has the watch follow the content that they name.
fn judge(options: &Options, sources: Vec<Source>, watch: &mut Watch) -> Judged {
    let judged = compile::judge_at(&options.rules, sources, lang::Options::default());
    watch.follow_inputs(&judged.inputs);
    judged
}

/// One edit: shown when it is broken, live when it is not.
async fn edit(
    options: &Options,
    edited: Vec<Source>,
    at: Instant,
    watch: &mut Watch,
    releases: &mut Releases<'_>,
    report: &Report,
) -> Result<(), Failure> {
    let compiling = Instant::now();
    let judged = judge(options, edited, watch);
    let Some(program) = &judged.program else {
        let live = releases.live_version();
        report.say(&Step::Broken { judged: &judged, live });
        return Ok(());
    };
    let (files, took) = (judged.sources.len(), compiling.elapsed());
    report.say(&Step::Compiled { program, files, took });
    if !judged.diagnostics.is_empty() {
        report.say(&Step::Warned { judged: &judged });
    }
    if program.ruleset != releases.ruleset() {
        report.say(&Step::Unreadable {
            reason: format!(
                "the rule set is now called `{}`; restart `cairn dev {}` to follow it",
                program.ruleset,
                options.rules.display()
            ),
        });
        return Ok(());
    }
    if releases.stands(program, &judged.content) {
        let version = releases.live_version().unwrap_or_default();
        report.say(&Step::Unchanged { version: &version });
        return Ok(());
    }
    match releases.release(program, &judged.content, at, report).await {
        Ok(()) => Ok(()),
        // A version that is refused leaves the live one alone; the designer edits on.
        Err(failure) => {
            report.say(&Step::Refused { failure: &failure });
            Ok(())
        }
    }
}
