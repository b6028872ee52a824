//! The history of channels in the archive: one entry per directive, for the last [`HISTORY_MAX`] directives.
//!
//! History is only displayed, so directives of revoked keys are restored too.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use cairn_gossip::directive::{CHAIN_MAX, DIRECTIVE_BYTES_MAX, HISTORY_MAX};
use cairn_gossip::{Directive, SignedDirective, Verify};

use super::{Entry, Plan, check_key, decode, encode, skipped};

/// Number of passes after which the whole history is compared again, which deletes the expired entries.
const PARTIAL_PASSES_MAX: u32 = 64;

/// Returns the common prefix of a channel's keys.
pub fn prefix(channel: &str) -> String {
    format!("history/{channel}/")
}

fn key(signed: &SignedDirective) -> String {
    let (channel, generation) = Directive::peek(&signed.body).unwrap_or_default();
    format!("{}-{}", first_key(channel, generation), signed.digest())
}

/// Returns the lower bound of a generation's keys.
pub fn first_key(channel: &str, generation: u64) -> String {
    format!("{}{generation:020}", prefix(channel))
}

/// How far a channel's history is reconciled, so that a release costs the same however long the history is.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    /// The first generation that the next pass compares; 0 for the whole history.
    pub from: u64,
    partial_passes: u32,
}

impl Progress {
    /// Records a pass that has compared `own`, newest first. The next one repeats the channel record's chain, in
    /// which a concurrent change may still replace directives.
    #[must_use]
    pub fn after(self, own: &[SignedDirective]) -> Progress {
        let partial_passes = if self.from == 0 { 0 } else { self.partial_passes + 1 };
        let oldest = own.iter().take(CHAIN_MAX).next_back();
        let from = oldest.and_then(|signed| Directive::peek(&signed.body)).map_or(0, |head| head.1);
        Progress {
            from: if partial_passes < PARTIAL_PASSES_MAX { from } else { 0 },
            partial_passes,
        }
    }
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
    fn most_passes_compare_only_the_newest_directives() {
        let directive = crate::admission::tests::staged(Limits::default());
        let (mut history, mut progress, mut compared) =
            (Vec::new(), Progress::default(), Vec::new());
        for generation in 1..=200 {
            let body = Directive { generation, ..directive.clone() }.encode().unwrap();
            history
                .insert(0, SignedDirective { body, key: [0; 32], signature: Signature::default() });
            let own = &history[..=(generation - progress.from.max(1)) as usize];
            compared.push(own.len());
            progress = progress.after(own);
        }
        compared.retain(|count| *count > CHAIN_MAX + 1);
        assert_eq!(compared, [66, 131, 196]);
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
