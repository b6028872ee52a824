//! `cairn console`: a web console on the operator's own machine, with forms that run the same operations as
//! the command line. The signing key is read locally for each change and is never sent anywhere.

mod change;
mod issued;
mod pages;
mod session;

use std::net::{Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use cairn_cli::flags::{ChannelArgs, NodeArgs};
use cairn_cli::output::{self, Format};
use cairn_cli::signal::Stop;
use cairn_client::escape;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use serde::Serialize;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use session::Session;

const EXAMPLES: &str = "Examples:
  cairn console               # view the current context, or the local agent
  cairn console --in prod     # view and change the fleet of another context
  cairn console --keys keys/  # sign changes with this key";

const PORT: u16 = 7603;

/// Maximum number of running changes, and of queued changes. Further submissions are rejected.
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
    node: NodeArgs,
}

#[derive(Serialize)]
struct Ready<'a> {
    url: &'a str,
}

/// Serves the console until a termination signal arrives.
///
/// # Errors
/// Exit code 2 if the port is in use.
pub async fn run(args: Args, format: Format) -> Result<Exit, Failure> {
    let mut stop = Stop::install()?;
    let client = args.node.client()?;
    let bind_error = |error: std::io::Error| {
        Failure::usage(format!("cannot listen on port {}: {error}", args.port))
            .hint("another console may be running; --port 0 picks a free port")
    };
    let listener = TcpListener::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, args.port))).await;
    let listener = listener.map_err(bind_error)?;
    let addr = listener.local_addr().map_err(bind_error)?;
    let (queue, mut changes) = mpsc::channel(CHANGES_MAX);
    let session = Arc::new(Session::new(args.node, addr.port(), queue));
    let mut url = format!("http://{addr}/open?key={}", session.access_key());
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
        pin!(axum::serve(listener, pages::routes(client, session.clone())).into_future());
    let mut running = FuturesUnordered::new();
    loop {
        tokio::select! {
            served = &mut serving => {
                let ended = |error| Failure::internal(format!("the console server stopped: {error}"));
                return served.map(|()| Exit::Ok).map_err(ended);
            }
            Some((id, change)) = changes.recv(), if running.len() < CHANGES_MAX => running.push(async move {
                let began = Instant::now();
                let result = change.run().await;
                (id, began.elapsed(), result)
            }),
            Some((id, took, result)) = running.next() => session.finish(id, took, result),
            () = stop.requested() => return Ok(Exit::Ok),
        }
    }
}
