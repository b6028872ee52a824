//! `cairn status`: shows live versions, members and problems.

mod filter;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};
use std::time::Duration;

use cairn_cli::flags::NodeArgs;
use cairn_cli::output::{self, Format};
use cairn_client::channel;
use cairn_types::channels::{Channel, Channels};
use cairn_types::duration;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::health::{Finding, Severity, by_cause};
use cairn_types::kills::KillStatus;
use cairn_types::status::{ChannelStatus, MemberState, MemberStatus, Status};
use cairn_types::text::{plural, sanitize};
use serde::Deserialize as _;
use serde_json::Value;

const EXAMPLES: &str = "Examples:
  cairn status          # show this agent's view of the fleet
  cairn status --all    # list every node of a large fleet
  cairn status --check  # for monitoring: exit with 3 if there is a problem
  cairn status -o json  # for scripts";
/// Maximum number of findings of one cause that are printed above the tables.
const PROBLEMS_SHOWN_MAX: usize = 10;
/// Maximum number of members that a terminal shows without `--all`. A larger fleet is summarized.
const ROWS_MAX: usize = 20;
const MEMBER_HEAD: [&str; 5] = ["MEMBER", "NODE", "GOSSIP", "STATE", "ACTIVE"];

/// Show desired and live versions, lagging nodes and problems
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Exit with 3 if this agent sees any problem in the fleet
    #[arg(long)]
    check: bool,
    /// With --check, also exit with 3 for any game that is gone or has a stopped agent, as after a scale-in
    #[arg(long, requires = "check")]
    strict: bool,
    /// List every member and game. Without it, a terminal shows a summary of more than 20 members
    #[arg(long)]
    all: bool,
    /// Leave out other channels and their hosts, also for --check. Neither CAIRN_CHANNEL nor a context sets this
    #[arg(long, value_name = "CHANNEL", value_parser = cairn_cli::context::parse_channel)]
    channel: Option<String>,
    #[command(flatten)]
    node: NodeArgs,
}

/// Exit code 6 if the agent is unreachable. With `--check`, problems result in exit code 3.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let client = args.node.client()?;
    if args.check {
        channel::loaded_status(&client).await?;
    }
    // `-o json` passes on the fields of a newer agent too.
    let mut json: Value = client.read("/v1/status").await?;
    if let Some(name) = &args.channel {
        // A mistyped name must not pass the check.
        let current = channel::read(&client, name).await?;
        filter::retain_channel(&mut json, name, current.generation);
    }
    match format {
        Format::Json => output::json(&json)?,
        Format::Table => {
            let status = Status::deserialize(&json).map_err(|error| {
                Failure::internal(format!("cannot decode the agent's status: {error}"))
            })?;
            // A controller that serves no channel shows the fleet's channels.
            let mut fleet_channels = match status.channels.is_empty() {
                true => client.read::<Channels>("/v1/channels").await?.channels,
                false => Vec::new(),
            };
            fleet_channels
                .retain(|one| args.channel.as_ref().is_none_or(|name| *name == one.channel));
            let may_summarize = !args.all && io::stdout().is_terminal();
            output::line(&render(&status, &fleet_channels, may_summarize));
        }
    }
    let has_any = |field: &str| json[field].as_array().is_none_or(|findings| !findings.is_empty());
    let has_findings =
        (args.check && has_any("problems")) || (args.strict && has_any("game_warnings"));
    Ok(if has_findings { Exit::Findings } else { Exit::Ok })
}

/// Lists a few findings of each cause, so that a fleet-wide one hides no other, and then its next step.
fn findings(prefix: &str, all: &[Finding]) -> Option<String> {
    let mut lines = Vec::new();
    for group in by_cause(all) {
        let shown = group.iter().take(PROBLEMS_SHOWN_MAX);
        lines.extend(shown.map(|one| format!("{prefix} {}", sanitize(&one.message))));
        if let more @ 1.. = group.len().saturating_sub(PROBLEMS_SHOWN_MAX) {
            lines.push(format!("{prefix} … and {more} more, which -o json lists"));
        }
        let first = group[0];
        if first.since_ms > 0 && first.cause() == first.message {
            let strict =
                if first.severity == Severity::GameWarning { " (fails --strict)" } else { "" };
            lines.push(
                sanitize(&format!("  {}: {}{strict}", first.code, first.next_step)).into_owned(),
            );
        }
    }
    (!lines.is_empty()).then(|| lines.join("\n"))
}

