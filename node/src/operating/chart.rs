//! `cairn chart`: packages a published version as a Helm chart.

use std::path::PathBuf;

use cairn_cli::flags::{ChannelArgs, NodeArgs};
use cairn_cli::output::{self, Format};
use cairn_client::channel;
use cairn_client::compare::Downloads;
use cairn_kubernetes::chart;
use cairn_merkle::Digest;
use cairn_types::duration;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::text::{sanitize, shell_command};
use serde::Serialize;

use super::operation::changed_channel;
use super::preflight;
use super::step_args::StepArgs;
use super::typed::Typed;

const EXAMPLES: &str = "Example:
  cairn chart package 1.4.2 --channel treasure_hunt/prod  write treasure_hunt-1.4.2.tgz";

const PACKAGE_EXAMPLES: &str = "Examples:
  # use the agent's only channel
  cairn chart package 1.4.2
  # write the chart to charts/
  cairn chart package 1.4.2 --channel treasure_hunt/prod --out charts/
  # package a staged rollout, and print the Helm --timeout that it needs
  cairn chart package 1.4.2 --steps 1%,10%,100% --bake 10m --max-p99 2ms
  # install the chart to start the rollout; each channel has one release name
  helm upgrade --install treasure-hunt.prod treasure_hunt-1.4.2.tgz --namespace cairn --reset-values";

/// Package published versions as Helm charts
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    Package(PackageArgs),
}

/// Write a Helm chart that rolls out a published version when it is installed
#[derive(Debug, clap::Args)]
#[command(before_help = PACKAGE_EXAMPLES)]
pub struct PackageArgs {
    #[command(flatten)]
    typed: Typed<PackageArgs>,
    /// Published version to package
    version: String,
    /// Output directory
    #[arg(long, value_name = "DIR", default_value = ".")]
    out: PathBuf,
    /// Let the chart release the version even if it breaks triggers that running games use
    #[arg(long)]
    allow_breaking: bool,
    /// Package the version even if it brings back every change of a quarantined one
    #[arg(long = "override")]
    overrides: bool,
    #[command(flatten)]
    steps: StepArgs,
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
    /// The value for Helm's `--timeout`; `None` for a manual rollout, which has no time limit.
    helm_timeout: Option<String>,
}

/// Exit code 2 for a version that is unpublished or brings back a quarantined one, 6 if the agent or the coordinator is unreachable.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let Action::Package(args) = &args.action;
    let strategy = args.steps.strategy(false)?;
    let client = args.node.client()?;
    let channel = changed_channel(&client, args.channel.channel.as_deref()).await?;
    let (target, found) = channel::find_described(&client, &channel, &args.version).await?;
    // The bridge does not compare content, so this is the last check before the release.
    let current = channel::read(&client, &channel).await?;
    let named = ["chart", "package", &args.version, "--channel", &channel].map(str::to_owned);
    let command = [named.to_vec(), args.typed.without(&["channel"])].concat();
    let command = sanitize(&shell_command(&command)).into_owned();
    let downloads = Downloads::new(&client, []);
    preflight::check_quarantine(&downloads, &current, &target, args.overrides, &command).await?;
    let ruleset = channel.split('/').next().unwrap_or_default();
    let path = args.out.join(format!("{ruleset}-{}.tgz", found.version));
    let values = chart::Values {
        channel: &channel,
        steps: args.steps.steps(),
        bake: args.steps.bake(),
        gates: args.steps.gates(),
        allow_breaking: args.allow_breaking,
    };
    let written = chart::package(ruleset, &found, &values).and_then(|archive| {
        std::fs::create_dir_all(&args.out)?;
        std::fs::write(&path, archive)
    });
    written.map_err(|error| {
        Failure::internal(format!("cannot write {}: {error}", path.display()))
            .hint("choose another directory with --out")
    })?;
    let chart = path.display().to_string();
    let helm_timeout = chart::timeout(strategy.as_ref()).map(duration::format_exact);
    match format {
        Format::Json => output::json(&Report {
            chart,
            ruleset,
            version: &found.version,
            channel: &channel,
            digest: found.digest,
            helm_timeout,
        })?,
        Format::Table => {
            output::line(&chart);
            let (release, namespace) = match chart::release::existing(&client, &channel).await {
                Some(origin) => (origin.name, origin.namespace),
                None => {
                    output::note(&format!(
                        "if `kubectl get rulesetreleases --all-namespaces` already lists {channel}, \
                         use that name and namespace below: a channel must have only one release"
                    ));
                    (chart::release::name(&channel), "cairn".to_owned())
                }
            };
            let next = format!(
                "next: helm upgrade --install {release} {chart} --namespace {namespace} --reset-values"
            );
            output::note(&match helm_timeout {
                _ if strategy.is_none() => next,
                Some(timeout) => format!(
                    "{next} --wait --timeout {timeout}\nwith a shorter --timeout, \
                     --rollback-on-failure can undo a healthy rollout"
                ),
                None => format!(
                    "{next}\nno --timeout fits a manual rollout: use neither --wait nor \
                     --rollback-on-failure"
                ),
            });
        }
    }
    Ok(Exit::Ok)
}
