//! The host's zone and shard, which the agent states in `STATE/live/scope`.
//!
//! The file has the lines `zone NAME` and `shard NAME`, each only if the agent has that setting. Readers skip other
//! lines.

use std::borrow::Cow;
use std::path::{Path, PathBuf};

use crate::permissions::{self, FileKind};
use crate::{Result, Scope};

/// In place of a zone or shard, stands for that of the agent, as omitting it does.
pub const HOST: &str = "@host";
const FILE_BYTES_MAX: u64 = 4 << 10;

/// The scope in which a [`Reader`](crate::Reader) takes its agent's zone and shard, and so gets the values that the
/// agent's API gives. Without an agent, there is neither.
#[must_use]
pub fn host_scope() -> Scope {
    Scope { zone: Some(HOST.to_owned()), shard: Some(HOST.to_owned()) }
}

/// `STATE/live/scope`.
#[must_use]
pub fn scope_path(state: &Path) -> PathBuf {
    state.join("live").join("scope")
}

/// The contents of the file.
#[must_use]
pub fn encode(scope: &Scope) -> String {
    let line = |(key, name): (&str, &Option<String>)| Some(format!("{key} {}\n", name.as_ref()?));
    [("zone", &scope.zone), ("shard", &scope.shard)].into_iter().filter_map(line).collect()
}

pub(crate) fn decode(text: &str) -> Scope {
    let name = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)).map(str::to_owned);
    Scope { zone: name("zone "), shard: name("shard ") }
}

fn is_hosts(name: Option<&str>) -> bool {
    name.is_none_or(|name| name == HOST)
}

/// Returns `requested`, with the host's name in place of each that it omits.
pub(crate) fn completed<'a>(requested: &'a Scope, host: &Scope) -> Cow<'a, Scope> {
    let pick = |own, host| if is_hosts(Option::as_deref(own)) { host } else { own };
    let (zone, shard) = (pick(&requested.zone, &host.zone), pick(&requested.shard, &host.shard));
    if (zone, shard) == (&requested.zone, &requested.shard) {
        return Cow::Borrowed(requested);
    }
    Cow::Owned(Scope { zone: zone.clone(), shard: shard.clone() })
}

/// A reader's scope, completed with the host's.
#[derive(Debug)]
pub(crate) struct Placement {
    requested: Scope,
    /// As last read. It outlasts the loss of the file.
    host: Scope,
}

impl Placement {
    pub(crate) fn new(requested: Scope) -> Placement {
        Placement { requested, host: Scope::default() }
    }

    /// Reads the host's scope, if the reader needs it.
    pub(crate) fn refresh(&mut self, state: &Path) -> Result<()> {
        let Scope { zone, shard } = &self.requested;
        if (is_hosts(zone.as_deref()) || is_hosts(shard.as_deref()))
            && let Some(bytes) =
                permissions::read(&scope_path(state), FILE_BYTES_MAX, FileKind::Data)?
        {
            self.host = decode(&String::from_utf8_lossy(&bytes));
        }
        Ok(())
    }

    pub(crate) fn scope(&self) -> Scope {
        completed(&self.requested, &self.host).into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_matches_golden_file_and_later_lines_are_skipped() {
        let golden = include_str!("scope-format-1.txt");
        let scope = Scope::new(Some("eu west"), Some("7")).unwrap();
        assert_eq!(encode(&scope), golden);
        assert_eq!(decode(&format!("rack 3\n{golden}")), scope);
        assert_eq!(decode(&encode(&Scope::default())), Scope::default());
    }
}
