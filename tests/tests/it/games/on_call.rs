//! Tests the diagnostics for crashes that a schedule causes, without a release.

use anyhow::{Context, Result, ensure};
use cairn_harness::{http, slot};
use cairn_types::clock::wall_ms;
use cairn_types::timeline::time_text;
use serde_json::{Value, json};

use super::health::{await_games, crash_until};
use super::{Game, cluster_with_baseline, publish};
use crate::control::fixture::{Cluster, PROD, Role, assert_contains, eventually, items};
use crate::monitoring::{dashboard_queries, prometheus};

/// Releases 2.0.0, in which a value begins soon, and waits for that. A timer begins in an hour.
async fn release_schedule(cluster: &Cluster) -> Result<()> {
    let later = time_text(wall_ms() + 3_600_000);
    let (hour, minute) = (&later[11..13], &later[14..16]);
    let declared = |from: u64| {
        format!(
            "timer \"night\" {{\ncron = \"{minute} {hour} * * *\"\nzone = \"UTC\"\nduration = \"1h\"\n}}\n\
             param \"spawns\" {{\ntype = int(0, 99)\ndefault = 1\nexternal = true\n\
             override {{\nfrom = \"{}\"\nvalue = 80\n}}\n}}\nloot_table",
            time_text(from)
        )
    };
    // A slow machine may release a version only after its value has begun. The next one gets longer.
    for (patch, delay_ms) in [4_000, 16_000, 64_000].into_iter().enumerate() {
        let (version, from) = (format!("2.0.{patch}"), wall_ms() + delay_ms);
        publish(cluster, &version, &[("loot_table", &declared(from))]).await?;
        cluster.release(PROD, &version).await?;
        if wall_ms() + 1_000 < from {
            break;
        }
    }
    eventually(async || {
        assert_contains(&cluster.status(0).await?["overrides"].to_string(), &["spawns"])
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_finding_and_the_timeline_name_the_value_that_began_before_the_crashes() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = cluster_with_baseline(&[&[]]).await?;
    release_schedule(&cluster).await?;
    let kill = format!("cairn kill --param spawns --channel {PROD} --reason TEXT");
    crash_until(&cluster, async || {
        for agent in 0..2 {
            let status = cluster.status(agent).await?;
            let found = items(&status["findings"]).iter().find(|one| one["code"] == "crash_loop");
            let step = found.and_then(|one| one["next_step"].as_str()).context("no crash loop")?;
            assert_contains(
                step,
                &["after the start of spawns = 80", &kill, "after the release of 2.0."],
            )?;
            ensure!(!step.contains("night"), "{step}");
        }
        Ok(())
    })
    .await?;
    let cli = cluster.cli(0)?;
    cli.ok("kill --param spawns --reason crashes").await?;
    assert_contains(
        &cluster.cli(1)?.run("history --timeline").await?.stderr,
        &["only controllers"],
    )?;
    cluster.stop(1).await?;
    cluster.await_log(0, "WARN", "finding: node-1").await?;
    cluster.await_log(0, "INFO", "agent stopped").await?;

    let timeline = cli.ok("history --timeline").await?;
    let order = [
        "1.0.0",
        "spawns = 80 begins",
        "crash_loop: node-1",
        "disabled overrides:spawns",
        "stopped: node-1",
        "NOW",
        "night begins",
    ];
    let positions = order.map(|part| timeline.find(part));
    ensure!(positions[0].is_some() && positions.is_sorted(), "{timeline}");
    let page = http::send(cluster.api(0)?, "GET", "/console/", &[], "").await?;
    assert_contains(
        &String::from_utf8_lossy(&page.body),
        &["class=\"timeline\"", "spawns = 80 begins"],
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and Prometheus"]
async fn every_query_of_the_dashboard_returns_data_from_prometheus() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_etcd(&[]).await?;
    for role in [Role::Controller, Role::SeedsOnly] {
        cluster.add(role, &[PROD], &[]).await?;
    }
    let targets = [cluster.api(0)?, cluster.api(1)?].map(|addr| addr.to_string());
    std::fs::write(cluster.path("targets.json"), json!([{"targets": targets}]).to_string())?;
    let (_prometheus, address) = prometheus(&cluster, "cairn").await?;
    release_schedule(&cluster).await?;
    cluster.cli(0)?.ok("kill --param spawns --reason crashes").await?;
    crash_until(&cluster, async || {
        assert_contains(&cluster.status(0).await?["findings"].to_string(), &["crash_loop"])
    })
    .await?;
    let game = std::cell::RefCell::new(Game::connect(&cluster, 1)?);
    game.borrow_mut().0.tick()?;
    await_games(&cluster, 1).await?;
    // Only a blocked fleet has a result for this one, which `monitoring` simulates.
    for query in dashboard_queries()?.iter().filter(|query| !query.contains("cairn_blocked")) {
        eventually(async || {
            game.borrow_mut().play(10..20);
            game.borrow_mut().0.request().set_ok(true);
            let encoded = String::from_iter(query.bytes().map(|byte| format!("%{byte:02X}")));
            let path = format!("/api/v1/query?query={encoded}");
            let answer: Value =
                serde_json::from_slice(&http::send(address, "GET", &path, &[], "").await?.body)?;
            ensure!(!items(&answer["data"]["result"]).is_empty(), "{query}: {answer}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}
