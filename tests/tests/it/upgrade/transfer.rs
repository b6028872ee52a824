//! Large versions between releases, which travel in compressed frames and streamed uploads.

use anyhow::Result;
use cairn_harness::slot;

use super::cluster::{Cluster, Release, Via};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and the previous release"]
async fn large_versions_travel_between_releases_in_both_directions() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::start(Release::Old).await?;
    cluster.restart(1, Release::Current).await?;
    let routes = [(Release::Current, 0), (Release::Current, 1), (Release::Old, 1)];
    for (number, (cli, host)) in (2..).zip(routes) {
        // Rules of over 1 MiB.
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
