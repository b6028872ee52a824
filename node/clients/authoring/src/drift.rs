//! `cairn drift`: reports unexpected differences between the Helm values of two environments.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use cairn_cli::output::{self, Format};
use cairn_ruleset::import::{Input, leaves};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::text::plural;
use serde::Serialize;

const EXAMPLES: &str = "Examples:
  # compare two values files of the `cairn` chart
  cairn drift staging.yaml prod.yaml
  # export the values of an installed release
  helm get values cairn --all --kube-context prod > prod.yaml
  # for CI
  cairn drift staging.yaml prod.yaml -o json";

/// Compare the Helm values of two environments, ignoring fleet, replicas and resources
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES, after_help = "Exit codes: 0 no drift, 3 drift found")]
pub struct Args {
    /// Values file of the first environment: YAML, or JSON if its name ends in .json
    a: PathBuf,
    /// Values file of the second environment
    b: PathBuf,
}

/// A setting that differs between the two files, or is missing from one of them.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Difference {
    setting: String,
    a: Option<String>,
    b: Option<String>,
}

#[derive(Serialize)]
struct Report {
    a: String,
    b: String,
    count: usize,
    differences: Vec<Difference>,
}

/// Fails with exit code 2 for an unreadable file.
pub fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let differences = diff(&read(&args.a)?, &read(&args.b)?);
    let (a, b) = (args.a.display().to_string(), args.b.display().to_string());
    let count = differences.len();
    match format {
        Format::Json => output::json(&Report { a, b, count, differences })?,
        Format::Table if count == 0 => {
            output::line(&format!(
                "no drift: {a} and {b} differ in fleet, replicas and resources at most"
            ));
        }
        Format::Table => {
            let cell = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
            let row = |one: Difference| vec![one.setting, cell(one.a), cell(one.b)];
            let rows: Vec<_> = differences.into_iter().map(row).collect();
            output::line(&output::table(&["SETTING", &a, &b], &rows));
            let verb = if count == 1 { "differs" } else { "differ" };
            output::note(&format!("{} {verb}", plural(count, "setting")));
        }
    }
    Ok(if count == 0 { Exit::Ok } else { Exit::Findings })
}

fn read(path: &Path) -> Result<BTreeMap<String, String>, Failure> {
    let name = path.display().to_string();
    let text = std::fs::read_to_string(path)
        .map_err(|error| Failure::usage(format!("cannot read {name}: {error}")))?;
    leaves(&Input { path: name, id: String::new(), text })
        .map_err(|error| Failure::usage(error.to_string()))
}

/// Returns the differing settings, sorted by name.
fn diff(a: &BTreeMap<String, String>, b: &BTreeMap<String, String>) -> Vec<Difference> {
    let names: BTreeSet<&String> = a.keys().chain(b.keys()).collect();
    let differ = names.into_iter().filter(|name| !may_differ(name) && a.get(*name) != b.get(*name));
    let difference = |name: &String| Difference {
        setting: name.clone(),
        a: a.get(name).cloned(),
        b: b.get(name).cloned(),
    };
    differ.map(difference).collect()
}

/// Replicas and resources depend on the player count, and each environment's fleet has its own identity.
fn may_differ(name: &str) -> bool {
    name.split('.').any(|part| part == "resources")
        || name.rsplit('.').next() == Some("replicas")
        || ["fleet", "cairn.fleet"].contains(&name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_fleet_replicas_and_resources_may_differ() {
        let values = |settings: &[(&str, &str)]| -> BTreeMap<String, String> {
            settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
        };
        let a = values(&[
            ("bridge.replicas", "1"),
            ("agents.resources.limits.memory", "1"),
            ("zone", "1"),
        ]);
        let b =
            values(&[("bridge.replicas", "2"), ("resources", "{}"), ("fleet", "a"), ("zone", "1")]);
        assert_eq!(diff(&a, &b), []);
        let b = values(&[("zone", "2"), ("log", "debug")]);
        let found: Vec<_> = diff(&a, &b).into_iter().map(|one| (one.setting, one.a)).collect();
        assert_eq!(found, [("log".to_owned(), None), ("zone".to_owned(), Some("1".to_owned()))]);
    }
}
