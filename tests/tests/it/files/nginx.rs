//! An unmodified nginx on each of three agents gets its configuration from Cairn.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, TryRecvError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_harness::deadline;
use cairn_harness::signal::{self, Signal};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

use crate::control::fixture::{Cluster, PROD, assert_contains, eventually, exit};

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
    let _serial = deadline::lock();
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
