//! Sockets of the API: bind, serve, stop.

use std::fs;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use cairn_agent::agent::{AgentHandle, Listener};
use cairn_agent::descriptors;
use cairn_trust::tls::HttpsServer;
use tokio::net::{TcpListener, UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::connections::{Front, serve, serve_connection};
use crate::limits::Limits;
use crate::remote::{Remote, requires_auth};
use crate::{Api, ApiState, access, probes, router};

/// Grace period for open requests at shutdown, after which they are aborted.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of connections on the TCP address, and on the Unix socket; see [`Limits`].
const COUNT_MAX: usize = 1_280;
/// Maximum number of connections for [`probes`]. They are unauthenticated, and must not starve games.
const PROBES_COUNT_MAX: usize = 64;
const SOCKET_MODE: u32 = 0o660;

#[derive(Clone)]
pub struct ApiConfig {
    /// A non-loopback address requires `https`. With port 0 the OS picks a port.
    pub listen: SocketAddr,
    /// If set, remote requests need TLS and a token. If `listen` is a loopback address, all its requests do.
    pub https: Option<HttpsServer>,
    /// An additional Unix socket. A stale socket at this path is replaced; a socket in use is an error.
    pub socket: Option<PathBuf>,
    /// An unauthenticated listener that serves only [`probes`].
    pub metrics: Option<SocketAddr>,
}

/// A failure to bind the API's listeners. Nothing stays bound.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    #[error(
        "the API address {addr} is not a loopback address, and no TLS certificate is available \
         for it"
    )]
    NoCertificate { addr: SocketAddr },
    /// The address is in use or not permitted.
    #[error("cannot listen on {address}: {reason}")]
    Bind {
        /// The setting that specifies the address.
        setting: &'static str,
        /// Address or path.
        address: String,
        reason: String,
    },
    #[error("{} exists and is not a stale socket", path.display())]
    SocketTaken { path: PathBuf },
}

impl ApiError {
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

/// Bound sockets that are not served yet, so that a bad address fails before anything else starts.
pub struct Listeners {
    tcp: TcpListener,
    https: Option<HttpsServer>,
    unix: Option<(UnixListener, PathBuf)>,
    metrics: Option<TcpListener>,
    addr: SocketAddr,
}

impl Listeners {
    /// Binds all sockets, or none on failure.
    pub async fn bind(config: ApiConfig) -> Result<Listeners, ApiError> {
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
        Ok(Listeners { tcp, https: config.https, unix, metrics, addr })
    }

