//! `cairn setup` and `cairn join`: configure a fleet's controller and its agents.
//!
//! Both look for conflicts before they write. Each file appears atomically, and the settings come after the
//! files that they name, so repeating an interrupted command completes it.

mod controller;
mod files;
mod host;
pub mod join;
mod key_directory;
mod kubernetes;
mod settings_file;

use std::path::{Path, PathBuf};

use cairn_cli::output::{self, Format};
use cairn_gossip::{Address, FleetId};
use cairn_trust::join::JoinString;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use serde::Serialize;

use self::key_directory::{FleetRecord, KeyDirectory};

const EXAMPLES: &str = "Examples:
  # create a fleet with this host as its controller
  cairn setup --channel treasure_hunt/prod
  # a dedicated controller that uses etcd
  cairn setup --etcd https://etcd-1.example:2379 --set etcd_ca_file=/etc/cairn/etcd-ca.pem
  # write a new join string after a rotation, wherever the keys are
  cairn setup --reissue
  # write Secrets and Helm values instead
  cairn setup --kubernetes deploy/ --channel treasure_hunt/prod

Safe to repeat: existing keys and settings are never changed.";

/// Create a fleet: its keys, a controller's settings and the join string
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
#[group(skip)]
pub struct Args {
    /// Key directory, created unless it exists or this host is already set up
    #[arg(long, value_name = "DIR", default_value = "cairn-keys")]
    keys: PathBuf,
    /// Private file for the join string
    #[arg(long, value_name = "FILE", default_value = "cairn.join")]
    join_file: PathBuf,
    /// Channels that this host serves, and joining hosts by default (repeatable or comma-separated)
    #[arg(long, value_name = "CHANNEL", value_delimiter = ',')]
    channel: Vec<String>,
    /// Seeds in the join string (repeatable or comma-separated) [default: this host]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    seed: Vec<Address>,
    /// etcd endpoints (repeatable or comma-separated) [default: an embedded coordinator]
    #[arg(long, value_name = "URL", value_delimiter = ',')]
    etcd: Vec<String>,
    /// Id of the existing fleet that --keys belongs to, from `cairn status -o json`
    #[arg(long, value_name = "ID")]
    fleet: Option<FleetId>,
    /// Write only the join string, from the key directory, which remembers a new --seed
    #[arg(long, conflicts_with_all = host::FLAGS, conflicts_with_all = ["etcd", "kubernetes"])]
    reissue: bool,
    /// Write secrets.yaml and values.yaml for the Helm chart to this directory, and leave this host unchanged
    #[arg(long, value_name = "DIR", requires = "channel")]
    #[arg(conflicts_with_all = host::FLAGS, conflicts_with_all = ["seed", "join_file"])]
    kubernetes: Option<PathBuf>,
    /// Image repository in the Helm values, without a tag
    #[arg(long, value_name = "REPOSITORY", requires = "kubernetes")]
    image: Option<String>,
    #[command(flatten)]
    host: host::Args,
}

/// # Errors
/// Exit code 2 for an invalid flag or an unusable file; 7 if a file belongs to another fleet, or a flag
/// contradicts an existing setting.
pub fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    if !args.channel.is_empty() {
        super::agent::check_channels(&args.channel)?;
    }
    let mut report = match &args.kubernetes {
        Some(out) => kubernetes::write(args, out)?,
        None if args.reissue => reissue(args)?,
        None => controller::set_up(args)?,
    };
    let secrets = report.join_file.iter().chain(&report.secrets);
    let exposed = secrets.filter(|path| cairn_platform::is_exposed_to_git(path));
    let warning = |path: &PathBuf| {
        format!("{} is a secret in a git repository; add it to .gitignore", path.display())
    };
    report.warnings.extend(exposed.map(warning));
    report.print(format)
}

fn reissue(args: &Args) -> Result<Report, Failure> {
    let dir = args.keys.display();
    let keys = KeyDirectory::open(&args.keys)?.ok_or_else(|| {
        Failure::usage(format!("there are no keys in {dir}"))
            .hint("pass the key directory as --keys, or repeat `cairn setup` on a controller")
    })?;
    let (seeds, channels) =
        keys.record.clone().map(|record| (record.seeds, record.channels)).unwrap_or_default();
    let (seeds, channels) = (given_or(&args.seed, seeds), given_or(&args.channel, channels));
    let fleet = keys.fleet(args.fleet)?;
    // Only `--kubernetes` records a fleet without seeds.
    if let Some(record) =
        keys.record.clone().filter(|_| seeds.is_empty() && !args.join_file.exists())
    {
        let warning = "no join string was written, because pods need none; for hosts outside \
                       Kubernetes, pass --seed HOST:PORT";
        let next = "repeat `cairn setup --kubernetes`, and apply its secrets.yaml";
        let (warnings, next) = (vec![warning.to_owned()], vec![next.to_owned()]);
        return Ok(Report { warnings, next, ..Report::of(&keys.join_string(record)) });
    }
    let Some(fleet) = fleet.filter(|_| !seeds.is_empty()) else {
        return Err(Failure::usage(format!("{dir} does not record a fleet and its seeds"))
            .hint("pass --seed HOST:PORT, and --fleet with the id in `cairn status -o json`"));
    };
    check_join_file(&args.join_file, fleet)?;
    // New seeds replace those of a controller that has moved, also in later join strings.
    let record = keys.record.clone().map(|record| FleetRecord { seeds: seeds.clone(), ..record });
    let unsaved = record.and_then(|record| keys.save(&record).err());
    let unsaved = unsaved.map(|error| format!("the seeds are not saved: {error}"));
    let warnings = unsaved.into_iter().chain(keys.rotation_warning()).collect();
    let join = keys.join_string(FleetRecord { fleet, seeds, channels });
    write_join_file(&args.join_file, &join)?;
    Ok(Report { join_file: Some(args.join_file.clone()), warnings, ..Report::of(&join) })
}

