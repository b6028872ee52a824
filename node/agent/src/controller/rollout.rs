//! When a release in steps goes on, waits, or goes back. Pure.

use std::collections::BTreeMap;

use cairn_gossip::Directive;
use cairn_gossip::rollout::Move;

use crate::agent::{Stage, Tried};

/// Most nodes that a text names; the others are counted.
const NAMED_MAX: usize = 5;

/// What is to be done with a release now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// Nothing yet; for people, what it waits for.
    Wait(String),
    /// A move, and why.
    Go(Move, String),
}

/// Since when the steps in force hold. Everything else stands in directives and in what nodes say, so
/// a successor begins the pause of one step anew and loses nothing else.
#[derive(Debug, Default)]
pub struct Rollouts {
    /// Channel → generation, and since when all its nodes are active, by a clock that never jumps.
    holds: BTreeMap<String, (u64, u64)>,
}

impl Rollouts {
    /// Looks at one release at `now_ms`.
    pub fn decide(&mut self, directive: &Directive, nodes: &[Tried], now_ms: u64) -> Decision {
        match judge(directive, nodes) {
            Judged::Holds(reason) => {
                let bake_ms = directive.rollout.as_ref().map_or(0, |rollout| rollout.bake_ms);
                let held = self.holds.get(&directive.channel);
                let held = held.filter(|(generation, _)| *generation == directive.generation);
                let since = held.map_or(now_ms, |(_, since)| *since);
                self.holds.insert(directive.channel.clone(), (directive.generation, since));
                if now_ms.saturating_sub(since) < u64::from(bake_ms) {
                    return Decision::Wait(reason);
                }
                Decision::Go(Move::On, reason)
            }
            Judged::Waits(reason) => Decision::Wait(reason),
            Judged::Fails(reason) => Decision::Go(Move::Back, reason),
        }
    }

    /// Keeps what is known of these channels alone.
    pub fn retain(&mut self, under_way: impl Fn(&str) -> bool) {
        self.holds.retain(|channel, _| under_way(channel));
    }
}

/// What the nodes say of the step in force.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Judged {
    /// Every node of the step is active: once it has held for long enough, the next one comes.
    Holds(String),
    /// Something is missing, or somebody said to wait.
    Waits(String),
    /// More nodes fail than may.
    Fails(String),
}

/// Judges the step in force by what nodes say. Whoever asks gets the same answer.
pub fn judge(directive: &Directive, nodes: &[Tried]) -> Judged {
    let Some(rollout) = &directive.rollout else {
        return Judged::Waits("no release in steps is under way".to_owned());
    };
    if directive.freeze {
        return Judged::Waits("the channel is frozen".to_owned());
    }
    let failing = |node: &Tried| match &node.stage {
        Stage::Failed(reason) => Some(format!("{}: {reason}", node.name)),
        _ => None,
    };
    let failing: Vec<String> = nodes.iter().filter_map(failing).collect();
    let at = |stage: &Stage| -> Vec<&str> {
        nodes.iter().filter(|node| node.stage == *stage).map(|node| node.name.as_str()).collect()
    };
    let (active, coming, silent) = (at(&Stage::Active), at(&Stage::Coming), at(&Stage::Silent));
    let included = active.len() + coming.len() + failing.len();
    if failing.len() > usize::from(rollout.gates.failing_max) {
        let first = failing.first().map_or("", String::as_str);
        let reason = format!("{} of {included} nodes fail, {first}", failing.len());
        return Judged::Fails(reason);
    }
    if rollout.paused {
        return Judged::Waits("it is paused".to_owned());
    }
    if !silent.is_empty() {
        return Judged::Waits(format!("not heard from yet: {}", named(&silent)));
    }
    if !coming.is_empty() {
        return Judged::Waits(format!("not active yet: {}", named(&coming)));
    }
    // A step that nobody takes says nothing about the version.
    if active.is_empty() {
        return Judged::Waits("no live node takes part in this step".to_owned());
    }
    let failed = match failing.len() {
        0 => String::new(),
        count => format!(", {count} fail and may"),
    };
    Judged::Holds(format!("{} of {included} nodes are active{failed}", active.len()))
}