    /// The address with the port that the OS chose.
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Closes the sockets and removes the socket file.
    pub fn discard(self) {
        if let Some((listener, path)) = self.unix {
            drop(listener);
            // The file may already be gone.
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
    /// Serves the API on the bound sockets, and additionally serves `pages` to local browsers.
    pub fn start(agent: AgentHandle, bound: Listeners, pages: fn(Api) -> Router) -> ApiServer {
        let (stop, stopping) = watch::channel(false);
        let state = ApiState {
            agent,
            stopping: stopping.clone(),
            kill_targets: Default::default(),
            cache: Default::default(),
        };
        let api = Api(Arc::new(state));
        let routes = router(api.clone());
        let limits = Limits::new(descriptors::share(COUNT_MAX));
        let (addr, is_secure) = (bound.addr, bound.https.is_some());
        let url = url(addr, is_secure);
        let remote = bound.https.map(|tls| {
            let guard = axum::middleware::from_fn_with_state(api.clone(), access::guard);
            Arc::new(Remote { tls, routes: routes.clone().layer(guard), agent: api.agent.clone() })
        });
        let local = (routes.clone().merge(pages(api.clone())), Front::Loopback(api.clone()));
        let shutdown = stopping.clone();
        let handler = move |io, is_remote: bool| {
            let (local, remote, shutdown) = (local.clone(), remote.clone(), shutdown.clone());
            async move {
                match remote {
                    Some(remote) => remote.serve(io, (!is_remote).then_some(local), shutdown).await,
                    None => serve_connection(io, local.0, local.1, shutdown).await,
                }
            }
        };
        let is_remote = move |peer| is_secure && requires_auth(addr, peer);
        let serving = serve(NoDelay(bound.tcp), stopping.clone(), limits, is_remote, handler);
        let mut tasks = vec![tokio::spawn(serving)];
        let metrics = bound.metrics.map(|listener| {
            let addr = listener.local_addr().ok();
            // These descriptors come out of the agent's reserve, which is one share.
            let limits = Limits::new(descriptors::share(2 * PROBES_COUNT_MAX).div_ceil(2));
            tasks.push(spawn_unguarded(
                listener,
                probes(api.clone()),
                Front::None,
                limits,
                &stopping,
            ));
            addr
        });
        let socket = bound.unix.map(|(listener, path)| {
            let listener = Restored(api.agent.keep_socket(listener, &path, SOCKET_MODE));
            tasks.push(spawn_unguarded(listener, routes, Front::Unix(api), limits, &stopping));
            path
        });
        ApiServer { url, socket, metrics: metrics.flatten(), stop, tasks }
    }

    /// Returns the URL for local clients.
    pub fn url(&self) -> &str {
        &self.url
    }

    pub fn socket(&self) -> Option<&Path> {
        self.socket.as_deref()
    }

    /// Returns the address of the probe and metrics listener, if any.
    pub fn metrics(&self) -> Option<SocketAddr> {
        self.metrics
    }

    /// Stops accepting connections, drains open requests and removes the socket file.
    pub async fn stop(self) {
        let _ = self.stop.send(true);
        let deadline = tokio::time::Instant::now() + STOP_TIMEOUT;
        for mut task in self.tasks {
            if tokio::time::timeout_at(deadline, &mut task).await.is_err() {
                task.abort();
            }
        }
        if let Some(path) = self.socket {
            // The file may already be gone.
            let _ = fs::remove_file(path);
        }
    }
}

/// Serves `routes` to every client of a listener.
fn spawn_unguarded(
    listener: impl axum::serve::Listener,
    routes: Router,
    front: Front,
    limits: Limits,
    stopping: &watch::Receiver<bool>,
) -> JoinHandle<()> {
    let shutdown = stopping.clone();
    let handler =
        move |io, _| serve_connection(io, routes.clone(), front.clone(), shutdown.clone());
    tokio::spawn(serve(listener, stopping.clone(), limits, |_| false, handler))
}

/// Formats a dialable URL, replacing a wildcard address with loopback.
fn url(addr: SocketAddr, is_secure: bool) -> String {
    let port = addr.port();
    match addr {
        SocketAddr::V4(v4) if v4.ip().is_unspecified() => format!("http://127.0.0.1:{port}"),
        SocketAddr::V6(v6) if v6.ip().is_unspecified() => format!("http://[::1]:{port}"),
        _ if is_secure => format!("https://{addr}"),
        _ => format!("http://{addr}"),
    }
}

/// Disables Nagle's algorithm, which would delay small responses.
struct NoDelay(TcpListener);

impl axum::serve::Listener for NoDelay {
    type Io = tokio::net::TcpStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        let (io, addr) = axum::serve::Listener::accept(&mut self.0).await;
        // Without the option the socket still works, only slower.
        let _ = io.set_nodelay(true);
        (io, addr)
    }

    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

/// The Unix socket, which the agent restores with the games directory.
struct Restored(Listener);

impl axum::serve::Listener for Restored {
    type Io = UnixStream;
    type Addr = tokio::net::unix::SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        self.0.accept().await
    }

    fn local_addr(&self) -> std::io::Result<Self::Addr> {
        self.0.local_addr()
    }
}

async fn bind_tcp(addr: SocketAddr, setting: &'static str) -> Result<TcpListener, ApiError> {
    TcpListener::bind(addr).await.map_err(|error| ApiError::Bind {
        setting,
        address: addr.to_string(),
        reason: error.to_string(),
    })
}

/// Returns whether `path` is a socket on which nothing listens. Fails if it is anything else that exists.
pub async fn has_stale_socket(path: &Path) -> Result<bool, ApiError> {
    let Ok(metadata) = fs::symlink_metadata(path) else { return Ok(false) };
    // Any other error, such as a full backlog, means that a process is listening.
    let is_refused = |error: std::io::Error| error.kind() == ErrorKind::ConnectionRefused;
    let is_stale =
        metadata.file_type().is_socket() && UnixStream::connect(path).await.is_err_and(is_refused);
    is_stale.then_some(true).ok_or_else(|| ApiError::SocketTaken { path: path.to_owned() })
}

async fn bind_unix(path: &Path) -> Result<UnixListener, ApiError> {
    let failed = |error: std::io::Error| ApiError::Bind {
        setting: "--socket (CAIRN_SOCKET)",
        address: path.display().to_string(),
        reason: error.to_string(),
    };
    if has_stale_socket(path).await? {
        fs::remove_file(path).map_err(failed)?;
    }
    let listener = UnixListener::bind(path).map_err(failed)?;
    fs::set_permissions(path, fs::Permissions::from_mode(SOCKET_MODE)).map_err(failed)?;
    Ok(listener)
}
