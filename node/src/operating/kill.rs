//! `cairn kill` and `cairn unkill`: kill switches, which disable a rule, a fragment or a parameter's overrides
//! on every node regardless of the live version.

use std::time::{Duration, Instant};

use cairn_cli::flags::{ChannelArgs, KeyArgs, NodeArgs, RecordArgs, actor, non_empty};
use cairn_cli::output::{self, Format};
use cairn_client::{ApiResponse, Client, channel, directive, escape, keys};
use cairn_control::command::guard::Snapshot;
use cairn_control::command::{absent_at_timeout, kill as command, missed_games};
use cairn_control::records::kill::Kill;
use cairn_ruleset::trust::Role;
use cairn_ruleset::value::instant_text;
use cairn_types::durability::StateKind;
use cairn_types::duration;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::kills::{KILL_PREFIX, KillStatus, Kills};
use cairn_types::status::Status;
use cairn_types::text::sanitize;
use hyper::Method;
use serde::Serialize;

use super::durable;
use super::operation::{author, changed_channel};
use super::stragglers::Stragglers;

const EXAMPLES: &str = "Examples:
  cairn kill crypt_drop --reason \"drops twice\"           # disable one rule on every node
  cairn kill crypt_drop --reason \"drops twice\" --for 2h  # enable it again after two hours
  cairn kill bosses/boss_kill --reason \"crashes raids\"   # disable a file's rules on a trigger
  cairn kill --param spawn_rate --reason \"too many\"      # disable its overrides by time or player
  cairn kill                                             # list the active kill switches";

const UNKILL_EXAMPLES: &str = "Example:
  cairn unkill crypt_drop --reason \"fixed in 1.4.3\"";

/// Polling interval while the change propagates.
const POLL_PERIOD: Duration = Duration::from_millis(10);
/// Maximum number of attempts to record a kill switch on conflicts.
const ATTEMPTS_MAX: usize = 5;

/// Disable a rule or a parameter's overrides on every node, or list kill switches
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES, group = clap::ArgGroup::new("target").requires("reason"))]
pub struct Args {
    /// Rule, or fragment as listed by `cairn build`. It stays disabled in later versions too
    #[arg(group = "target")]
    rule: Option<String>,
    /// Parameter whose overrides by time or player to disable, in later versions too
    #[arg(long, value_name = "NAME", value_parser = overrides_of, group = "target")]
    param: Option<String>,
    /// Reason to record in the audit history; required with a rule or --param
    #[arg(long, value_name = "TEXT", value_parser = non_empty, requires = "target")]
    reason: Option<String>,
    /// Actor to record in the audit history [default: $USER]
    #[arg(long, env = "CAIRN_ACTOR", value_name = "NAME", value_parser = non_empty)]
    actor: Option<String>,
    /// Have the leader enable the rule again after this time, such as 30m or 2h. A longer kill keeps its end
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_ttl, requires = "target")]
    ttl: Option<Duration>,
    /// Accept a name that is not in the live version, such as a rule of a canary or a future version
    #[arg(long, requires = "target")]
    unchecked: bool,
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    node: NodeArgs,
    /// The state that a console form showed.
    #[arg(skip)]
    pub(super) snapshot: Option<Snapshot>,
}

/// Enable a rule or a parameter's overrides that `cairn kill` disabled
#[derive(Debug, clap::Args)]
#[command(before_help = UNKILL_EXAMPLES)]
pub struct UnkillArgs {
    /// Rule or fragment to enable
    #[arg(required_unless_present = "param")]
    rule: Option<String>,
    /// Parameter whose overrides to enable
    #[arg(long, value_name = "NAME", value_parser = overrides_of, conflicts_with = "rule")]
    param: Option<String>,
    #[command(flatten)]
    record: RecordArgs,
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    node: NodeArgs,
    /// The state that a console form showed.
    #[arg(skip)]
    pub(super) snapshot: Option<Snapshot>,
}

/// Returns the name of a parameter's kill switch.
fn overrides_of(param: &str) -> Result<String, String> {
    non_empty(param).map(|name| format!("{KILL_PREFIX}{name}"))
}