fn named(nodes: &[&str]) -> String {
    let shown = nodes.iter().take(NAMED_MAX).copied().collect::<Vec<_>>().join(", ");
    match nodes.len().saturating_sub(NAMED_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::rollout::WHOLE;
    use cairn_gossip::{BundleRef, Gates, Rollout, Step};
    use cairn_merkle::Digest;

    use super::*;

    fn version(n: u8) -> BundleRef {
        BundleRef { digest: Digest([n; 32]), version: format!("{n}.0.0"), envelope_bytes: 1 }
    }

    fn directive(generation: u64, failing_max: u16) -> Directive {
        let gates = Gates { failing_max, refused_max: 0, p99_us_max: None };
        let steps = vec![Step::Part(100), Step::Part(WHOLE)];
        let (from, bake_ms) = (version(1), 1_000);
        Directive {
            format: cairn_gossip::directive::DIRECTIVE_FORMAT,
            channel: "hunt/prod".to_owned(),
            generation,
            target: version(2),
            rollout: Some(Rollout { from, steps, step: 0, salt: 0, bake_ms, gates, paused: false }),
            freeze: false,
            previous: None,
            break_glass: false,
            actor: String::new(),
            writer: String::new(),
            reason: String::new(),
            time_ms: 0,
            before: Vec::new(),
            quarantined: Vec::new(),
            plan: None,
            mandate: None,
        }
    }

    fn nodes(stages: &[Stage]) -> Vec<Tried> {
        let named = |(index, stage): (usize, &Stage)| Tried {
            name: format!("node-{index}"),
            stage: stage.clone(),
        };
        stages.iter().enumerate().map(named).collect()
    }

    fn failed() -> Stage {
        Stage::Failed("9 of 9 evaluations are refused (gate.refused)".to_owned())
    }

    #[test]
    fn a_step_must_hold_for_its_whole_time() {
        let (mut rollouts, plan) = (Rollouts::default(), directive(3, 0));
        let mut decide = |plan: &Directive, stages: &[Stage], now_ms| match rollouts.decide(
            plan,
            &nodes(stages),
            now_ms,
        ) {
            Decision::Wait(_) => None,
            Decision::Go(way, _) => Some(way),
        };
        assert_eq!(decide(&plan, &[Stage::Outside, Stage::Coming], 0), None);
        assert_eq!(decide(&plan, &[Stage::Outside, Stage::Active], 500), None);
        assert_eq!(decide(&plan, &[Stage::Outside, Stage::Active], 1_499), None);
        // A node that starts again at the end is waited for, and not everything anew.
        assert_eq!(decide(&plan, &[Stage::Silent, Stage::Active], 1_500), None);
        assert_eq!(decide(&plan, &[Stage::Outside, Stage::Active], 1_501), Some(Move::On));
        let next = directive(4, 0);
        assert_eq!(decide(&next, &[Stage::Active, Stage::Active], 1_600), None, "it counts anew");
        assert_eq!(decide(&next, &[Stage::Active, failed()], 1_601), Some(Move::Back));
    }

    #[test]
    fn a_silent_step_never_passes() {
        let (mut rollouts, mut plan) = (Rollouts::default(), directive(3, 0));
        if let Some(rollout) = &mut plan.rollout {
            rollout.bake_ms = 0;
        }
        for stages in [&[][..], &[Stage::Outside], &[Stage::Active, Stage::Silent]] {
            let decision = rollouts.decide(&plan, &nodes(stages), 1_000_000);
            assert!(matches!(decision, Decision::Wait(_)), "{stages:?}: {decision:?}");
        }
    }

    #[test]
    fn failing_nodes_count_up_to_what_is_allowed_and_a_pause_stops_no_way_back() {
        let mut plan = directive(3, 1);
        assert!(matches!(judge(&plan, &nodes(&[failed(), Stage::Active])), Judged::Holds(_)));
        let two = nodes(&[failed(), failed(), Stage::Active]);
        let Judged::Fails(reason) = judge(&plan, &two) else { panic!("two fail, one may") };
        assert!(reason.starts_with("2 of 3 nodes fail, node-0: 9 of 9"), "{reason}");
        if let Some(rollout) = &mut plan.rollout {
            rollout.paused = true;
        }
        assert!(matches!(judge(&plan, &two), Judged::Fails(_)));
        assert!(matches!(judge(&plan, &nodes(&[Stage::Active])), Judged::Waits(_)));
        plan.freeze = true;
        assert!(matches!(judge(&plan, &two), Judged::Waits(_)));
    }
}
