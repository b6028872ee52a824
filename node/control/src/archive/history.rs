//! The history of channels in the archive: one entry per directive, for the last [`HISTORY_MAX`] directives.
//!
//! History is only displayed, so directives of revoked keys are restored too.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use cairn_gossip::directive::{DIRECTIVE_BYTES_MAX, HISTORY_MAX};
use cairn_gossip::{Directive, SignedDirective, Verify};

use super::{Entry, Plan, check_key, decode, encode, skipped};

/// Returns the common prefix of a channel's keys.
pub fn prefix(channel: &str) -> String {
    format!("history/{channel}/")
}

fn key(signed: &SignedDirective) -> String {
    let (channel, generation) = Directive::peek(&signed.body).unwrap_or_default();
    format!("{}{generation:020}-{}", prefix(channel), signed.digest())
}

/// Returns the stored keys that are not in `own`, whose values [`plan`] needs.
pub fn unknown_keys(own: &[SignedDirective], keys: &[String]) -> Vec<String> {
    let own: BTreeSet<String> = own.iter().map(key).collect();
    keys.iter().filter(|key| !own.contains(*key)).cloned().collect()
}

/// Compares a channel's history on this node, newest first, with its stored `keys` and the `unknown` entries.
/// Among restored directives of one generation, the one that won comes first.
pub fn plan(
    own: &[SignedDirective],
    keys: &[String],
    unknown: &[Entry],
    historic: &dyn Verify,
) -> Plan<SignedDirective> {
    let keys: BTreeSet<&String> = keys.iter().collect();
    let generation = |signed: &SignedDirective| Directive::peek(&signed.body).unwrap_or_default().1;
    let absent = own.iter().take(HISTORY_MAX as usize).map(|signed| (key(signed), signed));
    let absent =
        absent.filter(|(key, signed)| !keys.contains(key) && historic.directive(signed).is_ok());
    let mut writes: Vec<_> = absent.map(|(key, signed)| (key, Some(encode(signed)))).collect();

    let oldest_kept = own.get(HISTORY_MAX as usize - 1).map_or(0, generation);
    let (mut restore, mut rejected) = (Vec::new(), Vec::new());
    for (stored_key, value) in unknown {
        let verified =
            decode(value, DIRECTIVE_BYTES_MAX + 128).and_then(|signed: SignedDirective| {
                check_key(stored_key, &key(&signed))?;
                Ok((historic.directive(&signed).map_err(|fault| fault.to_string())?, signed))
            });
        match verified {
            Ok((directive, _)) if directive.generation < oldest_kept => {
                writes.push((stored_key.clone(), None))
            }
            Ok((directive, signed)) => restore.push((directive.break_glass, signed)),
            Err(reason) => rejected.push(skipped(stored_key, reason)),
        }
    }
    restore.sort_by_cached_key(|(break_glass, signed)| Reverse((*break_glass, signed.digest())));
    Plan {
        restore: restore.into_iter().map(|(_, signed)| signed).collect(),
        writes,
        skipped: rejected,
    }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::{
        Batch, BundleHead, Fault, Limits, Notice, NoticeInfo, Signature, SignedBatch,
    };

    use super::*;

    struct Decoder;

    impl Verify for Decoder {
        fn directive(&self, signed: &SignedDirective) -> Result<Directive, Fault> {
            Directive::decode(&signed.body)
        }

        fn head(&self, _: &BundleHead) -> Result<(), Fault> {
            unreachable!()
        }

        fn batch(&self, _: &SignedBatch) -> Result<Batch, Fault> {
            unreachable!()
        }

        fn notice(&self, _: &Notice) -> Result<NoticeInfo, Fault> {
            unreachable!()
        }
    }

    #[test]
    fn the_history_is_cut_by_count_whatever_its_generations() {
        let directive = crate::admission::tests::staged(Limits::default());
        let signed = |generation| {
            let body = Directive { generation, ..directive.clone() }.encode().unwrap();
            SignedDirective { body, key: [0; 32], signature: Signature::default() }
        };
        for count in [3, HISTORY_MAX + 5] {
            let own: Vec<_> = (2..count + 2).rev().map(|index| signed(index << 20)).collect();
            assert_eq!(plan(&own, &[], &[], &Decoder).writes.len() as u64, count.min(HISTORY_MAX));
        }
    }
}