fn parse_ttl(text: &str) -> Result<Duration, String> {
    match duration::parse(text)? {
        Duration::ZERO => {
            Err("the duration must not be zero; omit --for to disable the rule until `cairn \
                 unkill`"
                .into())
        }
        ttl => Ok(ttl),
    }
}

/// Disables a rule and waits until all reachable nodes confirm. Without a rule, lists the kill switches.
///
/// # Errors
/// Exit code 2 for an unknown name, 5 on timeout, 7 for a conflicting concurrent change.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let client = args.node.client()?;
    let (Some(rule), Some(reason)) = (args.rule.as_ref().or(args.param.as_ref()), &args.reason)
    else {
        return list(&client, args.channel.channel.as_deref(), format).await;
    };
    let name = changed_channel(&client, args.channel.channel.as_deref()).await?;
    let author = author(actor(args.actor.as_deref()), reason);
    let duration_ms = args.ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX));
    let (started, mut attempts) = (Instant::now(), 1);
    loop {
        let known = read(&client, Some(&name)).await?;
        if let Some(snapshot) = &args.snapshot {
            snapshot.check(&channel::read(&client, &name).await?)?;
        }
        let kill = command::disable(&known, &name, rule, &author, duration_ms, !args.unchecked)?;
        let may_retry = attempts < ATTEMPTS_MAX;
        attempts += 1;
        match submit(&client, &args.node.keys, &kill).await {
            // Retrying is safe: the next record is built on the concurrent one.
            Err(failure) if failure.exit == Exit::Conflict && may_retry => continue,
            result => result?,
        }
        if known
            .fragments
            .get(rule)
            .is_some_and(|all| all.iter().any(|one| !kill.rules.contains(one)))
        {
            output::note(&format!(
                "warning: `{rule}` has too many rules to record; some are enabled again if its file is renamed"
            ));
        }
        if let Some(hint) = command::param_hint(&known, rule) {
            output::note(&format!("warning: this changes no value: {hint}"));
        }
        let (report, in_effect) = wait(&client, &kill, started, &args.node).await?;
        if command::lacks_expiry(&in_effect) && may_retry {
            continue;
        }
        if let Some(warning) = command::end_warning(&in_effect, duration_ms) {
            output::note(&format!("warning: {warning}"));
        }
        return report.print(format);
    }
}

/// Re-enables a rule and waits until all reachable nodes confirm.
///
/// # Errors
/// As [`run`]; exit code 2 if the rule is not disabled.
pub async fn unkill(args: &UnkillArgs, format: Format) -> Result<Exit, Failure> {
    let client = args.node.client()?;
    let name = changed_channel(&client, args.channel.channel.as_deref()).await?;
    let known = read(&client, Some(&name)).await?;
    let rule = args.rule.as_deref().or(args.param.as_deref()).unwrap_or_default();
    if let Some(snapshot) = &args.snapshot {
        snapshot.check(&channel::read(&client, &name).await?)?;
        snapshot.check_kill(&known, rule)?;
    }
    let author = author(args.record.actor(), &args.record.reason);
    let kill = command::enable(&known, &name, rule, &author)?;
    let started = Instant::now();
    submit(&client, &args.node.keys, &kill).await?;
    wait(&client, &kill, started, &args.node).await?.0.print(format)
}

/// Warns about kill switches that match nothing in the agent's live version. This runs after a successful
/// rollout, so query failures are ignored.
pub(super) async fn warn_unmatched(client: &Client, channel: &str) {
    let Ok(known) = read(client, Some(channel)).await else { return };
    for kill in command::unmatched(&known) {
        let subject = kill.param().map_or("rule or fragment", |_| "overrides");
        output::note(&format!(
            "warning: `{}` is killed, but this version has no such {subject}; if it was renamed, kill the new name",
            sanitize(&kill.rule)
        ));
    }
    let params = known.kills.iter().filter(|kill| kill.off).filter_map(KillStatus::param);
    for param in params.filter(|param| known.params.iter().any(|known| known == param)) {
        output::note(&format!(
            "warning: the overrides of `{param}` stay disabled, new ones too, until {}",
            command::unkill_command(channel, &format!("{KILL_PREFIX}{param}"))
        ));
    }
}

