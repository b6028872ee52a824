//! The consumers of a state directory that is moved, restored from a backup, or reverted to a snapshot.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use cairn_harness::{Cli, http, slot};
use serde_json::{Value, json};

use crate::control::fixture::{Cluster, eventually, find};

/// The game host. Agent 0 is its only peer.
const HOST: usize = 1;

async fn fleet() -> Result<Cluster> {
    let cluster = Cluster::with_agents(2).await?;
    first_page(&cluster).await?;
    Ok(cluster)
}

async fn first_page(cluster: &Cluster) -> Result<Value> {
    eventually(async || cluster.subscribe(HOST, "game").await).await
}

async fn back_up(cluster: &Cluster, name: &str) -> Result<PathBuf> {
    let backup = cluster.path(name);
    Cli::new("cp").arg("-a").ok(&[cluster.state(HOST), &backup]).await?;
    Ok(backup)
}

/// Replaces the state directory. A snapshot keeps the lock file, by which an agent detects a copy.
async fn restore(cluster: &Cluster, backup: &Path, is_snapshot: bool) -> Result<()> {
    let (state, lock) = (cluster.state(HOST), cluster.path("lock"));
    std::fs::rename(state.join("lock"), &lock)?;
    std::fs::remove_dir_all(state)?;
    Cli::new("cp").arg("-a").ok(&[backup, state]).await?;
    if is_snapshot {
        std::fs::rename(lock, state.join("lock"))?;
    }
    Ok(())
}

/// Checks that the consumer resumes at the present with a gap, and acknowledges the next event.
async fn resumes_with_a_gap(cluster: &Cluster) -> Result<()> {
    let page = eventually(async || {
        let page = cluster.subscribe(HOST, "game").await?;
        ensure!(page["gap"] == json!({"events": null}), "{page}");
        Ok(page)
    })
    .await?;
    assert_eq!(page["events"], json!([]));
    assert!(cluster.metric(HOST, "cairn_consumer_gaps_total").await? >= 1.0);
    cluster.publish_event(0, "after the gap").await?;
    let query = format!("&cursor={}", page["cursor"].as_str().unwrap_or(""));
    pays(cluster, &query, "after the gap").await
}

/// Checks that the consumer's next event follows without a gap, and acknowledges it.
async fn pays(cluster: &Cluster, query: &str, payload: &str) -> Result<()> {
    let query = format!("game&wait=25s{query}");
    let page = eventually(async || cluster.subscribe(HOST, &query).await).await?;
    assert_eq!((&page["gap"], &page["events"][0]["payload"]), (&json!(null), &json!(payload)));
    let ack = json!({"cursor": page["cursor"]}).to_string();
    let acked = http::send(cluster.api(HOST)?, "POST", "/v1/consumers/game/ack", &[], ack).await?;
    ensure!(acked.status == 200, "{}", acked.json()?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_tells_a_moved_directory_from_a_backup_and_a_snapshot() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = fleet().await?;
    cluster.stop(HOST).await?;
    let backup = back_up(&cluster, "backup").await?;
    restore(&cluster, &backup, false).await?;
    cluster.publish_event(0, "during the move").await?;
    cluster.start(HOST).await?;
    pays(&cluster, "", "during the move").await?;
    // A marker that comes after the peer's decision must not wait for the next start.
    let marker = cluster.state(HOST).join("restored");
    std::fs::write(&marker, "")?;
    eventually(async || {
        ensure!(!marker.exists());
        Ok(())
    })
    .await?;

    cluster.agents[HOST].kill().await?;
    restore(&cluster, &backup, false).await?;
    cluster.launch(HOST).await?;
    assert!(!first_page(&cluster).await?["gap"].is_null(), "nothing precedes the gap");
    resumes_with_a_gap(&cluster).await?;

    // The lost run resets the cursors only once.
    cluster.await_membership().await?;
    cluster.stop(HOST).await?;
    let snapshot = back_up(&cluster, "snapshot").await?;
    cluster.publish_event(0, "during a restart").await?;
    cluster.start(HOST).await?;
    pays(&cluster, "", "during a restart").await?;

    cluster.stop(HOST).await?;
    restore(&cluster, &snapshot, true).await?;
    cluster.start(HOST).await?;
    resumes_with_a_gap(&cluster).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_that_no_peer_can_judge_waits_for_the_file_also_after_a_restart() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = fleet().await?;
    let own = format!(
        "game&wait=25s&cursor={}",
        first_page(&cluster).await?["cursor"].as_str().unwrap_or("")
    );
    // The peer knows this run, but not whether it went on after the copy.
    cluster.agents[HOST].kill().await?;
    restore(&cluster, &back_up(&cluster, "backup").await?, false).await?;
    cluster.publish_event(0, "kept").await?;
    for is_last in [false, true] {
        cluster.start(HOST).await?;
        let page = cluster.subscribe(HOST, &own).await?;
        assert_eq!(page["events"][0]["payload"], "kept", "an own cursor does not wait");
        eventually(async || {
            find(&cluster.status(0).await?["findings"], "code", "cursors_held").map(drop)
        })
        .await?;
        let held =
            http::send(cluster.api(HOST)?, "GET", "/v1/events?consumer=game", &[], "").await?;
        assert_eq!((held.status, held.headers.contains_key("retry-after")), (503, true));
        assert!(held.json()?["hint"].as_str().is_some_and(|hint| hint.contains("keep-cursors")));
        if !is_last {
            cluster.stop(HOST).await?;
        }
    }
    let marker = cluster.state(HOST).join("restored");
    std::fs::write(&marker, "keep-cursors\n")?;
    pays(&cluster, "", "kept").await?;
    assert!(!marker.exists());
    eventually(async || {
        let findings = &cluster.status(0).await?["findings"];
        ensure!(find(findings, "code", "cursors_held").is_err(), "{findings}");
        Ok(())
    })
    .await?;

    // A plain restart needs no peer, even if someone has deleted the lock as stale.
    cluster.agents[0].kill().await?;
    cluster.agents[HOST].kill().await?;
    std::fs::remove_file(cluster.state(HOST).join("lock"))?;
    cluster.agents[HOST].start().await?;
    assert!(cluster.subscribe(HOST, "game").await?["gap"].is_null());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_declared_restore_replays_nothing_unless_it_keeps_the_cursors() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = fleet().await?;
    cluster.stop(HOST).await?;
    let (marker, backup) =
        (cluster.state(HOST).join("restored"), back_up(&cluster, "backup").await?);
    cluster.publish_event(0, "since the backup").await?;

    // In the second round the peer knows a later run, which the file overrules.
    for text in ["keep-cursors\n", "keep-cursors\n", ""] {
        restore(&cluster, &backup, false).await?;
        std::fs::write(&marker, text)?;
        cluster.start(HOST).await?;
        ensure!(!marker.exists());
        // The decision outlasts a crash.
        cluster.agents[HOST].kill().await?;
        cluster.start(HOST).await?;
        match text {
            "" => resumes_with_a_gap(&cluster).await?,
            _ => pays(&cluster, "", "since the backup").await?,
        }
        cluster.stop(HOST).await?;
    }
    Ok(())
}
