//! `cairn keys`: manages a cluster's signing keys and the secret that admits machines to it.

use std::path::PathBuf;

use cairn_cli::output::Format;
use cairn_ruleset::trust::{KeyEntry, Keyring, Role};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use serde::Serialize;

mod allow;
mod approval;
mod list;
mod new;
mod pull;
mod revoke;
mod root;
mod secret;
mod secret_hosts;
mod send;
mod show;

pub use show::{Problem, problems};

const EXAMPLES: &str = "Examples:
  # create the keys of a new cluster
  cairn keys new keys/
  # inspect a key directory
  cairn keys show keys/
  # get the changes that others have made
  cairn keys pull keys/
  # generate a personal key pair
  cairn keys make me/publisher.key
  # authorize a public key
  cairn keys add keys/ alice --role publisher --public alice.pub
  # sign a policy for a bridge
  cairn keys allow keys/ bridge --channel hunt/prod --out bridge/bridge.policy
  # revoke a key; what is live stays
  cairn keys revoke keys/ alice
  # distribute the key list to running agents
  cairn keys send keys/";

/// Create, authorize, revoke and rotate keys and the cluster secret
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    New(new::NewArgs),
    Show(show::ShowArgs),
    Make(new::MakeArgs),
    Add(list::AddArgs),
    Allow(allow::AllowArgs),
    Holder(approval::HolderArgs),
    Approval(approval::ApprovalArgs),
    Revoke(revoke::RevokeArgs),
    Root(root::RootArgs),
    Secret(secret::SecretArgs),
    Pull(pull::PullArgs),
    Send(send::SendArgs),
}

/// Exit code 2 if a directory or key is missing, 3 if it is invalid, 7 if it already exists.
pub fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    match &args.action {
        Action::New(args) => new::new(args, format),
        Action::Show(args) => show::run(args, format),
        Action::Make(args) => new::make(args, format),
        Action::Add(args) => list::add(args, format),
        Action::Allow(args) => allow::run(args, format),
        Action::Holder(args) => approval::holder(args, format),
        Action::Approval(args) => approval::rule(args, format),
        Action::Revoke(args) => revoke::run(args, format),
        Action::Root(args) => root::run(args, format),
        Action::Secret(args) => secret::run(args, format),
        Action::Pull(args) => pull::run(args, format),
        Action::Send(args) => send::run(args, format),
    }
}

/// Root keys that are stored outside the key directory.
#[derive(Clone, Debug, clap::Args)]
struct RootFiles {
    /// Private root key stored outside DIR, such as on removable media; repeat it when two root keys must
    /// sign
    #[arg(long = "root", value_name = "FILE")]
    files: Vec<PathBuf>,
}

/// A key list entry, for output.
#[derive(Clone, Debug, Serialize)]
struct Key {
    name: String,
    id: String,
    roles: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    holder: Option<String>,
    /// The channels to which the key is limited.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    channels: Vec<String>,
    /// The rule sets to which the publisher role is limited.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    rulesets: Vec<String>,
}

impl Key {
    fn of(entry: &KeyEntry) -> Key {
        Key {
            name: entry.name.clone(),
            id: entry.key.id().to_string(),
            roles: entry.roles.iter().map(|role| role_name(*role).to_owned()).collect(),
            holder: None,
            channels: Vec::new(),
            rulesets: Vec::new(),
        }
    }

    /// Like [`Key::of`], but includes the key's holder and scopes from `keyring`.
    fn with_scope(entry: &KeyEntry, keyring: &Keyring) -> Key {
        Key {
            holder: keyring.approvals().holders.get(&entry.key.id()).cloned(),
            channels: keyring.scope(entry.key.id()).unwrap_or_default().to_vec(),
            rulesets: keyring.rulesets(entry.key.id()).unwrap_or_default().to_vec(),
            ..Key::of(entry)
        }
    }

    /// Describes the roles with their scopes.
    fn grants(&self) -> String {
        let describe = |role: &String| match self.rulesets.join(" and ") {
            names if role == "publisher" && !names.is_empty() => format!("{role} of {names}"),
            _ => role.clone(),
        };
        let mut grants = self.roles.iter().map(describe).collect::<Vec<_>>().join(", ");
        if !self.channels.is_empty() {
            grants = format!("{grants} on {}", self.channels.join(", "));
        }
        if let Some(holder) = &self.holder {
            grants = format!("{grants}; held by {holder}");
        }
        grants
    }

    fn row(&self) -> Vec<String> {
        vec![self.name.clone(), self.id.clone(), self.grants()]
    }
}

const ROLES: [Role; 4] = [Role::Publisher, Role::Operator, Role::Controller, Role::Bridge];

fn role_name(role: Role) -> &'static str {
    match role {
        Role::Publisher => "publisher",
        Role::Operator => "operator",
        Role::Controller => "controller",
        Role::Bridge => "bridge",
    }
}
