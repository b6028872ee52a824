//! A stolen `controller.key` cannot stop later event epochs.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use cairn_bundle::key::SecretKey;
use cairn_bundle::trust::{KeyEntry, Keyring, Role};
use cairn_control::epoch_max;
use cairn_gossip::{Epoch, Notice, Verify as _};
use cairn_trust::identity::{Verifier, sign_epoch};

use super::fleet::{Fleet, TIMEOUT, config, consumer, event, next};
use crate::agent::AgentHandle;
use crate::agent::interface::event::Request;

/// Restores notices to an agent as the archiver does, and returns the agent's resulting epoch notice.
async fn restore_notices(agent: &AgentHandle, notices: Vec<Notice>) -> Option<Notice> {
    let restore = |reply| Request::Restore { notices, heads: Vec::new(), reply };
    let own = agent.request(restore).await.unwrap().notices;
    own.into_iter().find(|notice| notice.kind == Notice::EPOCH)
}

async fn await_epoch(agent: &AgentHandle, predicate: impl Fn(&Notice) -> bool) -> Notice {
    let poll = async {
        loop {
            match restore_notices(agent, Vec::new()).await.filter(&predicate) {
                Some(epoch) => return epoch,
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    tokio::time::timeout(TIMEOUT, poll).await.expect("the epoch did not begin")
}

#[tokio::test(flavor = "multi_thread")]
async fn forged_highest_epoch_is_superseded_once_its_key_is_revoked() {
    let mut fleet = Fleet::start(1).await;
    let (root, new_key) = (SecretKey::from_seed([1; 32]), Arc::new(SecretKey::from_seed([5; 32])));
    let dir = fleet.dir.path().join("controller");
    let mut config = config(&fleet.keys, &dir, fleet.coordinator.clone(), &[&fleet.agents[0]]);
    config.controller = Some(new_key.clone());
    fleet.agents.push(crate::agent::start(config).await.unwrap());
    let (agent, controller) = (&fleet.agents[0], &fleet.agents[1]);
    let _campaign = crate::controller::spawn(controller.clone());
    let forge = |number| {
        sign_epoch(Epoch { number, horizon: 0 }, 0, &fleet.keys.controller, SystemTime::now())
    };

    // The first notice is above what the key list allows, and would win if it were accepted.
    let forged = forge(epoch_max(1));
    restore_notices(agent, vec![forge(u32::MAX), forged.clone()]).await;
    await_epoch(controller, |epoch| *epoch == forged).await;

    let mut draft = fleet.keys.trust.draft();
    draft.list.serial = 2;
    draft.revoke(fleet.keys.controller.public().id(), &[]).unwrap();
    let (name, roles) = ("controller-2".to_owned(), vec![Role::Controller]);
    draft.list.entries.push(KeyEntry { key: new_key.public(), name, roles });
    let list = draft.sign(&root).unwrap();
    agent.renew_keys(list.encode().into()).await.unwrap();

    let verifier = Verifier::new(Keyring::open(&root.public(), &list).unwrap());
    let replacement = await_epoch(agent, |epoch| verifier.notice(epoch).is_ok()).await;
    let epoch = verifier.notice(&replacement).unwrap().epoch.unwrap();
    assert!(epoch.number > epoch_max(1), "{epoch:?}");

    // The old key cannot use the epoch numbers that the new list allows, but the new key can.
    let later = Epoch { number: epoch.number + 1, ..epoch };
    let later = sign_epoch(later, 1, &new_key, SystemTime::now());
    restore_notices(agent, vec![forge(epoch_max(2)), later.clone()]).await;
    await_epoch(controller, |epoch| *epoch == later).await;

    let mut session = consumer(controller, "game").await;
    agent.publish_event(event("spawn", "dragon")).await.unwrap();
    assert_eq!(next(&mut session).await.event.payload, "dragon");
    fleet.shutdown().await;
}
