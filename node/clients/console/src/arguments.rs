//! Converts a form to command-line arguments. Pure.

use std::collections::BTreeMap;

use cairn_control::command::guard::Snapshot;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

use crate::actions::Action;

/// The default steps of a staged rollout in the console.
pub const STEPS: &str = "10%,50%,100%";
/// The default bake time per step.
pub const BAKE: &str = "5m";

/// Submitted form fields, by name.
pub type Fields = BTreeMap<String, String>;

/// Returns the command-line arguments for a form, without the program name and the connection and key flags.
///
/// # Errors
/// Exit code 2 if a required field is missing.
pub fn form_args(
    action: Action,
    channel: &str,
    snapshot: &Snapshot,
    fields: &Fields,
) -> Result<Vec<String>, Failure> {
    let field =
        |name: &str| fields.get(name).map(|text| text.trim()).filter(|text| !text.is_empty());
    let required = |name: &str, label: &str| {
        // A positional argument with a leading dash would parse as a flag.
        let value = field(name).filter(|text| !text.starts_with('-'));
        value.map(str::to_owned).ok_or_else(|| Failure::usage(format!("specify {label}")))
    };
    let option = |name: &str| field(name).map(|text| format!("--{name}={text}"));
    let owned = |args: &[&str]| args.iter().map(|arg| (*arg).to_owned()).collect::<Vec<String>>();
    if field("reverts").is_some() && field("confirm").is_none() {
        return Err(Failure::usage(
            "this version undoes earlier changes; confirm that you mean to",
        ));
    }
    let mut args = match action {
        Action::Release => {
            let mut args = vec!["rollout".to_owned(), required("version", "which version")?];
            // The first version has no baseline. Any other goes to all nodes at once only on request.
            if snapshot.version().is_some() && field("how") != Some("once") {
                args.push(format!("--steps={}", field("steps").unwrap_or(STEPS)));
                args.push(format!("--bake={}", field("bake").unwrap_or(BAKE)));
                args.extend(["min-requests", "max-slowdown"].into_iter().filter_map(option));
            }
            args.extend(field("override").map(|_| "--override".to_owned()));
            args.extend(field("allow-breaking").map(|_| "--allow-breaking".to_owned()));
            args
        }
        Action::Promote => owned(&["rollout", "promote"]),
        Action::Pause => owned(&["rollout", "pause"]),
        Action::Resume => owned(&["rollout", "resume"]),
        Action::Freeze => owned(&["rollout", "freeze"]),
        Action::Unfreeze => owned(&["rollout", "unfreeze"]),
        Action::Rollback if field("rolled-back").is_some() && field("further").is_none() => {
            let message =
                "the channel was already rolled back; confirm that you mean to go further";
            return Err(Failure::new(Exit::Conflict, message));
        }
        Action::Rollback => {
            let to = format!("--to={}", required("version", "which version")?);
            let break_glass = field("break-glass").map(|_| "--break-glass".to_owned());
            ["rollback".to_owned(), to].into_iter().chain(break_glass).collect()
        }
        Action::Kill => {
            let mut args = vec!["kill".to_owned(), required("rule", "which rule")?];
            args.extend(field(&format!("unchecked-{}", args[1])).map(|_| "--unchecked".to_owned()));
            args.extend(option("for"));
            args
        }
        Action::Unkill => vec!["unkill".to_owned(), required("rule", "which rule")?],
    };
    if matches!(
        action,
        Action::Release | Action::Promote | Action::Pause | Action::Resume | Action::Rollback
    ) {
        args.extend(snapshot.version().map(|live| format!("--from={live}")));
    }
    if action == Action::Promote {
        let step = snapshot.step().ok_or_else(|| Failure::usage("no staged rollout is running"))?;
        args.push(format!("--step={step}"));
    }
    let reason = field("reason").ok_or_else(|| Failure::usage("a reason is required"))?;
    args.push(format!("--reason={reason}"));
    args.push(format!("--channel={channel}"));
    Ok(args)
}

pub use cairn_types::text::shell_command;
