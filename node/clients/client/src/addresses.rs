//! The addresses of one fleet's agents, and which of them is in use.

use std::fmt;
use std::mem::discriminant;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use crate::address::Address;

/// Maximum length of a list, which bounds the attempts of a request. A longer one is rejected.
const ADDRESSES_MAX: usize = 16;

/// One or more addresses that take the same credentials. Clones share the address in use, so a command
/// stays with one agent until that agent fails.
#[derive(Clone, Debug)]
pub struct Addresses {
    all: Arc<[Address]>,
    position: Arc<AtomicUsize>,
}

impl Addresses {
    /// Fails for an empty list, and for addresses of different kinds or clusters.
    pub fn new(all: Vec<Address>) -> Result<Addresses, String> {
        let Some((first, rest)) = all.split_first() else {
            return Err("there is no address".to_owned());
        };
        if all.len() > ADDRESSES_MAX {
            return Err(format!("there are {} addresses, limit {ADDRESSES_MAX}", all.len()));
        }
        let is_alike = |other: &Address| match (first, other) {
            (Address::Unix(_), _) => false,
            (
                Address::Controller { fingerprint: a, .. },
                Address::Controller { fingerprint: b, .. },
            ) => a == b,
            _ => discriminant(first) == discriminant(other),
        };
        if let Some(other) = rest.iter().find(|other| !is_alike(other)) {
            return Err(format!(
                "`{first}` cannot fail over to `{other}`; list only http:// addresses, or only \
                 https:// addresses with the same #FINGERPRINT"
            ));
        }
        Ok(Addresses { all: all.into(), position: Arc::default() })
    }

    /// Returns the addresses in their configured order.
    pub fn all(&self) -> &[Address] {
        &self.all
    }

    /// Returns the address that the next request tries first.
    pub fn current(&self) -> &Address {
        self.at(self.position())
    }

    /// Lists the addresses without their long fingerprint.
    pub fn summary(&self) -> String {
        let short = |address: &Address| match address {
            Address::Controller { host, .. } => format!("https://{host}"),
            other => other.to_string(),
        };
        self.all.iter().map(short).collect::<Vec<_>>().join(", ")
    }

    pub(crate) fn position(&self) -> usize {
        self.position.load(Relaxed)
    }

    pub(crate) fn at(&self, position: usize) -> &Address {
        &self.all[position % self.all.len()]
    }

    /// Moves past the address at `position`, unless a concurrent request already has.
    pub(crate) fn leave(&self, position: usize) {
        self.position.fetch_max(position + 1, Relaxed);
    }
}

impl From<Address> for Addresses {
    fn from(address: Address) -> Addresses {
        Addresses { all: vec![address].into(), position: Arc::default() }
    }
}

impl FromStr for Addresses {
    type Err = String;

    /// Parses a comma-separated list. A comma in a socket's path is part of that path.
    fn from_str(text: &str) -> Result<Addresses, String> {
        if text.starts_with("unix:") {
            return text.parse::<Address>().map(Addresses::from);
        }
        let all = text.split(',').map(|part| part.trim().parse::<Address>());
        Addresses::new(all.collect::<Result<Vec<_>, String>>()?)
    }
}

/// Starts with the address in use, so that a list parsed from the text continues there.
impl fmt::Display for Addresses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let positions = (self.position()..).take(self.all.len());
        let texts: Vec<String> = positions.map(|at| self.at(at).to_string()).collect();
        f.write_str(&texts.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_hold_one_kind_of_address_of_one_cluster() {
        let parse = |text: &str| {
            let text = text.replace('A', &"a".repeat(64)).replace('B', &"b".repeat(64));
            text.parse::<Addresses>().map(|list| list.summary())
        };
        assert_eq!(parse("https://a:1#A, https://b:1#A\r\n").unwrap(), "https://a:1, https://b:1");
        assert_eq!(parse("unix:/a,b").unwrap(), "unix:/a,b");
        for (text, expected) in [
            ("https://a:1#A,https://b:1#B", "cannot fail over"),
            ("https://a:1,https://b:1#A", "cannot fail over"),
            ("https://a:1,http://b:1", "cannot fail over"),
            ("http://a:1,", "not a valid agent address"),
            (["http://a:1"; 17].join(",").as_str(), "17 addresses, limit 16"),
        ] {
            assert!(parse(text).unwrap_err().contains(expected), "{text}");
        }
    }
}