fn render(status: &Status, fleet_channels: &[Channel], may_summarize: bool) -> String {
    let is_summary = may_summarize && status.members.len() > ROWS_MAX;
    let mut header = vec![summary(status)];
    header.extend(fleet(status));
    header.extend(status.startup.describe().map(|phase| format!("starting: this node {phase}")));
    if !status.keys.approval.is_empty() {
        let channels = status.keys.approval.join(", ");
        header.push(format!("releases require a second person on {}", sanitize(&channels)));
    }
    let mut parts = vec![header.join("\n")];
    if is_summary {
        parts.extend(overview(status));
    }
    let (problems, warnings): (Vec<_>, Vec<_>) =
        status.findings.iter().cloned().partition(|one| one.severity == Severity::Problem);
    parts.extend([findings("!", &problems), findings("warning:", &warnings)].into_iter().flatten());
    let killed = status.kills.iter().map(|kill| {
        let KillStatus { rule, channel, confirmed, nodes, actor, reason, .. } = kill;
        let line = format!(
            "! {rule} is disabled on {channel}, on {confirmed}/{nodes} nodes, by {actor}: {reason}"
        );
        sanitize(&line).into_owned()
    });
    let killed: Vec<String> = killed.collect();
    if !killed.is_empty() {
        parts.push(killed.join("\n"));
    }
    let running = status.overrides.iter().map(|one| {
        sanitize(&format!("running override in {} on {}: {one}", one.version, one.channel))
            .into_owned()
    });
    parts.extend(running.reduce(|lines, line| format!("{lines}\n{line}")));
    let staged = fleet_channels.iter().filter(|one| one.rollout.is_some()).map(|one| &one.channel);
    for channel in status.trials.iter().map(|trial| &trial.channel).chain(staged) {
        let channel = sanitize(channel);
        parts.push(format!(
            "{channel}: a staged rollout is in progress, see `cairn rollout status`"
        ));
    }
    let frozen = status.channels.iter().filter(|one| one.frozen).map(|one| &one.channel);
    for channel in
        frozen.chain(fleet_channels.iter().filter(|one| one.frozen).map(|one| &one.channel))
    {
        parts.push(format!(
            "{} is frozen: it accepts no new version; `cairn history` shows when and by whom",
            sanitize(channel)
        ));
    }
    let channels: Vec<Vec<String>> = status.channels.iter().map(channel_row).collect();
    let head = ["CHANNEL", "GENERATION", "DESIRED", "ACTIVE", "PROGRESS", "STALE", "REASON"];
    parts.extend((!channels.is_empty()).then(|| output::table(&head, &channels)));
    parts.extend(
        status
            .downloads
            .iter()
            .map(|one| sanitize(&format!("{} is {one}", one.channel)).into_owned()),
    );
    let row = |one: &Channel| {
        vec![one.channel.clone(), one.generation.to_string(), or_dash(one.version.as_deref())]
    };
    let fleet_channels: Vec<Vec<String>> = fleet_channels.iter().map(row).collect();
    parts.extend((!fleet_channels.is_empty()).then(|| output::table(&head[..3], &fleet_channels)));
    if is_summary {
        parts.push(format!(
            "`cairn status --all` lists all {} members and their games",
            status.members.len()
        ));
        return parts.join("\n\n");
    }
    let members: Vec<Vec<String>> = status.members.iter().map(member_row).collect();
    if !members.is_empty() {
        parts.push(output::table(&MEMBER_HEAD, &members));
    }
    let games = game_rows(status);
    if !games.is_empty() {
        parts.push(output::table(&["NODE", "CHANNEL", "GAMES", "PROGRAM", "SDK", "RULES"], &games));
    }
    parts.join("\n\n")
}

