//! `cairn status`: what is live, and who is behind.

use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::is_passing;
use cairn_types::text::{plural, words};
use serde_json::Value;

use super::node::NodeArgs;
use super::output::{self, Format};

const EXAMPLES: &str = "Examples:
  cairn status                     what this agent knows
  cairn status --check             for monitoring: exit code 3 when somebody should look
  cairn status -o json             for a pipeline";
/// Most problems that a table begins with.
const PROBLEMS_SHOWN_MAX: usize = 10;

/// Show what is live, what should be, and who is behind
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// End with exit code 3 when anything is wrong with the fleet, as this agent sees it
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    node: NodeArgs,
}

/// Prints the agent's status.
///
/// # Errors
/// Exit code 6 when there is no agent; with `--check` what is wrong ends with 3.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let status: Value = args.node.client()?.read("/v1/status").await?;
    match format {
        Format::Json => output::json(&status)?,
        Format::Table => output::line(&show(&status)),
    }
    match status["problems"].as_array() {
        _ if !args.check => Ok(Exit::Ok),
        Some(problems) if problems.is_empty() => Ok(Exit::Ok),
        Some(_) => Ok(Exit::Findings),
        None => Err(Failure::usage("the agent is of a release that does not judge itself")
            .hint("update it, or leave --check out")),
    }
}

fn show(status: &Value) -> String {
    let mut parts = vec![verdict(status)];
    let problems = list(status, "problems");
    if !problems.is_empty() {
        let shown = problems.iter().take(PROBLEMS_SHOWN_MAX).filter_map(Value::as_str);
        let mut shown: Vec<String> = shown.map(|one| format!("! {}", words(one))).collect();
        if let more @ 1.. = problems.len().saturating_sub(PROBLEMS_SHOWN_MAX) {
            shown.push(format!("! … and {more} more, which -o json lists"));
        }
        parts.push(shown.join("\n"));
    }
    let off = list(status, "kills").iter().map(|kill| {
        format!(
            "! {} is switched off on {}, on {}/{} nodes, by {}: {}",
            text(kill, "rule"),
            text(kill, "channel"),
            text(kill, "confirmed"),
            text(kill, "nodes"),
            text(kill, "actor"),
            text(kill, "reason")
        )
    });
    let off: Vec<String> = off.collect();
    if !off.is_empty() {
        parts.push(off.join("\n"));
    }
    for trial in list(status, "trials") {
        let channel = text(trial, "channel");
        parts.push(format!(
            "{channel}: a release in steps is under way, see `cairn rollout status`"
        ));
    }
    for channel in list(status, "channels").iter().filter(|one| one["frozen"] == true) {
        parts.push(format!(
            "{} is frozen: it takes no new version, `cairn history` says since when and by whom",
            text(channel, "channel")
        ));
    }
    let channels: Vec<Vec<String>> = list(status, "channels")
        .iter()
        .map(|channel| {
            vec![
                text(channel, "channel"),
                text(channel, "generation"),
                text(channel, "desired"),
                text(channel, "active"),
                text(channel, "progress"),
                format!("{} ms", text(channel, "staleness_ms")),
                match channel["rejected"].is_object() {
                    true => format!(
                        "{}: {} ({})",
                        match is_passing(&text(&channel["rejected"], "code")) {
                            true => "trying on",
                            false => "rejected",
                        },
                        text(&channel["rejected"], "reason"),
                        text(&channel["rejected"], "code")
                    ),
                    false => text(channel, "reason"),
                },
            ]
        })
        .collect();
    let head = ["CHANNEL", "GENERATION", "DESIRED", "ACTIVE", "PROGRESS", "STALE", "REASON"];
    parts.push(output::table(&head, &channels));
    let members: Vec<Vec<String>> = list(status, "members")
        .iter()
        .map(|member| {
            let active: Vec<String> = list(member, "channels")
                .iter()
                .map(|channel| {
                    format!("{} @{}", text(channel, "channel"), text(channel, "active_generation"))
                })
                .collect();
            vec![
                text(member, "name"),
                text(member, "node").chars().take(12).collect(),
                text(member, "addr"),
                match (member["down_ms"].as_u64(), member["state"].as_str()) {
                    (Some(down), Some("stopped")) => format!("stopped for {}", show_ms(down)),
                    (Some(down), _) => format!("DOWN for {}", show_ms(down)),
                    (None, state) => state.unwrap_or("up").replace('_', " "),
                },
                if active.is_empty() { "-".to_owned() } else { active.join(", ") },
            ]
        })
        .collect();
    if !members.is_empty() {
        parts.push(output::table(&["MEMBER", "NODE", "GOSSIP", "STATE", "ACTIVE"], &members));
    }
    parts.join("\n\n")
}

/// One true sentence.
fn verdict(status: &Value) -> String {
    let members = list(status, "members");
    let states = members.iter().map(|member| match member["state"].as_str() {
        Some(state) => state,
        None if member["down_ms"].is_u64() => "down",
        None => "up",
    });
    let count = |wanted: &[&str]| states.clone().filter(|state| wanted.contains(state)).count();
    let (stopped, down) = (count(&["stopped"]), count(&["down"]));
    let unwell = members.len() - stopped - down - count(&["up"]);
    let coordinator = match (
        status["coordinator"]["reachable"] == true,
        status["coordinator"]["leader"].as_str(),
    ) {
        (true, Some(leader)) => {
            format!("coordinator reachable, led by {}", leader.chars().take(12).collect::<String>())
        }
        (true, None) => "coordinator reachable, nobody leads".to_owned(),
        (false, _) => format!(
            "coordinator UNREACHABLE ({}): what is live stays live",
            text(&status["coordinator"], "detail")
        ),
    };
    format!(
        "{} ({}): {}{}{}; {coordinator}; root {}",
        text(status, "name"),
        text(status, "node").chars().take(12).collect::<String>(),
        plural(members.len() - down - stopped, "other node"),
        if unwell == 0 { String::new() } else { format!(", {unwell} of them unwell") },
        if down == 0 { String::new() } else { format!(", {down} DOWN") },
        text(status, "root").chars().take(12).collect::<String>(),
    )
}

fn show_ms(ms: u64) -> String {
    cairn_types::duration::show(std::time::Duration::from_millis(ms))
}

fn list<'a>(value: &'a Value, field: &str) -> &'a [Value] {
    value[field].as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value, field: &str) -> String {
    match &value[field] {
        Value::Null => "-".to_owned(),
        Value::String(text) => words(text).into_owned(),
        other => other.to_string(),
    }
}
