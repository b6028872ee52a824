//! Loot tables that the previous release cannot roll.

use anyhow::{Result, ensure};
use cairn_harness::deadline;

use super::cluster::{Cluster, HOSTS, Release, Via};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: needs etcd and a build of the previous release"]
async fn a_loot_chance_is_refused_until_every_agent_is_upgraded() -> Result<()> {
    let _serial = deadline::lock();
    let mut cluster = Cluster::start().await?;
    let outcome = roll_out(&mut cluster).await;
    outcome.inspect_err(|_| cluster.print_logs())
}

async fn roll_out(cluster: &mut Cluster) -> Result<()> {
    cluster.restart(1, Release::Current).await?;
    let via = Via { cli: Release::Current, host: 1 };
    // A version without a chance is released, and shows that this host knows the others.
    let before = cluster.release(via).await?;
    let folder = cluster.fleet.directory().join(&before);
    let table = "loot_table \"slime\" {\n  entry \"card\" { chance = 1 / 128 }\n}\n";
    std::fs::write(folder.join("loot.rules.hcl"), table)?;
    cluster.run(via, &format!("publish {} --version 2.0.0", folder.display())).await?;

    let refused = cluster.try_run(via, "rollout 2.0.0 --reason test").await?;
    let stderr = String::from_utf8_lossy(&refused.stderr);
    let expected = ["an SDK before 0.5", "count from 0 needs Cairn 0.5", cluster.name(0)];
    ensure!(refused.status.code() == Some(2), "{refused:?}");
    ensure!(expected.iter().all(|part| stderr.contains(part)), "{stderr}");
    cluster.all_serve(&before).await?;

    for host in (0..HOSTS).filter(|host| *host != via.host) {
        cluster.restart(host, Release::Current).await?;
    }
    cluster.release(via).await?;
    cluster.change(via, "rollout 2.0.0").await?;
    // A version is recognised by its rules, and 2.0.0 has those of this one.
    cluster.all_serve(&before).await
}
