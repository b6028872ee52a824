//! A TCP proxy for real-process tests: it breaks connections the way a bad network does.
//!
//! The proxy listens on an ephemeral loopback port and forwards every connection to one target, which may
//! change when a process restarts. On request it cuts random connections mid-frame, by reset or by close, or
//! pauses all traffic while connections stay open. Its counters let a test prove that faults occurred.
//!
//! A seed selects the connections to break. Fault timing comes from the real clock, because the
//! targets are real processes.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};

/// Bytes forwarded at once. Small, so that a cut falls inside a frame.
const CHUNK_BYTES: usize = 4 * 1024;

/// Maximum time that a cut waits for traffic to interrupt.
const CUT_WAIT: Duration = Duration::from_millis(30);

/// Maximum number of open connections. Further ones are closed immediately.
const CONNECTIONS_MAX: usize = 1_024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CutMode {
    /// `RST`: data in flight is lost.
    Reset,
    /// `FIN`: an orderly close, though in the middle of a frame.
    Close,
}

/// Instructs a connection to forward `after_bytes` more bytes and then end.
#[derive(Clone, Copy, Debug)]
struct Cut {
    mode: CutMode,
    after_bytes: usize,
}

#[derive(Debug)]
enum Command {
    CutAll,
}

/// Settings shared by all connections.
#[derive(Clone, Copy, Debug)]
struct Settings {
    /// If `None`, connections are closed as if the host were down.
    target: Option<SocketAddr>,
    /// No byte passes and no new connection reaches the target.
    is_paused: bool,
    /// Cut rate over all connections; zero disables cuts.
    cuts_per_second: u32,
}

#[derive(Debug, Default)]
struct Counts {
    accepted: AtomicU64,
    cut: AtomicU64,
    forwarded_bytes: AtomicU64,
}

/// A running proxy. Dropping it closes its port and every connection through it.
#[derive(Debug)]
pub struct Proxy {
    address: SocketAddr,
    settings: watch::Sender<Settings>,
    commands: mpsc::UnboundedSender<Command>,
    counts: Arc<Counts>,
    task: JoinHandle<()>,
}

impl Proxy {
    /// Listens on a free loopback port and forwards to `target`, initially without faults. Without a target,
    /// it closes every connection until [`Proxy::retarget`] sets one.
    pub async fn start(target: impl Into<Option<SocketAddr>>, seed: u64) -> io::Result<Proxy> {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
        let address = listener.local_addr()?;
        let (settings, settings_rx) = watch::channel(Settings {
            target: target.into(),
            is_paused: false,
            cuts_per_second: 0,
        });
        let (commands, commands_rx) = mpsc::unbounded_channel();
        let counts = Arc::new(Counts::default());
        let acceptor = Acceptor {
            listener,
            settings_rx,
            commands_rx,
            counts: Arc::clone(&counts),
            rng: StdRng::seed_from_u64(seed),
            open: BTreeMap::new(),
            next_id: 0,
        };
        let task = tokio::spawn(acceptor.run());
        Ok(Proxy { address, settings, commands, counts, task })
    }

    /// Returns the address that clients connect to instead of the target.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sends new connections to another target, or closes them. Open connections are unaffected.
    pub fn retarget(&self, target: impl Into<Option<SocketAddr>>) {
        let target = target.into();
        self.settings
            .send_if_modified(|current| std::mem::replace(&mut current.target, target) != target);
    }

    /// Cuts about this many connections a second from now on; zero stops.
    pub fn storm(&self, cuts_per_second: u32) {
        self.settings.send_if_modified(|current| {
            std::mem::replace(&mut current.cuts_per_second, cuts_per_second) != cuts_per_second
        });
    }

    /// Stops forwarding until [`Proxy::resume`]. No data is dropped.
    pub fn pause(&self) {
        self.settings.send_if_modified(|current| !std::mem::replace(&mut current.is_paused, true));
    }

    /// Ends a [`Proxy::pause`]; held bytes flow again.
    pub fn resume(&self) {
        self.settings.send_if_modified(|current| std::mem::replace(&mut current.is_paused, false));
    }

    /// Cuts every open connection once.
    pub fn cut_all(&self) {
        // The task holds the other end for as long as `self` lives.
        let _ = self.commands.send(Command::CutAll);
    }

    #[must_use]
    pub fn accepted_count(&self) -> u64 {
        self.counts.accepted.load(Ordering::Relaxed)
    }

    /// Connections that this proxy killed since the start.
    #[must_use]
    pub fn cut_count(&self) -> u64 {
        self.counts.cut.load(Ordering::Relaxed)
    }

