//! Named contexts: the addresses, keys and channel of a fleet, in a file of the user's.

mod format;
pub mod selection;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use cairn_client::addresses::Addresses;
use cairn_platform::{Readers, Replacement};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::suggest;

/// A larger file is rejected.
const FILE_BYTES_MAX: u64 = 1 << 20;
const NAME_BYTES_MAX: usize = 64;

/// The contents of the contexts file.
#[derive(Debug, Default)]
pub struct Contexts {
    /// The context of commands that name neither a context nor an agent.
    pub current: Option<String>,
    pub all: BTreeMap<String, Context>,
}

#[derive(Clone, Debug)]
pub struct Context {
    pub addresses: Addresses,
    /// The key directory.
    pub keys: Option<String>,
    pub channel: Option<String>,
}

impl Contexts {
    /// Reads the user's file. Without one, there are no contexts.
    pub fn read() -> Result<Contexts, Failure> {
        // `exists` is also false in another user's home directory, as after `sudo -u`.
        let Some(path) = path().filter(|path| path.exists()) else {
            return Ok(Contexts::default());
        };
        let mut text = String::new();
        File::open(&path)
            .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_string(&mut text))
            .map_err(|error| unusable(&path, &error.to_string()))?;
        if text.len() as u64 > FILE_BYTES_MAX {
            return Err(unusable(&path, &format!("larger than {FILE_BYTES_MAX} bytes")));
        }
        format::parse(&text).map_err(|reason| unusable(&path, &reason))
    }

    /// Changes the user's file atomically, and returns its new contents.
    ///
    /// # Errors
    /// Exit code 7 during another change. The file is unchanged after any error.
    pub fn update(
        change: impl FnOnce(&mut Contexts) -> Result<(), Failure>,
    ) -> Result<Contexts, Failure> {
        let path = path().ok_or_else(|| {
            Failure::usage("there is no file for contexts").hint("set CAIRN_CONTEXTS to a file")
        })?;
        // Replace the target of a link, not the link.
        let path = fs::canonicalize(&path).unwrap_or(path);
        let dir = path.parent().filter(|_| path.is_file() || !path.exists());
        let dir = dir.ok_or_else(|| unusable(&path, "not a regular file"))?;
        let failed = |error: io::Error| unusable(&path, &format!("cannot write: {error}"));
        cairn_platform::create_private_dir(dir).map_err(failed)?;
        let _lock = cairn_platform::try_lock_dir(dir).map_err(failed)?.ok_or_else(|| {
            let message = format!("another command is changing {}", dir.display());
            Failure::new(Exit::Conflict, message).hint("nothing was changed; try again")
        })?;
        let mut contexts = Contexts::read()?;
        change(&mut contexts)?;
        let text = format::render(&contexts);
        let next = Replacement::new(&path, text.as_bytes(), Readers::Owner).map_err(failed)?;
        next.file().sync_all().and_then(|()| next.commit()).map_err(failed)?;
        Ok(contexts)
    }

    /// Exit code 2 for an unknown name.
    pub fn find(&self, name: &str) -> Result<&Context, Failure> {
        self.all.get(name).ok_or_else(|| {
            Failure::usage(format!("there is no context `{name}`")).hint(match self.all.len() {
                0 => "create it with `cairn context set NAME --addr ADDRESS`".to_owned(),
                _ => suggest::hint(name, self.all.keys().map(String::as_str)),
            })
        })
    }
}

/// Returns the location of the user's file. An empty `CAIRN_CONTEXTS` means that there is none.
pub fn path() -> Option<PathBuf> {
    if let Some(path) = std::env::var_os("CAIRN_CONTEXTS") {
        return std::path::absolute(path).ok();
    }
    let dir =
        |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|dir| dir.is_absolute());
    let base = match cfg!(windows) {
        true => dir("APPDATA"),
        false => dir("XDG_CONFIG_HOME").or_else(|| dir("HOME").map(|home| home.join(".config"))),
    };
    Some(base?.join("cairn").join("contexts.toml"))
}

/// Validates a context's name.
pub fn parse_name(text: &str) -> Result<String, String> {
    let is_valid = text.len() <= NAME_BYTES_MAX
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
    is_valid.then(|| text.to_owned()).ok_or_else(|| {
        format!("`{text}` is not a context name; use up to {NAME_BYTES_MAX} letters, digits, - and _, such as prod-eu")
    })
}

/// Validates the form of a context's channel. Only the fleet knows whether it exists.
pub fn parse_channel(text: &str) -> Result<String, String> {
    let is_name = |part: &str| !part.is_empty() && !part.contains(['/', '*', ' ']);
    match text.split_once('/') {
        Some((ruleset, name)) if is_name(ruleset) && is_name(name) => Ok(text.to_owned()),
        _ => Err(format!("`{text}` is not a channel; write RULESET/NAME")),
    }
}

fn unusable(path: &Path, reason: &str) -> Failure {
    Failure::usage(format!("{}: {reason}", path.display()))
        .hint("fix this file of contexts, or set CAIRN_CONTEXTS to another; commands with --addr do not need it")
}