/// Returns the existing fleet that the keys or `--fleet` name, if any.
fn existing_fleet(args: &Args, keys: Option<&KeyDirectory>) -> Result<Option<FleetId>, Failure> {
    if let (None, Some(fleet)) = (keys, args.fleet) {
        return Err(Failure::usage(format!("there are no keys in {}", args.keys.display()))
            .hint(format!("pass the key directory of fleet {fleet} as --keys")));
    }
    keys.map_or(Ok(None), |keys| keys.fleet(args.fleet))
}

/// Refuses a new fleet's channel if no rule set can have its name. An existing fleet may still list one.
fn check_rulesets(channels: &[String]) -> Result<(), Failure> {
    let is_name = |name: &str| {
        name.starts_with(|first: char| first.is_ascii_lowercase())
            && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
    };
    let mut parts = channels.iter().filter_map(|channel| channel.split_once('/'));
    let Some((ruleset, name)) = parts.find(|(ruleset, _)| !is_name(ruleset)) else { return Ok(()) };
    Err(Failure::usage(format!("no rule set can be called `{ruleset}`: a name has a to z, 0 to 9 and _, and starts with a letter"))
        .hint(format!("use the name in its `ruleset` block, as in --channel {}/{name}", cairn_ruleset::import::word(ruleset))))
}

/// The warning for keys that may already have a fleet. `written` is what holds the new id.
fn new_fleet_warning(args: &Args, written: &str) -> String {
    format!(
        "this is a new fleet with existing keys. If they already have one, delete {}, {written}, \
         and repeat with --fleet ID",
        args.keys.join(key_directory::RECORD_FILE).display()
    )
}

fn given_or<T: Clone>(given: &[T], default: Vec<T>) -> Vec<T> {
    if given.is_empty() { default } else { given.to_vec() }
}

fn conflict(message: String) -> Failure {
    Failure::new(Exit::Conflict, message)
}

/// Returns the seeds of an earlier join string of this fleet. Fails if the file holds anything else.
fn check_join_file(path: &Path, fleet: FleetId) -> Result<Vec<Address>, Failure> {
    let text = zeroize::Zeroizing::new(files::read_text(path)?.unwrap_or_default());
    let earlier = JoinString::decode(&text).ok().filter(|join| join.fleet == fleet);
    if text.is_empty() || earlier.is_some() {
        return Ok(earlier.map(|join| join.seeds).unwrap_or_default());
    }
    Err(conflict(format!("{} exists, and is not a join string of this fleet", path.display()))
        .hint("choose another file with --join-file"))
}

fn write_join_file(path: &Path, join: &JoinString) -> Result<(), Failure> {
    let text = join
        .encode()
        .map_err(|error| Failure::internal(format!("cannot encode the join string: {error}")))?;
    files::ignore_in_new_parent(path)?;
    files::replace(path, text.as_bytes(), files::PRIVATE)
}

/// The result of either command. It contains no secret.
#[derive(Default, Serialize)]
struct Report {
    fleet: String,
    fingerprint: String,
    /// The controller's API, as `--addr` takes it.
    address: Option<String>,
    seeds: Vec<String>,
    channels: Vec<String>,
    /// The member that completed the handshake.
    reached: Option<String>,
    keys: Option<PathBuf>,
    join_file: Option<PathBuf>,
    /// The settings file, or the Helm values.
    settings: Option<PathBuf>,
    /// The lines that were added to the settings file.
    added: Vec<String>,
    secrets: Option<PathBuf>,
    warnings: Vec<String>,
    #[serde(skip)]
    next: Vec<String>,
}

impl Report {
    fn of(join: &JoinString) -> Report {
        Report {
            fleet: join.fleet.to_string(),
            fingerprint: join.keyring.cluster().to_string(),
            seeds: join.seeds.iter().map(Address::to_string).collect(),
            channels: join.channels.clone(),
            ..Report::default()
        }
    }

    fn print(&self, format: Format) -> Result<Exit, Failure> {
        if format == Format::Json {
            return output::json(self).map(|()| Exit::Ok);
        }
        let path = |path: &Option<PathBuf>| path.clone().unwrap_or_default().display().to_string();
        for (name, value) in [
            ("fleet", self.fleet.clone()),
            ("fingerprint", self.fingerprint.clone()),
            ("address", self.address.clone().unwrap_or_default()),
            ("seeds", self.seeds.join(", ")),
            ("channels", self.channels.join(", ")),
            ("reached", self.reached.clone().unwrap_or_default()),
            ("keys", path(&self.keys)),
            ("join file", path(&self.join_file)),
            ("settings", path(&self.settings)),
            ("secrets", path(&self.secrets)),
        ] {
            if !value.is_empty() {
                output::line(&format!("{name:<12} {value}"));
            }
        }
        self.added.iter().for_each(|line| output::line(&format!("{:<12} + {line}", "")));
        self.warnings.iter().for_each(|warning| output::note(&format!("warning: {warning}")));
        self.next.iter().for_each(|step| output::note(&format!("next: {step}")));
        Ok(Exit::Ok)
    }
}