/// Returns the number of members in each state, of live nodes on each version, and the unhealthy members.
fn overview(status: &Status) -> Vec<String> {
    let mut counts: BTreeMap<MemberState, usize> = BTreeMap::new();
    status.members.iter().for_each(|member| *counts.entry(state(member)).or_default() += 1);
    let states =
        counts.iter().map(|(state, count)| format!("{count} {}", state.name().replace('_', " ")));
    let mut parts = vec![format!("other nodes: {}", Vec::from_iter(states).join(", "))];

    let own = status.channels.iter().map(|one| (&one.channel, one.active_generation, &one.active));
    let others =
        status.members.iter().filter(|member| member.alive).flat_map(|member| &member.channels);
    let mut versions: BTreeMap<_, usize> = BTreeMap::new();
    for served in own.chain(others.map(|one| (&one.channel, one.active_generation, &one.active))) {
        *versions.entry(served).or_default() += 1;
    }
    // The keys are sorted, so each channel's highest generation comes last.
    let newest: BTreeMap<&String, u64> =
        versions.keys().map(|(channel, generation, _)| (*channel, *generation)).collect();
    let rows = versions.into_iter().map(|((channel, generation, version), count)| {
        vec![
            channel.clone(),
            generation.to_string(),
            or_dash(version.as_deref()),
            count.to_string(),
        ]
    });
    parts.push(output::table(
        &["CHANNEL", "GENERATION", "ACTIVE", "LIVE NODES"],
        &Vec::from_iter(rows),
    ));

    let is_unhealthy = |member: &&MemberStatus| match state(member) {
        MemberState::Up => member.channels.iter().any(|one| {
            newest.get(&one.channel).is_some_and(|newest| one.active_generation < *newest)
        }),
        other => other != MemberState::Stopped,
    };
    let mut unhealthy: Vec<&MemberStatus> = status.members.iter().filter(is_unhealthy).collect();
    // The rarest state comes first, so that a lost zone does not hide the one node that rejects a version.
    unhealthy.sort_by_cached_key(|member| (counts[&state(member)], state(member), member.label()));
    if !unhealthy.is_empty() {
        let rows = unhealthy.iter().take(ROWS_MAX).map(|member| member_row(member));
        let mut table = output::table(&MEMBER_HEAD, &Vec::from_iter(rows));
        if let more @ 1.. = unhealthy.len().saturating_sub(ROWS_MAX) {
            table += &format!("\n… and {more} more that need attention");
        }
        parts.push(table);
    }
    parts
}

/// Returns a member's state. Agents that report none still report how long a member has been down.
fn state(member: &MemberStatus) -> MemberState {
    match member.state {
        MemberState::Up if member.down_ms.is_some() => MemberState::Down,
        state => state,
    }
}

/// Returns a row for each game of every live node, stuck games first.
fn game_rows(status: &Status) -> Vec<Vec<String>> {
    let members = status.members.iter().filter(|member| member.alive);
    let nodes = [(status.name.clone(), &status.usage)]
        .into_iter()
        .chain(members.map(|one| (one.label(), &one.usage)));
    let mut rows = Vec::new();
    for (node, usage) in nodes {
        for (channel, games) in
            usage.iter().flat_map(|one| one.games.iter().map(|games| (&one.channel, games)))
        {
            let rules = games
                .stuck_on
                .as_ref()
                .map_or("live".to_owned(), |version| format!("STUCK on {version}"));
            let row =
                [&node, channel, &games.count.to_string(), &games.program, &games.sdk, &rules];
            rows.push((
                games.stuck_on.is_none(),
                row.map(|cell| sanitize(cell).into_owned()).to_vec(),
            ));
        }
    }
    rows.sort_by_key(|(is_current, _)| *is_current);
    rows.into_iter().map(|(_, row)| row).collect()
}

fn channel_row(channel: &ChannelStatus) -> Vec<String> {
    vec![
        channel.channel.clone(),
        channel.generation.to_string(),
        or_dash(channel.desired.as_deref()),
        or_dash(channel.active.as_deref()),
        channel.progress.name().to_owned(),
        format!("{} ms", channel.staleness_ms),
        match &channel.rejected {
            Some(fault) => format!("{}: {} ({})", fault.label(), fault.reason, fault.code),
            None => or_dash(channel.reason.as_deref()),
        },
    ]
}

fn member_row(member: &MemberStatus) -> Vec<String> {
    let active = member.channels.iter();
    let active = active.map(|channel| {
        let version = channel
            .active
            .as_ref()
            .map(|version| format!(" ({})", sanitize(version)))
            .unwrap_or_default();
        let download = member.downloads.iter().find(|download| download.channel == channel.channel);
        let download =
            download.map(|one| format!(" ({})", sanitize(&one.to_string()))).unwrap_or_default();
        format!("{} @{}{version}{download}", channel.channel, channel.active_generation)
    });
    let active: Vec<String> = active.collect();
    let down_for = member.down_ms.map(|ms| duration::show(Duration::from_millis(ms)));
    vec![
        or_dash(member.name.as_deref()),
        short(&member.node),
        member.addr.clone(),
        match (down_for, member.state) {
            (Some(time), MemberState::Stopped) => format!("stopped for {time}"),
            (Some(time), _) => format!("DOWN for {time}"),
            (None, state) => state.name().replace('_', " "),
        },
        if active.is_empty() { "-".to_owned() } else { active.join(", ") },
    ]
}

