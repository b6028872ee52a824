//! `cairn keys pull`: brings a key directory up to date with the fleet's key list.

use std::path::PathBuf;

use bytes::Bytes;
use cairn_cli::executor::runtime;
use cairn_cli::flags::NodeArgs;
use cairn_cli::output;
use cairn_client::Client;
use cairn_client::keys::to_failure;
use cairn_control::records::key_list::{Grants, Loss, losses, relaxed_rules};
use cairn_ruleset::trust::{Keyring, SignedKeyList, Succession, succession};
use cairn_trust::directory::{Change, History};
use cairn_types::status::Status;
use cairn_types::text::sanitize;
use hyper::Method;
use serde::Serialize;

use super::{Exit, Failure, Format};

const EXAMPLES: &str = "Example:
  cairn keys pull keys/  run this before you change keys";

/// Update a key directory with the key list that the fleet has
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub(super) struct PullArgs {
    /// Key directory
    dir: PathBuf,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Serialize)]
struct Report {
    dir: String,
    /// The serial of the list that is now in the directory.
    serial: u64,
    /// The changes that the directory lacked.
    received: Vec<String>,
    /// The changes of the replaced list that the fleet lacks.
    dropped: Vec<String>,
    /// Whether the directory's list was kept, because it extends the fleet's.
    ahead: bool,
}

pub(super) fn run(args: &PullArgs, format: Format) -> Result<Exit, Failure> {
    let change = Change::begin(&args.dir).map_err(|error| to_failure(&error))?;
    let own = change.keyring().clone();
    let client = args.node.admin_client(&args.dir)?;
    let fleet = runtime()?.block_on(async {
        if client.read::<Status>("/v1/status").await?.may_lack_records() {
            output::note(
                "warning: this agent has not heard from its fleet, which may have a newer list",
            );
        }
        fetch(&client, &own).await?
    })?;
    let is_behind = match succession(&own, fleet.signed()) {
        Succession::Refused(refusal) => {
            return Err(Failure::new(Exit::Findings, refusal.to_string()).hint(refusal.hint()));
        }
        other => matches!(other, Succession::Accept(_)),
    };
    let is_edited = History::read(&args.dir, &own).contains(&fleet);
    let is_replaced = is_behind || (!is_edited && !lacks(&own, &fleet).is_empty());
    let mut report = Report {
        dir: args.dir.display().to_string(),
        serial: if is_replaced { fleet.list().serial } else { own.list().serial },
        received: Vec::new(),
        dropped: Vec::new(),
        ahead: !is_replaced && own.signed() != fleet.signed(),
    };
    if is_replaced {
        (report.received, report.dropped) = (lacks(&own, &fleet), lacks(&fleet, &own));
        if own.root() == fleet.root() && own.next_root() != fleet.next_root() {
            report.dropped.push("this directory's successor root".to_owned());
        }
        let copy = change.adopt(&fleet, !report.dropped.is_empty());
        if let Some(copy) = copy.map_err(|error| to_failure(&error))? {
            output::note(&sanitize(&format!(
                "warning: the fleet's list lacks {}; repeat what you still need. The former list is in {}",
                report.dropped.join(", "),
                copy.display()
            )));
        }
    }
    if format == Format::Json {
        return output::json(&report).map(|()| Exit::Ok);
    }
    let Report { dir, serial, received, ahead, .. } = report;
    output::line(&match (ahead, received.is_empty()) {
        (true, _) => {
            format!("{dir} has key list {serial}, which is not sent yet: `cairn keys send {dir}`")
        }
        (false, true) => format!("{dir} has the fleet's key list, {serial}"),
        (false, false) => {
            format!("{dir} now has key list {serial}, with {}", sanitize(&received.join(", ")))
        }
    });
    Ok(Exit::Ok)
}

/// Reads the key list in effect. The inner error means that it is not a list of `own`'s cluster.
pub(super) async fn fetch(
    client: &Client,
    own: &Keyring,
) -> Result<Result<Keyring, Failure>, Failure> {
    let response = client.send(Method::GET, "/v1/keys", &[], Bytes::new()).await?;
    let list = SignedKeyList::decode(&response.success()?.body);
    Ok(list.and_then(|list| own.open_related(&list)).map_err(|error| {
        Failure::usage(format!(
            "the key list of {} is not this cluster's: {error}",
            client.address()
        ))
        .hint("select its fleet with --in or --addr")
    }))
}

/// Describes the changes of `other` that `list` lacks.
fn lacks(list: &Keyring, other: &Keyring) -> Vec<String> {
    let losses = losses(&Grants::from(other), &Grants::from(list), |_| true);
    let mut all: Vec<String> = losses.iter().map(Loss::to_string).collect();
    all.extend(other.is_former_root(&list.root()).then(|| "the new root key".to_owned()));
    let (ours, theirs) = (list.approvals(), other.approvals());
    let rules = relaxed_rules(theirs, ours).into_iter();
    all.extend(rules.map(|channel| format!("the approval rule of {channel}")));
    let holders = theirs.holders.iter().filter(|(key, _)| !ours.holders.contains_key(key));
    let holders = holders.filter_map(|(key, _)| list.entry(*key));
    all.extend(holders.map(|entry| format!("the holder of `{}`", entry.name)));
    all
}
