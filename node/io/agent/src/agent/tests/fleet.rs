//! Test fixture: agents in one process, with their own keys, coordinator and bundles.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cairn_bundle::envelope::Envelope;
use cairn_bundle::ir::Program;
use cairn_bundle::key::SecretKey;
use cairn_bundle::trust::{KeyEntry, KeyList, Keyring, Role, SignedKeyList};
use cairn_coordinator::embedded::Embedded;
use cairn_coordinator::{Coordinator, WatchEvent};
use cairn_gossip::{Address, ChannelRecord, Directive, Level, SignedDirective};
use cairn_ruleset::lang::Source;
use cairn_runtime::stage::Compile;
use cairn_trust::identity::{seal_head, sign_directive};
use cairn_types::versions::Stored;
use futures::StreamExt;

use crate::agent::{AgentConfig, AgentHandle, Consumer, PublishEvent};

pub(super) const CHANNEL: &str = "hunt/prod";

/// Long enough to expire only because of a bug.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Keys {
    pub(super) publisher: SecretKey,
    pub(super) operator: SecretKey,
    pub(super) controller: SecretKey,
    pub(super) trust: Keyring,
}

impl Keys {
    pub(super) fn new() -> Keys {
        let root = SecretKey::from_seed([1; 32]);
        let publisher = SecretKey::from_seed([2; 32]);
        let operator = SecretKey::from_seed([3; 32]);
        let controller = SecretKey::from_seed([4; 32]);
        let entry = |key: &SecretKey, name: &str, role| KeyEntry {
            key: key.public(),
            name: name.to_owned(),
            roles: vec![role],
        };
        let entries = vec![
            entry(&publisher, "publisher", Role::Publisher),
            entry(&operator, "operator", Role::Operator),
            entry(&controller, "controller", Role::Controller),
        ];
        let list = SignedKeyList::sign(&root, &KeyList::new(1, entries)).unwrap();
        let trust = Keyring::open(&root.public(), &list).unwrap();
        Keys { publisher, operator, controller, trust }
    }
}

/// A signed test rule set whose versions differ in the `bonus` parameter.
pub(super) struct Bundle {
    pub(super) head: cairn_gossip::BundleHead,
    pub(super) envelope: Vec<u8>,
    pub(super) blobs: Vec<Vec<u8>>,
}

impl Bundle {
    pub(super) fn new(keys: &Keys, version: &str, bonus: u32) -> Bundle {
        Bundle::published_at(keys, version, bonus, 1)
    }

    /// Builds a bundle with a publication time, which orders bundles for retention.
    pub(super) fn published_at(
        keys: &Keys,
        version: &str,
        bonus: u32,
        published_ms: u64,
    ) -> Bundle {
        Bundle::from_program(keys, &Bundle::program(bonus), version, published_ms)
    }

    pub(super) fn program(bonus: u32) -> Program {
        let text = format!(
            r#"
ruleset "hunt" {{
  dialect = 1
  context = "hunt@1"
}}
enum "zone" {{ values = ["meadow", "crypt"] }}
trigger "boss_kill" {{
  fields = {{ level = int(1, 100), zone = zone }}
}}
param "bonus" {{
  type    = decimal
  default = {bonus}
  range   = [0.0, 50.0]
  doc     = "multiplies"
}}
loot_table "chest" {{
  entry "gold"  {{ weight = 900 }}
  entry "crown" {{
    weight = 100
    when   = trigger.level >= 40
  }}
}}
rule "drop" {{
  on   = boss_kill
  when = trigger.level >= 10 && trigger.zone == "crypt"
  emit "loot" {{
    table = chest
    count = 2
  }}
}}
"#
        );
        let source = Source { name: "hunt.rules.hcl".to_owned(), text };
        let checked = cairn_ruleset::lang::check(&[source]);
        let diagnostics = format!("{:?}", checked.diagnostics);
        checked.program.unwrap_or_else(|| panic!("{diagnostics}"))
    }

    pub(super) fn from_program(
        keys: &Keys,
        program: &Program,
        version: &str,
        published_ms: u64,
    ) -> Bundle {
        let provenance = cairn_bundle::manifest::Provenance {
            revision: "test".to_owned(),
            builder: "test".to_owned(),
        };
        let built = cairn_ruleset::emit::bundle(program, version, provenance).unwrap();
        let envelope = Envelope::seal(&built.manifest, &[&keys.publisher]).unwrap();
        let head = seal_head(&envelope, &built.manifest, published_ms, &keys.publisher);
        let blobs = built.blobs.into_values().collect();
        Bundle { head, envelope: envelope.encode(), blobs }
    }

    pub(super) async fn publish(&self, agent: &AgentHandle) -> Stored {
        agent
            .add_bundle(self.head.clone(), self.envelope.clone(), self.blobs.clone())
            .await
            .unwrap()
    }
}

