//! Crashes, edited files, a lost state directory, and a directory that cannot be written.

use std::fs;

use anyhow::{Result, ensure};
use cairn_harness::deadline;

use crate::control::fixture::{Cluster, eventually};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn startup_repairs_files_and_reloads_only_if_needed() -> Result<()> {
    let _serial = deadline::lock();
    let mut cluster = Cluster::with_agents(1).await?;
    cluster.add_scripted(1, "10m").await?;
    cluster.publish_motds(&["one"]).await?;
    cluster.hang_next_reload(1)?;
    let _rollout = cluster.cli(0)?.spawn("rollout 1.0.0 --reason test")?;
    cluster.await_hang(1).await?;
    cluster.agents[1].ready().await?;
    cluster.assert_calls(1, "check one, reload one")?;
    cluster.set_script(1, "check", "false")?;

    let (state, motd) = (cluster.state(1).to_owned(), cluster.current_link(1).join("config/motd"));
    let files = cluster.host_path(1, "files");
    let faults: [(&dyn Fn() -> std::io::Result<()>, &str); 4] = [
        // The first crash is between the swap and the end of the reload.
        (&|| Ok(()), "reload one"),
        (&|| Ok(()), ""),
        (&|| fs::remove_file(&motd).and(fs::write(&motd, "own")), "reload one"),
        (&|| fs::remove_dir_all(&state), ""),
    ];
    for (fault, calls) in faults {
        cluster.agents[1].kill().await?;
        fault()?;
        cluster.launch(1).await?;
        await_channel(&cluster, "/progress", "active").await?;
        cluster.assert_calls(1, calls)?;
        ensure!(cluster.motd(1)? == "one");
    }

    // Without its directory, as when `--files` is new, the host has never checked the live files.
    cluster.agents[1].kill().await?;
    fs::remove_dir_all(&files)?;
    cluster.launch(1).await?;
    await_channel(&cluster, "/rejected/code", "stage.check").await?;
    ensure!(!cluster.current_link(1).exists());
    cluster.set_script(1, "check", "true")?;
    await_channel(&cluster, "/progress", "active").await?;
    ensure!(cluster.motd(1)? == "one");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_that_cannot_be_written_are_retried_and_reject_nothing() -> Result<()> {
    let _serial = deadline::lock();
    let mut cluster = Cluster::with_agents(1).await?;
    cluster.add_scripted(1, "1m").await?;
    cluster.publish_motds(&["one"]).await?;
    let obstacle = cluster.current_link(1).with_file_name("versions");
    fs::write(&obstacle, "")?;

    let rollout = cluster.cli(0)?.spawn("rollout 1.0.0 --reason test")?;
    await_channel(&cluster, "/rejected/code", "host.files").await?;
    fs::remove_file(obstacle)?;
    rollout.exits(0).await?;
    cluster.assert_calls(1, "check one, reload one")
}

/// Waits until a field of agent 1's channel status has a value.
async fn await_channel(cluster: &Cluster, pointer: &str, value: &str) -> Result<()> {
    eventually(async || {
        let channel = &cluster.status(1).await?["channels"][0];
        ensure!(channel.pointer(pointer).is_some_and(|found| found == value), "{channel}");
        Ok(())
    })
    .await
}
