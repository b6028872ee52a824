//! Converts a form to command-line arguments. Pure.

use std::collections::BTreeMap;

use cairn_console::actions::Act;
use cairn_types::failure::Failure;

/// What a form was sent with, by name.
pub(super) type Fields = BTreeMap<String, String>;

/// The command that does what a form asks for, without the program's name and without what says which agent
/// and which key.
///
/// # Errors
/// Exit code 2 for a field that is missing.
pub(super) fn words(act: Act, channel: &str, fields: &Fields) -> Result<Vec<String>, Failure> {
    let given =
        |name: &str| fields.get(name).map(|text| text.trim()).filter(|text| !text.is_empty());
    let needed = |name: &str, what: &str| {
        // Where it stands a word that begins so would be an option.
        let said = given(name).filter(|text| !text.starts_with('-'));
        said.map(str::to_owned).ok_or_else(|| Failure::usage(format!("specify {what}")))
    };
    let option = |name: &str| given(name).map(|text| format!("--{name}={text}"));
    let of = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<String>>();
    let mut words = match act {
        Act::Release => {
            let mut words = vec!["rollout".to_owned(), needed("version", "which version")?];
            if given("how") == Some("steps") {
                words.extend(option("steps").into_iter().chain(option("bake")));
            }
            words.extend(given("override").map(|_| "--override".to_owned()));
            words.extend(given("allow-breaking").map(|_| "--allow-breaking".to_owned()));
            words
        }
        Act::Promote => of(&["rollout", "promote"]),
        Act::Pause => of(&["rollout", "pause"]),
        Act::Resume => of(&["rollout", "resume"]),
        Act::Freeze => of(&["rollout", "freeze"]),
        Act::Unfreeze => of(&["rollout", "unfreeze"]),
        Act::Back => {
            let to = format!("--to={}", needed("version", "which version")?);
            let past = given("break-glass").map(|_| "--break-glass".to_owned());
            ["rollback".to_owned(), to].into_iter().chain(past).collect()
        }
        Act::Kill => {
            let mut words = vec!["kill".to_owned(), needed("rule", "which rule")?];
            words.extend(option("for"));
            words
        }
        Act::Unkill => vec!["unkill".to_owned(), needed("rule", "which rule")?],
    };
    let reason = given("reason").ok_or_else(|| Failure::usage("a reason is required"))?;
    words.push(format!("--reason={reason}"));
    words.push(format!("--channel={channel}"));
    Ok(words)
}

/// The same to be pasted into a shell.
#[must_use]
pub(super) fn shown(words: &[String]) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_=./:,%@+".contains(c);
    let quoted = |word: &String| {
        if !word.is_empty() && word.chars().all(is_plain) {
            return word.clone();
        }
        let (flag, value) = match word.split_once('=').filter(|_| word.starts_with("--")) {
            Some((flag, value)) => (format!("{flag}="), value),
            None => (String::new(), word.as_str()),
        };
        format!("{flag}'{}'", value.replace('\'', r"'\''"))
    };
    let words = words.iter().map(quoted).collect::<Vec<_>>().join(" ");
    format!("cairn {words}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operating::console::change::Change;

    fn fields(pairs: &[(&str, &str)]) -> Fields {
        pairs.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect()
    }

    #[test]
    fn every_form_becomes_a_command_that_the_command_line_takes() {
        let check = |act: Act, pairs: &[(&str, &str)], expected: &str| {
            let words = words(act, "hunt/prod", &fields(pairs)).unwrap();
            assert_eq!(shown(&words), format!("cairn {expected} --channel=hunt/prod"));
            let all = ["cairn".to_owned()].into_iter().chain(words).map(Into::into).collect();
            assert!(Change::parse(all).is_ok(), "{expected}");
        };
        let why = ("reason", "it's late");
        check(
            Act::Release,
            &[("version", "1.4.2"), ("how", "steps"), ("steps", "10%,100%"), ("bake", "5m"), why],
            r"rollout 1.4.2 --steps=10%,100% --bake=5m --reason='it'\''s late'",
        );
        let at_once = [("version", "1.4.2"), ("how", "once"), ("steps", "10%"), ("reason", "x")];
        check(Act::Release, &at_once, "rollout 1.4.2 --reason=x");
        check(
            Act::Back,
            &[("version", "1.4.1"), ("reason", "x")],
            "rollback --to=1.4.1 --reason=x",
        );
        let past = [("version", "1.4.1"), ("break-glass", "yes"), ("reason", "x")];
        check(Act::Back, &past, "rollback --to=1.4.1 --break-glass --reason=x");
        check(
            Act::Kill,
            &[("rule", "a/b"), ("for", "2h"), ("reason", "x")],
            "kill a/b --for=2h --reason=x",
        );
        check(Act::Unkill, &[("rule", "a"), ("reason", "x")], "unkill a --reason=x");
        for act in [Act::Promote, Act::Pause, Act::Resume, Act::Freeze, Act::Unfreeze] {
            check(act, &[("reason", "--yes")], &format!("rollout {} --reason=--yes", act.slug()));
        }
    }

    #[test]
    fn a_form_with_less_or_with_an_option_in_place_of_a_name_is_refused() {
        for (act, pairs) in [
            (Act::Pause, &[("reason", "  ")][..]),
            (Act::Kill, &[("reason", "x")]),
            (Act::Kill, &[("reason", "x"), ("rule", "--help")]),
            (Act::Release, &[("reason", "x"), ("version", "-h")]),
        ] {
            assert!(words(act, "hunt/prod", &fields(pairs)).is_err(), "{act:?} {pairs:?}");
        }
    }
}
