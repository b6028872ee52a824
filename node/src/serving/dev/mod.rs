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
use std::time::{Duration, Instant};

use cairn_agent::agent::Defects;
use cairn_agent::descriptors;
use cairn_agent::telemetry::{self, LogFormat};
use cairn_authoring::compile::{self, Compilation};
use cairn_authoring::local;
use cairn_authoring::watch::{Edit, Watch};
use cairn_cli::flags::NodeArgs;
use cairn_cli::output::Format;
use cairn_cli::signal::Stop;
use cairn_ruleset::lang::{self, Source};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use serde::Serialize;

use crate::operating::console::{self, Workspace};
use crate::serving::node::{self, Node, NodeInfo};
use fleet::Fleet;
use release::Releases;
use report::{Report, Step};

pub use args::Args;

/// Timeout of the console's requests and commands.
const CONSOLE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub struct Options {
    /// The rule directory to watch.
    pub rules: PathBuf,
    pub node_count: usize,
    /// Zones assigned to the agents round-robin. May be empty.
    pub zones: Vec<String>,
    /// The first node's API address.
    pub api: Option<SocketAddr>,
    /// Directory that persists state across restarts.
    pub state: Option<PathBuf>,
    /// Written once every node is active.
    pub ready_file: Option<PathBuf>,
    pub exit_after_ready: bool,
    pub format: Format,
    /// Seeded defects for mutation tests. Empty in release binaries.
    pub defects: Defects,
}

#[derive(Serialize)]
struct Ready {
    channel: String,
    keys: String,
    nodes: Vec<NodeInfo>,
}

/// Runs the fleet until a termination signal.
///
/// # Errors
/// Fails if the rules do not compile at startup, or if a node fails to start or stops unexpectedly.
pub async fn run(options: Options) -> Result<Exit, Failure> {
    let logs = match options.format {
        Format::Table => LogFormat::Text,
        Format::Json => LogFormat::Json,
    };
    let log = std::env::var("RUST_LOG").ok().filter(|filter| !filter.is_empty());
    // Every node is a controller here, so each would log the passing findings of a start.
    let log = log.as_deref().unwrap_or("warn,cairn_agent::agent::event_loop::status=error");
    let _guard = telemetry::init(logs, log).map_err(|e| Failure::usage(e.to_string()))?;
    let mut stop = Stop::install()?;
    descriptors::raise_limit();
    // Lock first: a second `dev` on the same state must not remove the first one's ready file.
    let mut fleet = Fleet::new(&options)?;
    if let Some(path) = &options.ready_file {
        // Remove the ready file of a killed process, if any.
        let _ = std::fs::remove_file(path);
    }
    // On every exit path, stop the fleet and remove its temporary files.
    let outcome = tokio::select! {
        outcome = Box::pin(serve(&options, &mut fleet)) => outcome,
        () = stop.requested() => Ok(()),
    };
    let report = Report::new(options.format);
    let stopping = Instant::now();
    let keep_file = options.exit_after_ready && outcome.is_ok();
    if let Some(path) = options.ready_file.as_ref().filter(|_| !keep_file) {
        // The ready file, if any, is about to become stale.
        let _ = std::fs::remove_file(path);
    }
    let removed = fleet.stop().await;
    outcome?;
    removed?;
    report.print(&Step::Stopped { took: stopping.elapsed(), state: options.state.as_deref() });
    Ok(Exit::Ok)
}

