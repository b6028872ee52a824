//! `cairn chart`: a published version as a Helm chart.

mod archive;

use std::path::{Path, PathBuf};
use std::time::Duration;

use cairn_client::channel;
use cairn_gossip::Step;
use cairn_merkle::Digest;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::versions::{Version, Versions};
use cairn_types::{duration, suggest};
use serde::Serialize;

use super::node::{ChannelArgs, NodeArgs};
use super::output::{self, Format};

const EXAMPLES: &str = "Example:
  cairn chart package 1.4.2 --channel treasure_hunt/prod     writes treasure_hunt-1.4.2.tgz";

const PACKAGE_EXAMPLES: &str = "Examples:
  cairn chart package 1.4.2                                  the only channel of the agent
  cairn chart package 1.4.2 --channel treasure_hunt/prod --out charts/
  cairn chart package 1.4.2 --steps 1%,10%,100% --bake 10m   released step by step
  helm upgrade --install rules treasure_hunt-1.4.2.tgz --namespace cairn";

/// The chart as it lies in `helm/ruleset`; what follows from the version is filled in.
const FILES: [(&str, &str); 5] = [
    ("Chart.yaml", include_str!("chart/ruleset/Chart.yaml")),
    ("values.yaml", include_str!("chart/ruleset/values.yaml")),
    ("values.schema.json", include_str!("chart/ruleset/values.schema.json")),
    ("templates/release.yaml", include_str!("chart/ruleset/templates/release.yaml")),
    ("templates/NOTES.txt", include_str!("chart/ruleset/templates/NOTES.txt")),
];

/// Make Helm charts of rule sets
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

/// Write the chart of a published version: to install it is to release that version
#[derive(Debug, clap::Args)]
#[command(before_help = PACKAGE_EXAMPLES)]
pub struct PackageArgs {
    /// A published version
    version: String,
    /// Directory to write the chart to
    #[arg(long, value_name = "DIR", default_value = ".")]
    out: PathBuf,
    /// Release it step by step, as `cairn rollout --steps` does
    #[arg(long, value_name = "STEPS", value_delimiter = ',')]
    steps: Vec<Step>,
    /// How long a step must hold before the next one
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = duration::parse)]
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
    let files = files(&versions.ruleset, found, &channel, args);
    let path = write(&args.out, &versions.ruleset, &found.version, &files)?;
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

/// The files of the chart. The same version gives the same bytes.
fn files(ruleset: &str, of: &Version, channel: &str, args: &PackageArgs) -> Vec<(String, String)> {
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    let steps: Vec<String> = args.steps.iter().map(ToString::to_string).collect();
    let fill = |line: &str| match line.split_once(": ").map(|(key, _)| key) {
        Some("name") => format!("name: {}", quoted(ruleset)),
        Some("version") => format!("version: {}", quoted(&of.version)),
        Some("appVersion") => format!(
            "appVersion: {}\nannotations:\n  cairn.rules/digest: \"{}\"",
            quoted(&of.version),
            of.digest
        ),
        Some("channel") => format!("channel: {}", quoted(channel)),
        Some("steps") => format!("steps: {}", serde_json::Value::from(steps.clone())),
        Some("bake") => format!("bake: {}", duration::exact(args.bake)),
        _ => line.to_owned(),
    };
    let filled = FILES.map(|(name, text)| {
        let text = match name {
            "Chart.yaml" | "values.yaml" => text.lines().map(|line| fill(line) + "\n").collect(),
            _ => text.to_owned(),
        };
        (format!("{ruleset}/{name}"), text)
    });
    filled.to_vec()
}

fn write(
    out: &Path,
    ruleset: &str,
    version: &str,
    files: &[(String, String)],
) -> Result<PathBuf, Failure> {
    let path = out.join(format!("{ruleset}-{version}.tgz"));
    let written = std::fs::create_dir_all(out)
        .and_then(|()| std::fs::write(&path, archive::gzip(&archive::tar(files))));
    written.map_err(|error| {
        Failure::internal(format!("cannot write {}: {error}", path.display()))
            .hint("choose another directory with --out")
    })?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chart_names_its_version_and_channel_and_nothing_else_differs() {
        let version = Version {
            version: "1.4.2-rc.1+7".to_owned(),
            digest: Digest([7; 32]),
            envelope_bytes: 1,
            published_ms: 0,
        };
        let args = PackageArgs::parse(&["1.4.2-rc.1+7", "--steps", "1%,zone=eu,100%"]);
        let files = files("hunt", &version, "hunt/prod", &args);
        let of = |name: &str| {
            let found = files.iter().find(|(path, _)| path == name).map(|(_, text)| text.as_str());
            found
                .unwrap_or_default()
                .lines()
                .filter(|line| !line.starts_with('#'))
                .collect::<Vec<_>>()
        };
        let chart = of("hunt/Chart.yaml");
        for line in
            [r#"name: "hunt""#, r#"version: "1.4.2-rc.1+7""#, r#"appVersion: "1.4.2-rc.1+7""#]
        {
            assert!(chart.contains(&line), "{chart:?}");
        }
        let values = of("hunt/values.yaml");
        for line in [r#"channel: "hunt/prod""#, r#"steps: ["1%","zone=eu","100%"]"#, "bake: 5m"] {
            assert!(values.contains(&line), "{values:?}");
        }
    }

    impl PackageArgs {
        fn parse(arguments: &[&str]) -> PackageArgs {
            use clap::{Args as _, FromArgMatches as _};
            let command = PackageArgs::augment_args(clap::Command::new("package"));
            let given = [&["package"], arguments].concat();
            PackageArgs::from_arg_matches(&command.get_matches_from(given)).unwrap()
        }
    }
}
