//! Sockets of the API: bind, serve, stop.

use std::fs;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use cairn_agent::agent::AgentHandle;
use cairn_trust::tls::HttpsServer;
use cairn_types::host;
use tokio::net::{TcpListener, UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::connections::{self, Limits};
use crate::remote::Remote;
use crate::{Api, access, probes, router};

/// How long open requests may take to end once the server stops. They are cut off after that.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Connections for [`probes`] at once: they may come from anywhere, and must not take the place of games.
const PROBES_COUNT_MAX: usize = 64;

/// Where the API listens.
#[derive(Clone)]
pub struct ApiConfig {
    /// Any but a loopback address wants `https`. Port 0 asks the OS.
    pub listen: SocketAddr,
    /// With it, every request from outside this machine needs TLS and a token; where `listen` is a
    /// loopback address, every request there does.
    pub https: Option<HttpsServer>,
    /// A Unix socket beside it. A dead socket at this path is replaced, a living one is refused.
    pub socket: Option<PathBuf>,
    /// Where to answer [`probes`] alone, to everybody.
    pub metrics: Option<SocketAddr>,
}

/// Why the API does not listen. Nothing is bound.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    /// Other machines can reach the address, and nothing protects it.
    #[error(
        "the API address {addr} is not a loopback address, and no TLS certificate is available \
         for it"
    )]
    NoCertificate {
        /// What was given.
        addr: SocketAddr,
    },
    /// The address is taken or not allowed.
    #[error("cannot listen on {place}: {reason}")]
    Bind {
        /// Which setting names it.
        setting: &'static str,
        /// Address or path.
        place: String,
        /// The system's words.
        reason: String,
    },
    /// Something else lies where the socket should be.
    #[error("{} exists and is not a stale socket", path.display())]
    SocketTaken {
        /// Where.
        path: PathBuf,
    },
}

impl ApiError {
    /// What to do about it.
    pub fn hint(&self) -> String {
        match self {
            ApiError::NoCertificate { addr } => format!(
                "copy the cluster's cluster.key into the trust directory, pass --api-cert and \
                 --api-key, or use 127.0.0.1:{}",
                addr.port()
            ),
            ApiError::Bind { setting, .. } => {
                format!("stop the process that uses the address, or choose another with {setting}")
            }
            ApiError::SocketTaken { .. } => {
                "stop the agent that listens there, or choose another path with --socket (CAIRN_SOCKET)"
                    .to_owned()
            }
        }
    }
}

/// Sockets that are bound and not served yet, so that a process can refuse a bad address before
/// it starts anything else.
pub struct Bound {
    tcp: TcpListener,
    https: Option<HttpsServer>,
    unix: Option<(UnixListener, PathBuf)>,
    metrics: Option<TcpListener>,
    addr: SocketAddr,
}

impl Bound {
    /// Binds the sockets.
    ///
    /// # Errors
    /// Any [`ApiError`]; nothing stays bound.
    pub async fn bind(config: ApiConfig) -> Result<Bound, ApiError> {
        if !config.listen.ip().is_loopback() && config.https.is_none() {
            return Err(ApiError::NoCertificate { addr: config.listen });
        }
        let tcp = bind_tcp(config.listen, "--api (CAIRN_API)").await?;
        let addr = tcp.local_addr().unwrap_or(config.listen);
        let metrics = match config.metrics {
            Some(addr) => Some(bind_tcp(addr, "--metrics (CAIRN_METRICS)").await?),
            None => None,
        };
        let unix = match config.socket {
            Some(path) => Some((bind_unix(&path).await?, path)),
            None => None,
        };
        Ok(Bound { tcp, https: config.https, unix, metrics, addr })
    }

    /// The address with the port that the OS chose.
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Closes the sockets and removes the socket file.
    pub fn discard(self) {
        if let Some((listener, path)) = self.unix {
            drop(listener);
            // Gone already is as good.
            let _ = fs::remove_file(path);
        }
    }
}

/// A running API. Dropping it does not stop it; see [`ApiServer::stop`].
#[derive(Debug)]
pub struct ApiServer {
    url: String,
    socket: Option<PathBuf>,
    metrics: Option<SocketAddr>,
    stop: watch::Sender<bool>,
    tasks: Vec<JoinHandle<()>>,
}

