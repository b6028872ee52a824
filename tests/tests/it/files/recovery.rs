//! Crashes, edited and foreign files, a new host, a lost state directory, and a directory that cannot be written.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Result, ensure};
use cairn_harness::slot;

use super::{await_channel, files_containing};
use crate::control::fixture::{Cluster, PROD, Role};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn startup_repairs_files_and_reloads_only_if_needed() -> Result<()> {
    let _slot = slot::take();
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
        (&|| fs::remove_file(&motd).and(fs::write(&motd, "own")), ""),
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

    ensure!(files_containing(&files.join(PROD).join(".cairn/backups"), "own")?.len() == 1);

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
    let _slot = slot::take();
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn foreign_folder_survives_restart_and_blocks_no_rollback() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    cluster.add_scripted(1, "1m").await?;
    cluster.publish_motds(&["one", "two"]).await?;
    cluster.release(PROD, "1.0.0").await?;
    let saves = cluster.current_link(1).join("config/save");
    fs::create_dir(&saves)?;
    fs::write(saves.join("world"), "saved")?;
    fs::set_permissions(&saves, Permissions::from_mode(0o555))?;

    cluster.restart_host().await?;
    cluster.release(PROD, "2.0.0").await?;
    let released = cluster.current_link(1).join("config/motd").metadata()?.modified()?;
    cluster.cli(0)?.ok("rollback --reason test").await?;
    ensure!(cluster.current_link(1).join("config/motd").metadata()?.modified()? > released);
    cluster.assert_calls(1, "check one, reload one, check two, reload two, reload one")?;
    cluster.assert_file(saves.join("world"), "saved")?;
    Ok(fs::set_permissions(&saves, Permissions::from_mode(0o755))?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_host_serves_last_good_version_if_its_check_rejects_the_desired_one() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    cluster.publish_motds(&["one", "broken", "three"]).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.release(PROD, "2.0.0").await?;
    let files = format!("CAIRN_FILES={}", cluster.host_path(1, "files").display());
    let check = "CAIRN_CHECK_FILES=! grep broken config/motd";
    cluster.add(Role::SeedsOnly, &[PROD], &[&files, check, "--ephemeral"]).await?;

    cluster.agents[1].ready().await?;
    ensure!(cluster.motd(1)? == "one");
    await_channel(&cluster, "/rejected/code", "stage.check").await?;
    cluster.release(PROD, "3.0.0").await?;
    ensure!(cluster.motd(1)? == "three");
    Ok(())
}
