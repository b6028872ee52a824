//! The host's secrets file. Its errors are gossiped, so they quote nothing from it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use toml::de::{DeTable, DeValue};

use crate::config::{Layout, Server};

const FILE_BYTES_MAX: u64 = 1 << 20;
const SHAPE: &str = "a secret is a `[NAME]` table with `value = \"…\"`, `files = [\"BLOCK/PATH\"]` \
    and optionally `channels = [\"RULESET/CHANNEL\"]`";

/// Secrets by name. It has no `Debug`, so that it cannot be logged.
pub(crate) struct Secrets(BTreeMap<String, Secret>);

struct Secret {
    value: String,
    /// Exact paths in the version: a pattern would let a publisher add a file that matches it.
    files: Vec<String>,
    channels: Option<Vec<String>>,
}

/// Checks that a secrets file is private and well-formed.
pub fn validate(path: &Path) -> Result<(), String> {
    Secrets::read(path).map(drop)
}

/// Sets [`Server::mixed_channels`]. `lobby/prod` and `hunt/prod` have the same name.
pub(crate) fn mark_mixed_channels(servers: &mut [Server]) {
    let mut by_file = BTreeMap::<_, Vec<&mut Server>>::new();
    for server in servers.iter_mut().filter(|server| !matches!(server.layout, Layout::None)) {
        if let Some(file) = server.secrets.clone() {
            by_file.entry(fs::canonicalize(&file).unwrap_or(file)).or_default().push(server);
        }
    }
    for sharers in by_file.into_values() {
        let channels = BTreeSet::from_iter(sharers.iter().map(|server| server.channel.clone()));
        if BTreeSet::from_iter(channels.iter().map(|one| one.rsplit('/').next())).len() > 1 {
            for server in sharers {
                server.mixed_channels = channels.iter().cloned().collect();
            }
        }
    }
}

impl Secrets {
    pub(crate) fn read(path: &Path) -> Result<Secrets, String> {
        let file = path.display();
        let text = read_private(path).map_err(|why| format!("the secrets file {file} {why}"))?;
        let invalid = |offset: usize, reason: &str| {
            let line = 1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count();
            format!("{file}:{line}: {reason}; {SHAPE}")
        };
        let table = DeTable::parse(&text)
            .map_err(|error| invalid(error.span().map_or(0, |span| span.start), "invalid TOML"))?;
        let mut secrets = BTreeMap::new();
        for (name, entry) in table.get_ref().iter() {
            let secret = Secret::parse(entry.get_ref())
                .ok_or_else(|| invalid(name.span().start, "invalid secret"))?;
            secrets.insert(name.get_ref().to_string(), secret);
        }
        Ok(Secrets(secrets))
    }

    /// Returns whether every channel may use a secret.
    pub(crate) fn lacks_channels(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(|secret| secret.channels.is_none())
    }

    /// Returns a secret, if the file at `path` in a version of `channel` may use it.
    pub(crate) fn value(&self, name: &str, channel: &str, path: &str) -> Result<&str, String> {
        let secret = self.0.get(name).ok_or(format!("the secrets file has no `[{name}]`"))?;
        if !secret.files.iter().any(|file| file == path) {
            Err(format!("the secret's `files` do not list \"{path}\""))
        } else if secret.channels.as_ref().is_some_and(|all| !all.iter().any(|one| one == channel))
        {
            Err(format!("the secret's `channels` do not list \"{channel}\""))
        } else if secret.value.trim().is_empty() {
            Err("the secret is empty".to_owned())
        } else {
            Ok(&secret.value)
        }
    }
}

impl Secret {
    fn parse(entry: &DeValue<'_>) -> Option<Secret> {
        let (mut value, mut files, mut channels) = (None, None, None);
        for (key, item) in entry.as_table()?.iter() {
            match &**key.get_ref() {
                "value" => value = item.get_ref().as_str(),
                "files" => files = strings(item.get_ref()),
                "channels" => channels = Some(strings(item.get_ref())?),
                _ => return None,
            }
        }
        Some(Secret { value: value?.to_owned(), files: files?, channels })
    }
}

fn strings(list: &DeValue<'_>) -> Option<Vec<String>> {
    list.as_array()?.iter().map(|item| item.get_ref().as_str().map(str::to_owned)).collect()
}

fn read_private(path: &Path) -> Result<String, String> {
    let unreadable = |error: std::io::Error| format!("cannot be read: {error}");
    let found = fs::metadata(path).map_err(unreadable)?;
    let mode = found.mode() & 0o777;
    if !found.is_file() {
        Err("is not a regular file".to_owned())
    } else if mode & 0o006 != 0 {
        Err(format!("is world-readable or world-writable (mode {mode:04o}); run `chmod o=` on it"))
    } else if found.len() > FILE_BYTES_MAX {
        Err(format!("has {} bytes, limit {FILE_BYTES_MAX}", found.len()))
    } else {
        fs::read_to_string(path).map_err(unreadable)
    }
}
