//! Local faults: unwritable directories, and corrupt content and records.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cairn_coordinator::Coordinator;
use cairn_coordinator::embedded::Embedded;
use cairn_merkle::Digest;
use cairn_types::status::{ChannelStatus, Progress};

use super::fleet::{Bundle, CHANNEL, Fleet, TIMEOUT, await_active, config};
use crate::agent::AgentHandle;

async fn await_status(
    agent: &AgentHandle,
    predicate: impl Fn(&ChannelStatus) -> bool,
) -> ChannelStatus {
    let poll = async {
        loop {
            let status = agent.status().await.unwrap().channels.remove(0);
            if predicate(&status) {
                return status;
            }
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, poll).await.expect("timed out waiting for the status")
}

fn flip_bit(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(path, bytes).unwrap();
}

fn files(folder: &Path) -> Vec<PathBuf> {
    fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect()
}

fn version(agent: &AgentHandle) -> String {
    agent.live(CHANNEL).map(|live| live.version().to_owned()).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn version_activates_after_transient_write_failure() {
    let fleet = Fleet::start(1).await;
    let (agent, state) = (&fleet.agents[0], fleet.dir.path().join("node-0"));
    let first = Bundle::new(&fleet.keys, "1.0.0", 1);
    first.publish(agent).await;
    fleet.roll_out(agent, &first).await;
    await_active(agent, 1).await;
    for (generation, folder) in [(2_u32, "images"), (3, "live")] {
        let bundle = Bundle::new(&fleet.keys, &format!("{generation}.0.0"), generation);
        let (folder, backup) = (state.join(folder), fleet.dir.path().join("aside"));
        fs::rename(&folder, &backup).unwrap();
        fs::write(&folder, "in the way").unwrap();
        bundle.publish(agent).await;
        fleet.roll_out(agent, &bundle).await;
        let stuck = await_status(agent, |status| status.rejected.is_some()).await;
        assert_eq!(stuck.rejected.unwrap().code, "host.disk");
        assert_ne!(stuck.progress, Progress::Rejected);
        let previous = u64::from(generation) - 1;
        assert_eq!((stuck.generation, stuck.active_generation), (previous + 1, previous));
        assert_eq!(version(agent), format!("{previous}.0.0"), "the old version stays live");
        fs::remove_file(&folder).unwrap();
        fs::rename(&backup, &folder).unwrap();
        await_active(agent, u64::from(generation)).await;
        let status = await_status(agent, |status| status.progress == Progress::Active).await;
        assert_eq!(status.rejected, None);
    }
    fleet.shutdown().await;
}

async fn await_file(path: &Path) {
    let poll = async {
        while !path.exists() {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    let poll = tokio::time::timeout(TIMEOUT, poll).await;
    poll.unwrap_or_else(|_| panic!("timed out waiting for {}", path.display()));
}

async fn await_staged(agent: &AgentHandle, versions: u8) {
    let sample = format!("staging_seconds_count {versions}\n");
    let staged = async {
        while !agent.metrics().encode().contains(&sample) {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, staged).await.expect("a version is not staged");
}

#[tokio::test(flavor = "multi_thread")]
async fn version_is_staged_on_publish_not_on_rollout() {
    let fleet = Fleet::start(2).await;
    let first = Bundle::published_at(&fleet.keys, "1.0.0", 1, 1);
    let second = Bundle::published_at(&fleet.keys, "1.1.0", 2, 2);
    for (generation, bundle, is_new) in
        [(1_u8, &first, true), (2, &second, true), (3, &first, false)]
    {
        if is_new {
            bundle.publish(&fleet.agents[0]).await;
            for agent in &fleet.agents {
                await_staged(agent, generation).await;
            }
        }
        fleet.roll_out(&fleet.agents[1], bundle).await;
        for agent in &fleet.agents {
            await_active(agent, generation.into()).await;
            let sample = format!("staging_seconds_count {}\n", generation.min(2));
            assert!(agent.metrics().encode().contains(&sample), "the rollout staged a version");
        }
    }
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_collected_version_is_staged_again_when_republished() {
    let fleet = Fleet::start(1).await;
    let agent = &fleet.agents[0];
    let bundle = Bundle::published_at(&fleet.keys, "1.0.0", 1, 1);
    bundle.publish(agent).await;
    await_staged(agent, 1).await;
    let image = format!("node-0/images/{}.img", bundle.head.bundle.digest);
    let image = fleet.dir.path().join(image);
    assert!(image.exists());
    let others = Bundle::program(2);
    for number in 2.. {
        if !image.exists() {
            break;
        }
        let version = format!("{number}.0.0");
        Bundle::from_program(&fleet.keys, &others, &version, number).publish(agent).await;
    }
    let republished = Bundle::published_at(&fleet.keys, "1.0.0", 1, 1_000);
    republished.publish(agent).await;
    fleet.roll_out(agent, &republished).await;
    await_active(agent, 1).await;
    assert!(image.exists(), "games need the image");
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_fragments_are_refetched_from_peer() {
    let fleet = Fleet::start(2).await;
    let state = fleet.dir.path().join("node-1");
    // Only the newest version is staged in advance, so 1.0.0 stays unstaged.
    let newest = Bundle::published_at(&fleet.keys, "2.0.0", 2, 2);
    newest.publish(&fleet.agents[0]).await;
    await_staged(&fleet.agents[1], 1).await;
    let bundle = Bundle::published_at(&fleet.keys, "1.0.0", 1, 1);
    bundle.publish(&fleet.agents[0]).await;
    await_file(&state.join(format!("bundles/{}", bundle.head.bundle.digest))).await;
    for blob in &bundle.blobs {
        await_file(&state.join(format!("fragments/{}", Digest::of(blob)))).await;
    }
    files(&state.join("fragments")).iter().for_each(|fragment| flip_bit(fragment));
    fleet.roll_out(&fleet.agents[0], &bundle).await;
    await_active(&fleet.agents[1], 1).await;
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn startup_serves_before_repairing_machine_code() {
    let mut fleet = Fleet::start(1).await;
    let agent = fleet.agents.remove(0);
    let bundle = Bundle::new(&fleet.keys, "1.0.0", 3);
    bundle.publish(&agent).await;
    fleet.roll_out(&agent, &bundle).await;
    await_active(&agent, 1).await;
    agent.shutdown().await;

    let state = fleet.dir.path().join("node-0");
    let code = state.join("code").join(cairn_sdk::Engine::key());
    assert!(cairn_sdk::code_path(&state, &cairn_sdk::chain::digest()).is_file());
    files(&state.join("images")).iter().for_each(|image| flip_bit(image));
    files(&code).iter().for_each(|code| flip_bit(code));
    // Restart with an empty coordinator and no peers.
    let empty: Arc<dyn Coordinator> = Embedded::in_memory();
    let agent = super::super::start(config(&fleet.keys, &state, empty, &[])).await.unwrap();
    assert_eq!(version(&agent), "1.0.0", "live immediately");

    let engine = cairn_sdk::Engine::new().unwrap();
    let reader = cairn_sdk::Reader::open(&state, CHANNEL).unwrap();
    let repaired = async {
        while cairn_sdk::Code::open(&engine, &state, &reader.pin()).is_err() {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, repaired).await.expect("machine code was not rebuilt");
    agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_images_are_removed_and_rebuilt_when_needed() {
    let mut fleet = Fleet::start(1).await;
    let agent = fleet.agents.remove(0);
    let bundles = [1, 2, 3, 4, 5, 6].map(|n| Bundle::new(&fleet.keys, &format!("1.0.{n}"), n));
    for (generation, bundle) in (1..).zip(bundles.iter().chain(&bundles[..1])) {
        bundle.publish(&agent).await;
        fleet.roll_out(&agent, bundle).await;
        await_active(&agent, generation).await;
    }
    agent.shutdown().await;

    let state = fleet.dir.path().join("node-0");
    let has_image =
        |bundle: &Bundle| state.join(format!("images/{}.img", bundle.head.bundle.digest)).exists();
    assert_eq!(bundles.each_ref().map(has_image), [true, false, false, false, true, true]);
    let reader = cairn_sdk::Reader::open(&state, CHANNEL).unwrap();
    assert_eq!(reader.pin().digest, bundles[0].head.bundle.digest);
}

#[tokio::test(flavor = "multi_thread")]
async fn torn_cache_files_are_rebuilt_after_power_loss() {
    let mut fleet = Fleet::start(1).await;
    let agent = fleet.agents.remove(0);
    let bundle = Bundle::new(&fleet.keys, "1.0.0", 3);
    bundle.publish(&agent).await;
    fleet.roll_out(&agent, &bundle).await;
    await_active(&agent, 1).await;
    agent.shutdown().await;

    let state = fleet.dir.path().join("node-0");
    let code = state.join("code").join(cairn_sdk::Engine::key());
    // Caches are not fsynced, so a power loss may leave their files truncated.
    for thirds in [0, 2] {
        for folder in [state.join("images"), state.join("live"), code.clone()] {
            for path in files(&folder) {
                let bytes = fs::read(&path).unwrap();
                fs::write(&path, &bytes[..bytes.len() * thirds / 3]).unwrap();
            }
        }
        let agent = fleet.start_one(0).await;
        assert_eq!(version(&agent), "1.0.0", "live immediately");
        let reader = cairn_sdk::Reader::open(&state, CHANNEL).unwrap();
        assert_eq!((reader.pin().generation, reader.pin().digest), (1, bundle.head.bundle.digest));
        agent.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn live_version_survives_corrupt_database_and_node_key() {
    let mut fleet = Fleet::start(1).await;
    let agent = fleet.agents.remove(0);
    let bundle = Bundle::new(&fleet.keys, "1.0.0", 3);
    bundle.publish(&agent).await;
    fleet.roll_out(&agent, &bundle).await;
    await_active(&agent, 1).await;
    let mut node = agent.node();
    agent.shutdown().await;

    let state = fleet.dir.path().join("node-0");
    for lost in ["cairn.redb", "origin.key"] {
        let path = state.join(lost);
        let length = usize::try_from(fs::metadata(&path).unwrap().len()).unwrap();
        fs::write(&path, vec![0xAA; length]).unwrap();
        for start in 0..2 {
            let empty: Arc<dyn Coordinator> = Embedded::in_memory();
            let agent = super::super::start(config(&fleet.keys, &state, empty, &[])).await.unwrap();
            assert_eq!(version(&agent), "1.0.0");
            assert_eq!(agent.node() != node, start == 0, "the key is regenerated once");
            node = agent.node();
            agent.shutdown().await;
        }
        assert!(state.join(format!("{lost}.damaged")).exists());
    }
}
