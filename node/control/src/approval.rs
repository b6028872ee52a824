//! The two-person rule: on some channels, the holder of a version's publishing key may not release it.
//!
//! This is part of admission and not of a record's validity, so a new rule invalidates nothing that is live or
//! archived. A change is classified by its effect, because its signer chooses its writer and flags.

use cairn_bundle::key::KeyId;
use cairn_bundle::trust::Keyring;
use cairn_gossip::{BundleRef, ChannelRecord, Directive, Rollout};
use cairn_types::channels::Channel;

use crate::command::line;

/// The keys behind a proposal.
#[derive(Clone, Debug)]
pub struct Signers {
    pub keyring: Keyring,
    /// The key that signed the directive.
    pub releaser: KeyId,
    /// The keys that are known to have signed the target version. Empty if its publisher is unknown.
    pub publishers: Vec<KeyId>,
}

impl Signers {
    /// Checks a verified directive that follows `base`. Returns the reason if its channel's rule forbids it.
    pub(crate) fn check(
        &self,
        directive: &Directive,
        base: Option<&ChannelRecord>,
    ) -> Result<(), String> {
        // The leader only executes a plan, which was checked when it was proposed.
        let rule = self.keyring.approvals().rule(&directive.channel);
        let Some(bridges) = rule.filter(|_| directive.plan.is_none()) else { return Ok(()) };
        if !is_release(directive, base)? {
            return Ok(());
        }
        if directive.delegation.is_some() {
            // A bridge releases whatever it is asked to, so its holder has approved nothing.
            return match bridges.contains(&self.releaser) {
                true => Ok(()),
                false => Err(format!("the bridge `{}` is not exempt", self.name(self.releaser))),
            };
        }
        let (releaser, version) = (self.holder(self.releaser)?, &directive.target.version);
        if self.publishers.is_empty() {
            return Err(format!("this node does not know who published {version}"));
        }
        for key in &self.publishers {
            if self.holder(*key)?.to_lowercase() == releaser.to_lowercase() {
                return Err(format!("{releaser} published {version}, and cannot also release it"));
            }
        }
        Ok(())
    }

    fn holder(&self, key: KeyId) -> Result<&String, String> {
        let holder = self.keyring.approvals().holders.get(&key);
        holder.ok_or_else(|| format!("the key `{}` has no recorded holder", self.name(key)))
    }

    fn name(&self, key: KeyId) -> String {
        self.keyring.entry(key).map_or_else(|| key.to_string(), |entry| entry.name.clone())
    }
}

/// Returns whether a directive gives its target to more nodes, other than by a rollback. Fails if it invents a
/// past, to which a later rollback could return without approval.
fn is_release(directive: &Directive, base: Option<&ChannelRecord>) -> Result<bool, String> {
    let state = Channel::of(&directive.channel, base).map_err(|_| "its record is corrupt")?;
    let is_earlier = |version: &BundleRef| line::is_earlier(&state, &version.digest);
    let (stable, line) = (state.stable_versions(), directive.line());
    let was_live = |version: &BundleRef| {
        is_earlier(version) || stable.iter().any(|one| one.digest == version.digest)
    };
    let baseline = directive.rollout.as_ref().map(|rollout| &rollout.baseline);
    if let Some(version) =
        directive.prior.iter().chain(&line).chain(baseline).find(|one| !was_live(one))
    {
        return Err(format!(
            "the change lists {} as an earlier version, but it was not live",
            version.version
        ));
    }
    if state.digest != Some(directive.target.digest) {
        return Ok(!is_earlier(&directive.target));
    }
    let current =
        base.and_then(ChannelRecord::newest).and_then(|one| Directive::decode(&one.body).ok());
    let running = current.filter(|one| !is_staged_rollback(one)).and_then(|one| one.rollout);
    let Some(running) = running.filter(|_| !directive.deleted) else { return Ok(false) };
    // The second person approved these steps and gates. The publisher may only pause them.
    let paused = Rollout { paused: true, ..running.clone() };
    Ok(![Some(running), Some(paused)].contains(&directive.rollout) || is_staged_rollback(directive))
}

fn is_staged_rollback(directive: &Directive) -> bool {
    let baseline = directive.rollout.as_ref().map(|rollout| rollout.baseline.digest);
    directive.quarantined.iter().any(|one| Some(one.version.digest) == baseline)
}

#[cfg(test)]
mod tests {
    use cairn_bundle::key::SecretKey;
    use cairn_bundle::trust::{Draft, KeyList};
    use cairn_gossip::Quarantined;
    use cairn_gossip::rollout::RolloutAction;

