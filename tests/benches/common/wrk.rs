//! HTTP load from `wrk` (`CAIRN_WRK`), and an nginx (`CAIRN_NGINX`) that returns a constant, as its baseline.

use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result};
use cairn_harness::blocking::{Cli, Process, until};
use tempfile::TempDir;

/// One nginx process, which stops when this is dropped.
pub(crate) struct Nginx {
    pub(crate) process: Process,
    pub(crate) url: String,
    _home: TempDir,
}

/// The results of one run of `wrk`.
pub(crate) struct Load {
    pub(crate) requests: f64,
    /// Requests a second.
    pub(crate) rate: f64,
    /// Error responses, broken connections and timeouts.
    pub(crate) errors: f64,
}

fn tool(name: &str) -> Result<Cli> {
    std::env::var_os(name).map(Cli::new).with_context(|| format!("set {name}"))
}

impl Nginx {
    pub(crate) fn start() -> Result<Nginx> {
        let (home, addr) = (tempfile::tempdir()?, TcpListener::bind("127.0.0.1:0")?.local_addr()?);
        let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let paths = paths.map(|kind| format!("{kind}_temp_path tmp;")).concat();
        let config = format!(
            "pid nginx.pid; daemon off; master_process off; events {{}}
             http {{ access_log off; keepalive_requests 1000000000; {paths}
                     server {{ listen {addr}; location / {{ return 200 1.25; }} }} }}"
        );
        std::fs::write(home.path().join("nginx.conf"), config)?;
        let process = tool("CAIRN_NGINX")?.args("-e stderr -c nginx.conf -p").spawn(&[home.path()]);
        until(|| TcpStream::connect(addr).is_ok());
        Ok(Nginx { process, url: format!("http://{addr}"), _home: home })
    }
}

/// Requests `url` as fast as 32 connections can.
pub(crate) fn load(url: &str, seconds: u64) -> Result<Load> {
    let wrk = tool("CAIRN_WRK")?.timeout(Duration::from_secs(seconds) + cairn_harness::TIMEOUT);
    let report = wrk.ok(&format!("-t1 -c32 -d{seconds}s {url}"));
    let numbers = |label: &'static str| {
        let line = report.lines().find(|line| line.contains(label)).unwrap_or_default();
        line.split([' ', ',']).filter_map(|word| word.parse::<f64>().ok())
    };
    let number = |label| {
        numbers(label).next().with_context(|| format!("wrk printed no `{label}`: {report}"))
    };
    Ok(Load {
        requests: number("requests in")?,
        rate: number("Requests/sec")?,
        errors: numbers("Non-2xx").chain(numbers("Socket errors")).fold(0.0, |sum, one| sum + one),
    })
}
