//! `cairn doctor`: diagnoses a host that runs an agent, and reports the cause and fix of each problem.
//!
//! It contacts only the agent, its members and the configured coordinator, and changes nothing.

mod files;
mod fleet;
mod host;
mod network;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use cairn_cli::flags::{KeyArgs, NodeArgs};
use cairn_cli::output::{self, Format};
use cairn_client::address::Address;
use cairn_client::addresses::Addresses;
use cairn_types::channels::Channels;
use cairn_types::duration;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::health::{Finding, Severity, by_cause};
use cairn_types::status::Readiness;
use cairn_types::text::{plural, sanitize_lines};
use hyper::Method;
use serde::Serialize;

use super::agent;
use crate::serving::settings::Settings;

const EXAMPLES: &str = "Examples:
  cairn doctor                    # check settings, keys, disk, agent, clock, members and etcd
  cairn doctor -o json            # print the cause and fix of each finding as JSON
  cairn doctor --config new.toml  # check a configuration before an agent uses it";

/// The check that is listed only while the agent is not ready.
const READY: &str = "ready";

/// Diagnose problems on this host and suggest fixes
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
#[group(skip)]
pub struct Args {
    #[command(flatten)]
    agent: agent::Args,
    /// Address of the agent [default: the listen address in its settings]
    #[arg(long, env = "CAIRN_ADDR", value_name = "ADDRESS")]
    addr: Option<Addresses>,
    #[command(flatten)]
    keys: KeyArgs,
    /// Bearer token for an https address (create one with `cairn token`)
    #[arg(long, env = "CAIRN_TOKEN", value_name = "TOKEN", hide_env_values = true)]
    token: Option<String>,
    /// Timeout for the agent and for etcd; diagnosing an etcd failure takes up to 6s
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration::parse)]
    timeout: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct Check {
    check: &'static str,
    /// The code of a finding from the agent's list.
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<String>,
    #[serde(flatten)]
    outcome: Outcome,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "result", rename_all = "lowercase")]
enum Outcome {
    Ok {
        found: String,
    },
    /// The check found a problem.
    Finding {
        cause: String,
        fix: String,
    },
    /// The check could not run or does not apply.
    Skipped {
        why: String,
    },
}

impl Check {
    fn ok(check: &'static str, found: impl Into<String>) -> Check {
        Check { check, code: None, outcome: Outcome::Ok { found: found.into() } }
    }

    fn finding(check: &'static str, cause: impl Into<String>, fix: impl Into<String>) -> Check {
        Check {
            check,
            code: None,
            outcome: Outcome::Finding { cause: cause.into(), fix: fix.into() },
        }
    }

    fn from_failure(check: &'static str, failure: Failure) -> Check {
        let fix = match failure.hint {
            _ if failure.message.contains("Permission denied") => {
                "run this as root or as the agent's user".to_owned()
            }
            hint => hint.unwrap_or_else(|| "check the agent's log".to_owned()),
        };
        Check::finding(check, failure.message, fix)
    }

    fn skipped(check: &'static str, why: impl Into<String>) -> Check {
        Check { check, code: None, outcome: Outcome::Skipped { why: why.into() } }
    }

    fn is_finding(&self) -> bool {
        matches!(self.outcome, Outcome::Finding { .. })
    }
}

#[derive(Serialize)]
struct Document<'a> {
    findings: usize,
    checks: &'a [Check],
    #[serde(skip_serializing_if = "<[Finding]>::is_empty")]
    warnings: &'a [Finding],
}

/// Runs all checks and prints the results. Findings result in exit code 3.
pub async fn run(args: &Args, settings: &Settings, format: Format) -> Result<Exit, Failure> {
    let mut checks = host::run(&args.agent, settings);
    let (of_agent, warnings) = check_agent(args, settings).await;
    // As beside `cairn dev`: an agent answers, and nothing here describes another.
    let has_settings = settings.file.is_some()
        || super::config::file_error(None).is_some()
        || args.agent.config.is_some()
        || args.agent.state.is_some()
        || args.agent.trust.is_some();
    if !has_settings && !of_agent.iter().any(|one| one.check == "agent" && one.is_finding()) {
        checks.retain(|one| one.check != "settings");
        checks.insert(0, Check::skipped("settings", "none were found; the agent has its own"));
    }
    checks.extend(of_agent);
    checks.extend(host::check_etcd(&args.agent, settings, args.timeout).await);
    let checks = dedup_findings(checks);
    let findings = checks.iter().filter(|check| check.is_finding()).count();
    match format {
        Format::Json => output::json(&Document { findings, checks: &checks, warnings: &warnings })?,
        Format::Table => output::line(&text(findings, &checks, &warnings)),
    }
    Ok(if findings == 0 { Exit::Ok } else { Exit::Findings })
}