pub(super) async fn read(client: &Client, channel: Option<&str>) -> Result<Kills, Failure> {
    let mut path = "/v1/kills".to_owned();
    if let Some(channel) = channel {
        path.push_str(&format!("?channel={}", escape(channel)));
    }
    client.read(&path).await
}

#[derive(Serialize)]
struct Report {
    channel: String,
    rule: String,
    off: bool,
    /// The duration of the kill in effect, which may be another's longer one.
    #[serde(skip_serializing_if = "Option::is_none")]
    lasts_ms: Option<u64>,
    confirmed: usize,
    nodes: usize,
    took_ms: f64,
    /// Whether the coordinator has stored the record.
    durable: bool,
    /// The hosts whose agents have stopped while their games ran.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    stopped: Vec<String>,
}

impl Report {
    fn print(&self, format: Format) -> Result<Exit, Failure> {
        let Report { channel, rule, confirmed, stopped, .. } = self;
        match format {
            Format::Json => output::json(self)?,
            Format::Table => output::line(&format!(
                "{channel}: {rule} is {} on {confirmed}/{} nodes in {}{}{}",
                state(self.off),
                self.nodes + stopped.len(),
                duration::show(Duration::from_secs_f64(self.took_ms / 1_000.0)),
                self.lasts_ms.map(|ms| format!(", for {}", format_ttl(ms))).unwrap_or_default(),
                super::wait::stopped_suffix(stopped)
            )),
        }
        Ok(Exit::Ok)
    }
}

fn state(off: bool) -> &'static str {
    if off { "disabled" } else { "enabled" }
}

async fn submit(client: &Client, key_args: &KeyArgs, kill: &Kill) -> Result<(), Failure> {
    let dir = directive::key_dir(key_args.path())?;
    let key = keys::signing_key(&dir, Role::Operator)?;
    let signed = cairn_trust::kill::sign(kill, &key).map_err(|fault| {
        Failure::usage(format!("the kill switch record is invalid: {fault}"))
            .hint("shorten --reason")
    })?;
    let headers = [("content-type", "application/octet-stream".to_owned())];
    let sent = client.send(Method::POST, "/v1/kills", &headers, signed.body).await;
    sent.and_then(ApiResponse::success).map(drop)
}

/// Waits until every live node has applied the record. Also returns the kill switch that is then in effect.
async fn wait(
    client: &Client,
    kill: &Kill,
    started: Instant,
    node: &NodeArgs,
) -> Result<(Report, KillStatus), Failure> {
    let (channel, rule, off) = (kill.channel.clone(), kill.rule.clone(), kill.off);
    let state = state(off);
    let mut stragglers = Stragglers::default();
    let mut games = super::wait::GameWait::new(format!("{rule} is {state}"), node.timeout);
    let (mut holder, mut attempts) = (client.address(), 1);
    loop {
        // Read first: a host that returns meanwhile is then either named as absent, or counted.
        let last_status = match started.elapsed() >= node.timeout {
            // The timeout is the result, also if the agent has stopped answering.
            true => Some(client.read::<Status>("/v1/status").await.unwrap_or_default()),
            false => None,
        };
        let known = read(client, Some(&channel)).await?;
        if client.address() != holder && attempts < ATTEMPTS_MAX {
            // The agent may have died before it gossiped the record. A second copy changes nothing, and the
            // next read judges a conflict.
            match submit(client, &node.keys, kill).await {
                Err(failure) if failure.exit != Exit::Conflict => return Err(failure),
                _ => (holder, attempts) = (client.address(), attempts + 1),
            }
            continue;
        }
        let progress = command::progress(&known, kill)?;
        let took = started.elapsed();
        let waiting = last_status.as_ref().filter(|_| command::awaits_only_discovery(progress));
        let absent = waiting.and_then(|status| absent_at_timeout(status, &channel));
        let (confirmed, nodes) =
            (progress.confirmed, progress.nodes - usize::from(absent.is_some()));
        if confirmed >= nodes {
            let took_ms = took.as_secs_f64() * 1_000.0;
            let status: Status = client.read("/v1/status").await?;
            if off && games.holds(&missed_games::of_kill(&status, &channel), took).await? {
                continue;
            }
            let absent = absent.unwrap_or_default();
            let stopped = super::wait::check_unreachable_nodes(&status, &channel, absent)?;
            let durable = durable::confirm(client, StateKind::Kills).await;
            let lasts_ms = progress.lasts_ms;
            let report = Report {
                channel,
                rule,
                off,
                lasts_ms,
                confirmed,
                nodes,
                took_ms,
                durable,
                stopped,
            };
            return Ok((report, progress.clone()));
        }
        stragglers.show(state, (progress.confirmed, progress.nodes), &progress.behind, took);
        if let Some(status) = last_status {
            let stopped = status.stopped_on(&channel);
            let missed = if off { missed_games::of_kill(&status, &channel) } else { Vec::new() };
            return Err(Failure::new(
                Exit::Timeout,
                format!(
                    "{rule} is {state} on {} of {} nodes after {}; behind: {}{}",
                    progress.confirmed,
                    progress.nodes + stopped.len(),
                    duration::show(took),
                    sanitize(&progress.behind.join(", ")),
                    super::wait::timeout_suffix(&missed, &stopped)
                ),
            )
            .hint("the change continues to propagate; `cairn kill` shows its progress"));
        }
        tokio::time::sleep(POLL_PERIOD).await;
    }
}

