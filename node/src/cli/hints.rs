//! The hints for habits from kubectl, Helm and Terraform. They name Cairn's command, and are no aliases.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::suggest;
use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};

/// The word of a command line that was refused.
enum Word {
    OneOf(&'static [&'static str]),
    Like(fn(&str) -> bool),
}

use Word::{Like, OneOf};

/// The command of a hint for a word that is no command.
const UNKNOWN: &str = "";
/// The command of a hint that applies to all.
const ANY: &str = "*";
/// The command of a hint that applies to all that have `--reason`.
const WITH_REASON: &str = "--reason";
/// Stands for any name that is no rule.
const UNKNOWN_RULE: &str = "no rule";

/// A command, a word and the hint, in which `{}` stands for the word. The first match wins.
#[rustfmt::skip]
const HINTS: &[(&str, Word, &str)] = &[
    (UNKNOWN, OneOf(&["diff"]), "`cairn plan RULES` compares rules with the live version"),
    ("roll", OneOf(&["back", "out"]), "write `cairn rollback` or `cairn rollout` as one word"),
    (UNKNOWN, OneOf(&["members", "nodes", "hosts"]), "`cairn status` lists the nodes"),
    (UNKNOWN, OneOf(&["freeze", "unfreeze"]), "write `cairn rollout {} --reason TEXT`"),
    (UNKNOWN, OneOf(&["get", "describe", "show"]), "`cairn status` shows the fleet, and `cairn rollout status` a staged rollout"),
    (UNKNOWN, OneOf(&["list", "ls"]), "`cairn channels` lists the channels, and `cairn status` the nodes"),
    (UNKNOWN, OneOf(&["versions", "releases"]), "`cairn history` lists the released versions, and `cairn pending` the others"),
    (UNKNOWN, OneOf(&["apply", "deploy", "install", "upgrade"]), "run `cairn publish RULES --version VERSION`, then `cairn rollout VERSION --reason TEXT`"),
    (UNKNOWN, OneOf(&["validate", "lint"]), "`cairn check RULES` reports errors"),
    (UNKNOWN, OneOf(&["logs", "log"]), "`cairn history` lists the changes; an agent logs to standard error, as in `journalctl -u cairn`"),
    (UNKNOWN, OneOf(&["params", "values"]), "`cairn export params` lists the parameters, and `cairn eval param.NAME` reads one"),
    (UNKNOWN, OneOf(&["undo", "revert"]), "`cairn rollback --reason TEXT` returns to the previous version"),
    ("config", OneOf(&["use-context"]), "`cairn context use NAME` selects a context"),
    ("config", OneOf(&["get-contexts", "current-context"]), "`cairn context list` shows the contexts"),
    ("rollout", OneOf(&["undo"]), "`cairn rollback --reason TEXT` returns to the previous version"),
    ("rollout", OneOf(&["history"]), "`cairn history` lists the releases"),
    ("rollout", OneOf(&["latest", "newest"]), "name the version: `cairn pending` lists those that are not released"),
    ("rollout", OneOf(&["--canary", "--percent"]), "`--steps 10%,100%` stages a rollout, and `--steps label=canary,100%` begins with labelled hosts"),
    ("eval", Like(is_assignment), "give the trigger's fields as JSON, as in `--context '{\"players\": 4}'`"),
    ("join", Like(is_directory), "`cairn join FILE` takes the file `cairn.join`, which `cairn setup` wrote"),
    ("rollback", Like(is_version), "`cairn rollback --to {}` returns to that version, and `--from {}` leaves it"),
    ("plan", Like(is_version), "`cairn rollout {} --plan` compares a published version with the live one"),
    ("kill", OneOf(&["list", "ls"]), "`cairn kill`, without a name, lists the kill switches"),
    ("join", Like(is_address), "`cairn join FILE` takes the join string from `cairn setup`; `--seed HOST:PORT` replaces its addresses"),
    ("status", OneOf(&["--watch", "-w"]), "`cairn top` refreshes continuously"),
    ("build", OneOf(&["-o"]), "`--out FILE` writes the bundle; `-o` selects the output format"),
    ("build", Like(is_version), "write `--version {}`"),
    ("eval", OneOf(&[UNKNOWN_RULE]), "a parameter is written `param.NAME`"),
    ("history", OneOf(&["-n"]), "`--limit COUNT` sets the number of entries"),
    ("rollout", OneOf(&["--dry-run"]), "`cairn rollout VERSION --plan` shows the changes and the steps"),
    ("rollback", OneOf(&["--dry-run"]), "`cairn rollback --plan` shows what would change"),
    ("publish", OneOf(&["--dry-run"]), "`cairn plan RULES` shows what would change"),
    (ANY, OneOf(&["--dry-run"]), "`cairn plan`, `cairn rollout --plan` and `cairn rollback --plan` are the dry runs"),
    (WITH_REASON, OneOf(&["-m", "--message"]), "write `--reason TEXT`"),
    (ANY, OneOf(&["--json"]), "write `-o json`"),
    (ANY, OneOf(&["--context", "--kube-context"]), "`--in NAME` selects a context of `cairn context list`"),
    (ANY, OneOf(&["--namespace", "-n"]), "a deployment is a channel; `cairn channels` lists them"),
    ("check", OneOf(&["--rules"]), "write `cairn check RULES`, without the flag"),
    ("test", OneOf(&["--rules"]), "write `cairn test RULES`, without the flag"),
];

