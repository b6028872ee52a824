//! Large versions between releases: the previous one reads neither compressed frames nor streamed uploads.

use anyhow::Result;
use cairn_harness::deadline;

use super::cluster::{Cluster, Release, Via};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: needs etcd and a build of the previous release"]
async fn large_versions_travel_between_releases_in_both_directions() -> Result<()> {
    let _serial = deadline::lock();
    let mut cluster = Cluster::start().await?;
    let outcome = exchange(&mut cluster).await;
    outcome.inspect_err(|_| cluster.print_logs())
}

async fn exchange(cluster: &mut Cluster) -> Result<()> {
    cluster.restart(1, Release::Current).await?;
    let ways = [(Release::Current, 0), (Release::Current, 1), (Release::Previous, 1)];
    for (number, (cli, host)) in (2..).zip(ways) {
        // Rules of over 1 MiB, because the previous release rejects files and tables.
        let (version, directory) = (format!("1.0.{number}"), cluster.fleet.directory());
        let folder = directory.join(&version);
        std::fs::create_dir(&folder)?;
        let rules = std::fs::read_to_string(directory.join("1.0.1/game.rules.hcl"))?;
        let rules = rules.replace("{ amount = 1 }", &format!("{{ amount = {number} }}"));
        std::fs::write(folder.join("game.rules.hcl"), rules)?;
        for file in 0..3 {
            let values = (0..3_000).map(|value| format!("\"{value:v>119}{number}\",\n"));
            let text = format!("enum \"e{file}\" {{ values = [{}] }}\n", String::from_iter(values));
            std::fs::write(folder.join(format!("e{file}.rules.hcl")), text)?;
        }
        let via = Via { cli, host };
        cluster.run(via, &format!("publish {} --version {version}", folder.display())).await?;
        cluster.change(via, &format!("rollout {version}")).await?;
        cluster.all_serve(&version).await?;
    }
    Ok(())
}