fn format_ttl(ms: u64) -> String {
    duration::format_exact(Duration::from_millis(ms))
}

async fn list(client: &Client, channel: Option<&str>, format: Format) -> Result<Exit, Failure> {
    let known = read(client, channel).await?;
    match format {
        Format::Json => output::json(&known)?,
        Format::Table => output::line(&show(&known.kills)),
    }
    Ok(Exit::Ok)
}

fn show(kills: &[KillStatus]) -> String {
    let off = kills.iter().filter(|kill| kill.off);
    let rows: Vec<Vec<String>> = off
        .map(|kill| {
            let nodes = format!("{}/{}", kill.confirmed, kill.nodes);
            let behind = match kill.behind.is_empty() {
                true => nodes,
                false => format!("{nodes}, waiting for {}", kill.behind.join(", ")),
            };
            vec![
                kill.channel.clone(),
                kill.rule.clone(),
                instant_text(i64::try_from(kill.time_ms).unwrap_or(i64::MAX)),
                kill.lasts_ms.map_or_else(|| "-".to_owned(), format_ttl),
                behind,
                kill.actor.clone(),
                kill.reason.clone(),
            ]
        })
        .collect();
    match rows.is_empty() {
        true => "no rules are disabled".to_owned(),
        false => {
            output::table(&["CHANNEL", "DISABLED", "SINCE", "FOR", "NODES", "BY", "REASON"], &rows)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_shows_disabled_rules_and_lagging_nodes() {
        let kill = |rule: &str, off: bool, behind: &[&str]| KillStatus {
            rules: Vec::new(),
            ignored_by: None,
            signed_by: Default::default(),
            seen: None,
            channel: "hunt/prod".to_owned(),
            rule: rule.to_owned(),
            off,
            actor: "alice".to_owned(),
            reason: "drops twice".to_owned(),
            time_ms: 1_700_000_000_000,
            lasts_ms: Some(7_200_000),
            left_ms: None,
            counter: 1,
            confirmed: 3 - behind.len(),
            nodes: 3,
            behind: behind.iter().map(|name| (*name).to_owned()).collect(),
            signed: Vec::new(),
        };
        assert_eq!(show(&[kill("x", false, &[])]), "no rules are disabled");
        let table = show(&[kill("crypt_drop", true, &["game-2"]), kill("x", false, &[])]);
        let row = "hunt/prod  crypt_drop  2023-11-14T22:13:20.000Z  2h   2/3, waiting for game-2  alice  drops twice";
        assert_eq!(table.lines().nth(1), Some(row));
        assert_eq!(table.lines().count(), 2);
    }
}
