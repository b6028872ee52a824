//! The settings that select the coordinator, which orders directives: etcd, or one embedded in the agent.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use cairn_coordinator::Coordinator;
use cairn_coordinator::embedded::Embedded;
use cairn_coordinator::etcd::{Etcd, EtcdConfig};
use cairn_gossip::Address;
use cairn_types::failure::Failure;
use clap::builder::BoolishValueParser;
use zeroize::Zeroizing;

use crate::serving::settings::Settings;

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

/// Who orders directives, with settings that were checked.
pub enum Choice {
    /// Nobody here: this node is no controller, and joins through its seeds.
    None,
    /// Inside this process.
    Embedded,
    /// A connection that opens on first use.
    Etcd(Arc<Etcd>),
}

impl Args {
    /// Whether the settings name a coordinator. [`Args::choose`] validates them.
    pub(super) fn is_controller(&self) -> bool {
        self.embedded || self.etcd.iter().any(|url| !url.is_empty())
    }

    /// Where etcd is, without scheme and path. What is no address is told by [`Args::choose`].
    pub fn routes(&self) -> Vec<Address> {
        let host = |url: &String| url.rsplit("://").next()?.split('/').next()?.parse().ok();
        self.etcd.iter().filter_map(host).collect()
    }

    /// Checks the settings and reads the files that they name. Nothing is written or dialled.
    ///
    /// # Errors
    /// Exit code 2 with the setting at fault.
    pub fn choose(&self, settings: &Settings) -> Result<Choice, Failure> {
        if prefers(settings, "embedded", "etcd_endpoints")? {
            return Ok(Choice::Embedded);
        }
        let endpoints: Vec<String> =
            self.etcd.iter().filter(|url| !url.is_empty()).cloned().collect();
        if endpoints.is_empty() {
            let credentials =
                ["etcd_user", "etcd_password", "etcd_password_file", "etcd_cert_file"];
            if settings.said("seeds").is_some()
                && credentials.iter().all(|key| settings.said(key).is_none())
            {
                return Ok(Choice::None);
            }
            return Err(super::agent::missing(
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
                config.password_file = Some(file.clone());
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
    /// The coordinator itself.
    ///
    /// # Errors
    /// Exit code 2 when the embedded one cannot be kept in `state_dir`.
    pub fn open(self, state_dir: &Path) -> Result<Option<Arc<dyn Coordinator>>, Failure> {
        use std::os::unix::fs::DirBuilderExt as _;

        match self {
            Choice::None => return Ok(None),
            Choice::Etcd(etcd) => return Ok(Some(etcd)),
            Choice::Embedded => {}
        }
        // With the mode that the agent itself would give it.
        let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(state_dir);
        made.map_err(|error| {
            Failure::usage(format!("cannot create {}: {error}", state_dir.display()))
                .hint("choose another directory with --state")
        })?;
        let opened = Embedded::open(&state_dir.join("coordinator"));
        let coordinator = opened.map_err(|error| {
            Failure::usage(format!("the embedded coordinator cannot be opened: {error}"))
                .hint(error.hint())
        })?;
        Ok(Some(coordinator))
    }
}

/// Of two settings that exclude each other, whether the first counts: the nearer one does, so that
/// a flag wins over what the file says.
fn prefers(settings: &Settings, one: &str, other: &str) -> Result<bool, Failure> {
    match (settings.said(one), settings.said(other)) {
        (Some(a), Some(b)) if a.origin == b.origin => {
            let names = [a, b].map(|setting| setting.name_at_origin());
            Err(Failure::usage(format!("{} and {} are mutually exclusive", names[0], names[1]))
                .hint("set only one of them"))
        }
        (Some(a), Some(b)) => Ok(a.origin > b.origin),
        (one, _) => Ok(one.is_some()),
    }
}
