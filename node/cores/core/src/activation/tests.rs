//! Tests of a channel's activation steps, in sequence and interleaved.

use cairn_gossip::rollout::FULL_SHARE;
use cairn_gossip::{BundleRef, Gates, Rollout, Step as RolloutStep};

use super::*;

const CHANNEL: &str = "game/prod";
const OWN: NodeId = NodeId([1; 16]);

fn bundle(n: u8) -> Digest {
    Digest([n; 32])
}

fn directive(generation: u64, target: u8) -> Directive {
    Directive {
        format: 1,
        channel: CHANNEL.to_owned(),
        generation,
        target: BundleRef {
            digest: bundle(target),
            version: format!("{target}.0.0"),
            envelope_bytes: 1,
        },
        rollout: None,
        freeze: false,
        previous: None,
        break_glass: false,
        actor: String::new(),
        writer: String::new(),
        reason: String::new(),
        time_ms: 0,
        prior: Vec::new(),
        quarantined: Vec::new(),
        plan: None,
        delegation: None,
        deleted: false,
        lineage: Default::default(),
        is_on_stall_optional: false,
    }
}

fn config() -> Config {
    Config::new(cairn_gossip::Config::new("127.0.0.1:1".parse().unwrap()))
}

struct Harness {
    activation: Activation,
    out: Vec<Output>,
}

impl Harness {
    fn new(kept: &[(u64, u8)], stored: &[u8]) -> Harness {
        let records = kept.iter().map(|(generation, target)| ActivationRecord {
            generation: *generation,
            digest: bundle(*target),
            version: format!("{target}.0.0"),
        });
        let records: Vec<_> = records.collect();
        let mut channels = BTreeMap::new();
        if !records.is_empty() {
            channels.insert(CHANNEL.to_owned(), records);
        }
        let stored = stored.iter().map(|n| bundle(*n)).collect();
        let activation = Activation::new(&config(), OWN, channels, stored);
        Harness { activation, out: Vec::new() }
    }

    fn receive(&mut self, generation: u64, target: u8) {
        let directive = directive(generation, target);
        let digest = Digest([generation as u8; 32]);
        self.activation.on_directive(&directive, digest, &mut self.out);
    }

    /// Passes a directive that is not yet durable.
    fn accepted(&mut self, generation: u64, target: u8) {
        let digest = Digest([generation as u8; 32]);
        self.activation.on_accepted(&directive(generation, target), digest, &mut self.out);
    }

    fn stored(&mut self, target: u8) {
        self.activation.on_fetched(bundle(target), &mut self.out);
        self.activation.on_verified(bundle(target), &mut self.out);
        self.activation.on_stored(bundle(target), &mut self.out);
    }

    fn staged(&mut self, generation: u64, target: u8, succeeds: bool) {
        let result = if succeeds { Ok(()) } else { Err(fault()) };
        self.activation.on_staged(CHANNEL, generation, bundle(target), result, &mut self.out);
    }

    /// Drains the outputs as short strings. Writes are numbered by ticket.
    fn outputs(&mut self) -> Vec<String> {
        let describe = |output: Output| match output {
            Output::Stage { generation, digest, .. } => {
                format!("stage {generation}:{}", digest.0[0])
            }
            Output::Activate { record, .. } => {
                format!("activate {}:{}", record.generation, record.digest.0[0])
            }
            Output::Rejected { generation, fault, .. } => {
                format!("reject {generation} {}", fault.code)
            }
            Output::Persist { ticket, writes } => {
                let [Write::Activations { records, .. }] = writes.as_slice() else {
                    return format!("{writes:?}");
                };
                let kept: Vec<_> = records
                    .iter()
                    .map(|record| format!("{}:{}", record.generation, record.digest.0[0]))
                    .collect();
                format!("write {} [{}]", ticket.0 - TICKET_BIT, kept.join(" "))
            }
            other => format!("{other:?}"),
        };
        self.out.drain(..).map(describe).collect()
    }

