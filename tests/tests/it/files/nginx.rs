//! An unmodified nginx gets its configuration from Cairn: on three hosts, and in a pod.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, TryRecvError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_harness::signal::{self, Signal};
use cairn_harness::slot;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

use crate::control::fixture::{Cluster, Node, PROD, Role, assert_contains, eventually, exit, find};
use crate::helm::render_game_values;
use crate::namespace::Namespace;

const AGENTS: usize = 3;
const CANARY: &str = "--steps label=node-1,100% --bake 200ms --watch --reason test";

/// The main configuration. Its paths are relative, so that the servers on this machine do not collide.
const MAIN: &str = "pid nginx.pid;
events {}
http {
  access_log off;
  client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp;
  uwsgi_temp_path tmp; scgi_temp_path tmp;
  server {
    listen unix:http.sock;
    set $main VERSION;
    include site.conf;
  }
}
";

/// A running server. Dropping it stops the master process, which stops its workers.
struct Nginx(Child);

impl Drop for Nginx {
    fn drop(&mut self) {
        let stopped = signal::send(self.0.id(), Signal::TERM).is_ok() && self.0.wait().is_ok();
        assert!(stopped || std::thread::panicking(), "cannot stop nginx");
    }
}

/// The command line that runs nginx in `home`, on the configuration in `folder`.
fn nginx(home: &Path, folder: &str, arguments: &str) -> Result<String> {
    let (nginx, home) = (std::env::var("CAIRN_NGINX").context("set CAIRN_NGINX")?, home.display());
    let conf = format!("\"{folder}/config/nginx.conf\"");
    Ok(format!("cd '{home}' && exec '{nginx}' -e stderr -p '{home}' -c {conf} {arguments}"))
}

async fn publish(cluster: &Cluster, version: &str, directive: &str) -> Result<()> {
    let site = format!("{directive} 200 \"$main {version}\";\n");
    let files = [("nginx.conf", &*MAIN.replace("VERSION", version)), ("site.conf", &site)];
    cluster.publish_config(version, &files).await
}

/// Waits until every server answers with both of its files at this version.
async fn await_served(cluster: &Cluster, version: &str) -> Result<()> {
    eventually(async || {
        for agent in 0..AGENTS {
            let socket = cluster.host_path(agent, "nginx").join("http.sock");
            let (mut stream, mut response) = (UnixStream::connect(socket).await?, String::new());
            stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await?;
            stream.read_to_string(&mut response).await?;
            ensure!(response.ends_with(&format!("\n{version} {version}")), "{agent}: {response}");
        }
        Ok(())
    })
    .await
}

/// The version of the two files behind a resolved `current`, which must be the same.
fn version_in(folder: &Path) -> Result<String> {
    let site = fs::read_to_string(folder.join("config/site.conf"))?;
    let version = site.trim_end_matches("\";\n").rsplit(' ').next().unwrap_or_default();
    let main = fs::read_to_string(folder.join("config/nginx.conf"))?;
    ensure!(main == MAIN.replace("VERSION", version), "{site} beside {main}");
    Ok(version.to_owned())
}

