//! `cairn kill` and `cairn unkill`: builds the record to sign, and checks its progress.

use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::kills::{KILL_PREFIX, KillStatus, Kills};
use cairn_types::suggest;
use cairn_types::text::sanitize;

use super::change::Author;
use crate::records::kill::Kill;

/// Stands for the members that a starting agent may not know yet. It counts as a node that has not confirmed.
pub(crate) const UNDISCOVERED: &str = "members not discovered yet";

/// Returns the record that disables a rule, a fragment or a parameter's overrides. `known` are the channel's kill switches.
///
/// # Errors
/// Exit code 2 if `check_name` is set and the live version has nothing of that name.
pub fn disable(
    known: &Kills,
    channel: &str,
    rule: &str,
    author: &Author,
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
    // The names only protect against a rename; the size limit must not block the kill itself. Encoding the
    // longest `--for` reserves space for the caller's value.
    let mut kill = Kill {
        off: true,
        rules,
        duration_ms: Some(u64::MAX),
        ..next_record(previous, channel, rule, author)
    };
    while !kill.rules.is_empty() && kill.encode().is_err() {
        kill.rules.truncate(kill.rules.len() * 7 / 8);
    }
    Ok(Kill { duration_ms: None, ..kill })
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
        let kill = disable(&known, "hunt/prod", "big", &author, true).unwrap();
        assert!(kill.off && kill.rules.len() > 100 && kill.encode().is_ok());
    }
}
