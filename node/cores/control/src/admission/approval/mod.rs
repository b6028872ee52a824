//! The two-person rule: on some channels, the holder of a version's publishing key may not release it.
//!
//! This is part of admission and not of a record's validity, so a new rule invalidates nothing that is live or
//! archived. A change is classified by its effect, because its signer chooses its writer and flags.

pub mod enforcement;

use std::collections::BTreeSet;

use cairn_bundle::key::KeyId;
use cairn_bundle::trust::Keyring;
use cairn_gossip::{BundleRef, ChannelRecord, Directive, Rollout};
use cairn_types::channels::Channel;

use crate::command::{line, needs_override};

/// Identifies this rule in a refusal, whose code the API shares with others.
pub const REQUIRED: &str = "requires a second person";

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
        self.check_releaser(directive, bridges).map_err(|reason| {
            let state = Channel::of(&directive.channel, base);
            reason + &state.map(|state| alternatives(&state, base)).unwrap_or_default()
        })
    }

    fn check_releaser(&self, directive: &Directive, bridges: &[KeyId]) -> Result<(), String> {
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
    let target = &directive.target;
    let current = directives(base).next().filter(|_| state.digest == Some(target.digest));
    let continues_rollback = current.as_ref().is_some_and(drops_baseline);
    if drops_baseline(directive) && !is_earlier(target) && !continues_rollback {
        return Err(format!(
            "the change is a staged rollback, but {} is not an earlier version",
            target.version
        ));
    }
    let Some(current) = current else {
        // Steps towards a version outside the line would be recorded as a release, which the publisher cannot promote.
        let is_exempt =
            rollback_targets(&state, base).iter().any(|one| one.digest == target.digest);
        return Ok(!is_exempt || (directive.rollout.is_some() && !is_earlier(target)));
    };
    let running = current.rollout.filter(|_| !continues_rollback && !directive.deleted);
    let Some(running) = running else { return Ok(false) };
    // The second person approved these steps and gates. The publisher may only pause them.
    let paused = Rollout { paused: true, ..running.clone() };
    Ok(![Some(running), Some(paused)].contains(&directive.rollout))
}

/// Returns whether a rollout's baseline has left the line. That is the effect of a staged rollback, whatever kind
/// its writer claims. Every later step keeps the line, however long the rollout is.
fn drops_baseline(directive: &Directive) -> bool {
    let Some(rollout) = &directive.rollout else { return false };
    directive.line().iter().all(|one| one.digest != rollout.baseline.digest)
}

fn directives(record: Option<&ChannelRecord>) -> impl Iterator<Item = Directive> {
    record.into_iter().flat_map(|record| &record.chain).flat_map(|one| Directive::decode(&one.body))
}

/// Returns the versions to which any holder may return. Each was once live on the whole channel.
fn rollback_targets(state: &Channel, base: Option<&ChannelRecord>) -> Vec<BundleRef> {
    let mut targets: Vec<_> = state.rollout.iter().map(|rollout| rollout.from.clone()).collect();
    // The target of an interrupted staged rollback has left the line, but still precedes that rollback's baseline.
    let is_in_line = |digest| state.digest == Some(digest) || line::is_earlier(state, &digest);
    let mut seen = BTreeSet::from_iter(state.digest);
    let latest = directives(base).filter(|one| seen.insert(one.target.digest));
    for one in latest.filter(|one| drops_baseline(one) && !state.frozen) {
        if one.rollout.is_some_and(|rollout| is_in_line(rollout.baseline.digest)) {
            targets.push(one.target);
        }
    }
    for version in &state.line {
        let is_quarantined = state.quarantined.iter().any(|one| one.digest == version.digest);
        if !is_quarantined && !targets.contains(version) {
            targets.push(version.clone());
        }
    }
    targets
}

/// Returns the end of a refusal: what the operator can still do alone.
fn alternatives(state: &Channel, base: Option<&ChannelRecord>) -> String {
    if state.digest.is_none() {
        return String::new();
    }
    let targets = rollback_targets(state, base).into_iter().take(3);
    let command = |one: BundleRef| {
        let flag = if needs_override(state, &one).is_some() { " --override" } else { "" };
        format!("rollback --to {}{flag}", one.version)
    };
    let mut commands: Vec<_> = targets.map(command).collect();
    commands.extend(state.rollout.as_ref().map(|_| "rollout pause".to_owned()));
    commands.push("kill RULE".to_owned());
    format!("; no approval is needed for `cairn {}`", commands.join("`, `cairn "))
}