    fn persisted(&mut self, n: u64) {
        let ticket = Ticket(TICKET_BIT + n);
        assert!(self.activation.on_persisted(ticket, &mut self.out));
    }

    fn pointers(&self) -> [u64; 6] {
        let pointers = self.activation.status()[0].pointers;
        [
            pointers.heard,
            pointers.fetched,
            pointers.verified,
            pointers.stored,
            pointers.staged,
            pointers.active,
        ]
    }
}

fn fault() -> StageFault {
    StageFault { code: "smoke".to_owned(), detail: "a rule trapped".to_owned() }
}

#[test]
fn steps_advance_in_order() {
    let mut harness = Harness::new(&[], &[]);
    harness.receive(1, 10);
    assert_eq!(harness.outputs(), [""; 0]);
    assert_eq!(harness.pointers(), [1, 0, 0, 0, 0, 0]);
    harness.activation.on_fetched(bundle(10), &mut harness.out);
    assert_eq!(harness.pointers(), [1, 1, 0, 0, 0, 0]);
    harness.activation.on_verified(bundle(10), &mut harness.out);
    assert_eq!(harness.pointers(), [1, 1, 1, 0, 0, 0]);
    harness.activation.on_stored(bundle(10), &mut harness.out);
    assert_eq!(harness.outputs(), ["stage 1:10"]);
    harness.staged(1, 10, true);
    assert_eq!(harness.outputs(), ["write 1 [1:10]"]);
    assert_eq!(harness.pointers(), [1, 1, 1, 1, 1, 0]);
    harness.persisted(1);
    assert_eq!(harness.outputs(), ["activate 1:10"]);
    assert_eq!(harness.pointers(), [1; 6]);
}

#[test]
fn failed_candidate_keeps_live_version() {
    let mut harness = Harness::new(&[(1, 10)], &[10]);
    harness.activation.start(&mut harness.out);
    harness.receive(2, 20);
    harness.stored(20);
    harness.staged(2, 20, false);
    assert_eq!(harness.outputs(), ["activate 1:10", "stage 2:20", "reject 2 smoke"]);
    let status = &harness.activation.status()[0];
    assert_eq!(status.live.as_ref().map(|live| live.generation), Some(1));
    assert_eq!(status.rejected.as_ref().map(|rejected| rejected.generation), Some(2));
    assert!(status.candidate.is_none());
}

#[test]
fn rollback_needs_no_download() {
    let mut harness = Harness::new(&[(2, 20), (1, 10)], &[10, 20]);
    harness.activation.start(&mut harness.out);
    harness.receive(3, 10);
    harness.staged(3, 10, true);
    harness.persisted(1);
    let expected = ["activate 2:20", "stage 3:10", "write 1 [3:10 2:20]", "activate 3:10"];
    assert_eq!(harness.outputs(), expected);
}

#[test]
fn staged_version_is_recorded_with_its_directive() {
    let mut harness = Harness::new(&[(2, 20), (1, 10)], &[10, 20, 30]);
    harness.activation.start(&mut harness.out);
    harness.outputs();
    harness.accepted(3, 10);
    harness.staged(3, 10, true);
    assert_eq!(harness.outputs(), ["stage 3:10", "write 1 [3:10 2:20]"], "previously live");
    harness.receive(3, 10);
    harness.persisted(1);
    assert_eq!(harness.outputs(), ["activate 3:10"]);

    harness.accepted(4, 30);
    assert_eq!(harness.outputs(), [""; 0], "not staged in advance");
    harness.activation.on_prepared(bundle(40));
    harness.activation.on_prepared(bundle(30));
    harness.accepted(5, 30);
    harness.stored(40);
    harness.accepted(6, 40);
    assert_eq!(harness.outputs(), ["stage 5:30"], "40 was not stored when it was prepared");
    harness.activation.on_removed(&bundle(30));
    harness.accepted(7, 30);
    assert_eq!(harness.outputs(), [""; 0]);
}

