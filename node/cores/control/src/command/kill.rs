//! `cairn kill` and `cairn unkill`: builds the record to sign, and checks its progress.

use std::time::Duration;

use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::kills::{KILL_PREFIX, KillStatus, Kills};
use cairn_types::text::{sanitize, shell_word};
use cairn_types::{duration, suggest};

use super::change::Author;
use crate::records::kill::Kill;

/// Stands for the members that a starting agent may not know yet. It counts as a node that has not confirmed.
pub(crate) const UNDISCOVERED: &str = "members not discovered yet";

/// Separates a kill's own reason from the author and the reason of the longer kill that it replaces.
const CONTINUES: &str = "; continues the kill by ";
/// Maximum size of that author and reason.
const CONTINUED_BYTES_MAX: usize = 300;

/// Returns the record that disables a rule, a fragment or a parameter's overrides. `known` are the channel's kill switches.
///
/// The record replaces the kill in effect, so it keeps that kill's end if that is later. Writing nothing instead would
/// let a concurrent unkill or expiry enable the rule.
///
/// # Errors
/// Exit code 2 if `check_name` is set and the live version has nothing of that name.
pub fn disable(
    known: &Kills,
    channel: &str,
    rule: &str,
    author: &Author,
    duration_ms: Option<u64>,
    check_name: bool,
) -> Result<Kill, Failure> {
    let previous = known.kills.iter().find(|kill| kill.rule == rule);
    if check_name && previous.is_none() {
        check(known, channel, rule)?;
    }
    let earlier =
        previous.filter(|previous| previous.off).into_iter().flat_map(|previous| &previous.rules);
    let mut rules: Vec<String> =
        known.fragments.get(rule).into_iter().flatten().chain(earlier).cloned().collect();
    rules.sort_unstable();
    rules.dedup();
    let mut kill =
        Kill { off: true, rules, duration_ms, ..next_record(previous, channel, rule, author) };
    if let Some(longer) = previous.filter(|previous| outlasts(previous, duration_ms)) {
        kill.duration_ms = left_ms(longer).map(|ms| ms.div_ceil(1_000).saturating_mul(1_000));
        let first = match longer.reason.split_once(CONTINUES) {
            Some((_, first)) => first.to_owned(),
            None => format!("{}: {}", longer.actor, longer.reason),
        };
        kill.reason.extend([CONTINUES, &first[..first.floor_char_boundary(CONTINUED_BYTES_MAX)]]);
    }
    // The names only protect against a rename; the size limit must not block the kill itself.
    while !kill.rules.is_empty() && kill.encode().is_err() {
        kill.rules.truncate(kill.rules.len() * 7 / 8);
    }
    Ok(kill)
}

/// Returns an upper bound of the time that a kill's author still asks for; `None` without a limit.
fn left_ms(kill: &KillStatus) -> Option<u64> {
    kill.left_ms.or(kill.lasts_ms)
}

fn outlasts(kill: &KillStatus, duration_ms: Option<u64>) -> bool {
    kill.off && duration_ms.is_some_and(|own| left_ms(kill).is_none_or(|left| left > own))
}

/// Returns whether concurrent kills keep a rule disabled for good, although each has a duration. One more record,
/// which has seen them all, ends with the longest.
pub fn lacks_expiry(kill: &KillStatus) -> bool {
    kill.off && kill.lasts_ms.is_none() && kill.left_ms.is_some()
}

/// Returns a warning if the kill in effect does not end after the requested time.
pub fn end_warning(kill: &KillStatus, requested_ms: Option<u64>) -> Option<String> {
    let KillStatus { channel, rule, actor, reason, .. } = kill;
    (kill.lasts_ms != requested_ms).then_some(())?;
    let (end, state) = match kill.lasts_ms {
        Some(ms) => (format!("for {}", duration::format_exact(Duration::from_millis(ms))), "is"),
        None => (format!("until {}", unkill_command(channel, rule)), "stays"),
    };
    let text =
        format!("`{rule}` {state} disabled {end}, because of another kill ({actor}: {reason})");
    Some(sanitize(&text).into_owned())
}

/// Returns the command that ends the kill switch of this name, in backticks.
pub fn unkill_command(channel: &str, name: &str) -> String {
    let (flag, name) = name.strip_prefix(KILL_PREFIX).map_or(("", name), |name| ("--param ", name));
    format!("`cairn unkill {flag}{} --channel {channel} --reason TEXT`", shell_word(name))
}

