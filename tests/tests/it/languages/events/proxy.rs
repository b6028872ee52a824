//! A proxy that cuts every connection in the middle of a response, when the agent has already acted.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy};
use tokio::net::{TcpListener, TcpStream};

/// The first bytes of a subscription, a publish and an acknowledgement.
const KINDS: [&[u8; 10]; 3] = [b"GET /v1/ev", b"POST /v1/e", b"POST /v1/c"];
/// The response bytes that successive connections of one kind may receive.
const BUDGETS: [u64; 4] = [1, 40_000, 700, 25_000];

struct State {
    target: Option<SocketAddr>,
    /// Next index into [`BUDGETS`], by request kind.
    budget_indexes: [usize; 3],
    cuts: [usize; 3],
}

/// A running proxy, which stops with the Tokio runtime.
pub(super) struct Proxy {
    pub(super) url: String,
    state: Arc<Mutex<State>>,
}

impl Proxy {
    pub(super) async fn start(target: SocketAddr) -> Result<Proxy> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        // Let the first subscription's response through, because only that response has `new_consumer`.
        let state = State { target: Some(target), budget_indexes: [1, 0, 0], cuts: [0; 3] };
        let state = Arc::new(Mutex::new(state));
        let proxy =
            Proxy { url: format!("http://{}", listener.local_addr()?), state: state.clone() };
        tokio::spawn(async move {
            while let Ok((game, _)) = listener.accept().await {
                tokio::spawn(forward(game, state.clone()));
            }
        });
        Ok(proxy)
    }

    pub(super) fn retarget(&self, target: Option<SocketAddr>) {
        self.state.lock().unwrap().target = target;
    }

    pub(super) fn check_cuts(&self) -> Result<()> {
        let cuts = self.state.lock().unwrap().cuts;
        ensure!(cuts[0] >= 3 && cuts[1] >= 1, "too few connections were cut: {cuts:?}");
        Ok(())
    }
}

async fn forward(mut game: TcpStream, state: Arc<Mutex<State>>) -> Result<()> {
    let mut start = [0; 10];
    game.read_exact(&mut start).await?;
    let kind = KINDS.iter().position(|kind| **kind == start).context("unknown request")?;
    let target = state.lock().unwrap().target.context("the agent is down")?;
    let mut agent = TcpStream::connect(target).await?;
    let budget = {
        let turn = &mut state.lock().unwrap().budget_indexes[kind];
        BUDGETS[std::mem::replace(turn, (*turn + 1) % BUDGETS.len())]
    };
    game.set_nodelay(true)?;
    agent.set_nodelay(true)?;
    agent.write_all(&start).await?;
    let ((mut requests, mut to_game), (responses, mut to_agent)) = (game.split(), agent.split());
    let mut responses = responses.take(budget);
    tokio::select! {
        _ = copy(&mut requests, &mut to_agent) => {}
        copied = copy(&mut responses, &mut to_game) => {
            state.lock().unwrap().cuts[kind] += usize::from(copied? == budget);
        }
    }
    Ok(())
}