pub(super) fn config(
    keys: &Keys,
    dir: &Path,
    coordinator: Arc<dyn Coordinator>,
    seeds: &[&AgentHandle],
) -> AgentConfig {
    let name = dir.file_name().unwrap().to_string_lossy().into_owned();
    let channels = vec![CHANNEL.to_owned()];
    let mut config =
        AgentConfig::new(dir.to_owned(), name, keys.trust.clone(), coordinator, channels);
    config.seeds = seeds.iter().map(|agent| Address::from(agent.gossip_addr())).collect();
    config.compile = Compile::InProcess;
    config
}

pub(super) struct Fleet {
    pub(super) keys: Keys,
    pub(super) dir: tempfile::TempDir,
    pub(super) coordinator: Arc<dyn Coordinator>,
    pub(super) agents: Vec<AgentHandle>,
}

impl Fleet {
    pub(super) async fn start(count: usize) -> Fleet {
        let dir = tempfile::tempdir().unwrap();
        let coordinator: Arc<dyn Coordinator> = Embedded::in_memory();
        let mut fleet = Fleet { keys: Keys::new(), dir, coordinator, agents: Vec::new() };
        for index in 0..count {
            let agent = fleet.start_one(index).await;
            fleet.agents.push(agent);
        }
        fleet
    }

    pub(super) async fn start_one(&self, index: usize) -> AgentHandle {
        let seeds: Vec<_> = self.agents.iter().take(1).collect();
        let dir = self.dir.path().join(format!("node-{index}"));
        let config = config(&self.keys, &dir, self.coordinator.clone(), &seeds);
        crate::agent::start(config).await.unwrap()
    }

    /// Rolls out a bundle through `agent`, and returns the new generation.
    pub(super) async fn roll_out(&self, agent: &AgentHandle, bundle: &Bundle) -> u64 {
        let record = agent.channel_record(CHANNEL).await.unwrap();
        let (signed, expected) = self.directive(record.as_ref(), bundle, false);
        agent.propose(signed, expected).await.unwrap()
    }

    /// Returns the signed directive that follows `record`, and the generation of `record`.
    pub(super) fn directive(
        &self,
        record: Option<&ChannelRecord>,
        bundle: &Bundle,
        break_glass: bool,
    ) -> (SignedDirective, u64) {
        let newest = record.and_then(|record| record.newest()).cloned();
        let expected =
            newest.as_ref().map_or(0, |d| Directive::decode(&d.body).unwrap().generation);
        let target = bundle.head.bundle.clone();
        let prior = record.map(|record| record.prior_versions(&target.digest)).unwrap_or_default();
        let directive = Directive {
            format: cairn_gossip::directive::DIRECTIVE_FORMAT,
            channel: CHANNEL.to_owned(),
            generation: expected + 1,
            target,
            rollout: None,
            freeze: false,
            previous: newest.map(|newest| newest.digest()),
            break_glass,
            actor: "test".to_owned(),
            writer: "test".to_owned(),
            reason: "because".to_owned(),
            time_ms: 1,
            prior,
            quarantined: Vec::new(),
            plan: None,
            delegation: None,
            deleted: false,
            lineage: Default::default(),
            is_on_stall_optional: false,
        };
        (sign_directive(&directive, &self.keys.operator).unwrap(), expected)
    }

    /// Waits until the coordinator stores exactly this record.
    pub(super) async fn await_record(&self, record: &ChannelRecord) {
        let mut watch = self.coordinator.watch();
        let stored = async {
            while let Some(event) = watch.next().await {
                if matches!(&event, WatchEvent::Channel { record: stored, .. } if stored == record)
                {
                    return;
                }
            }
        };
        let stored = tokio::time::timeout(TIMEOUT, stored).await;
        stored.expect("the coordinator did not store the record in time");
    }

    pub(super) async fn shutdown(self) {
        for agent in self.agents {
            agent.shutdown().await;
        }
    }
}

/// Waits until an agent serves at least this generation.
pub(super) async fn await_active(agent: &AgentHandle, generation: u64) {
    let mut changes = agent.live_changes();
    let reached = async {
        loop {
            if agent.live(CHANNEL).is_some_and(|live| live.generation() >= generation) {
                return;
            }
            changes.changed().await.unwrap();
        }
    };
    if tokio::time::timeout(TIMEOUT, reached).await.is_err() {
        panic!("generation {generation} is not active: {:#?}", agent.status().await);
    }
}

pub(super) fn event(topic: &str, payload: &str) -> PublishEvent {
    PublishEvent {
        channel: None,
        topic: topic.to_owned(),
        payload: Bytes::copy_from_slice(payload.as_bytes()),
        key: None,
        idempotency: None,
        has_fleet_key: false,
        names: None,
        may_repeat: false,
        context: None,
        level: Level::Local,
        timeout: TIMEOUT,
    }
}

pub(super) async fn consumer(agent: &AgentHandle, name: &str) -> Consumer {
    let request =
        cairn_core::Subscription { name: name.to_owned(), cursor: None, ..Default::default() };
    agent.consume(request).await.unwrap()
}

pub(super) async fn next(consumer: &mut Consumer) -> crate::agent::Delivery {
    let delivery = tokio::time::timeout(TIMEOUT, consumer.recv()).await;
    delivery.expect("no delivery in time").expect("the session ended")
}
