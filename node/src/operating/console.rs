//! `cairn console`: a web console on the operator's own machine, with forms that run the same operations as
//! the command line. The signing key is read locally for each change and is never sent anywhere.

mod change;
mod comparer;
mod editor;
mod git;
mod issued;
mod pages;
mod pinning;
mod session;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use cairn_authoring::local;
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

pub(crate) use editor::Workspace;
use session::Session;

const EXAMPLES: &str = "Examples:
  cairn console                 # view the current context, or the local agent
  cairn console --in prod       # view and change the fleet of another context
  cairn console --keys keys/    # sign changes with this key
  cairn console --rules rules/  # also edit and publish these rules
  cairn console --rules rules/ --git  # and share them through Git";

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
    /// Directory of *.rules.hcl files to edit and publish in the browser
    #[arg(long, value_name = "DIR")]
    rules: Option<PathBuf>,
    /// Shell command to run in that directory after each saved edit, with CAIRN_FILE and CAIRN_MESSAGE set
    #[arg(long, value_name = "COMMAND", requires = "rules")]
    commit: Option<String>,
    /// Commit each save, get colleagues' commits from the checkout's upstream, and push before publishing
    #[arg(long, requires = "rules", conflicts_with = "commit")]
    git: bool,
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
/// Exit code 2 if the port is in use, the rule directory is unreadable, or `--git` cannot be used there.
pub async fn run(args: Args, format: Format) -> Result<Exit, Failure> {
    let mut stop = Stop::install()?;
    if let Some(rules) = &args.rules {
        cairn_sources::read(rules).map_err(|error| local::unreadable(rules, &error))?;
    }
    let git = args
        .rules
        .as_deref()
        .filter(|_| args.git)
        .map(git::Repository::open)
        .transpose()?
        .map(Arc::new);
    let workspace =
        args.rules.map(|rules| Workspace { rules, commit: args.commit, git, is_watched: false });
    let (url, serving) =
        start(args.node, args.port, args.channel.channel, workspace, Format::Table).await?;
    match format {
        Format::Json => output::json(&Ready { url: &url })?,
        Format::Table => {
            output::line(&url);
            output::note(
                "open it in a browser; anyone with this URL can make changes with your key",
            );
        }
    }
    tokio::select! {
        served = serving => served.map(|()| Exit::Ok),
        () = stop.requested() => Ok(Exit::Ok),
    }
}

/// Binds the port. Returns the URL with the access key, and the future that serves it. Submitted commands
/// print their results in `format`.
pub(crate) async fn start(
    node: NodeArgs,
    port: u16,
    channel: Option<String>,
    workspace: Option<Workspace>,
    format: Format,
) -> Result<(String, impl Future<Output = Result<(), Failure>>), Failure> {
    let client = node.client()?;
    let bind_error = |error: std::io::Error| {
        Failure::usage(format!("cannot listen on port {port}: {error}"))
            .hint("another console may be running; --port 0 picks a free port")
    };
    let listener = TcpListener::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, port))).await;
    let listener = listener.map_err(bind_error)?;
    let addr = listener.local_addr().map_err(bind_error)?;
    let (queue, mut changes) = mpsc::channel(CHANGES_MAX);
    let session = Arc::new(Session::new(node, workspace.is_some(), addr.port(), queue));
    let mut url = format!("http://{addr}/open?key={}", session.access_key());
    if let Some(channel) = &channel {
        url.push_str(&format!("&channel={}", escape(channel)));
    }
    let comparer = comparer::Comparer {
        client: client.clone(),
        rules: workspace.as_ref().map(|one| one.rules.clone()),
        git: workspace.as_ref().and_then(|one| one.git.clone()),
    };
    let editor =
        workspace.map(|rules| editor::routes(rules, client.clone(), session.clone(), channel));
    let routes = pages::routes(client, session.clone(), comparer, editor.unwrap_or_default());
    Ok((url, async move {
        let mut serving = pin!(axum::serve(listener, routes).into_future());
        let mut running = FuturesUnordered::new();
        loop {
            tokio::select! {
                served = &mut serving => {
                    return served.map_err(|error| Failure::internal(format!("the console server stopped: {error}")));
                }
                Some((id, change)) = changes.recv(), if running.len() < CHANGES_MAX => {
                    let (session, began) = (session.clone(), Instant::now());
                    let listener = move |warning: &str| session.add_warning(id, warning);
                    running.push(async move {
                        let result = output::with_warnings(listener, change.run(format)).await;
                        (id, began.elapsed(), result)
                    });
                }
                Some((id, took, result)) = running.next() => session.finish(id, took, result),
            }
        }
    }))
}
