//! Secrets in templates: where they may appear, and what happens without them.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

use anyhow::{Result, ensure};
use cairn_harness::slot;

use super::{CANARY, files_containing};
use crate::control::fixture::{Cluster, PROD, assert_contains, eventually, exit};

const PASSWORD: &str = "correct-horse-battery";

/// Agent 1 has the instance `lobby`, and agent 2 has `--files`. Version 1 of three is live.
async fn cluster(settings: &str) -> Result<Cluster> {
    let mut cluster = Cluster::with_agents(1).await?;
    let secrets = cluster.path("secrets.toml");
    fs::write(&secrets, format!("[rcon]\nvalue = '{PASSWORD}'\nfiles = ['config/server.cfg']"))?;
    fs::set_permissions(&secrets, Permissions::from_mode(0o600))?;
    cluster.add_instances(&[("lobby", &format!("secrets = 'secrets.toml'\n{settings}"))]).await?;
    let files = format!("CAIRN_FILES={}", cluster.host_path(2, "files").display());
    cluster.add_agent(&[PROD], &[&files, &format!("CAIRN_SECRETS={}", secrets.display())]).await?;
    for major in 1..=3 {
        let text = format!("{major} ${{secret.rcon}}");
        cluster.publish_config(&format!("{major}.0.0"), &[("server.cfg", &text)]).await?;
    }
    cluster.release(PROD, "1.0.0").await?;
    assert_rendered(&cluster, 1)?;
    Ok(cluster)
}

fn assert_rendered(cluster: &Cluster, major: u32) -> Result<()> {
    let text = format!("{major} {PASSWORD}");
    cluster.assert_file("lobby/server.cfg", &text)?;
    cluster.assert_file(cluster.current_link(2).join("config/server.cfg"), &text)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secret_that_commands_print_stays_in_private_files_on_its_host() -> Result<()> {
    let _slot = slot::take();
    let mut cluster =
        cluster("check = '! grep ^2 server.cfg'\nreload = '! grep ^3 server.cfg'").await?;
    let cli = cluster.cli(0)?;
    // An editor replaces the file with a world-readable one, of which the agent will keep a copy.
    fs::write(cluster.path("lobby/server.cfg"), format!("edited {PASSWORD}"))?;
    fs::set_permissions(cluster.path("lobby/server.cfg"), Permissions::from_mode(0o644))?;
    let mut public = String::new();
    for (version, code) in [("2.0.0", "stage.check"), ("3.0.0", "reload.failed")] {
        let rollout = format!("rollout {version} {CANARY} --watch");
        let error = cli.stderr(exit::ROLLED_BACK, &rollout).await?;
        assert_contains(&error, &[code, ".cairn/logs"])?;
        public += &error;
        cluster.release(PROD, "1.0.0").await?;
    }
    public += &cli.ok("history -o json").await?;
    for path in ["/v1/status", "/v1/channels", "/v1/files"] {
        public += &cluster.agents[1].get(path).await?.to_string();
    }
    ensure!(!public.contains(PASSWORD), "{public}");

    for agent in &mut cluster.agents {
        agent.kill().await?;
    }
    // This includes every agent's log and state directory.
    let allowed = ["secrets.toml", "lobby", "host-2.files"].map(|name| cluster.path(name));
    for file in files_containing(&cluster.path(""), PASSWORD)? {
        ensure!(allowed.iter().any(|path| file.starts_with(path)), "{file:?} has the secret");
        ensure!(file.metadata()?.mode() & 0o007 == 0, "{file:?} is world-readable");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_secret_rejects_a_release_but_not_a_rollback() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = cluster("").await?;
    let cli = cluster.cli(0)?;
    cluster.release(PROD, "2.0.0").await?;
    fs::write(cluster.path("secrets.toml"), "")?;
    cluster.restart_host().await?;

    let error = cli.stderr(exit::ROLLED_BACK, "rollout 3.0.0 --reason test").await?;
    assert_contains(&error, &["stage.template", "config/server.cfg", "rcon"])?;
    assert_rendered(&cluster, 2)?;
    let warnings = cli.stderr(0, "rollback --to 1.0.0 --reason test").await?;
    assert_contains(
        &warnings,
        &["lobby: an earlier rendering", "the former value of secret.rcon"],
    )?;
    assert_rendered(&cluster, 1)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secret_without_channels_beside_staging_rejects_only_a_new_version() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    let (cli, secrets) = (cluster.cli(0)?, cluster.path("secrets.toml"));
    let secret = format!("[rcon]\nvalue = '{PASSWORD}'\nfiles = ['config/server.cfg']\n");
    fs::write(&secrets, &secret)?;
    fs::set_permissions(&secrets, Permissions::from_mode(0o600))?;
    for major in 1..=3 {
        let text = format!("{major} ${{secret.rcon}}");
        cluster.publish_config(&format!("{major}.0.0"), &[("server.cfg", &text)]).await?;
    }
    let setting = format!("CAIRN_SECRETS={}", secrets.display());
    let add_host = async |cluster: &mut Cluster, agent| {
        let files = format!("CAIRN_FILES={}", cluster.host_path(agent, "files").display());
        cluster.add_agent(&[PROD, "hunt/staging"], &[&files, &setting]).await
    };
    let file = |cluster: &Cluster, agent| cluster.current_link(agent).join("config/server.cfg");
    let exposure = ["each of hunt/prod, hunt/staging can use secret.rcon", "add `channels = ["];

    // A running host rejects even the first release, also after a restart. A new host serves it.
    add_host(&mut cluster, 1).await?;
    assert_contains(
        &cli.stderr(exit::ROLLED_BACK, "rollout 1.0.0 --reason test").await?,
        &exposure,
    )?;
    ensure!(!file(&cluster, 1).exists());
    cluster.agents[1].stop().await?;
    cluster.launch(1).await?;
    add_host(&mut cluster, 2).await?;
    eventually(async || {
        assert_contains(&cluster.status(1).await?["channels"].to_string(), &["stage.template"])?;
        cluster.assert_file(file(&cluster, 2), &format!("1 {PASSWORD}"))?;
        assert_contains(&cluster.status(2).await?.to_string(), &exposure)
    })
    .await?;
    ensure!(!file(&cluster, 1).exists());

    fs::write(&secrets, format!("{secret}channels = ['{PROD}']"))?;
    cluster.release(PROD, "2.0.0").await?;
    cluster.cli(1)?.ok("repair").await?;

    fs::write(&secrets, &secret)?;
    // A rollback proceeds, except on a host that has rejected its version.
    let error = cli.stderr(exit::ROLLED_BACK, "rollback --to 1.0.0 --reason test").await?;
    assert_contains(&error, &exposure)?;
    eventually(async || cluster.assert_file(file(&cluster, 2), &format!("1 {PASSWORD}"))).await?;
    let error = cli.stderr(exit::ROLLED_BACK, "rollout 3.0.0 --reason test").await?;
    assert_contains(&error, &["stage.template", exposure[0]])?;
    cluster.assert_file(file(&cluster, 1), &format!("2 {PASSWORD}"))
}
