//! Large versions on real processes: compression, the cost of an edit, repair, and the archive in etcd.

use anyhow::{Context, Result, ensure};
use cairn_fixtures::proxy::Proxy;
use cairn_harness::{http, slot};
use cairn_ruleset::upload::Upload;
use cairn_tests::catalog::Catalog;

use crate::control::fixture::{Cluster, PROD, Role, assert_contains, eventually, exit};

/// About 3 MB.
const ROWS: usize = 6_000;

/// Publishes and releases the catalog. Returns its size, and the bytes that were uploaded and gossiped for it.
async fn release(cluster: &Cluster, catalog: &mut Catalog, version: &str) -> Result<[u64; 3]> {
    let gossiped = async || {
        let content = cluster.metric(0, "cairn_gossip_sent_bytes_total{kind=\"content\"}").await?;
        anyhow::Ok(content as u64)
    };
    let (path, before) = (cluster.path(version), gossiped().await?);
    let size = catalog.write("hunt", version, &path)?.len() as u64;
    let api = Proxy::start(cluster.api(0)?, 0).await?;
    cluster
        .offline_cli()
        .timeout(cairn_harness::TIMEOUT)
        .agent(format!("http://{}", api.address()))
        .ok(&["publish", version])
        .await?;
    cluster.release(PROD, version).await?;
    Ok([size, api.forwarded_bytes(), gossiped().await? - before])
}

/// Checks that a node serves the fragments of this bundle file.
async fn assert_content(cluster: &Cluster, agent: usize, file: &str) -> Result<()> {
    let served = http::send(cluster.api(agent)?, "GET", "/v1/bundle", &[], "").await?.body;
    let published = Upload::decode(&std::fs::read(cluster.path(file))?)?;
    ensure!(Upload::decode(&served)?.blobs == published.blobs, "node-{agent} has other content");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn content_travels_compressed_and_an_edit_costs_one_chunk() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    cluster.add(Role::Controller, &[PROD], &[]).await?;
    cluster.add(Role::SeedsOnly, &[PROD], &[]).await?;
    let mut catalog = Catalog::generate(ROWS);

    let [size, uploaded, gossiped] = release(&cluster, &mut catalog, "1.0.0").await?;
    let compressed = size / 5..size / 2;
    ensure!(compressed.contains(&uploaded), "{uploaded} of {size} bytes were uploaded");
    ensure!(compressed.contains(&gossiped), "{gossiped} of {size} bytes were gossiped");

    catalog.edit(ROWS / 2);
    let [_, uploaded, gossiped] = release(&cluster, &mut catalog, "1.0.1").await?;
    ensure!(uploaded.max(gossiped) < 128 << 10, "{uploaded} uploaded, {gossiped} gossiped");
    assert_content(&cluster, 1, "1.0.1").await?;

    // A version number that is taken is refused, and publishing again repairs a damaged chunk.
    catalog.edit(0);
    catalog.write("hunt", "1.0.1", &cluster.path("other"))?;
    cluster.cli(0)?.exits(exit::CONFLICT, "publish other").await?;
    let Upload { envelope, blobs, .. } = Upload::decode(&std::fs::read(cluster.path("1.0.1"))?)?;
    let (largest, _) = blobs.iter().max_by_key(|(_, bytes)| bytes.len()).context("no fragment")?;
    let chunk = cluster.path(format!("node-0/fragments/{largest}"));
    std::fs::remove_file(&chunk)?;
    let download = format!("/v1/bundle?digest={}", envelope.digest());
    let refusal = http::send(cluster.api(0)?, "GET", &download, &[], "").await?.body;
    assert_contains(&String::from_utf8_lossy(&refusal), &["unknown-version", "is missing"])?;
    std::fs::write(chunk, "damaged")?;
    assert_contains(&cluster.cli(0)?.ok("publish 1.0.1").await?, &["already published"])?;
    assert_content(&cluster, 0, "1.0.1").await?;
    // The swap file of the event log's indexes is unlinked, so it is not listed.
    let left = std::fs::read_dir(cluster.path("node-0/tmp"))?.collect::<Vec<_>>();
    ensure!(left.is_empty(), "temporary files are left: {left:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn edits_of_a_version_that_nearly_fills_the_etcd_budget_fit_and_are_restored() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_etcd(&[]).await?;
    cluster.add(Role::Controller, &[PROD], &["CAIRN_ETCD_BUDGET=4MiB"]).await?;
    let mut catalog = Catalog::generate(ROWS);
    for edit in 0..3 {
        catalog.edit(edit * ROWS / 3);
        release(&cluster, &mut catalog, &format!("1.0.{edit}")).await?;
    }
    eventually(async || {
        let usage = cluster.status(0).await?["durability"]["content"].take();
        ensure!(usage["versions"] == 3 && usage["over_budget"] == 0, "usage: {usage}");
        Ok(())
    })
    .await?;

    cluster.lose_all_disks().await?;
    cluster.await_live(PROD, "1.0.2").await?;
    assert_content(&cluster, 0, "1.0.2").await
}
