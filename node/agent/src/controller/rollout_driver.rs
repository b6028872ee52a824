//! Whoever leads moves the releases in steps, confirms what bridges released, and writes broken glass again that
//! others had not heard of: it asks the pure parts, signs and proposes.

use std::time::Duration;

use cairn_gossip::rollout::Move;
use cairn_gossip::{Directive, SignedDirective};
use cairn_trust::identity::sign_directive;
use cairn_types::clock::wall_ms;
use tokio::time::{Instant, MissedTickBehavior};

use super::rollout::{Decision, Rollouts};
use crate::agent::{AgentHandle, Overlooked, ProposeError, Release, Releases, Stopped};

/// How often the nodes' words are looked at.
const LOOK_PERIOD: Duration = Duration::from_millis(200);
/// Pause after a move that did not work.
const PAUSE: Duration = Duration::from_secs(2);
/// How long broken glass is left to the leader, which may have been elsewhere and know nothing of it. Each
/// node takes another time between these: what they write is the same, and once is enough.
const LEFT_TO_LEADER_MS: std::ops::Range<u64> = 2_000..10_000;

/// Moves releases whenever this node leads, until the agent is gone.
pub(super) async fn run(agent: AgentHandle) {
    let mut looks = tokio::time::interval(LOOK_PERIOD);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut rollouts, started) = (Rollouts::default(), Instant::now());
    let (mut paused_until, mut said) = (started, String::new());
    let mut ours_from = None;
    loop {
        looks.tick().await;
        let Ok(releases) = agent.releases().await else { return };
        let Releases { leads, under_way, overlooked, unconfirmed } = releases;
        let is_led =
            |name: &str| leads && under_way.iter().any(|one| one.directive.channel == name);
        rollouts.retain(is_led);
        let now = Instant::now();
        let is_ours = if overlooked.is_empty() {
            ours_from = None;
            false
        } else {
            let wait = || Duration::from_millis(rand::random_range(LEFT_TO_LEADER_MS));
            leads || now >= *ours_from.get_or_insert_with(|| now + wait())
        };
        if now < paused_until {
            continue;
        }
        let again = overlooked.iter().filter(|_| is_ours).filter_map(again);
        let now_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let led = under_way.iter().filter(|_| leads);
        let moves = led.filter_map(|release| {
            match rollouts.decide(&release.directive, &release.nodes, now_ms) {
                Decision::Go(way, reason) => moved(release, way, reason),
                Decision::Wait(_) => None,
            }
        });
        let confirmed = unconfirmed.iter().filter(|_| leads).filter_map(confirmed);
        for (next, after) in again.chain(moves).chain(confirmed).collect::<Vec<_>>() {
            match put(&agent, &next, after).await {
                Ok(()) => said.clear(),
                Err(Failed::Stopped) => return,
                // Somebody else moved the channel: the next look sees what stands now.
                Err(Failed::Overtaken) => {}
                Err(Failed::Otherwise(error)) => {
                    let (channel, version) = (&next.channel, &next.target.version);
                    if said != error {
                        tracing::warn!(
                            channel,
                            version,
                            error,
                            "a release cannot be moved; trying on"
                        );
                        said = error;
                    }
                    paused_until = Instant::now() + PAUSE;
                }
            }
        }
    }
}

/// What is to be put on record, and the generation that it follows.
type Next = (Directive, u64);

fn moved(release: &Release, way: Move, reason: String) -> Option<Next> {
    let Release { signed, directive, .. } = release;
    Some((directive.moved(signed, way, reason, wall_ms())?, directive.generation))
}

fn confirmed(signed: &SignedDirective) -> Option<Next> {
    let directive = Directive::decode(&signed.body).ok()?;
    Some((directive.confirmed(signed, wall_ms())?, directive.generation))
}

fn again(Overlooked { glass, record }: &Overlooked) -> Option<Next> {
    let present = Directive::decode(&record.newest()?.body).ok()?;
    Some((record.with(glass)?, present.generation))
}

enum Failed {
    Stopped,
    Overtaken,
    Otherwise(String),
}

impl From<Stopped> for Failed {
    fn from(_: Stopped) -> Failed {
        Failed::Stopped
    }
}

async fn put(agent: &AgentHandle, next: &Directive, after: u64) -> Result<(), Failed> {
    let key = agent.shared.controller.as_ref().ok_or_else(|| {
        Failed::Otherwise("this agent has no controller.key in its trust directory".to_owned())
    })?;
    let signed = sign_directive(next, key).map_err(|fault| Failed::Otherwise(fault.to_string()))?;
    match agent.propose(signed, after).await {
        Ok(generation) => {
            let Directive { channel, target, reason, freeze, .. } = next;
            let version = &target.version;
            tracing::info!(channel, generation, version, freeze, reason, "a release moved");
            Ok(())
        }
        Err(ProposeError::Stopped(stopped)) => Err(stopped.into()),
        Err(ProposeError::Conflict { .. }) => Err(Failed::Overtaken),
        Err(error) => Err(Failed::Otherwise(error.to_string())),
    }
}