fn is_version(word: &str) -> bool {
    word.contains('.') && word.split('.').take(2).all(|part| part.parse::<u64>().is_ok())
}

fn is_assignment(word: &str) -> bool {
    word.contains('=') && !word.starts_with('-')
}

fn is_directory(word: &str) -> bool {
    Path::new(word).is_dir()
}

fn has_flag(command: Option<&Command>, long: &str) -> bool {
    command.is_some_and(|one| one.get_arguments().any(|arg| arg.get_long() == Some(long)))
}

fn is_address(word: &str) -> bool {
    word.parse::<IpAddr>().is_ok() || word.parse::<SocketAddr>().is_ok()
}

fn find(command: Option<&Command>, word: &str) -> Option<String> {
    let name = command.map_or(UNKNOWN, Command::get_name);
    let found = HINTS.iter().find(|(of, pattern, _)| {
        ([name, ANY].contains(of) || *of == WITH_REASON && has_flag(command, "reason"))
            && match pattern {
                OneOf(words) => words.contains(&word),
                Like(matches) => matches(word),
            }
    });
    found.map(|(.., hint)| hint.replace("{}", word)).or_else(|| {
        // Any other word is taken for a version, even a mistyped subcommand.
        let known = command
            .filter(|_| name == "rollout" && !word.starts_with('-'))?
            .get_subcommands()
            .map(Command::get_name);
        Some(format!(
            "did you mean `cairn rollout {}`?",
            suggest::nearest(word, known).filter(|near| *near != word)?
        ))
    })
}

/// Returns the command of a command line, and the word after it.
fn split<'a>(cairn: &'a Command, words: &'a [String]) -> (Option<&'a Command>, Option<&'a str>) {
    let is_output = |at: usize| ["-o", "--output"].contains(&&*words[at]);
    let first = (1..words.len()).find(|at| !words[*at].starts_with('-') && !is_output(at - 1));
    let command = first.and_then(|at| cairn.find_subcommand(&words[at]));
    (
        command,
        first
            .and_then(|at| words.get(at + 1))
            .map(String::as_str)
            .filter(|word| !word.starts_with('-')),
    )
}

