//! The key list, the event epoch, kill switches, the receipts of rollbacks and the outboxes of webhooks in the archive.
//!
//! The stored notices form a set, which readers merge as they merge gossip. A notice is added unless a stored
//! one supersedes it, and deleted once its successor is stored.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::notice::NOTICE_BYTES_MAX;
use cairn_gossip::{Notice, Verify};

use super::{Entry, Plan, Verifiers, check_key, decode, encode, skipped};

/// The common prefix of all notice keys. Receipts and outboxes are outside `notice/`, where controllers before 0.6 would
/// report them as invalid.
pub const PREFIX: &str = "notice";

/// The common prefix of the key lists.
pub const KEYS_PREFIX: &str = "notice/keys/";

/// Maximum size of an entry.
pub const VALUE_BYTES_MAX: usize = NOTICE_BYTES_MAX + 16;

pub fn key(notice: &Notice) -> String {
    let kind = match notice.kind {
        Notice::KEYS => "/keys",
        Notice::EPOCH => "/epoch",
        Notice::RECEIPT => "-receipt",
        Notice::OUTBOX => "-outbox",
        _ => "/kill",
    };
    format!("{PREFIX}{kind}/{}", notice.digest())
}

fn read((stored_key, value): &Entry) -> Result<Notice, String> {
    let notice: Notice = decode(value, VALUE_BYTES_MAX)?;
    let kinds = [Notice::KEYS, Notice::EPOCH, Notice::KILL, Notice::RECEIPT, Notice::OUTBOX];
    if !kinds.contains(&notice.kind) {
        return Err(format!("a notice of kind {}, which is not archived", notice.kind));
    }
    check_key(stored_key, &key(&notice)).map(|()| notice)
}

/// Returns this cluster's stored key lists, other than `own`. They must be applied before anything else is
/// verified.
pub fn key_lists(stored: &[Entry], own: &Notice, historic: &dyn Verify) -> Vec<Notice> {
    let lists = stored.iter().filter(|(key, _)| key.starts_with(KEYS_PREFIX));
    let lists = lists.filter_map(|entry| read(entry).ok());
    lists.filter(|list| list != own && historic.notice(list).is_ok()).collect()
}

/// A stored notice of this cluster that this node does not have.
struct StoredNotice<'a> {
    key: &'a str,
    /// The part of the notice that the key list still authorizes, with its order.
    valid: Option<(u64, Notice)>,
}

/// Compares this node's notices with the entries under [`PREFIX`].
pub fn plan(own: &[Notice], stored: &[Entry], verify: Verifiers<'_>) -> Plan<Notice> {
    let mut plan = Plan { restore: Vec::new(), writes: Vec::new(), skipped: Vec::new() };
    let own: BTreeMap<String, &Notice> = own.iter().map(|notice| (key(notice), notice)).collect();
    let (mut present, mut others) =
        (BTreeSet::new(), BTreeMap::<(u8, String), Vec<StoredNotice<'_>>>::new());
    for entry @ (key, _) in stored {
        let verified = read(entry).and_then(|notice| match own.contains_key(key) {
            true => Ok(None),
            false => Ok(Some((
                verify.historic.notice(&notice).map_err(|fault| fault.to_string())?,
                notice,
            ))),
        });
        match verified {
            Ok(None) => drop(present.insert(key)),
            Ok(Some((meta, notice))) => {
                let register = others.entry((notice.kind, meta.name)).or_default();
                let notice = verify.current.valid_part(&notice).unwrap_or(notice);
                let valid = verify.current.notice(&notice).ok().map(|meta| (meta.order, notice));
                register.push(StoredNotice { key, valid });
            }
            Err(reason) => plan.skipped.push(skipped(key, reason)),
        }
    }
    let mut superseded = Vec::new();
    // Usually everything is stored already, and then no signature is checked.
    let has_others = !others.is_empty();
    for (key, notice) in own.iter().filter(|(key, _)| has_others || !present.contains(key)) {
        let Ok(meta) = verify.current.notice(notice) else { continue };
        let Some(register) = others.get_mut(&(notice.kind, meta.name)) else {
            plan.writes
                .extend((!present.contains(key)).then(|| (key.clone(), Some(encode(notice)))));
            continue;
        };
        let ours = (meta.order, (*notice).clone());
        let is_behind = |other: &StoredNotice<'_>| {
            other.valid.as_ref().is_none_or(|theirs| covers(&ours, theirs, verify))
        };
        let is_ahead = |other: &StoredNotice<'_>| {
            !is_behind(other)
                && other.valid.as_ref().is_some_and(|theirs| covers(theirs, &ours, verify))
        };
        if !present.contains(key) {
            if register.iter().any(is_ahead) {
                continue;
            }
            plan.writes.push((key.clone(), Some(encode(notice))));
        }
        superseded.extend(register.extract_if(.., |other| is_behind(other)).map(|other| other.key));
    }
    plan.writes.extend(superseded.into_iter().map(|key| (key.to_owned(), None)));
    plan.restore =
        others.into_values().flatten().filter_map(|other| Some(other.valid?.1)).collect();
    plan
}

/// Returns whether merging `other` into `one` changes nothing.
fn covers(
    (order, one): &(u64, Notice),
    (other_order, other): &(u64, Notice),
    verify: Verifiers<'_>,
) -> bool {
    match verify.current.merge(one, other) {
        Some(merged) => merged == *one,
        None => (order, one.digest()) >= (other_order, other.digest()),
    }
}
