//! Release 0.3.0's etcd data restores a fleet in this version. See `tests/samples/README.md`.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;

use anyhow::{Result, ensure};
use cairn_harness::{http, slot};
use cairn_tests::sample;
use serde_json::{Value, json};

use crate::control::fixture::{Cluster, Node, PROD, Role, assert_contains, exit};
use crate::released_control::assert_includes;

const SAMPLE: &str = "0.3.0";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn archive_of_0_3_0_restores_a_fleet() -> Result<()> {
    let _slot = slot::take();
    let expected: Value = sample::expected(SAMPLE)?;
    let data = sample::unpack(SAMPLE)?;
    let mut cluster = Cluster::with_etcd(&[]).await?;
    for (from, to) in [("keys", "keys"), ("alice", "alice"), ("trust", "trust-controller")] {
        cluster.copy(&data.path().join(from), to).await?;
    }
    sample::load_etcd(&cluster, &data.path().join("etcd.txt")).await?;

    cluster.add(Role::Controller, &[PROD], &[]).await?;
    cluster.await_version(0, PROD, "1.3.0").await?;
    let request = expected["request"].to_string();
    let response = http::send(cluster.api(0)?, "POST", "/v1/evaluate", &[], request).await?.ok()?;
    let (status, cli) = (cluster.status(0).await?, cluster.cli(0)?);
    let found = json!({
        "fleet": status["fleet"],
        "serial": status["keys"]["serial"],
        "request": expected["request"],
        "results": response["results"],
        "versions": cluster.get(0, "/v1/versions").await?["versions"],
        "record": cluster.record(PROD).await?,
        "history": cli.json("history").await?["generations"],
        "kills": cli.json("kill").await?["kills"],
    });
    assert_includes(&found, &expected)?;
    let error =
        cli.keys("alice").stderr(exit::USAGE, "rollback --from 1.3.0 --reason test").await?;
    assert_contains(&error, &["revoked"])?;
    cli.ok("rollback --from 1.3.0 --reason test").await?;
    cluster.release(PROD, "1.5.0").await?;
    // A record that this binary cannot read would be a problem in the status.
    cluster.await_unblocked(0).await?;

    // An agent without peers can only know its fleet from the file.
    let agent = cluster.prepare(Node::new(Role::Controller, &[PROD])).await?;
    cluster.stop(0).await?;
    cluster.etcd()?.stop().await?;
    DirBuilder::new().mode(0o700).create(cluster.state(agent))?;
    std::fs::copy(data.path().join("fleet"), cluster.state(agent).join("fleet"))?;
    cluster.launch(agent).await?;
    let fleet = &cluster.status(agent).await?["fleet"];
    ensure!(*fleet == expected["fleet"], "the fleet file was read as {fleet}");
    Ok(())
}
