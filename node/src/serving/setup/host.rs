//! The files of the agent on this host: its settings, trust directory and state directory.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use cairn_agent::agent::{FLEET_FILE, NEW_FLEET_FILE};
use cairn_client::address::GOSSIP_PORT;
use cairn_client::keys::to_failure;
use cairn_control::archive::identity::Pin;
use cairn_gossip::FleetId;
use cairn_ruleset::trust::{Keyring, SignedKeyList, Succession, succession};
use cairn_store::KEYS_LIST;
use cairn_trust::directory;
use cairn_trust::join::JoinString;
use cairn_types::failure::Failure;

use super::conflict;
use super::files::{self, Access};
use super::settings_file::SettingsFile;
use crate::serving::{agent, settings};

/// The user and the state directory of the packaged service.
const SERVICE_USER: &str = "cairn";
const SERVICE_STATE: &str = "/var/lib/cairn";

/// The flags that apply only when a host is configured. `--config` may come from the environment.
pub(super) const FLAGS: [&str; 8] =
    ["state", "trust", "gossip", "advertise", "api", "label", "set", "user"];

#[derive(Debug, clap::Args)]
#[group(skip)]
pub(super) struct Args {
    /// Settings file to create or add to
    #[arg(long, env = "CAIRN_CONFIG", value_name = "FILE", default_value = settings::FILE)]
    config: PathBuf,
    /// State directory [default: /var/lib/cairn, or `state` beside another settings file]
    #[arg(long, value_name = "DIR")]
    state: Option<String>,
    /// Trust directory [default: `trust` beside the settings file]
    #[arg(long, value_name = "DIR")]
    trust: Option<String>,
    /// Listen address for gossip [default: 0.0.0.0:7601]
    #[arg(long, value_name = "ADDR")]
    gossip: Option<String>,
    /// Name or address at which other hosts reach this one [default: detected]
    #[arg(long, value_name = "HOST:PORT")]
    advertise: Option<String>,
    /// Listen address for the API [default: port 7600; on an agent, loopback only]
    #[arg(long, value_name = "ADDR")]
    api: Option<String>,
    /// Node labels that rollout steps can select (repeatable or comma-separated)
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    label: Vec<String>,
    /// Any other setting that `cairn config` lists, such as zone=eu (repeatable)
    #[arg(long, value_name = "KEY=VALUE", value_parser = assignment)]
    set: Vec<(String, String)>,
    /// Name or id of the agent's user, who gets its files [default: cairn, when run as root]
    #[arg(long, value_name = "USER")]
    user: Option<String>,
}

fn assignment(text: &str) -> Result<(String, String), &'static str> {
    let pair = text.split_once('=').filter(|(_, value)| !value.is_empty());
    pair.map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or("write KEY=VALUE")
}

pub(super) struct Host {
    pub(super) settings: SettingsFile,
    pub(super) state: PathBuf,
    pub(super) trust: PathBuf,
    /// The agent's user and group, unless it runs as the caller.
    pub(super) owner: Option<(u32, u32)>,
}

impl Host {
    /// Reads the settings, and adds the flags to them in memory.
    pub(super) fn open(args: &Args, channels: &[String]) -> Result<Host, Failure> {
        let mut file = SettingsFile::open(&args.config)?;
        for (key, value) in [
            ("state", &args.state),
            ("trust", &args.trust),
            ("gossip", &args.gossip),
            ("advertise", &args.advertise),
            ("api", &args.api),
        ] {
            file.require(key, value.as_deref().unwrap_or_default())?;
        }
        file.require("channels", &channels.join(","))?;
        file.require("labels", &args.label.join(","))?;
        args.set.iter().try_for_each(|(key, value)| file.require(key, value))?;
        if args.config == Path::new(settings::FILE) {
            file.default_to("state", SERVICE_STATE)?;
        }
        for key in ["state", "trust"] {
            file.default_to(key, &args.config.with_file_name(key).to_string_lossy())?;
        }
        let directory = |key: &str| files::resolve(&file.value::<PathBuf>(key).unwrap_or_default());
        let (state, trust) = (directory("state")?, directory("trust")?);
        let owner = owner(args.user.as_deref(), &state)?;
        Ok(Host { settings: file, state, trust, owner })
    }

    /// Makes gossip listen on all addresses by default. Returns the listen address.
    pub(super) fn enable_gossip(&mut self, is_ipv6: bool) -> Result<SocketAddr, Failure> {
        let any = if is_ipv6 { "[::]" } else { "0.0.0.0" };
        self.settings.default_to("gossip", &format!("{any}:{GOSSIP_PORT}"))?;
        self.settings.parse()?;
        self.settings.value("gossip").ok_or_else(|| Failure::internal("`gossip` has no value"))
    }

    pub(super) fn cluster_key_file(&self) -> PathBuf {
        self.settings.value("cluster_key").unwrap_or_else(|| self.trust.join("cluster.key"))
    }

    /// Returns the fleet that the state directory belongs to, or is about to create.
    pub(super) fn stored_fleet(&self) -> Result<Option<FleetId>, Failure> {
        let read = |name: &str| files::read_text(&self.state.join(name));
        Ok(read(FLEET_FILE)?.or(read(NEW_FLEET_FILE)?).and_then(|text| text.trim().parse().ok()))
    }

