//! Pre-release checks: prints warnings, and rejects a version that breaks running games or undoes earlier work.

use std::time::Duration;

use cairn_authoring::plan::{outdated, served};
use cairn_authoring::version::Version;
use cairn_cli::output::{self, Format};
use cairn_client::channel;
use cairn_client::compare::{self, Downloads};
use cairn_control::admission::approval::enforcement;
use cairn_control::command::breaking::{self, Break};
use cairn_control::command::uses::{Assessment, Strictness};
use cairn_control::command::{line, lockout, quarantine};
use cairn_gossip::BundleRef;
use cairn_ruleset::contents::Contents;
use cairn_types::channels::Channel;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::Status;
use cairn_types::text::sanitize;
use tokio::time::Instant;

use super::operation::Operation;
use super::summary::{self, Summary};

/// Timeout for a version that was published on another controller to reach this controller.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(20);
/// A longer wait for a version is explained.
const ARRIVAL_NOTICE: Duration = Duration::from_secs(2);
const ARRIVAL_POLL: Duration = Duration::from_millis(100);
/// Maximum number of breaking changes printed.
const SHOWN_MAX: usize = 5;
const ALLOW_HINT: &str = "add --allow-breaking to deploy it anyway";

/// Waits until the agent knows the members that a release of `target` affects, and returns its status. Also
/// refreshes the generation floor of the channel, which depends on those members.
///
/// # Errors
/// Exit code 5 after `timeout`, and as [`lockout::check`].
pub(super) async fn await_membership(
    operation: &mut Operation<'_>,
    target: &BundleRef,
    timeout: Duration,
) -> Result<Status, Failure> {
    let (started, mut has_explained) = (Instant::now(), false);
    let mut known = operation.take_status();
    let Operation { client, current, .. } = operation;
    loop {
        let is_record_newer = known.is_some();
        let status: Status = match known.take() {
            Some(status) => status,
            None => client.read("/v1/status").await?,
        };
        if !breaking::must_wait(current, target, &status) {
            if !line::is_earlier(current, &target.digest) {
                lockout::check(&status, &current.channel)?;
            }
            if is_record_newer {
                return Ok(status);
            }
            let later = channel::read(client, &current.channel).await?;
            // A concurrent change must still cause a conflict.
            if (later.generation, later.digest) == (current.generation, current.digest) {
                *current = later;
            }
            return Ok(status);
        }
        if started.elapsed() >= timeout {
            return Err(Failure::new(Exit::Timeout, breaking::AWAITS_MEMBERS)
                .hint("nothing was changed; retry, or raise --timeout"));
        }
        if status.awaits_members && !std::mem::replace(&mut has_explained, true) {
            output::note("waiting for this controller to hear from its fleet");
        }
        tokio::time::sleep(ARRIVAL_POLL).await;
    }
}

/// Applies [`enforcement::check_installed`] to the operator's own key list. Most key directories have none.
pub(super) fn check_key_list(
    operation: &Operation<'_>,
    status: &Status,
    target: &BundleRef,
) -> Result<(), Failure> {
    let Some(dir) = operation.keys.path() else { return Ok(()) };
    let Ok(own) = cairn_trust::directory::open_with(dir, None) else { return Ok(()) };
    enforcement::check_installed(&own, &status.keys, &operation.current, target).map_err(|reason| {
        Failure::usage(reason)
            .hint(format!("nothing was changed; run `cairn keys send {}` first", dir.display()))
    })
}