/// Formats the first line: the node, its peers and the coordinator.
fn summary(status: &Status) -> String {
    let states = status.members.iter().map(state);
    let count = |target: MemberState| states.clone().filter(|state| *state == target).count();
    let down = count(MemberState::Down);
    let alive = status.members.len() - down - count(MemberState::Stopped);
    let unhealthy = alive - count(MemberState::Up) - count(MemberState::Pending);
    let coordinator = match (status.coordinator.reachable, &status.coordinator.leader) {
        (true, _) if !status.coordinator.is_usable() => {
            format!("coordinator NOT USED ({})", or_dash(status.coordinator.detail.as_deref()))
        }
        (true, Some(leader)) => format!("coordinator reachable, leader {}", short(leader)),
        (true, None) => "coordinator reachable, no leader".to_owned(),
        (false, _) => format!(
            "coordinator UNREACHABLE ({}): live versions keep serving",
            or_dash(status.coordinator.detail.as_deref())
        ),
    };
    format!(
        "{} ({}): {}{}{}; {coordinator}; root {}",
        sanitize(&status.name),
        short(&status.node),
        plural(alive, "other node"),
        if unhealthy == 0 { String::new() } else { format!(", {unhealthy} of them unhealthy") },
        if down == 0 { String::new() } else { format!(", {down} DOWN") },
        short(&status.root.to_string()),
    )
}

/// Formats the fleet id, this node's role and the durability status.
fn fleet(status: &Status) -> Option<String> {
    let durability = status.durability.as_ref()?;
    let mut parts: Vec<String> =
        status.fleet.iter().map(|fleet| format!("fleet {}", short(fleet))).collect();
    parts.push(match (status.controller, status.controllers()) {
        (true, _) => "this node is a controller".to_owned(),
        (false, controllers) if controllers.is_empty() => "no live controller".to_owned(),
        (false, controllers) => format!("controllers: {}", sanitize(&controllers.join(", "))),
    });
    parts.extend(durability.content.map(|content| content.to_string()));
    let pending: Vec<&str> = durability.pending.iter().map(|kind| kind.name()).collect();
    parts.extend((!pending.is_empty()).then(|| format!("not durable yet: {}", pending.join(", "))));
    Some(parts.join("; "))
}

/// Truncates an id or a digest to 12 digits.
fn short(id: &str) -> String {
    sanitize(id).chars().take(12).collect()
}

fn or_dash(text: Option<&str>) -> String {
    sanitize(text.unwrap_or("-")).into_owned()
}

#[cfg(test)]
mod tests {
    use cairn_types::status::MemberChannel;

    use super::*;

    #[test]
    fn every_code_is_shown_with_its_next_step_beside_a_fleet_wide_one() {
        let mut all = cairn_types::health::examples();
        all.splice(..0, vec![all[0].clone(); 100]);
        all.iter_mut().for_each(|one| one.since_ms = 1);
        let mut status = Status::default();
        status.set_findings(all.clone());
        let text = render(&status, &[], true);
        for Finding { code, message, next_step, .. } in all {
            assert!(text.contains(&message) && text.contains(&format!("{code}: {next_step}")));
        }
        assert!(text.contains("… and 91 more"), "{text}");
    }

    #[test]
    fn only_a_large_fleet_is_summarized_and_a_rare_fault_stays_visible() {
        let member = |n: usize| MemberStatus {
            name: Some(format!("game-{n:02}")),
            alive: n >= 30,
            down_ms: (n < 30).then_some(5_000),
            state: if n == 99 { MemberState::Rejecting } else { MemberState::Up },
            channels: vec![MemberChannel::idle("hunt/prod")],
            ..MemberStatus::default()
        };
        let fleet =
            |count| Status { members: (0..count).map(member).collect(), ..Status::default() };
        assert_eq!(render(&fleet(20), &[], true), render(&fleet(20), &[], false));
        assert_eq!(render(&fleet(100), &[], false).matches("game-").count(), 100);

        let text = render(&fleet(100), &[], true);
        let parts: Vec<&str> = text.split("\n\n").collect();
        assert_eq!(parts[1], "other nodes: 69 up, 1 rejecting, 30 down");
        assert!(parts[2].ends_with(" 70"), "{text}");
        assert!(parts[3].lines().nth(1).unwrap().starts_with("game-99"), "{text}");
        assert!(parts[3].ends_with("11 more that need attention"), "{text}");
        assert_eq!(text.matches("game-").count(), 20);

        let mut status = Status { members: (30..60).map(member).collect(), ..Status::default() };
        status.members[1..].iter_mut().for_each(|one| one.channels[0].active_generation = 1);
        let text = render(&status, &[], true);
        assert!(text.contains("game-30") && !text.contains("game-31"), "{text}");
    }
}
