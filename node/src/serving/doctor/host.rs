//! Local checks of this host: settings, keys, state directory, disk space and etcd connectivity.

use std::path::Path;
use std::time::Duration;

use cairn_coordinator::Coordinator as _;
use cairn_ruleset::trust::Role;
use cairn_trust::directory;
use cairn_types::text::with_sources;

use super::{Check, files};
use crate::operating::keys;
use crate::serving::agent::{self, Args};
use crate::serving::config;
use crate::serving::coordinator::Choice;
use crate::serving::settings::{FILE, Settings};

/// Low disk space threshold: a few times the size of a large version and its image.
const FREE_BYTES_MIN: u64 = 256 << 20;

pub(super) fn run(args: &Args, settings: &Settings) -> Vec<Check> {
    let mut checks = vec![check_settings(args, settings)];
    checks.extend(match &args.trust {
        Some(dir) => {
            check_keys(dir, !matches!(args.coordinator.choose(settings), Ok(Choice::None)))
        }
        None => vec![Check::skipped("keys", "no trust directory is configured")],
    });
    match args.state.as_deref().filter(|dir| dir.exists()) {
        Some(dir) => checks.extend([state(dir), disk(dir)]),
        None => checks.push(Check::skipped("state", "no agent was started with these settings")),
    }
    // Invalid settings have been reported.
    checks.extend(files::run(&args.servers(settings).unwrap_or_default()));
    checks
}

fn check_settings(args: &Args, settings: &Settings) -> Check {
    const CHECK: &str = "settings";
    if let Some(error) = config::file_error(args.config.as_deref()) {
        return Check::finding(CHECK, error.to_string(), error.hint);
    }
    match agent::check(args, settings) {
        Err(failure) => Check::from_failure(CHECK, failure),
        Ok(_) => {
            let file = settings.file.as_deref();
            let file = file.map_or_else(|| format!("no {FILE}"), |file| file.display().to_string());
            Check::ok(CHECK, format!("the settings are valid ({file})"))
        }
    }
}

fn check_keys(dir: &Path, is_controller: bool) -> Vec<Check> {
    const CHECK: &str = "keys";
    let problems = match keys::problems(dir) {
        Ok(problems) => problems,
        Err(failure) => return vec![Check::from_failure(CHECK, failure)],
    };
    let mut checks: Vec<Check> =
        problems.into_iter().map(|one| Check::finding(CHECK, one.cause, one.fix)).collect();
    let controller = directory::key_file(Role::Controller);
    if is_controller && !dir.join(controller).exists() {
        checks.push(Check::finding(
            CHECK,
            format!(
                "{controller} is missing: this agent becomes the leader only if no other can, and \
                 then cannot advance staged rollouts or expire old events"
            ),
            format!("copy it to {} from the cluster's key directory", dir.display()),
        ));
    }
    if checks.is_empty() {
        checks.push(Check::ok(CHECK, dir.display().to_string()));
    }
    checks
}

fn state(dir: &Path) -> Check {
    const CHECK: &str = "state";
    if let Err(failure) = crate::serving::ownership::check(dir) {
        return Check::from_failure(CHECK, failure);
    }
    match cairn_store::check_modes(dir) {
        Ok(()) => Check::ok(CHECK, dir.display().to_string()),
        Err(error) => {
            let fix = error.hint().unwrap_or_else(|| "run this as the agent's user".to_owned());
            Check::finding(CHECK, with_sources(&error), fix)
        }
    }
}

fn disk(dir: &Path) -> Check {
    const CHECK: &str = "disk";
    let space = match rustix::fs::statvfs(dir) {
        Ok(space) => space,
        Err(error) => return Check::skipped(CHECK, format!("{}: {error}", dir.display())),
    };
    let free = space.f_bavail.saturating_mul(space.f_frsize);
    let found = format!("{} MiB free for {}", free >> 20, dir.display());
    if free >= FREE_BYTES_MIN {
        return Check::ok(CHECK, found);
    }
    let cause = format!(
        "{found}: on a full disk the agent rejects new events and versions, but still serves \
             reads"
    );
    Check::finding(
        CHECK,
        cause,
        "free disk space, or move the directory to a larger disk (--state)",
    )
}

/// Checks etcd connectivity by reading the node registry, which every agent may read.
pub(super) async fn check_etcd(
    args: &Args,
    settings: &Settings,
    timeout: Duration,
) -> Option<Check> {
    const CHECK: &str = "etcd";
    // Skip the check if etcd is not configured. Invalid settings have already been reported.
    let Ok(Choice::Etcd(etcd)) = args.coordinator.choose(settings) else { return None };
    Some(match tokio::time::timeout(timeout, etcd.nodes()).await {
        Ok(Ok(nodes)) => {
            let names: Vec<_> = nodes.iter().map(|node| node.name.as_str()).collect();
            let names = if names.is_empty() { "nobody".to_owned() } else { names.join(", ") };
            Check::ok(CHECK, format!("reachable from this host; watched by {names}"))
        }
        Ok(Err(error)) => Check::finding(CHECK, error.to_string(), error.hint()),
        Err(_) => {
            let endpoints: Vec<_> =
                args.coordinator.routes().iter().map(ToString::to_string).collect();
            Check::finding(
                CHECK,
                format!("no answer from {} within {timeout:?}", endpoints.join(", ")),
                "check etcd_endpoints and the network path; live versions keep serving in the \
                 meantime",
            )
        }
    })
}
