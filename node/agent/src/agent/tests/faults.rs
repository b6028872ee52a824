//! Local faults: unwritable directories, and corrupt content and records.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cairn_coordinator::Coordinator;
use cairn_coordinator::embedded::Embedded;
use cairn_merkle::Digest;
use cairn_types::status::{ChannelStatus, Progress};

use super::fleet::{Bundle, CHANNEL, Fleet, PATIENCE, active, config};
use crate::agent::AgentHandle;

/// Waits until a node says something of its channel. Nothing tells when it does.
async fn says(agent: &AgentHandle, holds: impl Fn(&ChannelStatus) -> bool) -> ChannelStatus {
    let said = async {
        loop {
            let status = agent.status().await.unwrap().channels.remove(0);
            if holds(&status) {
                return status;
            }
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(PATIENCE, said).await.expect("it was not said in time")
}

fn flip(path: &Path) {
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
async fn what_cannot_be_written_for_a_while_is_live_afterwards() {
    let fleet = Fleet::start(1).await;
    let (agent, state) = (&fleet.agents[0], fleet.dir.path().join("node-0"));
    let first = Bundle::new(&fleet.keys, "1.0.0", 1);
    first.publish(agent).await;
    fleet.roll_out(agent, &first).await;
    active(agent, 1).await;
    for (generation, folder) in [(2_u32, "images"), (3, "live")] {
        let bundle = Bundle::new(&fleet.keys, &format!("{generation}.0.0"), generation);
        let (folder, aside) = (state.join(folder), fleet.dir.path().join("aside"));
        fs::rename(&folder, &aside).unwrap();
        fs::write(&folder, "in the way").unwrap();
        bundle.publish(agent).await;
        fleet.roll_out(agent, &bundle).await;
        let stuck = says(agent, |status| status.rejected.is_some()).await;
        assert_eq!(stuck.rejected.unwrap().code, "host.disk");
        assert_ne!(stuck.progress, Progress::Rejected);
        let before = u64::from(generation) - 1;
        assert_eq!((stuck.generation, stuck.active_generation), (before + 1, before));
        assert_eq!(version(agent), format!("{before}.0.0"), "what was live serves on");
        fs::remove_file(&folder).unwrap();
        fs::rename(&aside, &folder).unwrap();
        active(agent, u64::from(generation)).await;
        let status = says(agent, |status| status.progress == Progress::Active).await;
        assert_eq!(status.rejected, None);
    }
    fleet.shutdown().await;
}

/// Waits for a file. Nothing tells when it is there.
async fn there(path: &Path) {
    let there = async {
        while !path.exists() {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    let there = tokio::time::timeout(PATIENCE, there).await;
    there.unwrap_or_else(|_| panic!("{} does not come", path.display()));
}

/// Waits until an agent has staged so many versions.
async fn staged(agent: &AgentHandle, versions: u8) {
    let said = format!("staging_seconds_count {versions}\n");
    let staged = async {
        while !agent.metrics().encode().contains(&said) {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(PATIENCE, staged).await.expect("a version is not staged");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_version_is_staged_when_it_is_stored_and_a_release_only_swaps() {
    let fleet = Fleet::start(2).await;
    let states = [0, 1].map(|index| fleet.dir.path().join(format!("node-{index}")));
    let first = Bundle::published(&fleet.keys, "1.0.0", 1, 1);
    let second = Bundle::published(&fleet.keys, "1.1.0", 2, 2);
    for (generation, bundle, is_new) in
        [(1_u8, &first, true), (2, &second, true), (3, &first, false)]
    {
        if is_new {
            bundle.publish(&fleet.agents[0]).await;
            for agent in &fleet.agents {
                staged(agent, generation).await;
            }
        }
        // Whoever staged would fail now.
        let aside = |state: &PathBuf| (state.join("images"), state.join("aside"));
        for (images, aside) in states.iter().map(aside) {
            fs::rename(&images, &aside).unwrap();
            fs::write(&images, "in the way").unwrap();
        }
        fleet.roll_out(&fleet.agents[1], bundle).await;
        for agent in &fleet.agents {
            active(agent, generation.into()).await;
        }
        for (images, aside) in states.iter().map(aside) {
            fs::remove_file(&images).unwrap();
            fs::rename(&aside, &images).unwrap();
        }
    }
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_version_that_comes_back_after_it_was_removed_is_staged_again() {
    let fleet = Fleet::start(1).await;
    let agent = &fleet.agents[0];
    let bundle = Bundle::published(&fleet.keys, "1.0.0", 1, 1);
    bundle.publish(agent).await;
    staged(agent, 1).await;
    let image = format!("node-0/images/{}.img", bundle.head.bundle.digest);
    let image = fleet.dir.path().join(image);
    assert!(image.exists());
    let others = Bundle::program(2);
    for number in 2.. {
        if !image.exists() {
            break;
        }
        let version = format!("{number}.0.0");
        Bundle::of(&fleet.keys, &others, &version, number).publish(agent).await;
    }
    let again = Bundle::published(&fleet.keys, "1.0.0", 1, 1_000);
    again.publish(agent).await;
    fleet.roll_out(agent, &again).await;
    active(agent, 1).await;
    assert!(image.exists(), "games map it");
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn content_that_the_disk_changed_comes_from_a_peer() {
    let fleet = Fleet::start(2).await;
    let state = fleet.dir.path().join("node-1");
    // An older version than the newest one waits unstaged.
    let newest = Bundle::published(&fleet.keys, "2.0.0", 2, 2);
    newest.publish(&fleet.agents[0]).await;
    staged(&fleet.agents[1], 1).await;
    let bundle = Bundle::published(&fleet.keys, "1.0.0", 1, 1);
    bundle.publish(&fleet.agents[0]).await;
    there(&state.join(format!("bundles/{}", bundle.head.bundle.digest))).await;
    for blob in &bundle.blobs {
        there(&state.join(format!("fragments/{}", Digest::of(blob)))).await;
    }
    files(&state.join("fragments")).iter().for_each(|fragment| flip(fragment));
    fleet.roll_out(&fleet.agents[0], &bundle).await;
    active(&fleet.agents[1], 1).await;
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_serves_first_and_repairs_then() {
    let mut fleet = Fleet::start(1).await;
    let agent = fleet.agents.remove(0);
    let bundle = Bundle::new(&fleet.keys, "1.0.0", 3);
    bundle.publish(&agent).await;
    fleet.roll_out(&agent, &bundle).await;
    active(&agent, 1).await;
    agent.shutdown().await;

    let state = fleet.dir.path().join("node-0");
    let code = state.join("code").join(cairn_sdk::Engine::key());
    assert!(cairn_sdk::code_path(&state, &cairn_sdk::chain::digest()).is_file());
    files(&state.join("images")).iter().for_each(|image| flip(image));
    files(&code).iter().for_each(|code| flip(code));
    // Nobody to ask.
    let empty: Arc<dyn Coordinator> = Embedded::in_memory();
    let agent = super::super::start(config(&fleet.keys, &state, empty, &[])).await.unwrap();
    assert_eq!(version(&agent), "1.0.0", "at once");

    let engine = cairn_sdk::Engine::new().unwrap();
    let reader = cairn_sdk::Reader::open(&state, CHANNEL).unwrap();
    let repaired = async {
        while cairn_sdk::Code::open(&engine, &state, &reader.pin()).is_err() {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(PATIENCE, repaired).await.expect("machine code is not made again");
    agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_power_cut_tore_of_the_caches_is_whole_again() {
    let mut fleet = Fleet::start(1).await;
    let agent = fleet.agents.remove(0);
    let bundle = Bundle::new(&fleet.keys, "1.0.0", 3);
    bundle.publish(&agent).await;
    fleet.roll_out(&agent, &bundle).await;
    active(&agent, 1).await;
    agent.shutdown().await;

    let state = fleet.dir.path().join("node-0");
    let code = state.join("code").join(cairn_sdk::Engine::key());
    // Nothing of them waits for the disk: the names may be there without what was written last.
    for kept in [0, 2] {
        for folder in [state.join("images"), state.join("live"), code.clone()] {
            for path in files(&folder) {
                let bytes = fs::read(&path).unwrap();
                fs::write(&path, &bytes[..bytes.len() * kept / 3]).unwrap();
            }
        }
        let agent = fleet.start_one(0).await;
        assert_eq!(version(&agent), "1.0.0", "at once");
        let reader = cairn_sdk::Reader::open(&state, CHANNEL).unwrap();
        assert_eq!((reader.pin().generation, reader.pin().digest), (1, bundle.head.bundle.digest));
        agent.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_database_and_a_lost_key_end_nothing_that_was_live() {
    let mut fleet = Fleet::start(1).await;
    let agent = fleet.agents.remove(0);
    let bundle = Bundle::new(&fleet.keys, "1.0.0", 3);
    bundle.publish(&agent).await;
    fleet.roll_out(&agent, &bundle).await;
    active(&agent, 1).await;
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
            assert_eq!(agent.node() != node, start == 0, "a new key, once");
            node = agent.node();
            agent.shutdown().await;
        }
        assert!(state.join(format!("{lost}.damaged")).exists());
    }
}