/// Refuses a version that would undo a rollback or a release. One `--override` lifts both refusals, so both are named.
/// The refusal repeats `command`.
///
/// # Errors
/// As [`check_quarantine`], and exit code 7 for an outdated checkout.
pub(super) async fn check_content(
    downloads: &Downloads<'_>,
    current: &Channel,
    (target, revision): (&BundleRef, Option<&str>),
    overrides: bool,
    command: &str,
) -> Result<(), Failure> {
    if overrides {
        return Ok(());
    }
    let quarantine = check_quarantine(downloads, current, target, false, command).await;
    match (quarantine, outdated::find(downloads, current, target, revision).await) {
        (Err(refusal), Ok(Some(undone))) => {
            Err(Failure { message: format!("{}; {undone}", refusal.message), ..refusal })
        }
        (Err(failure), _) | (_, Err(failure)) => Err(failure),
        (Ok(()), Ok(Some(undone))) => Err(Failure::new(Exit::Conflict, undone).hint(format!(
            "nothing was changed; merge that commit, and publish again; \
             to deploy it anyway: {command} --override"
        ))),
        (Ok(()), Ok(None)) => Ok(()),
    }
}

/// Refuses a version that brings back every change of a quarantined one. The refusal repeats `command`.
///
/// # Errors
/// Exit code 2 for such a version, unless `overrides`, and any failure to compare it.
pub(super) async fn check_quarantine(
    downloads: &Downloads<'_>,
    current: &Channel,
    target: &BundleRef,
    overrides: bool,
    command: &str,
) -> Result<(), Failure> {
    if overrides || !quarantine::needs_comparison(current, target) {
        return Ok(());
    }
    let compare = async {
        download_with_retry(downloads, target, ARRIVAL_TIMEOUT).await?;
        compare::brought_back(downloads, current, target).await
    };
    match Box::pin(compare).await {
        Ok(None) => Ok(()),
        Ok(Some(reason)) => Err(quarantine::refusal(reason, command)),
        Err(failure) if failure.exit == Exit::Usage => Err(unchecked(target, target, &failure)),
        Err(Failure { exit, message, .. }) => {
            let version = &target.version;
            let message =
                format!("cannot compare {version} with the quarantined versions: {message}");
            Err(Failure::new(exit, message).hint(format!(
                "nothing was changed; retry, or skip the check: {command} --override"
            )))
        }
    }
}

/// Warns about breaking changes in `target`. Returns the summary to print once the release is recorded.
///
/// # Errors
/// If `is_guarded`: exit code 3 if `target` would make running games fail, and any comparison failure.
pub(super) async fn check(
    downloads: &Downloads<'_>,
    (current, status): (&Channel, &Status),
    (target, is_staged): (&BundleRef, bool),
    is_guarded: bool,
    (format, timeout): (Format, Duration),
) -> Result<Option<Summary>, Failure> {
    let Some(baseline) = breaking::baseline(current, target, is_staged) else { return Ok(None) };
    let history = format!("`cairn history {} {}`", baseline.version, target.version);
    let rules_only = downloads.rules_only;
    let wait = if is_guarded { ARRIVAL_TIMEOUT } else { Duration::ZERO };
    let downloaded = tokio::try_join!(
        async { downloads.get(&baseline).await.map_err(|failure| (&baseline, failure)) },
        async {
            download_with_retry(downloads, target, wait).await.map_err(|failure| (target, failure))
        },
    );
    let (old, new) = match downloaded {
        Ok(both) => both,
        Err((failed, failure)) if is_guarded => return Err(unchecked(target, failed, &failure)),
        Err((_, failure)) => {
            output::note(&format!(
                "warning: cannot compare the versions: {}",
                sanitize(&failure.message)
            ));
            return Ok(None);
        }
    };
    let comparison = compare::breaking_changes(&old, &new)?;
    let Assessment { failures, warning } = match is_guarded {
        true => {
            compare::assess(downloads.client, (current, status), (&baseline, target), &comparison)
                .await
                .map_err(|failure| unchecked(target, &baseline, &failure))?
        }
        false => Assessment::default(),
    };
    let strict = Strictness { old: current.is_strict(&baseline), new: current.is_strict(target) };
    let warnings = [warning, comparison.first_strict(strict)];
    let breaks = comparison.breaks;
    let (old, new) = (Version::of(&baseline, old), Version::of(target, new));
    let canaries = download_canaries(downloads, current, target).await;
    let summary = Some(Summary { old, canaries, new, rules_only, format });
    let refusal = breaking::refusal(current, target, (&breaks, &failures), status);
    if let Some(reason) = refusal.filter(|_| is_guarded) {
        summary::print(summary, timeout).await;
        for failure in failures.iter().filter(|one| !reason.contains(*one)).take(SHOWN_MAX) {
            output::note(&format!("also: {}", sanitize(failure)));
        }
        let retry = if failures.is_empty() {
            ""
        } else {
            "corrected games count after a minute, and clients of the agent within an hour; "
        };
        let hint = format!("nothing was changed; {retry}{history} shows the changes; {ALLOW_HINT}");
        return Err(Failure::new(Exit::Findings, reason).hint(hint));
    }
    for Break { description, .. } in breaks.iter().take(SHOWN_MAX) {
        output::note(&format!("warning: breaking change in {}", sanitize(description)));
    }
    if let more @ 1.. = breaks.len().saturating_sub(SHOWN_MAX) {
        output::note(&format!("warning: {more} more breaking changes, which {history} lists"));
    }
    warnings.iter().flatten().for_each(|warning| output::note(&format!("warning: {warning}")));
    Ok(summary)
}

