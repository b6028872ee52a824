//! `cairn repair`: ends the drift on one host.

use cairn_cli::flags::NodeArgs;
use cairn_cli::output::{self, Format};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::repair::{Outcome, Repair, Repairs};
use cairn_types::text::sanitize;
use hyper::Method;

const EXAMPLES: &str = "Example:
  cairn repair  # on a host that has drift";

const EXIT_CODES: &str = "Exit codes: 0 no drift remains, 3 drift remains, 4 an install or a reload failed, 5 a busy server has postponed its reload.";

/// Restore a host's edited files, and reload the servers that may run an edit
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES, after_help = EXIT_CODES)]
pub struct Args {
    #[command(flatten)]
    node: NodeArgs,
}

/// Exit code 2 if the agent manages no files.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let client = args.node.client()?;
    let response = client.send(Method::POST, "/v1/repair", &[], Default::default()).await?;
    let repairs: Repairs = response.decode()?;
    let Some(worst) = repairs.servers.iter().map(|server| server.outcome).max() else {
        return Err(Failure::usage(format!("{} manages no files", client.address()))
            .hint("run this on the host that has the drift, or name its agent with --addr"));
    };
    match format {
        Format::Json => output::json(&repairs)?,
        Format::Table => repairs.servers.iter().for_each(|server| output::line(&describe(server))),
    }
    Ok(match worst {
        Outcome::Intact | Outcome::Reloaded => Exit::Ok,
        Outcome::Postponed => Exit::Timeout,
        Outcome::Drifted => Exit::Findings,
        Outcome::Failed => Exit::Rollout,
    })
}

fn describe(Repair { channel, instance, outcome, detail }: &Repair) -> String {
    let name = instance.as_ref().map(|name| format!("{name}: ")).unwrap_or_default();
    let detail = detail.as_deref().unwrap_or_default();
    let line = match outcome {
        Outcome::Intact => format!("{channel}: {name}the files are in order; no reload was needed"),
        Outcome::Reloaded => format!("{channel}: {name}restored and reloaded"),
        Outcome::Postponed | Outcome::Failed => format!("{channel}: {detail}; the agent retries"),
        Outcome::Drifted => format!("{channel}: drift remains: {detail}"),
    };
    sanitize(&line).into_owned()
}
