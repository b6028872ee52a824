//! The settings that select the coordinator, which orders directives: etcd, or one embedded in the agent.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use cairn_coordinator::embedded::Embedded;
use cairn_coordinator::etcd::{Etcd, EtcdConfig};
use cairn_coordinator::{Coordinator, CoordinatorError};
use cairn_gossip::Address;
use cairn_types::failure::Failure;
use cairn_types::text::with_sources;
use clap::builder::BoolishValueParser;
use zeroize::Zeroizing;

use crate::serving::settings::Settings;

/// The embedded coordinator's folder in the state directory.
const EMBEDDED_DIR: &str = "coordinator";

/// The result of opening the coordinator, which only a controller has.
pub type Opened = Result<Option<Arc<dyn Coordinator>>, Failure>;

/// Either `--etcd` or `--embedded` makes this node a controller.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct Args {
    /// etcd endpoints, which make this node a controller (repeatable or comma-separated)
    #[arg(long = "etcd", env = "CAIRN_ETCD_ENDPOINTS", value_name = "URL", value_delimiter = ',')]
    etcd: Vec<String>,
    /// Key prefix in etcd; fleets that share an etcd need different prefixes
    #[arg(long, env = "CAIRN_ETCD_PREFIX", value_name = "PATH", default_value = "/cairn")]
    etcd_prefix: String,
    /// User name for etcd authentication
    #[arg(long, env = "CAIRN_ETCD_USER", value_name = "NAME")]
    etcd_user: Option<String>,
    /// Password of the etcd user. Other local users can read a command line, so prefer --etcd-password-file
    #[arg(long, env = "CAIRN_ETCD_PASSWORD", value_name = "TEXT", hide_env_values = true)]
    etcd_password: Option<String>,
    /// File that contains the password of the etcd user
    #[arg(long, env = "CAIRN_ETCD_PASSWORD_FILE", value_name = "FILE")]
    etcd_password_file: Option<PathBuf>,
    /// CA certificate of the etcd servers (PEM); required for https
    #[arg(long, env = "CAIRN_ETCD_CA_FILE", value_name = "FILE")]
    etcd_ca_file: Option<PathBuf>,
    /// Client certificate for etcd (PEM); requires --etcd-key-file
    #[arg(long, env = "CAIRN_ETCD_CERT_FILE", value_name = "FILE")]
    etcd_cert_file: Option<PathBuf>,
    /// Private key for --etcd-cert-file (PEM)
    #[arg(long, env = "CAIRN_ETCD_KEY_FILE", value_name = "FILE")]
    etcd_key_file: Option<PathBuf>,
    /// Maximum total size of the versions stored in etcd; use the same value on all controllers
    #[arg(long, env = "CAIRN_ETCD_BUDGET", value_name = "SIZE", default_value = "64MiB", value_parser = cairn_types::size::parse)]
    pub(super) etcd_budget: u64,
    /// Run as the fleet's only controller, with an embedded coordinator in the state directory instead of
    /// etcd
    #[arg(long, env = "CAIRN_EMBEDDED", value_parser = BoolishValueParser::new())]
    embedded: bool,
}

/// The coordinator selected by validated settings.
pub enum Choice {
    /// No coordinator: this node is not a controller and joins through its seeds.
    None,
    Embedded,
    /// An etcd client that connects on first use.
    Etcd(Arc<Etcd>),
}

impl Args {
    /// Whether the settings name a coordinator. [`Args::choose`] validates them.
    /// Returns the client certificate and the authorities for etcd.
    pub(super) fn certificates(&self) -> [Option<&PathBuf>; 2] {
        let is_used = !self.embedded && self.is_controller();
        [&self.etcd_cert_file, &self.etcd_ca_file].map(|file| file.as_ref().filter(|_| is_used))
    }

    pub(super) fn is_controller(&self) -> bool {
        self.embedded || self.etcd.iter().any(|url| !url.is_empty())
    }

    /// Returns the etcd endpoints without scheme and path. [`Args::choose`] reports invalid ones.
    pub fn routes(&self) -> Vec<Address> {
        let host = |url: &String| url.rsplit("://").next()?.split('/').next()?.parse().ok();
        self.etcd.iter().filter_map(host).collect()
    }