    use super::*;
    use crate::command::fixture::{History, version};
    use crate::command::{
        Author, BRIDGE, Change, ROLLBACK, ROLLOUT, delete, freeze, pause, promote,
    };

    fn next(history: &History, change: &Change) -> Directive {
        let author = Author { actor: "test".into(), reason: "test".into(), time_ms: 1 };
        change.directive(&history.current(), &author, None).unwrap()
    }

    fn releases(history: &History, change: &Change) -> bool {
        is_release(&next(history, change), history.record.as_ref()).unwrap()
    }

    #[test]
    fn only_the_line_is_exempt_whatever_the_writer_claims() {
        let mut history = History::released(14);
        history.set(13, ROLLBACK);
        for writer in [ROLLOUT, ROLLBACK, BRIDGE] {
            for break_glass in [false, true] {
                let to = |number| Change { break_glass, ..Change::to(version(number), writer) };
                let found = [1, 12, 13, 14, 15].map(|number| releases(&history, &to(number)));
                assert_eq!(found, [false, false, false, true, true], "{writer}");
                assert!(releases(&History::default(), &to(1)));
            }
        }
        let deletion = delete(&history.current()).unwrap().unwrap();
        assert!(!releases(&history, &deletion));
        history.apply(&deletion).unwrap();
        assert!(releases(&history, &Change::to(version(13), ROLLBACK)));
    }

    #[test]
    fn widening_a_rollout_is_a_release_unless_it_rolls_back() {
        for (target, writer, expected) in [(3, ROLLOUT, true), (1, ROLLBACK, false)] {
            let mut history = History::released(2);
            history.stage(target, writer);
            let stop = pause(&history.current(), true).unwrap();
            assert!(!releases(&history, &stop));
            history.apply(&stop).unwrap();
            let state = history.current();
            for change in [pause(&state, false), promote(&state, false), promote(&state, true)] {
                assert_eq!(releases(&history, &change.unwrap()), expected);
            }
            assert!(!releases(&history, &freeze(&state, true).unwrap()));
            assert!(!releases(&history, &Change::to(version(2), ROLLBACK)));
        }
    }

    #[test]
    fn an_invented_past_is_refused() {
        let mut history = History::released(2);
        history.stage(3, ROLLOUT);
        history.leader_step(RolloutAction::Advance);
        let check = |edit: fn(&mut Directive)| {
            let mut directive = next(&history, &pause(&history.current(), true).unwrap());
            edit(&mut directive);
            is_release(&directive, history.record.as_ref()).ok()
        };
        assert_eq!(check(|_| {}), Some(false));
        assert_eq!(check(|one| one.prior.push(version(9))), None);
        assert_eq!(check(|one| one.lineage.line = Some(vec![version(9)])), None);
        assert_eq!(check(|one| one.rollout.as_mut().unwrap().baseline = version(9)), None);
        assert_eq!(
            check(|one| one.quarantined.push(Quarantined::new(&version(2), ""))),
            Some(true)
        );
    }

    #[test]
    fn every_signer_needs_a_known_and_different_holder() {
        let root = SecretKey::from_seed([1; 32]);
        let [alice, laptop, bob, nobody] = [1, 2, 3, 4].map(|byte| KeyId([byte; 16]));
        let mut draft = Draft::of(root.public(), KeyList::new(1, Vec::new()));
        draft.approvals.holders =
            [(alice, "alice".into()), (laptop, "Alice".into()), (bob, "bob".into())].into();
        draft.approvals.rules.insert("hunt/*".into(), vec![alice]);
        let keyring = Keyring::open(&root.public(), &draft.sign(&root).unwrap()).unwrap();
        let first = next(&History::default(), &Change::to(version(1), ROLLOUT));
        let elsewhere = Directive { channel: "hunter/prod".into(), ..first.clone() };
        for (releaser, publishers, is_allowed) in [
            (bob, vec![alice, laptop], true),
            (alice, vec![alice], false),
            (laptop, vec![alice], false),
            (alice, vec![bob, alice], false),
            (nobody, vec![alice], false),
            (bob, vec![nobody], false),
            (bob, vec![], false),
        ] {
            let signers = Signers { keyring: keyring.clone(), releaser, publishers };
            assert_eq!(
                signers.check(&first, None).is_ok(),
                is_allowed,
                "{releaser} {:?}",
                signers.publishers
            );
            assert_eq!(signers.check(&elsewhere, None), Ok(()));
        }
    }
}