    /// Fails if a file belongs to another fleet. Without a keyring, any key or stored data is another fleet's.
    pub(super) fn check(&self, fleet: FleetId, keyring: Option<&Keyring>) -> Result<(), Failure> {
        for path in [self.trust.join(KEYS_LIST), self.state.join(KEYS_LIST)] {
            let bytes = read_key_list(&path)?.unwrap_or_default();
            if let Ok(list) = SignedKeyList::decode(&bytes)
                && keyring
                    .is_none_or(|own| matches!(succession(own, &list), Succession::Refused(_)))
            {
                return Err(self.foreign(&path));
            }
        }
        let path = self.trust.join("root.pub");
        if path.exists() && !self.trust.join(KEYS_LIST).exists() {
            let root = directory::read_public(&path).map_err(|error| to_failure(&error))?;
            if keyring.is_none_or(|own| Keyring::open(&root, own.signed()).is_err()) {
                return Err(self.foreign(&path));
            }
        }
        if self.stored_fleet()?.is_some_and(|stored| stored != fleet || keyring.is_none()) {
            return Err(self.foreign(&self.state));
        }
        let pin: Pin = self.settings.value("fleet").unwrap_or_default();
        pin.check(Some(fleet)).map_err(|_| self.foreign(&self.settings.path))
    }

    fn foreign(&self, path: &Path) -> Failure {
        conflict(format!("{} belongs to another fleet", path.display())).hint(format!(
            "nothing was changed. To take this host out of that fleet, stop its agent, empty {} and {}, \
             and remove `fleet` and `seeds` from {}",
            self.state.display(),
            self.trust.display(),
            self.settings.path.display()
        ))
    }

    /// Tells the controller that it creates the fleet. With only the `fleet` setting, it would assume that
    /// it replaces a lost controller.
    pub(super) fn mark_new(&self, fleet: FleetId) -> Result<(), Failure> {
        files::create_secret_dir(&self.state, self.access(0o700), "*")?;
        let text = format!("{fleet}\n");
        files::create(&self.state.join(NEW_FLEET_FILE), text.as_bytes(), self.access(0o600))?;
        Ok(())
    }

    /// Writes the missing keys and settings. Returns a warning for each existing key that differs.
    pub(super) fn install(
        &mut self,
        join: &JoinString,
        cluster_key: &[u8],
        controller_key: Option<&[u8]>,
    ) -> Result<Vec<String>, Failure> {
        let (directories, access) = (self.access(0o700), self.access(0o600));
        files::create_secret_dir(&self.state, directories, "*")?;
        files::create_secret_dir(&self.trust, directories, directory::SECRET_FILES)?;
        // Older copies of these two stay valid, because gossip delivers the current list.
        let root = join.keyring.root().to_file();
        files::create(&self.trust.join("root.pub"), root.as_bytes(), access)?;
        files::create(&self.trust.join(KEYS_LIST), &join.keyring.signed().encode(), access)?;
        let mut secrets = vec![(self.cluster_key_file(), cluster_key)];
        secrets.extend(controller_key.map(|key| (self.trust.join("controller.key"), key)));
        let mut warnings = Vec::new();
        for (path, bytes) in secrets {
            if !files::create(&path, bytes, access)? {
                warnings.push(format!(
                    "{} differs and was kept. The join string or key directory may be out of date; if \
                     this file is the older one, delete it and repeat this command",
                    path.display()
                ));
            }
        }
        self.settings.default_to("fleet", &join.fleet.to_string())?;
        let (args, settings) = self.settings.parse()?;
        agent::check(&args, &settings)?;
        self.settings.save().map(|()| warnings)
    }

    /// Returns the advice for putting the settings into effect.
    pub(super) fn start_step(&self) -> String {
        let path = &self.settings.path;
        if cairn_store::is_locked(&self.state) {
            "if settings were added, restart the running agent".to_owned()
        } else if path == Path::new(settings::FILE) {
            "systemctl enable --now cairn".to_owned()
        } else {
            format!("cairn agent --config {}", path.display())
        }
    }

    fn access(&self, mode: u32) -> Access {
        Access { mode, owner: self.owner }
    }
}

/// Returns the agent's user and group: `--user`, or for root the owner of the state directory or the
/// service's user.
fn owner(user: Option<&str>, state: &Path) -> Result<Option<(u32, u32)>, Failure> {
    let caller = rustix::process::geteuid().as_raw();
    let passwd = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let find = |user: &str| {
        passwd.lines().find_map(|line| match line.split(':').collect::<Vec<_>>()[..] {
            [name, _, uid, gid, ..] if name == user || uid == user => {
                uid.parse::<u32>().ok().zip(gid.parse::<u32>().ok())
            }
            _ => None,
        })
    };
    let is_other = |ids: &(u32, u32)| ids.0 != caller;
    let Some(user) = user else {
        let existing = Access::of(state).and_then(|access| access.owner).filter(is_other);
        return Ok(existing.or_else(|| find(SERVICE_USER)).filter(|_| caller == 0));
    };
    match find(user).or_else(|| user.parse::<u32>().ok().map(|id| (id, id))) {
        None => Err(Failure::usage(format!("there is no user `{user}` in /etc/passwd"))
            .hint("pass the user's numeric id to --user")),
        ids => Ok(ids.filter(is_other)),
    }
}

/// Returns `None` if there is no list. An unreadable one is an error: it may be newer, or another fleet's.
pub(super) fn read_key_list(path: &Path) -> Result<Option<Vec<u8>>, Failure> {
    if matches!(path.try_exists(), Ok(false)) {
        return Ok(None);
    }
    directory::read(path).map(Some).map_err(|error| to_failure(&error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_key_list_does_not_count_as_absent() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(KEYS_LIST);
        assert_eq!(read_key_list(&path).unwrap(), None);
        std::fs::create_dir(&path).unwrap();
        assert!(read_key_list(&path).unwrap_err().message.contains(KEYS_LIST));
    }
}