/// Returns whether the live version has something that a kill switch of this name disables.
fn is_known(known: &Kills, name: &str) -> bool {
    known.names.iter().any(|rule| rule == name)
        || name
            .strip_prefix(KILL_PREFIX)
            .is_some_and(|name| known.params.iter().any(|one| one == name))
}

/// Returns a hint if a bare name is a parameter with overrides, and no rule.
pub fn param_hint(known: &Kills, name: &str) -> Option<String> {
    (!is_known(known, name) && known.params.iter().any(|param| param == name)).then(|| {
        format!("`{name}` is a parameter; `cairn kill --param {name}` disables its overrides")
    })
}

fn check(known: &Kills, channel: &str, name: &str) -> Result<(), Failure> {
    if is_known(known, name) {
        return Ok(());
    }
    let (subject, missing, name, names) = match name.strip_prefix(KILL_PREFIX) {
        Some(name) => {
            ("an override", "parameter with overrides by time or player", name, &known.params)
        }
        None => ("a rule", "rule", name, &known.names),
    };
    let unchecked =
        format!("for {subject} that exists only in a canary or a future version, add --unchecked");
    if known.names.is_empty() && known.params.is_empty() {
        let message = format!("no version is live on {channel} at this agent");
        return Err(Failure::usage(message).hint(unchecked));
    }
    let hint = param_hint(known, name).unwrap_or_else(|| {
        let param = if subject == "a rule" {
            "; to undo a parameter's plain value, run `cairn rollback`"
        } else {
            ""
        };
        format!("{}; {unchecked}{param}", suggest::hint(name, names.iter().map(String::as_str)))
    });
    Err(Failure::usage(format!("no {missing} `{name}` in the version live on {channel}"))
        .hint(hint))
}

/// Returns the record that enables a rule or fragment again.
///
/// # Errors
/// Exit code 2 if the rule is not disabled.
pub fn enable(known: &Kills, channel: &str, rule: &str, author: &Author) -> Result<Kill, Failure> {
    let off = || known.kills.iter().filter(|kill| kill.off);
    if let Some(previous) = off().find(|kill| kill.rule == rule) {
        return Ok(next_record(Some(previous), channel, rule, author));
    }
    let hint = match off().find(|kill| kill.rules.iter().any(|covered| covered == rule)) {
        Some(fragment) => {
            format!(
                "it is part of the disabled fragment `{0}`: run `cairn unkill {0}`",
                fragment.rule
            )
        }
        None if off().any(|kill| kill.param() == Some(rule)) => {
            format!("its overrides are: run `cairn unkill --param {rule}`")
        }
        None if off().next().is_none() => "no rules are disabled on this channel".to_owned(),
        None => suggest::hint(rule, off().map(|kill| kill.rule.as_str())),
    };
    Err(Failure::usage(format!("`{rule}` is not disabled on {channel}")).hint(hint))
}

fn next_record(previous: Option<&KillStatus>, channel: &str, rule: &str, author: &Author) -> Kill {
    Kill {
        channel: channel.to_owned(),
        rule: rule.to_owned(),
        counter: previous.map_or(1, |previous| previous.counter.saturating_add(1)),
        reason: author.reason.clone(),
        actor: author.actor.clone(),
        time_ms: author.time_ms,
        seen: previous.map_or_else(|| Some(Default::default()), |previous| previous.seen.clone()),
        ..Kill::default()
    }
}

/// Returns the progress of a submitted record. It has succeeded when all counted nodes have confirmed it.
///
/// # Errors
/// Exit code 7 if another record has the opposite effect.
pub fn progress<'a>(known: &'a Kills, submitted: &Kill) -> Result<&'a KillStatus, Failure> {
    let rule = &submitted.rule;
    let current =
        known.kills.iter().find(|kill| kill.rule == *rule && kill.counter >= submitted.counter);
    let Some(current) = current else {
        return Err(Failure::new(
            Exit::Conflict,
            format!("the record for `{rule}` is no longer in effect"),
        )
        .hint("its key may have been revoked; `cairn kill` lists the disabled rules"));
    };
    if current.off != submitted.off {
        let state = if current.off {
            "stays disabled: a concurrent kill takes precedence"
        } else {
            "was enabled again"
        };
        let message = format!(
            "`{rule}` {state} ({}: {})",
            sanitize(&current.actor),
            sanitize(&current.reason)
        );
        return Err(Failure::new(Exit::Conflict, message)
            .hint("check the disabled rules with `cairn kill`, then retry if necessary"));
    }
    Ok(current)
}

