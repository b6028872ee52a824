//! Games that miss an override for their host's zone or shard.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{DirBuilderExt as _, symlink};

use anyhow::{Result, ensure};
use cairn_harness::slot;
use cairn_sdk::host::scope_path;
use cairn_sdk::live::record_paths;
use cairn_sdk::{Reader, Scope, host_scope};

use super::{await_finding, await_games, cluster_with_baseline, program, publish};
use crate::control::fixture::{PROD, eventually, items};

const CODE: &str = "override_missed";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_missed_override_of_the_host_is_a_warning() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[&["CAIRN_ZONE=eu", "CAIRN_SHARD=7"]]).await?;
    let open = |scope| anyhow::Ok(Reader::open_at(&cluster.path("node-1"), PROD, scope)?);
    let is_warned = async || {
        let status = cluster.status(1).await?;
        anyhow::Ok(items(&status["findings"]).iter().any(|one| one["code"] == CODE))
    };
    eventually(async || open(Scope::default())).await?.close();
    await_games(&cluster, 1, false).await?;
    // This game sees all files but the host's scope, so it has none, as with the SDK of 0.11.
    let (state, view) = (cluster.path("node-1"), cluster.path("view"));
    fs::DirBuilder::new().mode(0o700).recursive(true).create(view.join("live"))?;
    let mut files = BTreeSet::from_iter(record_paths(&state, PROD).chain([state.join("images")]));
    files.extend(fs::read_dir(state.join("live"))?.flatten().map(|entry| entry.path()));
    for file in files.iter().filter(|file| **file != scope_path(&state)) {
        symlink(file, view.join(file.strip_prefix(&state)?))?;
    }
    let game = Reader::open(&view, PROD)?;
    await_games(&cluster, 1, true).await?;
    let (number, text) = (("int(0, 9)", "1", "2"), ("text", "\"a\"", "\"b\""));
    let cases = [
        ("elsewhere", number, "zone = \"us\"", false),
        ("greeting", text, "shard = \"7\"", true),
        ("event", number, "zone = \"eu\"\nfrom = \"2020-01-01T00:00:00Z\"", true),
        ("coins", number, "zone = \"eu\"", true),
    ];
    for (minor, (name, (ty, default, value), when, is_missed)) in cases.into_iter().enumerate() {
        let version = format!("2.{minor}.0");
        let param = format!(
            "param \"{name}\" {{\ntype = {ty}\ndefault = {default}\nexternal = true\noverride {{\n{when}\nvalue = {value}\n}}\n}}\nloot_table"
        );
        publish(&cluster, &version, &[("loot_table", &param)]).await?;
        cluster.cli(0)?.ok(&format!("rollout {version} --reason test --allow-breaking")).await?;
        ensure!(is_warned().await? == is_missed, "{name}");
    }
    await_finding(&cluster, CODE, &["node-1", &program()?, "coins", "@host"]).await?;
    game.close();

    let zone = |name| Scope::new(Some(name), None);
    for (scope, coins) in
        [(Scope::default(), 2), (host_scope(), 2), (zone("eu")?, 2), (zone("us")?, 1)]
    {
        await_games(&cluster, 1, false).await?;
        let game = open(scope)?;
        await_games(&cluster, 1, true).await?;
        ensure!(game.pin().param_raw(0) == Some(coins) && !is_warned().await?, "{}", game.scope());
        game.close();
    }
    Ok(())
}
