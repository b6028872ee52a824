//! Whether a node's games have loaded what their agent serves.

use std::collections::BTreeSet;

use cairn_types::reader::ReaderState;
use cairn_types::text::name_list;
use serde::{Deserialize, Serialize};

use crate::timing::LOAD_WAIT;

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
}

impl Loading {
    /// Returns the shortfalls of `readers`, if they have any.
    pub fn of(readers: &[ReaderState]) -> Option<Loading> {
        // A fault may precede the change, which may be the rollback that ends it.
        let is_awaited = |one: &ReaderState| {
            one.since_change < LOAD_WAIT
                && (one.lacks_version || one.lacks_kills || one.fault.is_some())
        };
        let unconfirmed = |one: &ReaderState| {
            (one.lacks_kills && is_awaited(one)).then(|| "not confirmed yet".to_owned())
        };
        let loading = Loading {
            is_awaited: readers.iter().any(is_awaited),
            without_kills: describe(readers, |one| one.fault.clone().filter(|_| one.lacks_kills))
                .or_else(|| describe(readers, unconfirmed)),
            fault: describe(readers, |one| one.fault.clone()),
            missed_override: describe(readers, |one| {
                Some(format!("parameter {}", one.missed_override.as_ref()?))
            }),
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
}