async fn serve(options: &Options, fleet: &mut Fleet) -> Result<(), Failure> {
    let report = Report::new(options.format);
    let unreadable = |error| local::unreadable(&options.rules, &error);
    // Start watching before the first read, so that no edit is missed.
    let mut watch = Watch::start(&options.rules, cairn_sources::read)?;
    let first = cairn_sources::read(&options.rules).map_err(unreadable)?;
    watch.set_baseline(&first);
    let started = Instant::now();
    let compiled = recompile(options, first, &mut watch);
    let ignored = watch.newly_ignored(&compiled.sources).unwrap_or_default();
    if !ignored.is_empty() {
        report.print(&Step::Ignored { found: &ignored });
    }
    let Some(program) = &compiled.program else {
        return Err(local::invalid_rules(&options.rules, &compiled));
    };
    let took = started.elapsed();
    report.print(&Step::Compiled { program, files: compiled.sources.len(), took });
    if !compiled.diagnostics.is_empty() {
        report.print(&Step::Warned { compiled: &compiled });
    }
    fleet.start(&program.ruleset, options, &report).await?;
    let mut releases = Releases::new(fleet)?;
    releases.resume(program, &compiled.content, &report).await?;
    drop(compiled);
    let ready = Ready {
        channel: fleet.channel().to_owned(),
        keys: fleet.keys().display().to_string(),
        nodes: fleet.nodes().iter().map(Node::info).collect(),
    };
    if let Some(path) = &options.ready_file {
        node::write_ready(path, &ready).map_err(|error| {
            Failure::internal(format!("cannot write {}: {error}", path.display()))
        })?;
    }
    let first = ready.nodes.first();
    let (api, games) = first.map_or(("", ""), |info| (info.api.as_str(), info.state.as_str()));
    let mut node =
        NodeArgs::of(api.parse().map_err(Failure::internal)?, CONSOLE_TIMEOUT, None, None);
    node.keys.keys = Some(fleet.keys().to_owned());
    let workspace =
        Workspace { rules: options.rules.clone(), commit: None, git: None, is_watched: true };
    let (url, serving) = console::start(node, 0, None, Some(workspace), options.format).await?;
    report.print(&Step::Ready { options, api, keys: &ready.keys, games, console: &url });
    if options.exit_after_ready {
        return Ok(());
    }
    tokio::select! {
        result = serving => result,
        result = follow(options, fleet, watch, releases) => result,
    }
}

/// Deploys edits and reports other changes, until a node stops.
async fn follow(
    options: &Options,
    fleet: &Fleet,
    mut watch: Watch,
    mut releases: Releases<'_>,
) -> Result<(), Failure> {
    let report = Report::new(options.format);
    loop {
        tokio::select! {
            edited = watch.next() => match edited? {
                Edit::Sources(edited, at) => {
                    apply_edit(options, edited, at, &mut watch, &mut releases, &report).await?;
                }
                Edit::Ignored(found) => report.print(&Step::Ignored { found: &found }),
                Edit::Unreadable(error) => {
                    report.print(&Step::Unreadable { reason: error.to_string() });
                }
            },
            generation = releases.external_change() => releases.report_external(generation, &report).await,
            reason = fleet.any_stopped() => {
                return Err(Failure::internal(format!("a node stopped: {reason}")));
            }
        }
    }
}

/// Compiles the sources and starts watching the content files they reference.
fn recompile(options: &Options, sources: Vec<Source>, watch: &mut Watch) -> Compilation {
    let compiled = compile::check_at(&options.rules, sources, lang::Options::default());
    watch.follow_inputs(&compiled.inputs);
    compiled
}

/// Deploys an edit, or prints its diagnostics if it does not compile.
async fn apply_edit(
    options: &Options,
    edited: Vec<Source>,
    at: Instant,
    watch: &mut Watch,
    releases: &mut Releases<'_>,
    report: &Report,
) -> Result<(), Failure> {
    let compiling = Instant::now();
    let compiled = recompile(options, edited, watch);
    let Some(program) = &compiled.program else {
        let live = releases.live_version();
        report.print(&Step::Broken { compiled: &compiled, live });
        return Ok(());
    };
    let (files, took) = (compiled.sources.len(), compiling.elapsed());
    report.print(&Step::Compiled { program, files, took });
    if !compiled.diagnostics.is_empty() {
        report.print(&Step::Warned { compiled: &compiled });
    }
    if program.ruleset != releases.ruleset() {
        report.print(&Step::Unreadable {
            reason: format!(
                "the rule set is now called `{}`; restart `cairn dev {}` to follow it",
                program.ruleset,
                options.rules.display()
            ),
        });
        return Ok(());
    }
    if releases.is_live(program, &compiled.content) {
        let version = releases.live_version().unwrap_or_default();
        report.print(&Step::Unchanged { version: &version });
        return Ok(());
    }
    match releases.release(program, &compiled.content, at, report).await {
        Ok(()) => Ok(()),
        // Not fatal: the live version keeps serving until the next edit.
        Err(failure) => {
            report.print(&Step::Refused { failure: &failure });
            Ok(())
        }
    }
}