/// Rereads every folder that a link has pointed to until `stop` closes. Returns the versions seen.
fn read_until(links: &[PathBuf], stop: &mpsc::Receiver<()>) -> Result<BTreeSet<String>> {
    let (mut folders, mut versions) = (BTreeSet::new(), BTreeSet::new());
    loop {
        let is_last = stop.try_recv() == Err(TryRecvError::Disconnected);
        for link in links {
            folders.insert(link.canonicalize()?);
        }
        for folder in &folders {
            versions.insert(version_in(folder)?);
        }
        if is_last {
            return Ok(versions);
        }
        // Yield the CPU to the agents.
        let _ = stop.recv_timeout(Duration::from_millis(1));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs nginx"]
async fn nginx_applies_good_config_and_bad_config_stops_at_canary() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    for agent in 0..AGENTS {
        let [home, scratch] = ["nginx", "scratch"].map(|name| cluster.host_path(agent, name));
        [&home, &scratch].into_iter().try_for_each(fs::create_dir)?;
        let check = nginx(&scratch, "$CAIRN_FOLDER", "-t")?;
        let reload = nginx(&home, "$CAIRN_FOLDER", "-s reload")?;
        let reload = format!("test -e '{}/nginx.pid' || exit 0; {reload}", home.display());
        cluster.add_with_files(agent, [check, reload], "1m").await?;
    }
    for (version, directive) in [("1.0.0", "return"), ("2.0.0", "return"), ("3.0.0", "retrun")] {
        publish(&cluster, version, directive).await?;
    }
    cluster.release(PROD, "1.0.0").await?;
    let links: Vec<_> = (0..AGENTS).map(|agent| cluster.current_link(agent)).collect();
    let mut servers = Vec::new();
    for (agent, link) in links.iter().enumerate() {
        let home = cluster.host_path(agent, "nginx");
        let line = nginx(&home, &link.to_string_lossy(), "-g 'daemon off;'")?;
        servers.push(Nginx(Command::new("sh").args(["-c", &line]).stdin(Stdio::null()).spawn()?));
    }
    await_served(&cluster, "1.0.0").await?;
    let (stop, stopped) = mpsc::channel();
    let reader = std::thread::spawn(move || read_until(&links, &stopped));

    let cli = cluster.cli(0)?;
    cli.ok(&format!("rollout 2.0.0 {CANARY}")).await?;
    await_served(&cluster, "2.0.0").await?;

    let error = cli.stderr(exit::ROLLED_BACK, &format!("rollout 3.0.0 {CANARY}")).await?;
    let cause = "unknown directive \"retrun\" in config/site.conf:1";
    assert_contains(&error, &["3.0.0 was rolled back to 2.0.0", "node-1: --check-files", cause])?;
    cli.ok("rollback --to 2.0.0 --reason test").await?;
    await_served(&cluster, "2.0.0").await?;
    for agent in 0..AGENTS {
        let sets = fs::read_dir(cluster.current_link(agent).with_file_name("versions"))?.count();
        ensure!(sets == if agent == 1 { 3 } else { 2 }, "node-{agent} has {sets} sets of files");
    }

    cli.ok("rollback --to 1.0.0 --reason test").await?;
    await_served(&cluster, "1.0.0").await?;
    drop(stop);
    let seen = reader.join().ok().context("the reader panicked")??;
    ensure!(seen.iter().eq(["1.0.0", "2.0.0"]), "a reader saw {seen:?}");
    Ok(())
}

/// Returns the code block in `language` from the manual's sidecar recipe.
fn recipe(language: &str) -> Result<String> {
    let page =
        fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/files-on-servers.md"))?;
    let (_, section) = page.split_once("# Kubernetes sidecar\n").context("no sidecar recipe")?;
    let block = section.split("```").find_map(|block| block.strip_prefix(language));
    Ok(block.with_context(|| format!("the recipe has no {language}"))?.to_owned())
}

/// Returns the file settings that the recipe's values give to the sidecar, as `VARIABLE=VALUE`.
fn sidecar_settings() -> Result<Vec<String>> {
    let manifest = render_game_values(&recipe("yaml")?);
    assert_contains(&manifest, &["\n      shareProcessNamespace: true\n"])?;
    let entries = manifest.lines().filter_map(|line| line.trim().strip_prefix("- "));
    let env: Value =
        entries.filter_map(|entry| serde_json::from_str::<Value>(entry).ok()).collect();
    let setting = |name: &str| -> Result<String> {
        let value = find(&env, "name", name)?["value"].as_str().context("no value")?;
        Ok(format!("{name}={value}"))
    };
    ["CAIRN_FILES", "CAIRN_CHECK_FILES", "CAIRN_ON_ACTIVATE"].into_iter().map(setting).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root, helm and nginx"]
async fn documented_sidecar_starts_on_a_new_pod_and_reloads_nginx() -> Result<()> {
    // An empty `/run/cairn`, nginx in `/run/bin`, and a root that is read-only except for `$1`.
    const MOUNTS: &str = r#"mount -t tmpfs tmpfs /run; mkdir /run/cairn /run/bin; ln -s "$2" /run/bin/nginx
        mount --bind "$1" "$1"; mount -o remount,bind,ro /"#;
    const GET: &str =
        r"exec 3<>/dev/tcp/127.0.0.1/8080; printf 'GET / HTTP/1.0\r\n\r\n' >&3; cat <&3";
    let _slot = slot::take();
    let (pod, mut cluster) = (Namespace::new().await?, Cluster::embedded().await?);
    let enter = pod.enter().env("PATH", format!("/run/bin:{}", std::env::var("PATH")?));
    let program = std::env::var("CAIRN_NGINX").context("set CAIRN_NGINX")?;
    enter.args(&["sh", "-ec", MOUNTS, "sh"]).arg(cluster.path("")).ok(&[program]).await?;
    let node = |role| Node::new(role, &[PROD]).on_host(enter.clone(), (Ipv4Addr::LOCALHOST, 0));

    let controller = cluster.prepare(node(Role::AllKeys)).await?;
    cluster.start(controller).await?;
    let conf = recipe("nginx")?;
    cluster.publish_config("1.0.0", &[("nginx.conf", &conf)]).await?;
    cluster.publish_config("2.0.0", &[("nginx.conf", &conf.replace("hello", "again"))]).await?;
    cluster.release(PROD, "1.0.0").await?;

    let settings = sidecar_settings()?;
    let settings: Vec<_> = settings.iter().map(String::as_str).collect();
    let sidecar = cluster.prepare(node(Role::SeedsOnly).settings(&settings)).await?;
    cluster.start(sidecar).await?;
    cluster.agents[sidecar].ready().await?;
    // This waits for the sidecar's first reload, which must succeed before nginx runs.
    cluster.release(PROD, "1.0.0").await?;

    let dockerfile = recipe("dockerfile")?;
    let command: Vec<String> =
        serde_json::from_str(dockerfile.split_once("CMD").context("no CMD")?.1)?;
    let _nginx = Nginx(enter.command(&command).spawn()?);
    let get = enter.args(&["bash", "-ec", GET]);
    eventually(async || assert_contains(&get.ok("").await?, &["hello"])).await?;
    cluster.release(PROD, "2.0.0").await?;
    eventually(async || assert_contains(&get.ok("").await?, &["again"])).await?;

    // `nginx -t` accepts a port that is in use, and the running server refuses it.
    let taken = format!("listen 8080; listen {};", cluster.agents[controller].gossip());
    cluster
        .publish_config("3.0.0", &[("nginx.conf", &conf.replace("listen 8080;", &taken))])
        .await?;
    let cli = cluster.cli(controller)?;
    let error = cli.stderr(exit::ROLLED_BACK, "rollout 3.0.0 --reason test --timeout 1m").await?;
    assert_contains(&error, &["reload.timeout"])?;
    cli.ok("rollback --reason test").await.map(drop)
}
