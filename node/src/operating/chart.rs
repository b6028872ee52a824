//! `cairn chart`: packages a published version as a Helm chart.

use std::path::PathBuf;
use std::time::Duration;

use cairn_client::channel;
use cairn_gossip::Step;
use cairn_kubernetes::chart;
use cairn_merkle::Digest;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::versions::Versions;
use cairn_types::{duration, suggest};
use serde::Serialize;

use crate::flags::{ChannelArgs, NodeArgs};
use crate::output::{self, Format};

const EXAMPLES: &str = "Example:
  cairn chart package 1.4.2 --channel treasure_hunt/prod  write treasure_hunt-1.4.2.tgz";

const PACKAGE_EXAMPLES: &str = "Examples:
  # use the agent's only channel
  cairn chart package 1.4.2
  # write the chart to charts/
  cairn chart package 1.4.2 --channel treasure_hunt/prod --out charts/
  # package a staged rollout
  cairn chart package 1.4.2 --steps 1%,10%,100% --bake 10m
  # install the chart to start the rollout
  helm upgrade --install rules treasure_hunt-1.4.2.tgz --namespace cairn";

/// Package published versions as Helm charts
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    Package(PackageArgs),
}

/// Write a Helm chart that rolls out a published version when it is installed
#[derive(Debug, clap::Args)]
#[command(before_help = PACKAGE_EXAMPLES)]
pub struct PackageArgs {
    /// Published version to package
    version: String,
    /// Output directory
    #[arg(long, value_name = "DIR", default_value = ".")]
    out: PathBuf,
    /// Steps of a staged rollout, as for `cairn rollout --steps`
    #[arg(long, value_name = "STEPS", value_delimiter = ',')]
    steps: Vec<Step>,
    /// How long a step must be healthy before the next one starts
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = duration::parse, requires = "steps")]
    bake: Duration,
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Serialize)]
struct Report<'a> {
    chart: String,
    ruleset: &'a str,
    version: &'a str,
    channel: &'a str,
    digest: Digest,
}

/// Writes a chart.
///
/// # Errors
/// Exit code 2 for a version that was never published, 6 when nobody can say which ones were.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let Verb::Package(args) = &args.verb;
    let client = args.node.client()?;
    let channel = channel::resolve(&client, args.channel.channel.as_deref()).await?;
    let versions: Versions = client.read(&format!("/v1/versions?channel={channel}")).await?;
    let known = || versions.versions.iter().map(|known| known.version.as_str());
    let found = versions.versions.iter().find(|known| known.version == args.version);
    let found = found.ok_or_else(|| {
        let (version, ruleset) = (&args.version, &versions.ruleset);
        Failure::usage(format!("version `{version}` of {ruleset} was never published"))
            .hint(format!("publish it first; {}", suggest::hint(version, known())))
    })?;
    let path = args.out.join(format!("{}-{}.tgz", versions.ruleset, found.version));
    let written = chart::package(&versions.ruleset, found, &channel, &args.steps, args.bake)
        .and_then(|archive| {
            std::fs::create_dir_all(&args.out)?;
            std::fs::write(&path, archive)
        });
    written.map_err(|error| {
        Failure::internal(format!("cannot write {}: {error}", path.display()))
            .hint("choose another directory with --out")
    })?;
    let chart = path.display().to_string();
    match format {
        Format::Json => output::json(&Report {
            chart,
            ruleset: &versions.ruleset,
            version: &found.version,
            channel: &channel,
            digest: found.digest,
        })?,
        Format::Table => {
            output::line(&chart);
            output::note(&format!("next: helm upgrade --install rules {chart} --namespace cairn"));
        }
    }
    Ok(Exit::Ok)
}
