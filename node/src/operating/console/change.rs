//! A change submitted through a form, parsed and run like a command line.

use std::ffi::OsString;

use cairn_control::command::guard::Snapshot;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use clap::Parser;

use crate::operating::{kill, rollback, rollout};
use crate::output::Format;

/// The subcommands that change what is live.
#[derive(Parser)]
#[command(name = "cairn")]
pub(super) enum Change {
    Rollout(Box<rollout::Args>),
    Rollback(Box<rollback::Args>),
    Kill(kill::Args),
    Unkill(kill::UnkillArgs),
}

impl Change {
    /// Parses a command line, the program's name first.
    ///
    /// # Errors
    /// Exit code 2, with the first line of the usage error.
    pub(super) fn parse(words: Vec<OsString>) -> Result<Change, Failure> {
        Change::try_parse_from(words).map_err(|error| {
            let text = error.to_string();
            let first = text.lines().next().unwrap_or_default();
            Failure::usage(first.strip_prefix("error: ").unwrap_or(first))
        })
    }

    /// Makes the subcommand fail unless the channel still matches `seen`.
    pub(super) fn bind(&mut self, seen: Snapshot) {
        match self {
            Change::Rollout(args) => args.seen = Some(seen),
            Change::Rollback(args) => args.seen = Some(seen),
            Change::Kill(args) => args.seen = Some(seen),
            Change::Unkill(args) => args.seen = Some(seen),
        }
    }

    /// Runs the subcommand, which prints its result on the terminal.
    ///
    /// # Errors
    /// Those of the subcommand.
    pub(super) async fn run(&self) -> Result<Exit, Failure> {
        match self {
            Change::Rollout(args) => rollout::run(args, Format::Table).await,
            Change::Rollback(args) => rollback::run(args, Format::Table).await,
            Change::Kill(args) => kill::run(args, Format::Table).await,
            Change::Unkill(args) => kill::unkill(args, Format::Table).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use cairn_console::actions::Action;
    use cairn_console::arguments::{Fields, form_args, shell_command};
    use cairn_control::command::guard::Scope;
    use cairn_types::channels::Channel;
    use serde_json::json;

    use super::*;

    /// The rollout of 2.0.0 at its first step.
    fn seen() -> Snapshot {
        let from = json!({ "digest": cairn_merkle::Digest::of(b""), "version": "1.4.1", "envelope_bytes": 1 });
        let rollout = json!({
            "from": from, "steps": ["10%", "100%"], "step": 1, "bake_ms": 0, "paused": false,
            "failing_max": 0, "refused_max": 0, "salt": 7,
        });
        let now = Channel {
            version: Some("2.0.0".to_owned()),
            rollout: serde_json::from_value(rollout).unwrap(),
            ..Channel::of("hunt/prod", None).unwrap()
        };
        Snapshot::of(&now, Scope::Version)
    }

    fn fields(pairs: &[(&str, &str)]) -> Fields {
        pairs.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect()
    }

    #[test]
    fn every_form_becomes_a_command_that_the_command_line_takes() {
        let check = |act: Action, pairs: &[(&str, &str)], expected: &str| {
            let words = form_args(act, "hunt/prod", &seen(), &fields(pairs)).unwrap();
            assert_eq!(shell_command(&words), format!("cairn {expected} --channel=hunt/prod"));
            let all = ["cairn".to_owned()].into_iter().chain(words).map(Into::into).collect();
            assert!(Change::parse(all).is_ok(), "{expected}");
        };
        let why = ("reason", "it's late");
        check(
            Action::Release,
            &[("version", "1.4.2"), ("how", "steps"), ("steps", "10%,100%"), ("bake", "5m"), why],
            r"rollout 1.4.2 --steps=10%,100% --bake=5m --from=2.0.0 --reason='it'\''s late'",
        );
        let at_once = [("version", "1.4.2"), ("how", "once"), ("steps", "10%"), ("reason", "x")];
        check(Action::Release, &at_once, "rollout 1.4.2 --from=2.0.0 --reason=x");
        let empty =
            [("version", "1.4.2"), ("how", "steps"), ("steps", " "), ("bake", ""), ("reason", "x")];
        check(
            Action::Release,
            &empty,
            "rollout 1.4.2 --steps=10%,50%,100% --bake=5m --from=2.0.0 --reason=x",
        );
        check(
            Action::Rollback,
            &[("version", "1.4.1"), ("reason", "x")],
            "rollback --to=1.4.1 --from=2.0.0 --reason=x",
        );
        let past = [("version", "1.4.1"), ("break-glass", "yes"), ("reason", "x")];
        check(Action::Rollback, &past, "rollback --to=1.4.1 --break-glass --from=2.0.0 --reason=x");
        check(
            Action::Kill,
            &[("rule", "a/b"), ("for", "2h"), ("reason", "x")],
            "kill a/b --for=2h --reason=x",
        );
        check(Action::Unkill, &[("rule", "a"), ("reason", "x")], "unkill a --reason=x");
        for (act, command) in [
            (Action::Promote, "promote --from=2.0.0 --step=1"),
            (Action::Pause, "pause --from=2.0.0"),
            (Action::Resume, "resume --from=2.0.0"),
            (Action::Freeze, "freeze"),
            (Action::Unfreeze, "unfreeze"),
        ] {
            check(act, &[("reason", "--yes")], &format!("rollout {command} --reason=--yes"));
        }
    }

    #[test]
    fn a_form_with_less_or_with_an_option_in_place_of_a_name_is_refused() {
        for (act, pairs) in [
            (Action::Pause, &[("reason", "  ")][..]),
            (Action::Kill, &[("reason", "x")]),
            (Action::Kill, &[("reason", "x"), ("rule", "--help")]),
            (Action::Release, &[("reason", "x"), ("version", "-h")]),
        ] {
            assert!(
                form_args(act, "hunt/prod", &seen(), &fields(pairs)).is_err(),
                "{act:?} {pairs:?}"
            );
        }
    }
}
