//! A dry run of `cairn agent`, which writes nothing and accepts no connection.
//!
//! Both commands build their configuration with [`agent::configure`]. Each later step that can fail has a
//! read-only counterpart beside it. The agent does not run those, so a wrong prediction never stops it.

mod owner;
mod running;

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::{Path, PathBuf, absolute};

use cairn_agent::agent::{AgentConfig, Defects, StartError};
use cairn_agent::telemetry;
use cairn_api::{ApiConfig, ApiError};
use cairn_servers::Layout;
use cairn_types::failure::Failure;
use rustix::fs::Access;
use tokio::net::TcpSocket;

use super::agent::{self, Args, node_failure};
use super::coordinator::Choice;
use super::node::NodeError;
use super::settings::Settings;
use running::Running;

/// Fails if this user could not start the agent, after stopping the one that uses its state directory.
pub(super) async fn run(args: Args, settings: &Settings) -> Result<(), Failure> {
    owner::check(&args, settings)?;
    match args.state.as_deref().map_or(Ok(()), super::ownership::check) {
        // Root can use its own files, and the agent may always run as root.
        Err(Failure { message, hint, .. }) if rustix::process::geteuid().is_root() => {
            let hint = hint.unwrap_or_default();
            cairn_cli::output::note(&format!(
                "warning: {message}\nhint: if the agent runs as that user, {hint}"
            ));
        }
        checked => checked?,
    }
    let ready_file = args.ready_file.clone();
    // The directories that the agent would have created by each step.
    let mut created = Vec::new();
    let (config, api) = agent::configure(args, settings, Defects::default(), |choice, state| {
        created.extend(matches!(choice, Choice::Embedded).then(|| state.to_owned()));
        choice.dry_run(state)
    })?;
    telemetry::dry_run().map_err(|error| Failure::usage(error.to_string()))?;
    node(&config, &api, &created).await.map_err(|error| {
        let failure = node_failure(&error);
        Failure {
            message: failure.message.replacen("did not start", "would not start", 1),
            ..failure
        }
    })?;
    let Some(path) = ready_file else { return Ok(()) };
    created.extend(config.games.into_iter().chain([config.state_dir]));
    created.extend(config.servers.iter().filter_map(|server| match &server.layout {
        Layout::None => None,
        Layout::Current { root } => Some(root.join(&server.channel)),
        Layout::Instance(one) => Some(one.directory.clone()),
    }));
    check_new_file(&path, &created)
        .map_err(|error| Failure::usage(format!("cannot write {}: {error}", path.display())))
}

/// The counterpart of [`Node::start`](super::node::Node::start).
async fn node(config: &AgentConfig, api: &ApiConfig, created: &[PathBuf]) -> Result<(), NodeError> {
    let (running, mut taken) = (Running::find(&config.state_dir), Vec::new());
    let failed = |setting, address, error: io::Error| ApiError::Bind {
        setting,
        address,
        reason: error.to_string(),
    };
    let metrics = api.metrics.map(|addr| ("--metrics (CAIRN_METRICS)", addr));
    for (setting, addr) in [("--api (CAIRN_API)", api.listen)].into_iter().chain(metrics) {
        check_port(addr, &mut taken, &running)
            .map_err(|error| failed(setting, addr.to_string(), error))?;
    }
    if let Some(path) = &api.socket {
        if !running.has_socket(path) {
            cairn_api::server::has_stale_socket(path).await?;
        }
        std::os::unix::net::SocketAddr::from_pathname(path)
            .and_then(|_| check_new_file(path, created))
            .map_err(|error| {
                failed("--socket (CAIRN_SOCKET)", path.display().to_string(), error)
            })?;
    }
    let addr = config.gossip_listen;
    check_port(addr, &mut taken, &running).map_err(|source| StartError::Bind { addr, source })?;
    Ok(cairn_agent::agent::dry_run(config, |lock| running.has_file(lock)).await?)
}

/// Checks that `addr` is free, also of the agent's earlier listeners in `taken`.
fn check_port(addr: SocketAddr, taken: &mut Vec<SocketAddr>, running: &Running) -> io::Result<()> {
    let covers = |a: SocketAddr, b: SocketAddr| {
        a == b || (a.port() == b.port() && a.ip().is_unspecified() && (a.is_ipv6() || b.is_ipv4()))
    };
    if addr.port() != 0 && taken.iter().any(|&other| covers(addr, other) || covers(other, addr)) {
        return Err(rustix::io::Errno::ADDRINUSE.into());
    }
    taken.push(addr);
    // A socket that does not listen is no obstacle to an agent that starts meanwhile.
    let socket = if addr.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    match socket.bind(addr) {
        Err(error) if error.kind() == ErrorKind::AddrInUse && running.has_port(addr.port()) => {
            Ok(())
        }
        bound => bound,
    }
}

/// Checks that a file can be created or replaced once the directories in `created` exist.
fn check_new_file(path: &Path, created: &[PathBuf]) -> io::Result<()> {
    let path = absolute(path)?;
    let is_dir = |path: &Path| {
        path.is_dir() || created.iter().flat_map(absolute).any(|dir| dir.starts_with(path))
    };
    let parent = path.parent().filter(|_| !is_dir(&path)).ok_or(rustix::io::Errno::ISDIR)?;
    if !parent.exists() && is_dir(parent) {
        return Ok(());
    }
    Ok(rustix::fs::access(parent.join("."), Access::WRITE_OK | Access::EXEC_OK)?)
}