/// Turns the parser's error into a failure. A hint replaces the parser's own guess and its usage line.
pub(super) fn for_parse_error(cairn: &Command, error: &clap::Error, words: &[String]) -> Failure {
    let text = error.to_string();
    let text = text.trim().strip_prefix("error: ").unwrap_or(text.trim());
    if let Some(hint) = for_two_versions(words).filter(|_| words[1] == "diff") {
        return Failure::usage(text.lines().next().unwrap_or(text)).hint(hint);
    }
    let (command, operand) = split(cairn, words);
    let context = |kind| match error.get(kind) {
        Some(ContextValue::String(word)) => Some(word.as_str()),
        _ => None,
    };
    let stray = context(ContextKind::InvalidSubcommand).or(context(ContextKind::InvalidArg));
    if let Some(reason) = stray.and_then(|stray| unquoted_reason(words, stray)) {
        let message = format!("unexpected argument '{}' found", stray.unwrap_or_default());
        return Failure::usage(message)
            .hint(format!("quote a reason of several words: `--reason \"{reason}\"`"));
    }
    let word = match error.kind() {
        ErrorKind::InvalidSubcommand => context(ContextKind::InvalidSubcommand),
        ErrorKind::UnknownArgument => context(ContextKind::InvalidArg),
        ErrorKind::InvalidValue => {
            let is_path =
                context(ContextKind::InvalidValue).is_some_and(|value| value.contains(['.', '/']));
            (is_path
                && context(ContextKind::InvalidArg)
                    .is_some_and(|flag| flag.starts_with("--output")))
            .then_some("-o")
        }
        ErrorKind::MissingRequiredArgument => operand
            .filter(|_| command.is_some_and(|one| ["rollout", "kill"].contains(&one.get_name()))),
        _ => None,
    };
    let Some(word) = word else { return Failure::usage(text) };
    if error.kind() == ErrorKind::UnknownArgument
        && has_flag(command, "rules")
        && Path::new(word).exists()
    {
        return Failure::usage(text).hint(format!("write `--rules {word}`"));
    }
    match find(command, word) {
        Some(hint) if error.kind() == ErrorKind::MissingRequiredArgument => {
            Failure::usage(format!("`{word}` is not a subcommand")).hint(hint)
        }
        Some(hint) => Failure::usage(text.lines().next().unwrap_or(text)).hint(hint),
        None => Failure::usage(text),
    }
}

/// Returns the hint for `diff A B` and `plan A B`.
fn for_two_versions(words: &[String]) -> Option<String> {
    let [_, verb, old, new, ..] = words else { return None };
    (["diff", "plan"].contains(&verb.as_str()) && is_version(old) && is_version(new))
        .then(|| format!("`cairn history {old} {new}` compares two versions"))
}

/// Returns the words after `--reason`, if the refused word is one of them but not the first.
fn unquoted_reason(words: &[String], refused: &str) -> Option<String> {
    let after = words.iter().skip_while(|word| *word != "--reason").skip(1);
    let reason =
        Vec::from_iter(after.map(String::as_str).take_while(|word| !word.starts_with('-')));
    reason.get(1..)?.contains(&refused).then(|| reason.join(" "))
}

/// Adds a hint to a usage error about the word after the command.
pub(super) fn for_failure(cairn: &Command, failure: Failure, words: &[String]) -> Failure {
    let (command @ Some(_), Some(word)) = split(cairn, words) else { return failure };
    let says = |text: String| failure.exit == Exit::Usage && failure.message.contains(&text);
    let hint = if says(format!("{UNKNOWN_RULE} `{word}`")) {
        // Its own hint lists the rules.
        failure
            .hint
            .as_ref()
            .zip(find(command, UNKNOWN_RULE))
            .map(|(own, hint)| format!("{own}; {hint}"))
    } else if says(format!("version `{word}`"))
        || says(format!("table `{word}`"))
        || says(format!("cannot read {word}:"))
    {
        for_two_versions(words).or_else(|| find(command, word))
    } else {
        None
    };
    match hint {
        Some(hint) => failure.hint(hint),
        None => failure,
    }
}
