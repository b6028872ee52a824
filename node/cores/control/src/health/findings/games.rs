//! The findings about games and their files.

use std::collections::BTreeMap;

use cairn_games::Trouble;
use cairn_types::health::{Code, Finding};
use cairn_types::text::name_list;

use super::Inputs;
use super::preceding::explain;
use crate::report::Report;

pub(super) fn findings(inputs: &Inputs<'_>) -> Vec<Finding> {
    let of_node = |report: &Report| {
        let troubles = troubles(report)
            .map(|finding| explain(finding.on_node(&report.name), Some(report), inputs));
        let all =
            troubles.chain(loading(report)).chain(deviations(report)).chain(failed_gates(report));
        all.chain(unserved(report))
            .chain(omissions(report))
            .map(|one| one.on_node(&report.name))
            .collect::<Vec<_>>()
    };
    // Every controller reports the same loops.
    let loops = inputs.reports.iter().flat_map(|(_, report)| &report.controller.pod_loops);
    let loops = loops.map(|found| (&found.channel, &found.server));
    let loops = BTreeMap::from_iter(loops).into_iter().map(|(channel, server)| {
        let message =
            format!("pods on {channel} are in a crash loop; the last to end early was {server}");
        explain(
            Finding::new(Code::CrashLoop, message, "read that pod's log").on_channel(channel),
            None,
            inputs,
        )
    });
    let verdicts = inputs.reports.iter().flat_map(|(_, report)| &report.controller.verdicts);
    let alarms = verdicts.filter_map(|(channel, verdict)| Some((channel, verdict.alarm.as_ref()?)));
    let alarms = BTreeMap::from_iter(alarms).into_iter().map(|(channel, alarm)| {
        let finding =
            Finding::new(Code::CrashRate, format!("{channel}: {alarm}"), "read the game's log");
        explain(finding.on_channel(channel), None, inputs)
    });
    loops
        .chain(alarms)
        .chain(inputs.reports.iter().flat_map(|(_, report)| of_node(report)))
        .collect()
}

/// Returns a finding for each trouble of a node's games.
fn troubles(report: &Report) -> impl Iterator<Item = Finding> {
    let finding = move |channel: &str, code: Code, text: &str, fix: &str| {
        Finding::new(code, format!("{} on {channel}: {text}", report.name), fix).on_channel(channel)
    };
    let reported = report.games.iter().flat_map(move |one| {
        one.troubles().map(move |(trouble, text)| {
            let (code, fix) = match trouble {
                Trouble::ProbeFailing => {
                    (Code::ProbeFailing, "read the server's log, and start it")
                }
                Trouble::CrashLoop => (Code::CrashLoop, "read the game's log"),
                Trouble::Signal => (Code::GameSignal, "read the game's log"),
                Trouble::Hung => (Code::GameHung, "restart the game"),
                Trouble::Gone => (
                    Code::GameGone,
                    "start the game, or restart the agent if the game was stopped on purpose",
                ),
            };
            let found = finding(&one.channel, code, text, fix);
            if trouble == Trouble::Gone { found.confirmed_if(one.has_lost_program) } else { found }
        })
    });
    let stuck = report.usage.iter().filter_map(move |usage| {
        let version = usage.games.iter().find_map(|games| games.stuck_on.as_ref())?;
        let fix = "check that the game calls `tick`, and that its SDK can read the live version";
        let text = format!("a game is stuck on version {version}");
        Some(finding(&usage.channel, Code::GameStuck, &text, fix))
    });
    reported.chain(stuck)
}

fn loading(report: &Report) -> impl Iterator<Item = Finding> {
    let name = &report.name;
    report.loading.iter().flat_map(move |(channel, one)| {
        let fault = one.fault.as_ref().map(|games| {
            Finding::new(
                Code::GameCannotLoad,
                format!("{name} on {channel}: a game cannot load the live version or its kill switches ({games})"),
                "remove the cause on that host; the game keeps its rules, and retries",
            )
        });
        let missed = one.missed_override.as_ref().map(|games| {
            Finding::with_fix(
                Code::OverrideMissed,
                &format!("{name} on {channel}: a game misses an override for its host's zone or shard ({games})"),
                "open the rules with \"@host\" as zone and shard",
            )
        });
        fault.into_iter().chain(missed).map(|finding| finding.on_channel(channel))
    })
}

/// It has no channel, so that it also shows in the status of the channel that the game was meant for.
fn unserved(report: &Report) -> Option<Finding> {
    (!report.unserved_channels.is_empty()).then(|| {
        let (name, channels) = (&report.name, name_list(&report.unserved_channels));
        Finding::with_fix(
            Code::ChannelNotServed,
            &format!("a game on {name} asks for {channels}, which that agent does not serve, so it gets no release or kill"),
            "correct the game's channel, or add it to the agent's --channel",
        )
    })
}

fn omissions(report: &Report) -> impl Iterator<Item = Finding> {
    report.omissions.iter().map(|(channel, omission)| {
        let name = &report.name;
        Finding::with_fix(
            Code::InputOmitted,
            &format!("{name} on {channel}: {omission}, which a client omits, so it gets wrong answers"),
            "make the client pass it; once no client omits an input, new versions make that an error",
        )
        .on_channel(channel)
    })
}

fn deviations(report: &Report) -> impl Iterator<Item = Finding> {
    let name = &report.name;
    report.deviations.iter().flat_map(move |one| {
        let channel = &one.channel;
        let drift = one.drift.as_ref().map(|drift| {
            Finding::new(
                Code::Drift,
                format!("{name} has DRIFT on {channel}: {drift}"),
                "correct any missing value and run `cairn repair` on that host, which keeps a copy of \
                 the edit; list files that the server writes in `rewritten` or --rewritten-files",
            )
        });
        let pinned = (!one.pinned.is_empty()).then(|| {
            let message = format!("{name} on {channel}: games are pinned to {}", one.pinned.join(", "));
            Finding::new(Code::GamesPinned, message, "wait for their matches to end, or restart them")
        });
        drift.into_iter().chain(pinned).map(|finding| finding.on_channel(channel))
    })
}

fn failed_gates(report: &Report) -> impl Iterator<Item = Finding> {
    report.rollouts.iter().filter_map(|part| {
        let (failed, channel) = (part.failed.as_ref()?, &part.channel);
        let message = format!(
            "{} fails the rollout on {channel}: {} ({})",
            report.name, failed.reason, failed.code
        );
        let fix = "it is rolled back once failures exceed its limit; publish a corrected version";
        Some(Finding::new(Code::CanaryFailing, message, fix).on_channel(channel))
    })
}
