//! Whether a node's games have loaded what their agent serves.

use std::collections::BTreeSet;

use cairn_types::reader::ReaderState;
use cairn_types::text::name_list;
use serde::{Deserialize, Serialize};

use crate::timing::{LOAD_WAIT, SILENCE_TIMEOUT};

/// The shortfalls of one channel's games on a node. Part of the status report, so its fields are a wire format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loading {
    /// Some game may still confirm the last change, or report that it cannot load it.
    pub is_awaited: bool,
    /// Describes the games that keep the node from confirming the kill switches.
    pub without_kills: Option<String>,
    /// Describes the games that cannot load the version or the kill switches.
    pub fault: Option<String>,
    /// Describes the games that miss an override for their host.
    pub missed_override: Option<String>,
    /// The games with a `fault` all have the live version. Encoded separately, like `stuck`.
    #[serde(skip)]
    pub has_version: bool,
    /// Describes the games that hold another version, and are hung or have only streams open.
    #[serde(skip)]
    pub stuck: Option<String>,
}

impl Loading {
    /// Returns the shortfalls of `readers`, if they have any.
    pub fn of(readers: &[ReaderState]) -> Option<Loading> {
        // A fault may precede the change, which may be the rollback that ends it.
        let is_awaited = |one: &ReaderState| {
            one.since_change < LOAD_WAIT
                && (one.lacks_version || one.lacks_kills || one.fault.is_some())
        };
        let is_hung = |one: &ReaderState| one.quiet_for >= SILENCE_TIMEOUT;
        let unconfirmed = |one: &ReaderState| match one.lacks_kills {
            true if is_awaited(one) => Some("not confirmed yet".to_owned()),
            true if is_hung(one) => Some("hung".to_owned()),
            // It has the live version, so it can only have missed a change of the overrides.
            _ if one.is_stalled && one.held_version.is_none() => {
                Some("only streams are open, with the earlier overrides".to_owned())
            }
            _ => None,
        };
        let stuck = |one: &ReaderState| match one.held_version.as_ref()? {
            version if is_hung(one) => Some(format!("hung on {version}")),
            version if one.is_stalled => Some(format!("only streams are open, on {version}")),
            _ => None,
        };
        let faulty = || readers.iter().filter(|one| one.fault.is_some());
        let loading = Loading {
            is_awaited: readers.iter().any(is_awaited),
            without_kills: describe(readers, |one| one.fault.clone().filter(|_| one.lacks_kills))
                .or_else(|| describe(readers, unconfirmed)),
            fault: describe(readers, |one| one.fault.clone()),
            missed_override: describe(readers, |one| {
                Some(format!("parameter {}", one.missed_override.as_ref()?))
            }),
            has_version: faulty().next().is_some() && faulty().all(|one| !one.lacks_version),
            stuck: describe(readers, stuck),
        };
        (loading != Loading::default()).then_some(loading)
    }
}

/// Names the programs that have a `detail`, followed by the detail of the first.
fn describe(
    readers: &[ReaderState],
    detail: impl Fn(&ReaderState) -> Option<String>,
) -> Option<String> {
    let all: BTreeSet<_> =
        readers.iter().filter_map(|one| Some((&one.program, detail(one)?))).collect();
    let (_, first) = all.first()?;
    let mut programs: Vec<String> = all.iter().map(|(program, _)| (*program).clone()).collect();
    programs.dedup();
    Some(format!("{}: {first}", name_list(&programs)))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn silence_holds_a_kill_briefly_and_a_fault_until_the_game_has_it() {
        for (since_change, lacks_kills, fault, expected) in [
            (Duration::ZERO, false, None, (false, None)),
            (Duration::ZERO, true, None, (true, Some("world: not confirmed yet"))),
            (Duration::ZERO, false, Some("denied"), (true, None)),
            (LOAD_WAIT, true, None, (false, None)),
            (LOAD_WAIT, true, Some("denied"), (false, Some("world: denied"))),
            (LOAD_WAIT, false, Some("denied"), (false, None)),
        ] {
            let (program, fault) = ("world".to_owned(), fault.map(str::to_owned));
            let one =
                ReaderState { program, since_change, lacks_kills, fault, ..Default::default() };
            let loading = Loading::of(&[one.clone(), one.clone()]).unwrap_or_default();
            assert_eq!((loading.is_awaited, loading.without_kills.as_deref()), expected, "{one:?}");
            assert_eq!(loading.fault.is_some(), one.fault.is_some());
        }
    }

    #[test]
    fn a_game_that_holds_another_version_is_stuck_if_it_is_hung_or_stalled() {
        let (brief, long) = (SILENCE_TIMEOUT / 2, SILENCE_TIMEOUT);
        let stalled = "w: only streams are open, with the earlier overrides";
        for (held, quiet_for, is_stalled, lacks_kills, expected) in [
            (Some("2.0.0"), brief, false, true, (None, None)),
            (Some("2.0.0"), long, false, false, (Some("w: hung on 2.0.0"), None)),
            (Some("2.0.0"), brief, true, false, (Some("w: only streams are open, on 2.0.0"), None)),
            (None, long, false, false, (None, None)),
            (None, brief, true, false, (None, Some(stalled))),
            (None, long, false, true, (None, Some("w: hung"))),
        ] {
            let one = ReaderState {
                program: "w".to_owned(),
                since_change: LOAD_WAIT,
                held_version: held.map(str::to_owned),
                quiet_for,
                is_stalled,
                lacks_kills,
                ..Default::default()
            };
            let Loading { stuck, without_kills, .. } = Loading::of(&[one]).unwrap_or_default();
            assert_eq!((stuck.as_deref(), without_kills.as_deref()), expected);
        }
    }

    #[test]
    fn a_fault_spares_the_version_only_if_every_such_game_has_it() {
        let reader = |has_fault: bool, lacks_version| ReaderState {
            fault: has_fault.then(|| "denied".to_owned()),
            lacks_version,
            ..Default::default()
        };
        for (readers, expected) in [
            ([reader(true, false), reader(false, true)], true),
            ([reader(true, false), reader(true, true)], false),
            ([reader(false, false), reader(false, true)], false),
        ] {
            assert_eq!(Loading::of(&readers).unwrap_or_default().has_version, expected);
        }
    }
}
