//! Installation into the servers' own directories, and drift.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, symlink};

use anyhow::{Result, ensure};
use cairn_harness::slot;
use notify::{RecursiveMode, Watcher as _};

use super::{CANARY, files_containing};
use crate::control::fixture::{Cluster, PROD, assert_contains, eventually, exit};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_instances_get_their_own_files_and_keep_their_saves() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    let reloaded = "variables = { port = 1 }\nmode = '0664'\ncheck = 'grep -q \"a 1\" server.cfg'\n\
        reload = 'echo $CAIRN_NODE_NAME $CAIRN_INSTANCE $CAIRN_VAR_port $CAIRN_ROLLBACK \
        $CAIRN_CHANGED_FILES >> ../host-1.calls'";
    cluster.add_instances(&[("a", reloaded), ("b", "variables = { port = 2 }")]).await?;
    let config = ("server.cfg", "${node.name} ${instance.name} ${var.port}");
    cluster.publish_config("1.0.0", &[config, ("motd", "one"), ("old", "")]).await?;
    cluster.publish_config("2.0.0", &[config, ("motd", "two")]).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.assert_calls(1, "node-1 a 1 0 motd old server.cfg")?;
    for (name, text, mode) in [("a", "node-1 a 1", 0o664), ("b", "node-1 b 2", 0o644)] {
        let file = cluster.path(name).join("server.cfg");
        cluster.assert_file(&file, text)?;
        ensure!(file.metadata()?.mode() & 0o777 == mode);
        fs::write(cluster.path(name).join("world"), "saved")?;
    }

    let (sender, events) = std::sync::mpsc::channel();
    let mut watcher = notify::recommended_watcher(sender)?;
    watcher.watch(&cluster.path("b"), RecursiveMode::NonRecursive)?;
    fs::rename(cluster.path("a/motd"), cluster.path("outside"))?;
    symlink("../outside", cluster.path("a/motd"))?;
    cluster.release(PROD, "2.0.0").await?;
    cluster.assert_calls(1, "node-1 a 1 0 motd old")?;
    cluster.assert_file("a/motd", "two")?;
    cluster.assert_file("outside", "one")?;
    ensure!(!cluster.path("a/old").exists());
    eventually(async || {
        let changes = events.try_iter().flatten().filter(|event| !event.kind.is_access());
        ensure!(changes.flat_map(|event| event.paths).any(|path| path.ends_with("motd")));
        Ok(())
    })
    .await?;

    let released = cluster.path("b/motd").metadata()?.modified()?;
    cluster.cli(0)?.ok("rollback --reason test").await?;
    ensure!(cluster.path("b/motd").metadata()?.modified()? > released);
    cluster.restart_host().await?;
    cluster.assert_calls(1, "node-1 a 1 1 motd old")?;
    for name in ["a", "b"] {
        cluster.assert_file(format!("{name}/motd"), "one")?;
        cluster.assert_file(format!("{name}/world"), "saved")?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollback_reloads_but_fails_while_an_added_file_remains() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    cluster.add_instances(&[("a", "reload = 'echo * $(cat motd) > ../loaded'")]).await?;
    cluster.publish_config("1.0.0", &[("motd", "one")]).await?;
    cluster.publish_config("2.0.0", &[("motd", "two"), ("plugin", "")]).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.release(PROD, "2.0.0").await?;
    // An edited file is not removed without a backup.
    fs::write(cluster.path("a/plugin"), "edited")?;
    fs::write(cluster.path("a/.cairn/backups"), "")?;
    let output =
        cluster.cli(0)?.run("rollback --reason test").await?.try_exits(exit::ROLLED_BACK)?;
    assert_contains(&output.stderr, &["cannot remove", "a/plugin"])?;
    cluster.assert_file("loaded", "motd plugin one\n")?;
    fs::remove_file(cluster.path("a/.cairn/backups"))?;
    eventually(async || cluster.assert_file("loaded", "motd one\n")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drift_is_reported_until_the_server_has_reloaded() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    let settings =
        "rewritten = ['bans.*']\nstop = 'true'\nreload = 'echo reload >> ../host-1.calls'";
    cluster.add_instances(&[("lobby", settings)]).await?;
    cluster.add_scripted(2, "1m").await?;
    cluster.publish_config("1.0.0", &[("bans.txt", ""), ("motd", "one")]).await?;
    cluster.release(PROD, "1.0.0").await?;
    fs::write(cluster.path("lobby/bans.txt"), "cheater")?;
    fs::write(cluster.path("lobby/motd"), "edited")?;
    fs::remove_file(cluster.current_link(2).join("config/motd"))?;

    let drift = "lobby: motd is modified";
    eventually(async || {
        assert_contains(&cluster.status(0).await?.to_string(), &[drift, "config/motd"])
    })
    .await?;
    let status = cluster.cli(0)?.exits(exit::FINDINGS, "status --check").await?;
    assert_contains(&status, &[drift, "config/motd"])?;
    ensure!(!status.contains("bans.txt"), "{status}");
    let doctor = "doctor --state node-1 --trust keys --embedded --instances instances.toml";
    assert_contains(
        &cluster.cli(1)?.exits(exit::FINDINGS, doctor).await?,
        &[drift, "lobby is writable"],
    )?;

    cluster.restart_host().await?;
    cluster.assert_calls(1, "reload")?;
    cluster.assert_file("lobby/motd", "one")?;
    cluster.assert_file("lobby/bans.txt", "cheater")?;
    ensure!(files_containing(&cluster.path("lobby/.cairn/backups"), "edited")?.len() == 1);
    let status = cluster.cli(1)?.exits(exit::FINDINGS, "status --check").await?;
    assert_contains(&status, &["lobby: motd was restored, but", "cairn repair"])?;

    cluster.take_calls(2)?;
    for (agent, call) in [(1, "reload"), (2, "reload one")] {
        for (result, calls) in [("restored and reloaded", call), ("no reload was needed", "")] {
            assert_contains(&cluster.cli(agent)?.ok("repair").await?, &[result])?;
            cluster.assert_calls(agent, calls)?;
        }
    }
    cluster.assert_file("lobby/bans.txt", "cheater")?;
    assert_contains(&cluster.cli(0)?.stderr(2, "repair").await?, &["manages no files"])?;
    eventually(async || cluster.cli(0)?.ok("status --check").await.map(drop)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edited_canary_holds_its_step_unless_the_baseline_was_edited_too() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    let settings = "reload = 'test ! -e ../edits || echo edited > motd'";
    cluster.add_instances(&[("lobby", settings)]).await?;
    for version in ["1.0.0", "2.0.0", "3.0.0", "4.0.0"] {
        cluster.publish_config(version, &[("motd", version)]).await?;
    }
    cluster.release(PROD, "1.0.0").await?;
    let cli = cluster.cli(0)?;

    fs::write(cluster.path("edits"), "")?;
    cli.ok(&format!("rollout 2.0.0 {CANARY}")).await?;
    let hold = "files were edited on node-1: run `cairn repair` there";
    let is_held =
        async || assert_contains(&cli.ok("rollout status").await?, &["step 1 of 2", hold]);
    eventually(is_held).await?;
    cluster.restart_host().await?;
    is_held().await?;
    fs::remove_file(cluster.path("edits"))?;
    cluster.cli(1)?.ok("repair").await?;
    cli.ok("rollout status --watch").await?;
    cluster.assert_file("lobby/motd", "2.0.0")?;

    fs::write(cluster.path("edits"), "")?;
    cluster.release(PROD, "3.0.0").await?;
    cli.ok(&format!("rollout 4.0.0 {CANARY} --watch")).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_added_file_that_the_server_saves_again_holds_no_step() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    let settings = "reload = 'test ! -e plugin || echo saved > plugin'";
    cluster.add_instances(&[("lobby", settings)]).await?;
    cluster.publish_config("1.0.0", &[("motd", "one")]).await?;
    cluster.publish_config("2.0.0", &[("motd", "one"), ("plugin", "")]).await?;
    cluster.release(PROD, "1.0.0").await?;
    let notes = cluster.cli(0)?.stderr(0, &format!("rollout 2.0.0 {CANARY} --watch")).await?;
    assert_contains(&notes, &["warning", "plugin is modified"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_saves_its_old_settings_on_exit_is_drift_under_files() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    let loaded = cluster.path("loaded").display().to_string();
    let settings = [
        &format!("CAIRN_FILES={}", cluster.host_path(1, "files").display()),
        &format!("CAIRN_ON_ACTIVATE=cp -f '{loaded}' config/motd; cp -f config/motd '{loaded}'"),
        "CAIRN_REWRITTEN_FILES=config/motd",
    ];
    cluster.add_agent(&[PROD], &settings).await?;
    cluster.publish_motds(&["one", "two"]).await?;
    cluster.release(PROD, "1.0.0").await?;
    let warning = cluster.cli(0)?.stderr(0, "rollout 2.0.0 --reason test").await?;
    assert_contains(&warning, &["config/motd has its previous settings"])?;
    cluster.cli(1)?.exits(exit::FINDINGS, "repair").await?;
    // The server is stopped.
    fs::remove_file(loaded)?;
    cluster.cli(1)?.ok("repair").await?;
    cluster.assert_file("loaded", "two")
}
