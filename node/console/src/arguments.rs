//! Converts a form to command-line arguments. Pure.

use std::collections::BTreeMap;

use cairn_control::command::guard::Snapshot;
use cairn_types::failure::Failure;

use crate::actions::Act;

/// The default steps of a staged rollout in the console.
pub const STEPS: &str = "10%,50%,100%";
/// Its default bake time.
pub const BAKE: &str = "5m";

/// What a form was sent with, by name.
pub type Fields = BTreeMap<String, String>;

/// The command that does what a form asks for, without the program's name and without what says which agent
/// and which key.
///
/// # Errors
/// Exit code 2 for a field that is missing.
pub fn words(
    act: Act,
    channel: &str,
    seen: &Snapshot,
    fields: &Fields,
) -> Result<Vec<String>, Failure> {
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
            // The first version has no baseline. Any other goes to all nodes at once only on request.
            if seen.version().is_some() && given("how") != Some("once") {
                words.push(format!("--steps={}", given("steps").unwrap_or(STEPS)));
                words.push(format!("--bake={}", given("bake").unwrap_or(BAKE)));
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
    if matches!(act, Act::Release | Act::Promote | Act::Pause | Act::Resume | Act::Back) {
        words.extend(seen.version().map(|live| format!("--from={live}")));
    }
    if act == Act::Promote {
        let step = seen.step().ok_or_else(|| Failure::usage("no staged rollout is running"))?;
        words.push(format!("--step={step}"));
    }
    let reason = given("reason").ok_or_else(|| Failure::usage("a reason is required"))?;
    words.push(format!("--reason={reason}"));
    words.push(format!("--channel={channel}"));
    Ok(words)
}

/// The same to be pasted into a shell.
#[must_use]
pub fn shown(words: &[String]) -> String {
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