    /// Bytes forwarded in both directions since the start.
    #[must_use]
    pub fn forwarded_bytes(&self) -> u64 {
        self.counts.forwarded_bytes.load(Ordering::Relaxed)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // The task owns the listener and the set of connections: both close with it.
        self.task.abort();
    }
}

/// The accept loop. Owns the listener, the connections and the RNG that selects which to cut.
struct Acceptor {
    listener: TcpListener,
    settings_rx: watch::Receiver<Settings>,
    commands_rx: mpsc::UnboundedReceiver<Command>,
    counts: Arc<Counts>,
    rng: StdRng,
    open: BTreeMap<u64, mpsc::Sender<Cut>>,
    next_id: u64,
}

impl Acceptor {
    async fn run(mut self) {
        let mut connections: JoinSet<u64> = JoinSet::new();
        loop {
            let cuts_per_second = self.settings_rx.borrow_and_update().cuts_per_second;
            let next_cut = async {
                match Duration::from_secs(1).checked_div(cuts_per_second) {
                    Some(gap) => tokio::time::sleep(gap).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                accepted = self.listener.accept() => {
                    if let Ok((stream, _)) = accepted {
                        self.admit(stream, &mut connections);
                    }
                }
                Some(ended) = connections.join_next() => {
                    if let Ok(id) = ended {
                        self.open.remove(&id);
                    }
                }
                Some(Command::CutAll) = self.commands_rx.recv() => {
                    for id in self.open.keys().copied().collect::<Vec<_>>() {
                        self.cut(id);
                    }
                }
                () = next_cut => {
                    if !self.open.is_empty() {
                        let index = self.rng.random_range(0..self.open.len());
                        if let Some(id) = self.open.keys().nth(index).copied() {
                            self.cut(id);
                        }
                    }
                }
                changed = self.settings_rx.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
            }
        }
    }

    fn admit(&mut self, stream: TcpStream, connections: &mut JoinSet<u64>) {
        if self.open.len() >= CONNECTIONS_MAX {
            return;
        }
        let id = self.next_id;
        self.next_id += 1;
        self.counts.accepted.fetch_add(1, Ordering::Relaxed);
        let (cut_tx, cuts) = mpsc::channel(1);
        self.open.insert(id, cut_tx);
        let settings_rx = self.settings_rx.clone();
        let counts = Arc::clone(&self.counts);
        connections.spawn(async move {
            forward(stream, settings_rx, cuts, counts).await;
            id
        });
    }

    fn cut(&mut self, id: u64) {
        let cut = Cut {
            mode: if self.rng.random_bool(0.5) { CutMode::Reset } else { CutMode::Close },
            after_bytes: self.rng.random_range(0..256),
        };
        if let Some(cut_tx) = self.open.remove(&id)
            && cut_tx.try_send(cut).is_ok()
        {
            self.counts.cut.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Forwards one connection until either end closes it or it is cut.
async fn forward(
    mut client: TcpStream,
    mut settings_rx: watch::Receiver<Settings>,
    mut cuts: mpsc::Receiver<Cut>,
    counts: Arc<Counts>,
) {
    let resumed =
        settings_rx.wait_for(|current| !current.is_paused).await.map(|current| current.target);
    let Ok(Some(target)) = resumed else { return };
    let Ok(mut server) = TcpStream::connect(target).await else {
        return;
    };
    // Disable Nagle's algorithm, so that the proxy does not delay small frames.
    let _ = client.set_nodelay(true);
    let _ = server.set_nodelay(true);

    let (mut to_server, mut to_client) = (vec![0_u8; CHUNK_BYTES], vec![0_u8; CHUNK_BYTES]);
    let mut cut: Option<Cut> = None;
    let mut left_bytes = usize::MAX;
    loop {
        if left_bytes == 0 {
            break;
        }
        if settings_rx.wait_for(|current| !current.is_paused).await.is_err() {
            return;
        }
        let moved = tokio::select! {
            read = client.read(&mut to_server) => relay(read, &to_server, &mut server, left_bytes).await,
            read = server.read(&mut to_client) => relay(read, &to_client, &mut client, left_bytes).await,
            Some(requested) = cuts.recv(), if cut.is_none() => {
                left_bytes = requested.after_bytes;
                cut = Some(requested);
                Some(0)
            }
            () = tokio::time::sleep(CUT_WAIT), if cut.is_some() => break,
            changed = settings_rx.changed() => {
                if changed.is_err() {
                    return;
                }
                Some(0)
            }
        };
        let Some(moved_bytes) = moved else { break };
        counts.forwarded_bytes.fetch_add(moved_bytes as u64, Ordering::Relaxed);
        if cut.is_some() {
            left_bytes -= moved_bytes;
        }
    }
    if cut.is_some_and(|cut| cut.mode == CutMode::Reset) {
        let _ = client.set_zero_linger();
        let _ = server.set_zero_linger();
    }
}

/// Writes up to `bytes_max` of the bytes read. Returns `None` if either end has closed.
async fn relay(
    read: io::Result<usize>,
    buffer: &[u8],
    to: &mut TcpStream,
    bytes_max: usize,
) -> Option<usize> {
    let length = read.ok().filter(|length| *length > 0)?;
    let part = buffer.get(..length.min(bytes_max))?;
    to.write_all(part).await.ok()?;
    Some(part.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts a server that responds to every byte with `reply`.
    async fn reply_server(reply: u8) -> (SocketAddr, JoinHandle<()>) {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((mut stream, _)) = listener.accept().await {
                connections.spawn(async move {
                    let mut byte = [0];
                    while stream.read_exact(&mut byte).await.is_ok() {
                        if stream.write_all(&[reply]).await.is_err() {
                            return;
                        }
                    }
                });
            }
        });
        (address, task)
    }

    async fn round_trip(stream: &mut TcpStream) -> io::Result<u8> {
        stream.write_all(&[1]).await?;
        stream.read_u8().await
    }

    #[tokio::test]
    async fn forwards_and_follows_a_moved_target() {
        let (first, _one) = reply_server(b'a').await;
        let (second, _two) = reply_server(b'b').await;
        let proxy = Proxy::start(first, 1).await.unwrap();
        let mut old = TcpStream::connect(proxy.address()).await.unwrap();
        assert_eq!(round_trip(&mut old).await.unwrap(), b'a');
        proxy.retarget(second);
        let mut new = TcpStream::connect(proxy.address()).await.unwrap();
        assert_eq!(round_trip(&mut new).await.unwrap(), b'b');
        assert_eq!(round_trip(&mut old).await.unwrap(), b'a');
        assert_eq!(proxy.cut_count(), 0);
        assert_eq!(proxy.accepted_count(), 2);
    }

    #[tokio::test]
    async fn storm_cuts_connections_until_stopped() {
        let (target, _server) = reply_server(b'a').await;
        let proxy = Proxy::start(target, 7).await.unwrap();
        proxy.storm(200);
        let mut failures = 0;
        while failures < 5 {
            let mut stream = TcpStream::connect(proxy.address()).await.unwrap();
            while round_trip(&mut stream).await.is_ok() {}
            failures += 1;
        }
        assert!(proxy.cut_count() >= 5, "{} cuts", proxy.cut_count());
        proxy.storm(0);
        // A cut may still be pending, so retry until a connection survives.
        let mut survived = 0;
        while survived < 500 {
            let mut stream = TcpStream::connect(proxy.address()).await.unwrap();
            survived = 0;
            while survived < 500 && round_trip(&mut stream).await.is_ok() {
                survived += 1;
            }
        }
    }

    #[tokio::test]
    async fn every_open_connection_can_be_cut_at_once() {
        let (target, _server) = reply_server(b'a').await;
        let proxy = Proxy::start(target, 3).await.unwrap();
        let mut streams = Vec::new();
        for _ in 0..8 {
            let mut stream = TcpStream::connect(proxy.address()).await.unwrap();
            round_trip(&mut stream).await.unwrap();
            streams.push(stream);
        }
        proxy.cut_all();
        for mut stream in streams {
            while round_trip(&mut stream).await.is_ok() {}
        }
        assert_eq!(proxy.cut_count(), 8);
    }

    #[tokio::test]
    async fn pause_holds_bytes_until_resume() {
        let (target, _server) = reply_server(b'a').await;
        let proxy = Proxy::start(target, 1).await.unwrap();
        let mut stream = TcpStream::connect(proxy.address()).await.unwrap();
        round_trip(&mut stream).await.unwrap();
        proxy.pause();
        let mut late = TcpStream::connect(proxy.address()).await.unwrap();
        let quiet = tokio::time::timeout(Duration::from_millis(50), round_trip(&mut late)).await;
        assert!(quiet.is_err(), "a paused proxy forwarded a byte");
        proxy.resume();
        assert_eq!(late.read_u8().await.unwrap(), b'a');
        assert_eq!(round_trip(&mut stream).await.unwrap(), b'a');
    }

    #[tokio::test]
    async fn drop_closes_listener_and_connections() {
        let (target, _server) = reply_server(b'a').await;
        let proxy = Proxy::start(target, 1).await.unwrap();
        let address = proxy.address();
        let mut stream = TcpStream::connect(address).await.unwrap();
        round_trip(&mut stream).await.unwrap();
        drop(proxy);
        while round_trip(&mut stream).await.is_ok() {}
        while TcpStream::connect(address).await.is_ok() {}
    }
}