/// Returns whether every known node has confirmed, so that only the search for further members remains.
pub fn awaits_only_discovery(progress: &KillStatus) -> bool {
    progress.behind == [UNDISCOVERED]
}

/// Returns the kills that disable nothing in the live version, because it has none of their names.
pub fn unmatched(known: &Kills) -> impl Iterator<Item = &KillStatus> {
    let matches =
        |kill: &KillStatus| kill.rules.iter().chain([&kill.rule]).any(|name| is_known(known, name));
    known.kills.iter().filter(move |kill| kill.off && !known.names.is_empty() && !matches(kill))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fragment_whose_rule_names_exceed_the_record_can_be_killed() {
        let rules = (0..4_096).map(|index| format!("a_long_rule_name_{index}")).collect();
        let fragments = [("big".to_owned(), rules)].into();
        let known = Kills { names: vec!["big".to_owned()], fragments, ..Kills::default() };
        let author = Author { actor: "ops".to_owned(), reason: "crashes".to_owned(), time_ms: 1 };
        let kill = disable(&known, "hunt/prod", "big", &author, Some(1), true).unwrap();
        assert!(kill.off && kill.rules.len() > 100 && kill.encode().is_ok());
    }

    fn by_alice(off: bool, lasts_ms: Option<u64>, left_ms: Option<u64>) -> KillStatus {
        let [channel, rule, actor, reason] = ["h/p", "pay", "alice", "dupes"].map(str::to_owned);
        KillStatus { channel, rule, off, actor, reason, lasts_ms, left_ms, ..KillStatus::default() }
    }

    fn by_bob(previous: KillStatus, duration_ms: Option<u64>) -> Kill {
        let known = Kills { kills: vec![previous], ..Kills::default() };
        let author = Author { actor: "bob".to_owned(), reason: "peak".to_owned(), time_ms: 1 };
        disable(&known, "h/p", "pay", &author, duration_ms, true).unwrap()
    }

    #[test]
    fn the_longer_kill_wins() {
        let (minute, hour) = (Some(60_000), Some(3_600_000));
        for (case, previous, requested, expected) in [
            ("no limit", by_alice(true, None, None), minute, None),
            ("longer", by_alice(true, hour, Some(99_001)), minute, Some(100_000)),
            ("longer, but nearly over", by_alice(true, hour, Some(5)), minute, minute),
            ("shorter", by_alice(true, minute, minute), hour, hour),
            ("repeated", by_alice(true, Some(1_500), Some(1_500)), Some(1_500), Some(1_500)),
            ("made permanent", by_alice(true, hour, hour), None, None),
            ("both permanent", by_alice(true, None, None), None, None),
            ("concurrent", by_alice(true, None, hour), minute, hour),
            ("at a 0.11 agent", by_alice(true, hour, None), minute, hour),
            ("after an unkill", by_alice(false, None, None), minute, minute),
        ] {
            let kill = by_bob(previous, requested);
            let reason = match expected == requested {
                true => "peak",
                false => "peak; continues the kill by alice: dupes",
            };
            assert_eq!(
                (kill.off, kill.duration_ms, &*kill.reason),
                (true, expected, reason),
                "{case}"
            );
        }
    }

    #[test]
    fn a_continued_reason_names_the_first_author_and_does_not_grow() {
        let mut previous = KillStatus { reason: "é".repeat(1_900), ..by_alice(true, None, None) };
        let first = by_bob(previous.clone(), Some(1));
        assert!(first.reason.contains("by alice: é") && first.reason.len() < 400);
        (previous.actor, previous.reason) = (first.actor, first.reason.clone());
        assert_eq!(by_bob(previous, Some(1)).reason, first.reason);
    }

    #[test]
    fn an_end_other_than_the_requested_one_is_reported() {
        let (minute, hour) = (Some(60_000), Some(3_600_000));
        let unkill = "stays disabled until `cairn unkill pay --channel h/p --reason TEXT`";
        for (kill, requested, end, is_repeated) in [
            (by_alice(true, minute, Some(9)), minute, None, false),
            (by_alice(true, None, None), None, None, false),
            (by_alice(true, hour, hour), minute, Some("is disabled for 1h"), false),
            (by_alice(true, None, None), minute, Some(unkill), false),
            (by_alice(true, None, hour), minute, Some(unkill), true),
        ] {
            let expected =
                end.map(|end| format!("`pay` {end}, because of another kill (alice: dupes)"));
            assert_eq!(
                (end_warning(&kill, requested), lacks_expiry(&kill)),
                (expected, is_repeated)
            );
        }
    }
}
