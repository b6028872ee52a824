//! Flags that several subcommands share: agent connection, channel, audit record and signing keys.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::time::Duration;

use cairn_client::address::Address;
use cairn_client::addresses::Addresses;
use cairn_client::{Client, Https, keys};
use cairn_trust::directory;
use cairn_trust::tls::{CredentialError, CredentialFiles, Credentials, HttpsClient};
use cairn_types::duration;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use clap::Args;

use crate::context;

/// The agent to connect to, the credentials, and the timeout.
#[derive(Clone, Debug, Args)]
pub struct NodeArgs {
    /// Context that supplies the address, keys and channel [default: the one from `cairn context use`]
    #[arg(id = "named_context", long = "in", env = "CAIRN_CONTEXT", value_name = "CONTEXT")]
    _context: Option<String>,
    /// Address of the agent: `http://127.0.0.1:PORT`, `unix:PATH`, `https://HOST:PORT#FINGERPRINT` with --keys, or
    /// `https://HOST:PORT` with --token; separate several with commas for failover
    #[arg(long, env = "CAIRN_ADDR", value_name = "ADDRESS")]
    addr: Option<Addresses>,
    /// Unix socket of the agent, used if --addr is not given
    #[arg(long, env = "CAIRN_SOCKET", value_name = "PATH")]
    socket: Option<PathBuf>,
    /// Timeout for a response, or for the whole operation
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration::parse)]
    pub timeout: Duration,
    #[command(flatten)]
    pub keys: KeyArgs,
    /// Bearer token for a remote agent (create one with `cairn token`)
    #[arg(long, env = "CAIRN_TOKEN", value_name = "TOKEN", hide_env_values = true)]
    token: Option<String>,
    /// Directory with the cluster.key that verifies a remote agent's certificate
    #[arg(long, env = "CAIRN_TRUST", value_name = "DIR")]
    trust: Option<PathBuf>,
    /// CA certificate (PEM) that verifies a remote agent, instead of cluster.key
    #[arg(long, env = "CAIRN_CA", value_name = "FILE")]
    ca: Option<PathBuf>,
}

impl NodeArgs {
    /// Creates the arguments without parsing a command line.
    pub fn of(
        addr: Address,
        timeout: Duration,
        token: Option<String>,
        trust: Option<PathBuf>,
    ) -> NodeArgs {
        NodeArgs {
            _context: None,
            addr: Some(addr.into()),
            socket: None,
            timeout,
            keys: KeyArgs { keys: None },
            token,
            trust,
            ca: None,
        }
    }

    /// Creates the agent's client. Exit code 2 for an HTTPS address without usable credentials.
    pub fn client(&self) -> Result<Client, Failure> {
        self.client_with(self.keys.path())
    }

    /// Creates the client of a command that administers the key directory `dir`, whose keys replace a missing
    /// `--keys`. Exit code 2 if the address has another cluster's fingerprint.
    pub fn admin_client(&self, dir: &Path) -> Result<Client, Failure> {
        let client = self.client_with(self.keys.path().or(Some(dir)))?;
        let cluster =
            directory::open_with(dir, None).map_err(|error| keys::to_failure(&error))?.cluster();
        if let Address::Controller { fingerprint, .. } = client.address()
            && *fingerprint != cluster
        {
            let message = format!(
                "{} belongs to another cluster than {}, whose fingerprint is {cluster}",
                client.address(),
                dir.display()
            );
            return Err(Failure::usage(message).hint("select its fleet with --in or --addr"));
        }
        Ok(client)
    }

    fn client_with(&self, key_dir: Option<&Path>) -> Result<Client, Failure> {
        let local = || Addresses::from(self.socket.clone().map(Address::Unix).unwrap_or_default());
        let addresses = self.addr.clone().unwrap_or_else(local);
        let address = addresses.current().clone();
        let client = match address {
            Address::Controller { .. } => {
                let known_lists = context::path().map(|file| file.with_file_name("key-lists"));
                Client::with_key(address, self.timeout, keys::credentials(key_dir)?, known_lists)
            }
            Address::Https(_) => {
                let https = Https { tls: self.tls()?, token: self.token.clone() };
                Client::new(address, self.timeout, Some(https))
            }
            Address::Http(_) | Address::Unix(_) => Client::new(address, self.timeout, None),
        };
        Ok(client.with_failover(addresses))
    }

