//! A change submitted through a form, parsed and run like a command line.

use std::ffi::OsString;

use cairn_cli::output::Format;
use cairn_control::command::guard::Snapshot;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use clap::Parser;

use crate::operating::{kill, rollback, rollout};

/// The subcommands that a form can run.
#[derive(Parser)]
#[command(name = "cairn")]
pub(super) enum Change {
    Rollout(Box<rollout::Args>),
    Rollback(Box<rollback::Args>),
    Kill(kill::Args),
    Unkill(kill::UnkillArgs),
}

impl Change {
    /// Parses a command line, including the program name.
    ///
    /// # Errors
    /// Exit code 2, with the first line of the usage error.
    pub(super) fn parse(args: Vec<OsString>) -> Result<Change, Failure> {
        Change::try_parse_from(args).map_err(|error| {
            let text = error.to_string();
            let first = text.lines().next().unwrap_or_default();
            Failure::usage(first.strip_prefix("error: ").unwrap_or(first))
        })
    }

    /// Makes the subcommand fail unless the channel still matches `snapshot`.
    pub(super) fn bind(&mut self, snapshot: Snapshot) {
        match self {
            Change::Rollout(args) => args.snapshot = Some(snapshot),
            Change::Rollback(args) => args.snapshot = Some(snapshot),
            Change::Kill(args) => args.snapshot = Some(snapshot),
            Change::Unkill(args) => args.snapshot = Some(snapshot),
        }
    }

    /// Runs the subcommand, which prints its result on the terminal.
    pub(super) async fn run(&self, format: Format) -> Result<Exit, Failure> {
        match self {
            Change::Rollout(args) => rollout::run(args, format).await,
            Change::Rollback(args) => rollback::run(args, format).await,
            Change::Kill(args) => kill::run(args, format).await,
            Change::Unkill(args) => kill::unkill(args, format).await,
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
    fn snapshot() -> Snapshot {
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
    fn every_form_produces_valid_command() {
        let check = |action: Action, pairs: &[(&str, &str)], expected: &str| {
            let args = form_args(action, "hunt/prod", &snapshot(), &fields(pairs)).unwrap();
            assert_eq!(shell_command(&args), format!("cairn {expected} --channel=hunt/prod"));
            let all = ["cairn".to_owned()].into_iter().chain(args).map(Into::into).collect();
            assert!(Change::parse(all).is_ok(), "{expected}");
        };
        let reason = ("reason", "it's late");
        check(
            Action::Release,
            &[
                ("version", "1.4.2"),
                ("how", "steps"),
                ("steps", "10%,100%"),
                ("bake", "5m"),
                reason,
            ],
            r#"rollout 1.4.2 --steps='10%,100%' --bake=5m --from=2.0.0 --reason="it's late""#,
        );
        let at_once = [("version", "1.4.2"), ("how", "once"), ("steps", "10%"), ("reason", "x")];
        check(Action::Release, &at_once, "rollout 1.4.2 --from=2.0.0 --reason=x");
        let empty =
            [("version", "1.4.2"), ("how", "steps"), ("steps", " "), ("bake", ""), ("reason", "x")];
        check(
            Action::Release,
            &empty,
            "rollout 1.4.2 --steps='10%,50%,100%' --bake=5m --from=2.0.0 --reason=x",
        );
        check(
            Action::Rollback,
            &[("version", "1.4.1"), ("reason", "x")],
            "rollback --to=1.4.1 --from=2.0.0 --reason=x",
        );
        let break_glass = [("version", "1.4.1"), ("break-glass", "yes"), ("reason", "x")];
        check(
            Action::Rollback,
            &break_glass,
            "rollback --to=1.4.1 --break-glass --from=2.0.0 --reason=x",
        );
        check(
            Action::Kill,
            &[("rule", "a/b"), ("for", "2h"), ("reason", "x")],
            "kill a/b --for=2h --reason=x",
        );
        check(Action::Unkill, &[("rule", "a"), ("reason", "x")], "unkill a --reason=x");
        for (action, command) in [
            (Action::Promote, "promote --from=2.0.0 --step=1"),
            (Action::Pause, "pause --from=2.0.0"),
            (Action::Resume, "resume --from=2.0.0"),
            (Action::Freeze, "freeze"),
            (Action::Unfreeze, "unfreeze"),
        ] {
            check(action, &[("reason", "--yes")], &format!("rollout {command} --reason=--yes"));
        }
    }

    #[test]
    fn missing_field_or_flag_like_value_is_rejected() {
        for (action, pairs) in [
            (Action::Pause, &[("reason", "  ")][..]),
            (Action::Kill, &[("reason", "x")]),
            (Action::Kill, &[("reason", "x"), ("rule", "--help")]),
            (Action::Release, &[("reason", "x"), ("version", "-h")]),
        ] {
            assert!(
                form_args(action, "hunt/prod", &snapshot(), &fields(pairs)).is_err(),
                "{action:?} {pairs:?}"
            );
        }
    }
}
