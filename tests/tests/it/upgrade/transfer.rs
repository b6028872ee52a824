//! Large versions between releases: 0.1.0 reads neither compressed frames nor streamed uploads.

use anyhow::Result;
use cairn_harness::slot;

use super::cluster::{Cluster, Release, Via};
use super::release::{OLDEST, PREVIOUS};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and the previous release"]
async fn large_versions_travel_between_releases_in_both_directions() -> Result<()> {
    let _slot = slot::take();
    exchange(&mut Cluster::start(PREVIOUS).await?).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: needs etcd and release 0.1.0"]
async fn large_versions_travel_to_and_from_the_oldest_release() -> Result<()> {
    let _slot = slot::take();
    exchange(&mut Cluster::start(OLDEST).await?).await
}

async fn exchange(cluster: &mut Cluster) -> Result<()> {
    cluster.restart(1, Release::Current).await?;
    let routes = [(Release::Current, 0), (Release::Current, 1), (Release::Old, 1)];
    for (number, (cli, host)) in (2..).zip(routes) {
        // Rules of over 1 MiB, because 0.1.0 rejects files and tables.
        let version = format!("1.0.{number}");
        let folder = cluster.fleet.path(&version);
        std::fs::create_dir(&folder)?;
        let rules = std::fs::read_to_string(cluster.fleet.path("1.0.1/game.rules.hcl"))?;
        let rules = rules.replace("{ amount = 1 }", &format!("{{ amount = {number} }}"));
        std::fs::write(folder.join("game.rules.hcl"), rules)?;
        for file in 0..3 {
            let values = (0..3_000).map(|value| format!("\"{value:v>119}{number}\",\n"));
            let text = format!("enum \"e{file}\" {{ values = [{}] }}\n", String::from_iter(values));
            std::fs::write(folder.join(format!("e{file}.rules.hcl")), text)?;
        }
        let via = Via { cli, host };
        cluster.cli(via)?.ok(&format!("publish {} --version {version}", folder.display())).await?;
        cluster.change(via, &format!("rollout {version}")).await?;
        cluster.all_serve(&version).await?;
    }
    Ok(())
}