#[cfg(test)]
mod tests {
    use cairn_bundle::key::SecretKey;
    use cairn_bundle::trust::{Draft, KeyList};
    use cairn_gossip::Quarantined;
    use cairn_gossip::rollout::RolloutAction;

    use super::*;
    use crate::command::fixture::{CALLER, History, version};
    use crate::command::{
        Author, BRIDGE, Change, ROLLBACK, ROLLOUT, RollbackRequest, abort, delete, freeze, pause,
        promote, rollback, rollback_target,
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
    fn a_long_staged_rollback_stays_promotable_and_can_be_repeated_after_an_abort() {
        let mut history = History::released(3);
        history.stage(2, ROLLBACK);
        for paused in [true, false].repeat(3) {
            history.apply(&pause(&history.current(), paused).unwrap()).unwrap();
        }
        history.leader_step(RolloutAction::Advance);
        assert!(!releases(&history, &promote(&history.current(), true).unwrap()));
        history.set(3, ROLLBACK);
        for is_provable in [true, true, true, false] {
            assert_eq!(releases(&history, &Change::to(version(2), ROLLBACK)), !is_provable);
            let text = alternatives(&history.current(), history.record.as_ref());
            assert!(text.contains("--to 1") && text.contains("--to 2") == is_provable, "{text}");
            history.set(3, ROLLOUT);
        }
    }

    const EVERYWHERE: u8 = u8::MAX;

    /// What is known about one version, independently of the record.
    #[derive(Clone, Copy, Default)]
    struct Model {
        /// The furthest step, from 1, that the second holder has approved.
        approved: u8,
        /// Whether a rollback replaced it while it was live everywhere, and it has not returned since.
        is_rolled_back: bool,
    }

    /// Tries every command as the publisher, and as the second holder if she is refused.
    fn explore(history: &History, model: [Model; 4], path: &str, depth: u8) {
        let state = Channel { needs_approval: true, ..history.current() };
        let number = |version: &BundleRef| usize::from(version.digest.0[0]);
        let (live, stable) = (number(&state.versions[0]), number(&state.stable_versions()[0]));
        let back = |target| rollback(&state, target, None, false).unwrap();
        let plain = RollbackRequest::default();
        let mut commands = vec![
            ("rollback", rollback_target(&state, &CALLER, &plain).ok().and_then(back)),
            ("rollback", crate::command::previous(&state).ok().and_then(back)),
            ("abort", abort(&state, &CALLER).ok().and_then(back)),
            ("pause", pause(&state, true).ok()),
            ("resume", pause(&state, false).ok()),
            ("promote", promote(&state, false).ok()),
            ("promote --all", promote(&state, true).ok()),
        ];
        commands.dedup();
        let steps = history.steps();
        for target in (1..=3).map(version).filter(|one| number(one) != live) {
            for writer in [ROLLOUT, ROLLBACK] {
                let change = Change::to(target.clone(), writer);
                let staged = Change { rollout: Some(steps.clone()), ..change.clone() };
                commands.push((writer, Some(change)));
                commands.push((writer, (number(&target) != stable).then_some(staged)));
            }
        }
        let author =
            Author { actor: CALLER.actor.into(), reason: CALLER.reason.into(), time_ms: 0 };
        for (name, change) in commands {
            let Some(change) = change else { continue };
            let directive = change.directive(&state, &author, None).unwrap();
            let (target, mut model) = (number(&change.target), model);
            let reach = change.rollout.map_or(EVERYWHERE, |rollout| rollout.step + 1);
            let path = format!("{path}; {name} to {target}, step {reach}");
            if is_release(&directive, history.record.as_ref()).expect(&path) {
                assert!(!["rollback", "abort", "pause"].contains(&name), "refused{path}");
                model[target].approved = model[target].approved.max(reach);
            } else {
                assert!(reach <= model[target].approved, "not approved{path}");
                assert!(target == stable || !model[target].is_rolled_back, "rolled back{path}");
            }
            model[live].is_rolled_back |= change.writer == ROLLBACK && live == stable;
            model[target].is_rolled_back = false;
            if depth > 1 {
                let mut next = History { record: history.record.clone() };
                next.push(&directive);
                explore(&next, model, &path, depth - 1);
            }
        }
    }

    #[test]
    fn in_any_four_commands_the_publisher_can_retreat_but_not_exceed_an_approval() {
        let (new, released) =
            (Model::default(), Model { approved: EVERYWHERE, is_rolled_back: false });
        explore(&History::released(2), [new, released, released, new], "", 4);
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
        assert_eq!(check(|one| one.quarantined.push(Quarantined::new(&version(2), ""))), None);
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
