//! Existing servers whose files belong to another user.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};

use anyhow::{Result, ensure};
use cairn_harness::{Cli, slot};

use crate::control::fixture::{Cluster, Node, PROD, Role, assert_contains, eventually, exit};

const SERVER: u32 = 60_001;
const PLAYERS: u32 = 60_002;
/// Each file's name, mode and group.
const FILES: [(&str, u32, u32); 3] =
    [("start.sh", 0o750, SERVER), ("admins", 0o600, SERVER), ("motd", 0o640, PLAYERS)];

/// Creates the server's directory, and publishes two versions of its files.
async fn with_server() -> Result<Cluster> {
    let cluster = Cluster::with_agents(1).await?;
    fs::create_dir(cluster.path("lobby"))?;
    chown(cluster.path("lobby"), Some(SERVER), Some(SERVER))?;
    for (name, mode, group) in FILES {
        create(&cluster, name, mode, group)?;
    }
    for version in ["1.0.0", "2.0.0"] {
        cluster.publish_config(version, &FILES.map(|(name, ..)| (name, version))).await?;
    }
    Ok(cluster)
}

fn create(cluster: &Cluster, name: &str, mode: u32, group: u32) -> Result<()> {
    let path = cluster.path("lobby").join(name);
    fs::write(&path, "own")?;
    chown(&path, Some(SERVER), Some(group))?;
    Ok(fs::set_permissions(path, Permissions::from_mode(mode))?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn adopted_files_keep_their_mode_owner_and_group() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = with_server().await?;
    cluster.add_instances(&[("lobby", "")]).await?;
    for version in ["1.0.0", "2.0.0"] {
        cluster.release(PROD, version).await?;
        for (name, mode, group) in FILES {
            let file = cluster.path("lobby").join(name).metadata()?;
            ensure!(
                (file.mode() & 0o7777, file.uid(), file.gid()) == (mode, SERVER, group),
                "{name}"
            );
        }
    }
    cluster.cli(1)?.ok("repair").await.map(drop)
}

/// Adds an agent for the server that may not change a file's owner. `groups` is a flag of `setpriv`.
async fn add_without_chown(cluster: &mut Cluster, groups: &str) -> Result<usize> {
    let (instances, secrets) = (cluster.path("instances.toml"), cluster.path("secrets.toml"));
    fs::write(&secrets, "[rcon]\nvalue = 'password'\nfiles = ['config/server.cfg']")?;
    fs::set_permissions(&secrets, Permissions::from_mode(0o600))?;
    let settings = format!("channel = '{PROD}'\ndirectory = 'lobby'\nblock = 'config'");
    fs::write(&instances, format!("[instance.lobby]\n{settings}\nsecrets = 'secrets.toml'"))?;
    let user = Cli::new("setpriv").args(&format!("--bounding-set -chown {groups}"));
    let node = Node::new(Role::AllKeys, &[PROD; 0])
        .settings(&[&format!("CAIRN_INSTANCES={}", instances.display())])
        .on_host(user, (std::net::Ipv4Addr::LOCALHOST, 0));
    let agent = cluster.prepare(node).await?;
    cluster.start(agent).await?;
    Ok(agent)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root and setpriv"]
async fn without_a_shared_group_only_a_start_or_a_rollback_exposes_a_private_file() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = with_server().await?;
    let cli = cluster.cli(0)?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.release(PROD, "2.0.0").await?;
    let agent = add_without_chown(&mut cluster, "--clear-groups").await?;
    let finding = ["admins, motd, start.sh became world-readable", "chown USER:GROUP"];
    eventually(async || assert_contains(&cluster.status(agent).await?.to_string(), &finding))
        .await?;
    cluster.assert_file("lobby/admins", "2.0.0")?;

    create(&cluster, "bans", 0o600, SERVER)?;
    cluster.publish_config("3.0.0", &[("admins", "2.0.0"), ("bans", "3"), ("motd", "3")]).await?;
    let error = cli.stderr(exit::ROLLED_BACK, "rollout 3.0.0 --reason test").await?;
    assert_contains(&error, &["lobby: bans, motd would gain readers", "chown USER:GROUP"])?;
    cluster.assert_file("lobby/bans", "own")?;
    cluster.assert_file("lobby/motd", "2.0.0")?;

    assert_contains(&cli.stderr(0, "rollback --to 1.0.0 --reason test").await?, &finding)?;
    cluster.assert_file("lobby/admins", "1.0.0")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root and setpriv"]
async fn without_chown_the_server_can_still_read_and_a_secret_gains_no_readers() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = with_server().await?;
    create(&cluster, "server.cfg", 0o600, SERVER)?;
    let agent = add_without_chown(&mut cluster, &format!("--groups {SERVER}")).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.await_version(agent, PROD, "1.0.0").await?;
    eventually(async || {
        FILES.iter().try_for_each(|one| cluster.assert_file(format!("lobby/{}", one.0), "1.0.0"))
    })
    .await?;
    let server = Cli::new("setpriv").dir(cluster.path("lobby"));
    let server = server.args(&format!("--reuid {SERVER} --regid {SERVER} --clear-groups"));
    server.ok(&["sh", "-ec", "cat admins motd; test -x start.sh"]).await?;
    ensure!(cluster.path("lobby/admins").metadata()?.mode() & 0o007 == 0);

    cluster.publish_config("3.0.0", &[("server.cfg", "${secret.rcon}")]).await?;
    let _rollout = cluster.cli(0)?.spawn("rollout 3.0.0 --reason test")?;
    eventually(async || {
        assert_contains(&cluster.status(agent).await?.to_string(), &["would gain readers"])
    })
    .await?;
    cluster.assert_file("lobby/server.cfg", "own")
}
