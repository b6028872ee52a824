//! `cairn top`: the console's overview in a terminal.

use std::io::{IsTerminal as _, Read as _};

use cairn_authoring::diagnostics::colour_on_stdout;
use cairn_cli::flags::{ChannelArgs, NodeArgs};
use cairn_cli::output::{self, Format};
use cairn_cli::signal::Stop;
use cairn_console::poller::Poller;
use cairn_console::terminal::screen;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

const EXAMPLES: &str = "Examples:
  cairn top          # refresh continuously, until q or Ctrl-C
  cairn top | cat    # print once
  cairn top -o json  # print once, for scripts";

/// Fallback terminal width.
const COLUMNS: usize = 100;
/// Escape sequences that redraw over the previous frame and clear the remainder.
const HOME: &str = "\u{1b}[H";
const CLEAR_LINE: &str = "\u{1b}[K\n";
const CLEAR_REST: &str = "\u{1b}[J";
/// Escape sequences that enter and leave the alternate screen buffer.
const ENTER: &str = "\u{1b}[?1049h\u{1b}[?25l";
const LEAVE: &str = "\u{1b}[?25h\u{1b}[?1049l";

/// Show a live overview of the fleet in the terminal
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    node: NodeArgs,
}

/// Refreshes the overview until `q` or a termination signal. Prints it once for JSON or if stdout is not a terminal.
///
/// # Errors
/// Exit code 6 if the first request to the agent fails.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let poller = Poller::new(args.node.client()?);
    let channel = args.channel.channel.as_deref();
    let first = poller.poll(channel, false).await?;
    if format == Format::Json {
        output::json(&first.view)?;
        return Ok(Exit::Ok);
    }
    if !std::io::stdout().is_terminal() {
        output::line(screen(&first.view, None, usize::MAX, false).trim_end());
        return Ok(Exit::Ok);
    }
    let mut stop = Stop::install()?;
    let keyboard = cairn_platform::read_keys();
    let (quit, has_quit) = tokio::sync::oneshot::channel();
    if keyboard.is_some() {
        // The runtime would wait for a blocking task of its own.
        std::thread::spawn(|| {
            let mut keys = std::io::stdin().lock().bytes().map_while(Result::ok);
            keys.any(|key| key.eq_ignore_ascii_case(&b'q')).then(|| quit.send(()))
        });
    }
    output::raw(ENTER);
    let watch = async {
        while output::is_open() {
            let latest = poller.poll(channel, true).await?;
            let (columns, rows) = cairn_platform::terminal_size().unwrap_or((COLUMNS, usize::MAX));
            let text = screen(&latest.view, latest.outage.as_ref(), columns, colour_on_stdout());
            let lines: Vec<&str> = text.lines().take(rows.saturating_sub(1)).collect();
            output::raw(&format!("{HOME}{}{CLEAR_LINE}{CLEAR_REST}", lines.join(CLEAR_LINE)));
            tokio::time::sleep(latest.period()).await;
        }
        Ok(())
    };
    let result = tokio::select! {
        result = watch => result,
        () = stop.requested() => Ok(()),
        Ok(()) = has_quit => Ok(()),
    };
    output::raw(LEAVE);
    result.map(|()| Exit::Ok)
}