#[test]
fn generation_tie_rejects_version_once() {
    let mut harness = Harness::new(&[], &[10]);
    harness.receive(1, 10);
    harness.staged(1, 10, false);
    assert_eq!(harness.outputs(), ["stage 1:10", "reject 1 smoke"]);
    harness.activation.on_directive(&directive(1, 10), Digest([255; 32]), &mut harness.out);
    assert_eq!(harness.outputs(), [""; 0]);
    harness.receive(2, 10);
    assert_eq!(harness.outputs(), ["stage 2:10"], "a new generation retries the version");
}

#[test]
fn newer_directive_replaces_candidate_at_any_step() {
    let mut harness = Harness::new(&[], &[10, 20, 30]);
    harness.receive(1, 10);
    harness.receive(2, 20);
    assert_eq!(harness.outputs(), ["stage 1:10", "stage 2:20"]);
    harness.staged(1, 10, true);
    assert_eq!(harness.outputs(), [""; 0], "generation 1 was superseded during staging");
    harness.staged(2, 20, true);
    harness.receive(3, 30);
    harness.persisted(1);
    assert_eq!(harness.outputs(), ["write 1 [2:20]", "stage 3:30"]);
    harness.staged(3, 30, true);
    harness.persisted(2);
    assert_eq!(harness.outputs(), ["write 2 [3:30]", "activate 3:30"]);
}

#[test]
fn stale_directive_is_ignored() {
    let mut harness = Harness::new(&[], &[10, 20]);
    harness.receive(2, 20);
    harness.receive(1, 10);
    harness.receive(2, 20);
    assert_eq!(harness.outputs(), ["stage 2:20"]);
}

#[test]
fn restart_reactivates_last_version() {
    let mut harness = Harness::new(&[(2, 20), (1, 10)], &[10, 20]);
    harness.activation.start(&mut harness.out);
    harness.receive(2, 20);
    assert_eq!(harness.outputs(), ["activate 2:20"]);
    assert_eq!(harness.pointers(), [2; 6]);
}

#[test]
fn lost_image_falls_back_and_is_rebuilt() {
    let mut harness = Harness::new(&[(2, 20), (1, 10)], &[10, 20]);
    harness.activation.start(&mut harness.out);
    harness.outputs();
    harness.activation.on_failed(CHANNEL, 2, fault(), &mut harness.out);
    assert_eq!(harness.outputs(), ["activate 1:10", "stage 2:20"]);
    harness.staged(2, 20, true);
    harness.persisted(1);
    assert_eq!(harness.outputs(), ["write 1 [2:20 1:10]", "activate 2:20"]);
}

#[test]
fn last_three_versions_are_retained() {
    let mut harness = Harness::new(&[(3, 30), (2, 20), (1, 10)], &[10, 20, 30, 40]);
    harness.activation.start(&mut harness.out);
    harness.receive(4, 40);
    harness.staged(4, 40, true);
    harness.persisted(1);
    assert_eq!(harness.activation.status()[0].kept.len(), 3);
    assert_eq!(harness.outputs()[2], "write 1 [4:40 3:30 2:20]");
}

#[test]
fn unserved_channels_are_ignored() {
    let mut config = config();
    config.channels = vec!["other/prod".to_owned()];
    let stored = BTreeSet::from([bundle(1)]);
    let mut activation = Activation::new(&config, OWN, BTreeMap::new(), stored);
    let mut out = Vec::new();
    activation.on_directive(&directive(1, 1), Digest([1; 32]), &mut out);
    assert!(out.is_empty());
    assert!(activation.status().is_empty());
}

