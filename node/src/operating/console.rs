//! `cairn console`: a web console on the operator's own machine, with forms that run the same operations as
//! the command line. The signing key is read locally for each change and is never sent anywhere.

mod change;
mod desk;
mod issued;
mod pages;

use std::net::{Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use cairn_client::escape;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use serde::Serialize;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::flags::{ChannelArgs, KeyArgs, NodeArgs};
use crate::output::{self, Format};
use crate::signal::Stop;
use desk::Desk;

const EXAMPLES: &str = "Examples:
  cairn console                             # view the local agent
  cairn console --addr https://game-1:7600  # view a remote agent (needs --trust and --token)
  cairn console --keys keys/                # also make changes, signed with your key";

/// The port of a page whose settings name none.
const PORT: u16 = 7603;

/// Changes that run at once, and as many again that wait. A form that asks for more is refused.
const CHANGES_MAX: usize = 8;

/// Open a web console to view the fleet, roll out, roll back and disable rules
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Local port of the console; 0 picks a free port
    #[arg(long, value_name = "PORT", default_value_t = PORT)]
    port: u16,
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    keys: KeyArgs,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Serialize)]
struct Ready<'a> {
    url: &'a str,
}

/// Serves the page until a signal asks it to end.
///
/// # Errors
/// Exit code 2 for a port that is taken.
pub async fn run(args: Args, format: Format) -> Result<Exit, Failure> {
    let mut stop = Stop::install()?;
    let client = args.node.client()?;
    let taken = |error: std::io::Error| {
        Failure::usage(format!("cannot listen on port {}: {error}", args.port))
            .hint("another console may be running; --port 0 picks a free port")
    };
    let listener = TcpListener::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, args.port))).await;
    let listener = listener.map_err(taken)?;
    let addr = listener.local_addr().map_err(taken)?;
    let (asked, mut changes) = mpsc::channel(CHANGES_MAX);
    let desk = Arc::new(Desk::new(args.keys, args.node, addr.port(), asked));
    let mut url = format!("http://{addr}/open?key={}", desk.session());
    if let Some(channel) = &args.channel.channel {
        url.push_str(&format!("&channel={}", escape(channel)));
    }
    match format {
        Format::Json => output::json(&Ready { url: &url })?,
        Format::Table => {
            output::line(&url);
            output::note(
                "open it in a browser; anyone with this URL can make changes with your key",
            );
        }
    }
    let mut serving =
        pin!(axum::serve(listener, pages::routes(client, desk.clone())).into_future());
    let mut under_way = FuturesUnordered::new();
    loop {
        tokio::select! {
            served = &mut serving => {
                let ended = |error| Failure::internal(format!("the console server stopped: {error}"));
                return served.map(|()| Exit::Ok).map_err(ended);
            }
            Some((id, change)) = changes.recv(), if under_way.len() < CHANGES_MAX => under_way.push(async move {
                let began = Instant::now();
                let result = change.run().await;
                (id, began.elapsed(), result)
            }),
            Some((id, took, result)) = under_way.next() => desk.done(id, took, result),
            () = stop.requested() => return Ok(Exit::Ok),
        }
    }
}
