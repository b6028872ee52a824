//! Loot tables that release 0.1.0 cannot roll.

use anyhow::{Result, ensure};
use cairn_harness::{exit, slot};

use super::cluster::{Cluster, HOSTS, Release, Via};
use super::release::OLDEST;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: needs etcd and release 0.1.0"]
async fn a_loot_chance_is_refused_until_every_agent_is_upgraded() -> Result<()> {
    let _slot = slot::take();
    roll_out(&mut Cluster::start(OLDEST).await?).await
}

async fn roll_out(cluster: &mut Cluster) -> Result<()> {
    cluster.restart(1, Release::Current).await?;
    let via = Via { cli: Release::Current, host: 1 };
    // Releasing a version without `chance` succeeds, and ensures that this host knows the others.
    let before = cluster.release(via).await?;
    let folder = cluster.fleet.path(&before);
    let table = "loot_table \"slime\" {\n  entry \"card\" { chance = 1 / 128 }\n}\n";
    std::fs::write(folder.join("loot.rules.hcl"), table)?;
    cluster.cli(via)?.ok(&format!("publish {} --version 2.0.0", folder.display())).await?;

    let stderr = cluster.cli(via)?.stderr(exit::USAGE, "rollout 2.0.0 --reason test").await?;
    let expected = ["an SDK before 0.5", "count from 0 needs Cairn 0.5", cluster.name(0)];
    ensure!(expected.iter().all(|part| stderr.contains(part)), "{stderr}");
    cluster.all_serve(&before).await?;

    for host in (0..HOSTS).filter(|host| *host != via.host) {
        cluster.restart(host, Release::Current).await?;
    }
    cluster.release(via).await?;
    cluster.change(via, "rollout 2.0.0").await?;
    // `all_serve` identifies a version by its rules, and 2.0.0 has the same rules as `before`.
    cluster.all_serve(&before).await
}