    /// Validates the settings and reads the files they refer to, without writing or connecting.
    ///
    /// # Errors
    /// Exit code 2, naming the invalid setting.
    pub fn choose(&self, settings: &Settings) -> Result<Choice, Failure> {
        if prefers(settings, "embedded", "etcd_endpoints")? {
            return Ok(Choice::Embedded);
        }
        let endpoints: Vec<String> =
            self.etcd.iter().filter(|url| !url.is_empty()).cloned().collect();
        if endpoints.is_empty() {
            let credentials =
                ["etcd_user", "etcd_password", "etcd_password_file", "etcd_cert_file"];
            if settings.explicit("seeds").is_some()
                && credentials.iter().all(|key| settings.explicit(key).is_none())
            {
                return Ok(Choice::None);
            }
            return Err(super::agent::missing_setting(
                "--etcd (CAIRN_ETCD_ENDPOINTS)",
                "the endpoints of the coordinator; use --embedded for a controller without etcd, \
                 or --seed without etcd credentials for an agent that is not a controller",
            ));
        }
        let mut config = EtcdConfig::new(endpoints);
        config.prefix.clone_from(&self.etcd_prefix);
        config.user.clone_from(&self.etcd_user);
        match &self.etcd_password_file {
            Some(file) if prefers(settings, "etcd_password_file", "etcd_password")? => {
                // The chart names the file without knowing whether its Secret has a user and a password.
                let is_used = config.user.is_some() || file.exists();
                config.password_file = is_used.then(|| file.clone());
            }
            _ => config.password = self.etcd_password.clone().map(Zeroizing::new),
        }
        config.ca_file.clone_from(&self.etcd_ca_file);
        config.cert_file.clone_from(&self.etcd_cert_file);
        config.key_file.clone_from(&self.etcd_key_file);
        Etcd::new(config)
            .map(Choice::Etcd)
            .map_err(|error| Failure::usage(error.to_string()).hint(error.hint()))
    }
}

impl Choice {
    /// Opens the selected coordinator, if any.
    ///
    /// # Errors
    /// Exit code 2 if the embedded coordinator cannot be opened in `state_dir`.
    pub fn open(self, state_dir: &Path) -> Opened {
        use std::os::unix::fs::DirBuilderExt as _;

        match self {
            Choice::None => return Ok(None),
            Choice::Etcd(etcd) => return Ok(Some(etcd)),
            Choice::Embedded => {}
        }
        // Use the same mode as the agent does.
        let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(state_dir);
        created.map_err(|error| {
            Failure::usage(format!("cannot create {}: {error}", state_dir.display()))
                .hint("choose another directory with --state")
        })?;
        embedded(Embedded::open(&state_dir.join(EMBEDDED_DIR))).map_err(|failure| {
            match cairn_store::is_locked(state_dir) {
                true => {
                    Failure::usage(format!("{} is in use by another agent", state_dir.display()))
                        .hint("stop that agent, or give this one its own directory with --state")
                }
                false => failure,
            }
        })
    }

    /// Fails as [`Choice::open`] would, but writes nothing.
    pub(super) fn dry_run(self, state_dir: &Path) -> Opened {
        let Choice::Embedded = self else { return self.open(state_dir) };
        let directory = state_dir.join(EMBEDDED_DIR);
        let mut both = [state_dir, directory.as_path()].into_iter();
        both.try_for_each(cairn_store::check_writable_dir).map_err(|error| {
            Failure::usage(with_sources(&error))
                .hint("run this as the agent's user, or choose another directory with --state")
        })?;
        embedded(Embedded::dry_run(&directory))
    }
}

fn embedded(opened: Result<Arc<Embedded>, CoordinatorError>) -> Opened {
    let coordinator = opened.map_err(|error| {
        Failure::usage(format!("the embedded coordinator cannot be opened: {error}"))
            .hint(error.hint())
    })?;
    Ok(Some(coordinator))
}

/// Returns whether `key` wins over the mutually exclusive setting `other`. The source with higher precedence
/// wins, so a flag overrides the file.
fn prefers(settings: &Settings, key: &str, other: &str) -> Result<bool, Failure> {
    match (settings.explicit(key), settings.explicit(other)) {
        (Some(a), Some(b)) if a.origin == b.origin => {
            let names = [a, b].map(|setting| setting.name_at_origin());
            Err(Failure::usage(format!("{} and {} are mutually exclusive", names[0], names[1]))
                .hint("set only one of them"))
        }
        (Some(a), Some(b)) => Ok(a.origin > b.origin),
        (key, _) => Ok(key.is_some()),
    }
}