/// Explains why `target` is not released, after the download of `failed`, which is the target or its baseline.
fn unchecked(target: &BundleRef, failed: &BundleRef, failure: &Failure) -> Failure {
    let version = &target.version;
    // A client without access fails on the baseline first, so this is the agent's `unknown-version`.
    if failed.digest == target.digest && failure.exit == Exit::Usage {
        return Failure::usage(format!("no node has supplied the content of {version}")).hint(
            "nothing was changed; publish it again from the same source, with the same --version \
             and --revision",
        );
    }
    let message = format!("cannot check {version} for breaking changes: {}", failure.message);
    Failure::new(failure.exit, message).hint(format!("nothing was changed; {ALLOW_HINT}"))
}

/// Returns the canaries' version and its heading, if `target` replaces it. A failure is only a warning.
async fn download_canaries(
    downloads: &Downloads<'_>,
    current: &Channel,
    target: &BundleRef,
) -> Option<(String, Version)> {
    let served = served::versions(current);
    let canaries = served.get(1).filter(|one| one.version.digest != target.digest)?;
    let version = canaries.download(downloads).await.inspect_err(|failure| {
        let reason = sanitize(&failure.message);
        output::note(&format!("warning: cannot compare with the canaries' version: {reason}"));
    });
    canaries.heading.clone().zip(version.ok())
}

/// Downloads a version, which the agent may still be fetching.
async fn download_with_retry(
    downloads: &Downloads<'_>,
    version: &BundleRef,
    timeout: Duration,
) -> Result<Contents, Failure> {
    let (started, mut has_explained) = (Instant::now(), false);
    loop {
        match downloads.get(version).await {
            Err(_) if started.elapsed() < timeout => tokio::time::sleep(ARRIVAL_POLL).await,
            result => return result,
        }
        if started.elapsed() >= ARRIVAL_NOTICE && !std::mem::replace(&mut has_explained, true) {
            let (seconds, version) = (timeout.as_secs(), sanitize(&version.version));
            output::note(&format!("waiting up to {seconds} s for the content of {version}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_target_without_content_must_be_published_again() {
        let [old, new] = ["1.4.2", "1.4.3"].map(|version| BundleRef {
            digest: cairn_merkle::Digest::of(version.as_bytes()),
            version: version.to_owned(),
            envelope_bytes: 1,
        });
        for (failed, exit, is_lost) in [
            (&new, Exit::Usage, true),
            (&old, Exit::Usage, false),
            (&new, Exit::Unreachable, false),
        ] {
            let text = unchecked(&new, failed, &Failure::new(exit, "refused")).to_text();
            assert_eq!(text.contains("publish it again"), is_lost, "{text}");
            assert_eq!(text.contains("--allow-breaking"), !is_lost, "{text}");
        }
    }
}
