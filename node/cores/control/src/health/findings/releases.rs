//! The findings about agents and games that run another release of Cairn.

use std::collections::BTreeMap;

use cairn_gossip::NodeId;
use cairn_types::health::{Code, Finding};
use cairn_types::release::{Release, UPGRADE_HINT};
use cairn_types::text::name_list;
use cairn_types::traffic::Games;

use crate::report::Report;

pub(super) fn findings(reports: &[(NodeId, &Report)]) -> Vec<Finding> {
    let reports = || reports.iter().map(|(_, report)| *report);
    let agents = reports().filter(|report| report.is_too_old()).map(|Report { name, .. }| {
        let cause = format!(
            "{name} is TOO OLD: it runs a release before {}, and never counts as a healthy canary",
            Release::PREVIOUS
        );
        Finding::with_fix(Code::MemberTooOld, &cause, UPGRADE_HINT).on_node(name)
    });
    // One finding for each channel, because an upgrade affects every host.
    let mut games: BTreeMap<(&str, Code), Vec<String>> = BTreeMap::new();
    for report in reports() {
        for usage in &report.usage {
            for one in &usage.games {
                let Some(code) = mismatch(one, report) else { continue };
                let name = format!("{} ({}) on {}", one.program, one.sdk, report.name);
                games.entry((&usage.channel, code)).or_default().push(name);
            }
        }
    }
    let games = games.into_iter().map(|((channel, code), names)| {
        let (state, fix) = match code {
            Code::SdkTooOld => ("have an SDK that is too old", UPGRADE_HINT),
            _ => (
                "link another release than their agent's, and so interpret rules, up to nine times slower",
                "upgrade the agent, or rebuild the game with the agent's release",
            ),
        };
        let cause = format!("games on {channel} {state}: {}", name_list(&names));
        Finding::with_fix(code, &cause, fix).on_channel(channel)
    });
    agents.chain(games).collect()
}

/// Compares the release of a game's SDK with this one, and with that of its agent. Machine code is specific to a
/// release of Wasmtime, and 0.11 and 0.12 link different ones.
fn mismatch(games: &Games, agent: &Report) -> Option<Code> {
    let release = games.release()?;
    if release.is_too_old() {
        return Some(Code::SdkTooOld);
    }
    (games.is_in_process() && agent.release()? != release).then_some(Code::GameInterprets)
}

#[cfg(test)]
mod tests {
    use cairn_types::traffic::Usage;

    use super::*;
    use crate::report::LEVEL;

    /// Returns the findings about one agent, with one game.
    fn check(level: u8, sdk: &str) -> Vec<Finding> {
        let games =
            vec![Games { program: "zone".into(), sdk: sdk.into(), stuck_on: None, count: 2 }];
        let usage = vec![Usage { channel: "h/p".into(), games, triggers: Vec::new() }];
        let name = "vm".to_owned();
        findings(&[(NodeId([1; 16]), &Report { name, level, usage, ..Report::default() })])
    }

    #[test]
    fn only_releases_before_the_previous_one_are_too_old() {
        for (level, sdk, expected) in [
            (LEVEL, "rust 0.12.1", None),
            (9, "libcairn 0.11.0", None),
            (LEVEL, "go 0.11.0", None),
            (LEVEL, "unknown", None),
            (LEVEL, "my-client 0.1.0", None),
            (LEVEL, "node 0.10.0", Some("sdk_too_old")),
            (LEVEL, "libcairn 0.9.0", Some("sdk_too_old")),
            (8, "go 0.11.0", Some("member_too_old")),
        ] {
            let found = check(level, sdk);
            let codes = Vec::from_iter(found.iter().map(|one| one.code.as_str()));
            assert_eq!(codes, Vec::from_iter(expected), "{level} {sdk}");
            assert!(found.iter().all(|one| one.message.contains("through 0.11")));
        }
    }

    #[test]
    fn a_game_that_links_another_release_than_its_agent_is_named() {
        for (level, sdk) in [(LEVEL, "libcairn 0.11.0"), (9, "rust 0.12.0")] {
            let [found] = &check(level, sdk)[..] else { panic!("{level} {sdk}") };
            assert_eq!(found.code, "game_interprets");
            assert!(found.message.contains(&format!("zone ({sdk}) on vm")), "{}", found.message);
        }
    }
}
