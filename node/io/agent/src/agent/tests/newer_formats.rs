//! An agent rejects a bundle from a newer Cairn, reports the format it supports, and changes nothing.

use cairn_bundle::envelope::{Envelope, MANIFEST_DOMAIN};
use cairn_bundle::limits::DIALECT;
use cairn_bundle::manifest::MANIFEST_FORMAT;
use cairn_types::status::{Progress, Rejection};

use super::fleet::{Bundle, CHANNEL, Fleet, TIMEOUT, await_active};
use super::{AddBundleError, bonus};
use crate::agent::AgentHandle;

async fn await_rejection(agent: &AgentHandle, generation: u64) -> Rejection {
    let mut changes = agent.live_changes();
    let poll = async {
        loop {
            changes.mark_unchanged();
            let status = agent.status().await.unwrap();
            let channel = status.channels.into_iter().find(|channel| channel.channel == CHANNEL);
            let channel = channel.filter(|channel| channel.generation >= generation);
            if let Some(rejection) = channel.and_then(|channel| {
                channel.rejected.filter(|_| channel.progress == Progress::Rejected)
            }) {
                return rejection;
            }
            changes.changed().await.unwrap();
        }
    };
    tokio::time::timeout(TIMEOUT, poll).await.expect("the version was not rejected in time")
}

#[tokio::test(flavor = "multi_thread")]
async fn newer_dialect_is_rejected_and_live_version_kept() {
    let fleet = Fleet::start(2).await;
    let live = Bundle::new(&fleet.keys, "1.0.0", 3);
    live.publish(&fleet.agents[0]).await;
    fleet.roll_out(&fleet.agents[0], &live).await;
    for agent in &fleet.agents {
        await_active(agent, 1).await;
    }

    let mut program = Bundle::program(4);
    program.dialect = DIALECT + 1;
    // The bundle is still stored and gossiped, because upgraded agents can serve it.
    let newer = Bundle::from_program(&fleet.keys, &program, "2.0.0", 2);
    newer.publish(&fleet.agents[0]).await;
    let generation = fleet.roll_out(&fleet.agents[0], &newer).await;
    for agent in &fleet.agents {
        let rejection = await_rejection(agent, generation).await;
        assert_eq!(rejection.code, "stage.dialect");
        let expected =
            format!("rules are in dialect {}, this agent supports 1 to {DIALECT}", DIALECT + 1);
        assert!(rejection.reason.starts_with(&expected), "{}", rejection.reason);
        let served = agent.live(CHANNEL).unwrap();
        assert_eq!((served.version(), served.generation()), ("1.0.0", 1));
        assert_eq!(bonus(agent), "3");
    }

    // Later rollouts still work.
    let next = Bundle::published_at(&fleet.keys, "1.0.1", 5, 3);
    next.publish(&fleet.agents[1]).await;
    let generation = fleet.roll_out(&fleet.agents[1], &next).await;
    for agent in &fleet.agents {
        await_active(agent, generation).await;
        assert_eq!(bonus(agent), "5");
    }
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn newer_manifest_format_is_rejected_on_upload() {
    let fleet = Fleet::start(1).await;
    let bundle = Bundle::new(&fleet.keys, "1.0.0", 3);
    let mut envelope = Envelope::decode(&bundle.envelope).unwrap();
    // The manifest starts with its format as a varint, which is one byte below 128.
    assert_eq!(u16::from(envelope.manifest[0]), MANIFEST_FORMAT);
    envelope.manifest[0] += 1;
    envelope.signatures = vec![fleet.keys.publisher.sign(MANIFEST_DOMAIN, &envelope.manifest)];
    let built = Envelope::decode(&bundle.envelope).unwrap().open_in(&fleet.keys.trust).unwrap();
    let head = cairn_trust::identity::seal_head(&envelope, &built, 1, &fleet.keys.publisher);
    let refused = fleet.agents[0].add_bundle(head, envelope.encode(), bundle.blobs.clone()).await;
    let Err(AddBundleError::Rejected { code, reason }) = refused else { panic!("{refused:?}") };
    assert_eq!(code, "bundle.format");
    let (found, known) = (MANIFEST_FORMAT + 1, MANIFEST_FORMAT);
    let expected =
        format!("the manifest has format {found}, this build reads format {known}; upgrade");
    assert!(reason.starts_with(&expected), "{reason}");
    fleet.shutdown().await;
}
