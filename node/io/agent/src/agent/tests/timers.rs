//! The leader fires the timers of every channel.

use std::collections::BTreeSet;
use std::sync::Arc;

use cairn_bundle::key::SecretKey;
use cairn_bundle::limits::DIALECT;
use cairn_control::records::kill::Kill;
use cairn_gossip::rollout::FULL_SHARE;
use cairn_gossip::{Directive, Gates, Rollout, Step};
use cairn_ruleset::lang::Source;
use cairn_trust::identity::sign_directive;
use cairn_types::clock::wall_ms;
use serde::Deserialize;

use super::fleet::{Bundle, CHANNEL, Fleet, TIMEOUT, config, consumer, next};
use crate::agent::{AgentHandle, Consumer};
use crate::controller;

const RULES: &str = r#"
ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
timer "beat" {
  every  = "1s"
  missed = "fire"
}
rule "tick" {
  on = timer.beat
  broadcast "tick" {}
}
"#;

#[derive(Debug, Deserialize)]
struct Tick {
    instant_ms: u64,
    version: String,
}

fn bundle(fleet: &Fleet, version: &str, dialect: u32) -> Bundle {
    let source = Source { name: "hunt.rules.hcl".to_owned(), text: RULES.to_owned() };
    let mut program = cairn_ruleset::lang::check(&[source]).program.expect("valid rules");
    program.dialect = dialect;
    Bundle::from_program(&fleet.keys, &program, version, 1)
}

/// Rolls out `to`: on the whole channel, or as the first step of a staged rollout with baseline `from`.
async fn release(fleet: &Fleet, agent: &AgentHandle, to: &Bundle, from: Option<&Bundle>) {
    to.publish(agent).await;
    let record = agent.channel_record(CHANNEL).await.unwrap();
    let (signed, expected) = fleet.directive(record.as_ref(), to, false);
    let mut directive = Directive::decode(&signed.body).unwrap();
    directive.time_ms = wall_ms();
    directive.rollout = from.map(|from| Rollout {
        baseline: from.head.bundle.clone(),
        steps: vec![Step::BasisPoints(1), Step::BasisPoints(FULL_SHARE)],
        step: 0,
        salt: 0,
        bake_ms: 0,
        gates: Gates { failing_max: 0, error_rate_max: 0, p99_us_max: None },
        paused: true,
        limits: cairn_gossip::Limits::default(),
        widened: 0,
    });
    let signed = sign_directive(&directive, &fleet.keys.operator).unwrap();
    agent.propose(signed, expected).await.unwrap();
}

/// Returns the first tick after `after_ms`, asserting that no tick is delivered twice.
async fn tick_after(session: &mut Consumer, seen: &mut BTreeSet<u64>, after_ms: u64) -> Tick {
    loop {
        let event = next(session).await.event;
        let tick: Tick = serde_json::from_slice(&event.payload).unwrap();
        assert!(seen.insert(tick.instant_ms), "{tick:?} was delivered twice");
        if tick.instant_ms > after_ms {
            return tick;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_does_not_fire_the_instants_of_a_lifted_kill() {
    let fleet = Fleet::start(1).await;
    let agent = fleet.agents[0].clone();
    let mut session = consumer(&agent, "game").await;
    release(&fleet, &agent, &bundle(&fleet, "1.0.0", 1), None).await;
    let switch = async |counter, off| {
        let (channel, rule) = (CHANNEL.to_owned(), "tick".to_owned());
        let kill = Kill { channel, rule, counter, off, time_ms: wall_ms(), ..Kill::default() };
        let signed = cairn_trust::kill::sign(&kill, &fleet.keys.operator).unwrap();
        agent.kill(signed).await.unwrap().time_ms
    };
    switch(1, true).await;
    // The length of the kill is the test's input: it covers an instant.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    let lifted_ms = switch(2, false).await;

    let leader_task = controller::spawn(agent.clone());
    let first = tick_after(&mut session, &mut BTreeSet::new(), 0).await;
    assert!(first.instant_ms >= lifted_ms, "{first:?} precedes the unkill at {lifted_ms}");
    drop(leader_task);
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_fires_timers_of_channels_it_does_not_serve() {
    let mut fleet = Fleet::start(1).await;
    let dir = fleet.dir.path().join("leader");
    let mut other = config(&fleet.keys, &dir, fleet.coordinator.clone(), &[&fleet.agents[0]]);
    other.channels = vec!["hunt/elsewhere".to_owned()];
    other.controller = SecretKey::from_file(&fleet.keys.controller.to_file()).ok().map(Arc::new);
    let leader = crate::agent::start(other).await.unwrap();
    let leader_task = controller::spawn(leader.clone());
    let elected = async {
        while leader.status().await.unwrap().coordinator.leader.is_none() {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, elected).await.unwrap();
    let agent = fleet.agents[0].clone();
    let follower_task = controller::spawn(agent.clone());

    let (mut session, mut seen) = (consumer(&agent, "game").await, BTreeSet::new());
    let (one, two) = (bundle(&fleet, "1.0.0", 1), bundle(&fleet, "2.0.0", 1));
    let started_ms = wall_ms();
    release(&fleet, &agent, &one, None).await;
    let first = tick_after(&mut session, &mut seen, 0).await;
    assert_eq!(first.version, "1.0.0");
    assert!(leader.live(CHANNEL).is_none());

    // During a staged rollout, timers use the baseline, which most nodes serve.
    release(&fleet, &agent, &two, Some(&one)).await;
    assert_eq!(tick_after(&mut session, &mut seen, wall_ms() + 1_000).await.version, "1.0.0");
    release(&fleet, &agent, &two, None).await;
    let changed =
        async { while tick_after(&mut session, &mut seen, 0).await.version != "2.0.0" {} };
    tokio::time::timeout(TIMEOUT, changed).await.unwrap();
    // A version that every node rejects has no effect.
    release(&fleet, &agent, &bundle(&fleet, "3.0.0", DIALECT + 1), None).await;
    assert_eq!(tick_after(&mut session, &mut seen, wall_ms() + 1_000).await.version, "2.0.0");

    // The next leader resumes from its predecessor's checkpoint.
    let handled_ms = agent.timer_channels().await.unwrap().channels[0].handled_ms.unwrap();
    assert!(u64::try_from(handled_ms).unwrap() >= started_ms);
    drop(leader_task);
    leader.shutdown().await;
    let last = *seen.last().unwrap();
    assert_eq!(tick_after(&mut session, &mut seen, last).await.version, "2.0.0");
    assert!(seen.iter().zip(seen.iter().skip(1)).all(|(one, next)| next - one == 1_000));
    drop(follower_task);
    fleet.agents.clear();
    agent.shutdown().await;
}
