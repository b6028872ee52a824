//! `cairn keys holder` and `cairn keys approval`: require a second person for releases.

use std::path::{Path, PathBuf};

use cairn_cli::output;
use cairn_client::keys::to_failure;
use cairn_ruleset::trust::{Approvals, Keyring, Role};
use cairn_trust::directory::Change;
use cairn_types::suggest;
use serde::Serialize;

use super::{Exit, Failure, Format, RootFiles, allow, list};

/// Record the person who holds some keys; approval rules compare holders
#[derive(Debug, clap::Args)]
#[command(before_help = "Example:\n  cairn keys holder keys/ alice publisher operator")]
pub(super) struct HolderArgs {
    /// Key directory
    dir: PathBuf,
    /// Name of the person
    #[arg(value_parser = list::name)]
    holder: String,
    /// Names or IDs of the person's keys, including revoked ones
    #[arg(required = true)]
    key: Vec<String>,
    #[command(flatten)]
    root: RootFiles,
}

/// Require that a channel's versions are released by someone other than their publisher
#[derive(Debug, clap::Args)]
#[command(before_help = "Example:\n  cairn keys approval keys/ --channel hunt/prod")]
pub(super) struct ApprovalArgs {
    /// Key directory
    dir: PathBuf,
    /// Channel whose rule is set or replaced, as RULESET/NAME or RULESET/*
    #[arg(long, value_name = "CHANNEL", value_parser = allow::channel)]
    channel: String,
    /// Bridge key that may release without a second person (repeatable)
    #[arg(long, value_name = "KEY")]
    exempt_bridge: Vec<String>,
    /// Remove the rule
    #[arg(long, conflicts_with = "exempt_bridge")]
    off: bool,
    #[command(flatten)]
    root: RootFiles,
}

/// An approval rule, for output.
#[derive(Serialize)]
pub(super) struct Rule {
    channel: String,
    exempt_bridges: Vec<String>,
}

impl Rule {
    pub(super) fn all(keyring: &Keyring) -> Vec<Rule> {
        let rules = keyring.approvals().rules.iter().map(|(channel, bridges)| {
            let exempt =
                keyring.list().entries.iter().filter(|one| bridges.contains(&one.key.id()));
            Rule {
                channel: channel.clone(),
                exempt_bridges: exempt.map(|one| one.name.clone()).collect(),
            }
        });
        rules.collect()
    }

    pub(super) fn line(&self) -> String {
        let label = if self.exempt_bridges.is_empty() { "" } else { "; exempt bridges: " };
        format!(
            "{} requires a second person{label}{}",
            self.channel,
            self.exempt_bridges.join(", ")
        )
    }
}

pub(super) fn holder(args: &HolderArgs, format: Format) -> Result<Exit, Failure> {
    edit(&args.dir, &args.root, format, |keyring, approvals| {
        for key in &args.key {
            approvals.holders.insert(list::resolve(keyring, key)?.key.id(), args.holder.clone());
        }
        Ok(format!("{} holds {}", args.holder, args.key.join(" and ")))
    })
}

pub(super) fn rule(args: &ApprovalArgs, format: Format) -> Result<Exit, Failure> {
    let channel = &args.channel;
    edit(&args.dir, &args.root, format, |keyring, approvals| {
        if args.off {
            return match approvals.rules.remove(channel) {
                Some(_) => Ok(format!("the rule for {channel} is removed")),
                None => Err(Failure::usage(format!("there is no rule for `{channel}`"))
                    .hint(suggest::hint(channel, approvals.rules.keys().map(String::as_str)))),
            };
        }
        let mut bridges = Vec::new();
        for name in &args.exempt_bridge {
            let entry = list::resolve(keyring, name)?;
            if !entry.roles.contains(&Role::Bridge) || !keyring.list().entries.contains(&entry) {
                return Err(Failure::usage(format!("`{name}` is not a valid bridge key"))
                    .hint("only bridges can be exempt; `cairn keys show` lists the roles"));
            }
            bridges.push(entry.key.id());
        }
        approvals.rules.insert(channel.clone(), bridges);
        Ok(format!("the rule for {channel} is set"))
    })
}

/// Signs the next key list with the change that `apply` makes and describes.
fn edit(
    dir: &Path,
    root: &RootFiles,
    format: Format,
    apply: impl FnOnce(&Keyring, &mut Approvals) -> Result<String, Failure>,
) -> Result<Exit, Failure> {
    let change = Change::begin(dir).map_err(|error| to_failure(&error))?;
    let mut draft = change.keyring().draft();
    let summary = apply(change.keyring(), &mut draft.approvals)?;
    let root = change.root(&root.files).map_err(|error| to_failure(&error))?;
    let keyring = change.commit(&draft, &root).map_err(|error| to_failure(&error))?;
    let (dir, serial, rules) = (dir.display().to_string(), draft.list.serial, Rule::all(&keyring));
    warn_without_holder(&keyring);
    match format {
        Format::Json => {
            output::json(&serde_json::json!({"dir": dir, "serial": serial, "approval": rules}))?
        }
        Format::Table => {
            output::line(&format!("key list {serial}: {summary}"));
            rules.iter().for_each(|rule| output::line(&rule.line()));
            output::note(&format!("next: cairn keys send {dir}"));
        }
    }
    Ok(Exit::Ok)
}

pub(super) fn warn_without_holder(keyring: &Keyring) {
    let Approvals { holders, rules, .. } = keyring.approvals();
    let unknown = keyring.list().entries.iter().filter(|one| {
        one.roles.iter().any(|role| matches!(role, Role::Publisher | Role::Operator))
            && !holders.contains_key(&one.key.id())
    });
    let names = unknown.map(|one| one.name.as_str()).collect::<Vec<_>>().join(", ");
    if !rules.is_empty() && !names.is_empty() {
        output::note(&format!(
            "warning: these keys have no holder, so approval rules refuse their releases and \
             versions: {names}\n  hint: record one with `cairn keys holder`"
        ));
    }
}