impl ApiServer {
    /// Serves `agent` on sockets that are bound, and `pages` beside it to browsers on this machine.
    pub fn start(agent: AgentHandle, bound: Bound, pages: fn(Api) -> Router) -> ApiServer {
        let (stop, stopping) = watch::channel(false);
        let metrics = agent.metrics().clone();
        let api = Api { agent, stopping: stopping.clone(), rule_names: Default::default() };
        let local = router(api.clone())
            .merge(pages(api.clone()))
            .layer(axum::middleware::from_fn(host::guard));
        // No web page reaches the Unix socket, and its clients name whatever host they like.
        let on_socket = router(api.clone());
        let for_all = probes(api.clone());
        let limits = Limits::default();
        let url = url(bound.addr, bound.https.is_some());
        let remote = bound.https.map(|tls| {
            let guard = axum::middleware::from_fn_with_state(api.clone(), access::guard);
            Arc::new(Remote::new(tls, bound.addr, router(api).layer(guard), metrics))
        });
        let mut tasks = Vec::new();
        let (routes, until) = (local, stopping.clone());
        let speak = move |io, peer| {
            let (routes, until) = (routes.clone(), until.clone());
            let remote = remote.clone().filter(|remote| remote.concerns(peer));
            async move {
                match remote {
                    Some(remote) => remote.answer(io, until, limits).await,
                    None => connections::answer(io, routes, until, limits).await,
                }
            }
        };
        let serving = connections::serve(NoDelay(bound.tcp), stopping.clone(), limits, speak);
        tasks.push(tokio::spawn(serving));
        let metrics = bound.metrics.map(|listener| {
            let (addr, until) = (listener.local_addr().ok(), stopping.clone());
            let speak =
                move |io, _| connections::answer(io, for_all.clone(), until.clone(), limits);
            let limits = Limits { count_max: PROBES_COUNT_MAX, ..limits };
            let stopping = stopping.clone();
            tasks.push(tokio::spawn(connections::serve(listener, stopping, limits, speak)));
            addr
        });
        let socket = bound.unix.map(|(listener, path)| {
            let until = stopping.clone();
            let speak =
                move |io, _| connections::answer(io, on_socket.clone(), until.clone(), limits);
            tasks.push(tokio::spawn(connections::serve(listener, stopping, limits, speak)));
            path
        });
        ApiServer { url, socket, metrics: metrics.flatten(), stop, tasks }
    }

    /// Where this machine reaches it.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// The Unix socket, if there is one.
    pub fn socket(&self) -> Option<&Path> {
        self.socket.as_deref()
    }

    /// Where it answers probes alone, if it does.
    pub fn metrics(&self) -> Option<SocketAddr> {
        self.metrics
    }

    /// Stops: accepts nothing more, lets open requests end, removes the socket file.
    pub async fn stop(self) {
        let _ = self.stop.send(true);
        let deadline = tokio::time::Instant::now() + STOP_TIMEOUT;
        for mut task in self.tasks {
            if tokio::time::timeout_at(deadline, &mut task).await.is_err() {
                task.abort();
            }
        }
        if let Some(path) = self.socket {
            // Gone already is as good.
            let _ = fs::remove_file(path);
        }
    }
}

/// An address that stands for all of a machine's is not one to dial.
fn url(addr: SocketAddr, is_secure: bool) -> String {
    let port = addr.port();
    match addr {
        SocketAddr::V4(v4) if v4.ip().is_unspecified() => format!("http://127.0.0.1:{port}"),
        SocketAddr::V6(v6) if v6.ip().is_unspecified() => format!("http://[::1]:{port}"),
        _ if is_secure => format!("https://{addr}"),
        _ => format!("http://{addr}"),
    }
}

/// Small answers must not wait for an acknowledgement (Nagle).
struct NoDelay(TcpListener);

impl axum::serve::Listener for NoDelay {
    type Io = tokio::net::TcpStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        let (io, addr) = axum::serve::Listener::accept(&mut self.0).await;
        // A socket that refuses the option is slower, not broken.
        let _ = io.set_nodelay(true);
        (io, addr)
    }

    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

async fn bind_tcp(addr: SocketAddr, setting: &'static str) -> Result<TcpListener, ApiError> {
    TcpListener::bind(addr).await.map_err(|error| ApiError::Bind {
        setting,
        place: addr.to_string(),
        reason: error.to_string(),
    })
}

async fn bind_unix(path: &Path) -> Result<UnixListener, ApiError> {
    let failed = |error: std::io::Error| ApiError::Bind {
        setting: "--socket (CAIRN_SOCKET)",
        place: path.display().to_string(),
        reason: error.to_string(),
    };
    if let Ok(about) = fs::symlink_metadata(path) {
        // Any other error, such as a full queue, comes from somebody who listens.
        let refuses = |error: std::io::Error| error.kind() == ErrorKind::ConnectionRefused;
        let dead =
            about.file_type().is_socket() && UnixStream::connect(path).await.is_err_and(refuses);
        if !dead {
            return Err(ApiError::SocketTaken { path: path.to_owned() });
        }
        fs::remove_file(path).map_err(failed)?;
    }
    let listener = UnixListener::bind(path).map_err(failed)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o660)).map_err(failed)?;
    Ok(listener)
}