    /// Converts the flags back to command-line arguments.
    #[must_use]
    pub fn to_args(&self) -> Vec<OsString> {
        let arg = |flag: &str, value: &OsStr| {
            let mut arg = OsString::from(format!("--{flag}="));
            arg.push(value);
            arg
        };
        let addr = self.addr.as_ref().map(|addr| arg("addr", addr.to_string().as_ref()));
        let socket = self.socket.as_ref().map(|path| arg("socket", path.as_ref()));
        let timeout = arg("timeout", duration::format_exact(self.timeout).as_ref());
        let token = self.token.as_ref().map(|token| arg("token", token.as_ref()));
        let trust = self.trust.as_ref().map(|path| arg("trust", path.as_ref()));
        let ca = self.ca.as_ref().map(|path| arg("ca", path.as_ref()));
        let keys = self.keys.path().map(|path| arg("keys", path.as_ref()));
        [addr, socket, Some(timeout), keys, token, trust, ca].into_iter().flatten().collect()
    }

    fn tls(&self) -> Result<HttpsClient, Failure> {
        let failed = |error: CredentialError| Failure::usage(error.to_string()).hint(error.hint());
        if let Some(path) = &self.ca {
            return HttpsClient::of_authority(path).map_err(failed);
        }
        let untrusted = |message: &str| {
            Failure::usage(message).hint(
                "add #FINGERPRINT from `cairn keys show` to a controller's address; or pass --trust \
                 (CAIRN_TRUST), a directory with the cluster's cluster.key, or --ca (CAIRN_CA), the \
                 CA of the agent's certificate",
            )
        };
        let dir = self.trust.as_ref();
        let dir =
            dir.ok_or_else(|| untrusted("cannot verify an https agent without --trust or --ca"))?;
        let trusted = directory::open_with(dir, None).map_err(|error| keys::to_failure(&error))?;
        let secret = dir.join("cluster.key");
        let files = CredentialFiles { secret, pki: None, cluster: trusted.cluster() };
        let credentials = Credentials::open(files).map_err(failed)?;
        if credentials.is_loopback_only() {
            return Err(untrusted(&format!("there is no cluster.key in {}", dir.display())));
        }
        HttpsClient::of_cluster(&credentials).map_err(|error| Failure::internal(error.to_string()))
    }
}

/// Adds a `--rules` hint to an unreachable-agent error, for subcommands that can also run locally.
pub fn suggest_rules(mut failure: Failure) -> Failure {
    if let (Exit::Unreachable, Some(hint)) = (failure.exit, &mut failure.hint) {
        hint.push_str("; to use a folder of rules or a bundle without an agent, pass --rules PATH");
    }
    failure
}

/// The channel to operate on.
#[derive(Clone, Debug, Args)]
pub struct ChannelArgs {
    /// Channel, as RULESET/NAME; required if there are several to choose from
    #[arg(long, env = "CAIRN_CHANNEL", value_name = "CHANNEL")]
    pub channel: Option<String>,
}

/// Whether `--channel` or its variable was given. A context supplies only a default.
#[derive(Clone, Copy, Debug)]
pub struct ChannelSource {
    pub is_named: bool,
}

impl clap::FromArgMatches for ChannelSource {
    fn from_arg_matches(matches: &clap::ArgMatches) -> Result<Self, clap::Error> {
        let is_named =
            matches.value_source("channel") > Some(clap::parser::ValueSource::DefaultValue);
        Ok(ChannelSource { is_named })
    }

    fn update_from_arg_matches(&mut self, matches: &clap::ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|source| *self = source)
    }
}

impl clap::Args for ChannelSource {
    fn augment_args(command: clap::Command) -> clap::Command {
        command
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        command
    }
}

/// The actor and the reason of a change, both recorded in the history.
#[derive(Clone, Debug, Args)]
pub struct RecordArgs {
    /// Reason to record in the audit history
    #[arg(long, value_name = "TEXT", value_parser = non_empty)]
    pub reason: String,
    /// Actor to record in the audit history [default: $USER]
    #[arg(long, env = "CAIRN_ACTOR", value_name = "NAME", value_parser = non_empty)]
    actor: Option<String>,
}

impl RecordArgs {
    /// Returns `--actor`, or else the current user.
    pub fn actor(&self) -> String {
        actor(self.actor.as_deref())
    }
}

/// Returns the explicit actor, or else the user's name, or else the user's ID.
pub fn actor(explicit: Option<&str>) -> String {
    explicit.map_or_else(cairn_platform::user_name, str::to_owned)
}

/// Trims an argument and rejects it if it is empty.
pub fn non_empty(text: &str) -> Result<String, String> {
    match text.trim() {
        "" => Err("it must not be empty".to_owned()),
        text => Ok(text.to_owned()),
    }
}

/// The location of the signing keys.
#[derive(Clone, Debug, Args)]
pub struct KeyArgs {
    /// Directory with the signing keys (`cairn keys new DIR` creates one; `cairn dev` prints its own)
    #[arg(long, env = "CAIRN_KEYS", value_name = "DIR")]
    pub keys: Option<PathBuf>,
}

impl KeyArgs {
    pub fn path(&self) -> Option<&Path> {
        self.keys.as_deref()
    }
}