/// Returns a staged rollout from version 10 to 20 whose first step is a zone.
fn staged_rollout(generation: u64, step: u8) -> Directive {
    let baseline = directive(1, 10).target;
    let steps = vec![RolloutStep::Zone("test".to_owned()), RolloutStep::BasisPoints(FULL_SHARE)];
    let gates = Gates { failing_max: 0, error_rate_max: 0, p99_us_max: None };
    let rollout = Rollout {
        baseline,
        steps,
        step,
        salt: 0,
        bake_ms: 0,
        gates,
        paused: false,
        limits: Default::default(),
        widened: 0,
    };
    Directive { rollout: Some(rollout), ..directive(generation, 20) }
}

#[test]
fn node_stays_on_baseline_until_its_step() {
    let mut harness = Harness::new(&[(1, 10)], &[10, 20]);
    harness.activation.start(&mut harness.out);
    harness.activation.on_directive(&staged_rollout(2, 0), Digest([2; 32]), &mut harness.out);
    harness.staged(2, 10, true);
    harness.persisted(1);
    let expected = ["activate 1:10", "stage 2:10", "write 1 [2:10]", "activate 2:10"];
    assert_eq!(harness.outputs(), expected, "the old version at the new generation");
    assert_eq!(harness.pointers(), [2; 6]);
    harness.activation.on_directive(&staged_rollout(3, 1), Digest([3; 32]), &mut harness.out);
    harness.staged(3, 20, true);
    harness.persisted(2);
    assert_eq!(harness.outputs(), ["stage 3:20", "write 2 [3:20 2:10]", "activate 3:20"]);
}

#[test]
fn canary_activates_in_first_step() {
    let mut config = config();
    config.zone = Some("test".to_owned());
    let stored = BTreeSet::from([bundle(10), bundle(20)]);
    let activation = Activation::new(&config, OWN, BTreeMap::new(), stored);
    let mut harness = Harness { activation, out: Vec::new() };
    harness.activation.on_directive(&staged_rollout(2, 0), Digest([2; 32]), &mut harness.out);
    assert_eq!(harness.outputs(), ["stage 2:20"]);
    // After a restart in another zone, the same generation assigns a different version.
    config.zone = None;
    let kept = ActivationRecord { generation: 2, digest: bundle(20), version: "20.0.0".to_owned() };
    let channels = BTreeMap::from([(CHANNEL.to_owned(), vec![kept])]);
    let stored = BTreeSet::from([bundle(10), bundle(20)]);
    harness.activation = Activation::new(&config, OWN, channels, stored);
    harness.activation.start(&mut harness.out);
    harness.activation.on_directive(&staged_rollout(2, 0), Digest([2; 32]), &mut harness.out);
    assert_eq!(harness.outputs(), ["activate 2:20", "stage 2:10"]);
}

#[test]
fn new_node_tries_each_earlier_version_once_and_keeps_reporting_its_rejection() {
    for is_oldest_good in [true, false] {
        let mut harness = Harness::new(&[], &[10, 20, 30]);
        let prior = [20, 10].map(|target| directive(1, target).target).into();
        let desired = Directive { prior, ..directive(3, 30) };
        harness.receive(3, 30);
        for (generation, target) in [(3, 30), (2, 20), (2, 10)] {
            // A version that is being staged is not replaced.
            harness.activation.fall_back(&desired, &mut harness.out);
            assert_eq!(harness.outputs(), [format!("stage {generation}:{target}")]);
            let succeeds = is_oldest_good && target == 10;
            harness.staged(generation, target, succeeds);
            if succeeds {
                harness.persisted(1);
            }
            harness.outputs();
            harness.activation.fall_back(&desired, &mut harness.out);
            let status = harness.activation.status().remove(0);
            assert_eq!(
                status.rejected.map(|one| (one.generation, one.digest)),
                Some((3, bundle(30)))
            );
            assert_eq!(status.live.map(|live| live.digest), succeeds.then(|| bundle(10)));
        }
        assert_eq!(harness.outputs(), [""; 0]);
    }
}