async fn check_agent(args: &Args, settings: &Settings) -> (Vec<Check>, Vec<Finding>) {
    let addr = args.addr.as_ref().map_or_else(|| address(&args.agent), |all| all.current().clone());
    let mut node = NodeArgs::of(addr, args.timeout, args.token.clone(), args.agent.trust.clone());
    node.keys = args.keys.clone();
    let request = async { node.client()?.read("/v1/status").await };
    match request.await {
        Ok(status) => {
            // Without the records, any version may be quarantined, so none is offered for rollback.
            let request = async { node.client()?.read::<Channels>("/v1/channels").await };
            let records = request.await.map(|list| list.channels).unwrap_or_default();
            let (mut checks, warnings) = fleet::run(&status, &records);
            let request = async {
                node.client()?.send(Method::GET, "/readyz?verbose", &[], Default::default()).await
            };
            let readiness =
                request.await.ok().and_then(|one| serde_json::from_slice(&one.body).ok());
            checks.extend(readiness.as_ref().and_then(unready));
            let credentials =
                agent::check(&args.agent, settings).ok().map(|checked| checked.credentials);
            checks.extend(network::run(&status, credentials).await);
            (checks, warnings)
        }
        Err(failure) => {
            let reason = "the agent is unreachable";
            let rest = ["channels", "members", "clock", "log"];
            let rest = rest.into_iter().map(|check| Check::skipped(check, reason));
            ([Check::from_failure("agent", failure)].into_iter().chain(rest).collect(), Vec::new())
        }
    }
}

/// Says why the agent is not ready. That is no finding, because a new host waits for its first release.
fn unready(readiness: &Readiness) -> Option<Check> {
    let failed = readiness.checks.iter().find(|one| one.required && !one.ok)?;
    Some(Check::skipped(READY, format!("/readyz fails for {}: {}", failed.name, failed.detail)))
}

/// Returns the local address of an agent with these settings.
fn address(agent: &agent::Args) -> Address {
    if let Some(socket) = agent.socket.as_ref().filter(|socket| socket.exists()) {
        return Address::Unix(socket.clone());
    }
    let local = match agent.api.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => IpAddr::from(Ipv4Addr::LOCALHOST),
        IpAddr::V6(ip) if ip.is_unspecified() => IpAddr::from(Ipv6Addr::LOCALHOST),
        ip => ip,
    };
    let addr = SocketAddr::new(local, agent.api.port()).to_string();
    if local.is_loopback() { Address::Http(addr) } else { Address::Https(addr) }
}

/// Removes findings that repeat the cause and fix of an earlier check.
fn dedup_findings(checks: Vec<Check>) -> Vec<Check> {
    let mut unique: Vec<Check> = Vec::with_capacity(checks.len());
    for check in checks {
        let is_duplicate =
            |earlier: &Check| earlier.is_finding() && earlier.outcome == check.outcome;
        if !unique.iter().any(is_duplicate) {
            unique.push(check);
        }
    }
    unique
}

fn text(findings: usize, checks: &[Check], warnings: &[Finding]) -> String {
    let mut lines = vec![match findings {
        0 if checks.iter().any(|one| one.check == READY) => {
            "No problems found. But the agent is not ready.".to_owned()
        }
        0 if warnings.iter().all(|one| one.severity == Severity::Warning) => {
            "No problems found.".to_owned()
        }
        0 => plural(warnings.len(), "warning"),
        1 => "1 finding".to_owned(),
        count => format!("{count} findings"),
    }];
    lines.push(String::new());
    for Check { check, outcome, .. } in checks {
        match outcome {
            Outcome::Ok { found } => lines.push(format!("ok  {check:<9} {found}")),
            Outcome::Skipped { why } => lines.push(format!("-   {check:<9} skipped: {why}")),
            Outcome::Finding { cause, fix } => {
                lines.push(format!("!   {check:<9} {cause}"));
                lines.push(format!("    {:<9} fix: {fix}", ""));
            }
        }
    }
    for group in by_cause(warnings) {
        let more = (group.len() > 1).then(|| format!(", and {} more like it", group.len() - 1));
        lines.push(format!(
            "?   {:<9} {}{}",
            "warning",
            group[0].cause(),
            more.unwrap_or_default()
        ));
        lines.push(format!("    {:<9} fix: {}", "", group[0].next_step));
    }
    sanitize_lines(&lines.join("\n")).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_are_deduplicated_and_show_cause_and_fix_in_both_formats() {
        let same = |check| Check::finding(check, "no route", "call the network");
        let checks = vec![Check::ok("agent", "answers"), same("etcd"), same("coordinator")];
        let checks = dedup_findings(checks);
        assert_eq!(
            text(1, &checks, &[]),
            "1 finding\n\nok  agent     answers\n!   etcd      no route\n              fix: call the network"
        );
        assert_eq!(
            serde_json::to_string(&Document { findings: 1, checks: &checks, warnings: &[] })
                .unwrap(),
            r#"{"findings":1,"checks":[{"check":"agent","result":"ok","found":"answers"},{"check":"etcd","result":"finding","cause":"no route","fix":"call the network"}]}"#
        );
    }
}
