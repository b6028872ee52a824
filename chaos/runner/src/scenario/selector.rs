//! Host selectors, such as `["0%-50%", "etcd"]`.

use std::collections::BTreeSet;
use std::fmt;

use anyhow::{Context, Result, ensure};
use rand::RngExt as _;
use rand::rngs::StdRng;
use serde::Deserialize;

use crate::deployment::Layout;

/// Prefix of a selector for a random count or percentage of hosts.
const ANY: &str = "any ";

/// A host name that is resolved when its step begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// The agent that won the leader election.
    Leader,
    /// An agent that serves the new version in the latest release's staged rollout.
    Canary,
}

impl Role {
    fn from_name(name: &str) -> Option<Role> {
        match name {
            "leader" => Some(Role::Leader),
            "canary" => Some(Role::Canary),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, Deserialize)]
#[serde(from = "OneOrMore")]
pub struct Hosts(Vec<String>);

#[derive(Deserialize)]
#[serde(untagged, expecting = "hosts must be a string such as \"1\", or a list of strings")]
enum OneOrMore {
    One(String),
    More(Vec<String>),
}

impl From<OneOrMore> for Hosts {
    fn from(names: OneOrMore) -> Hosts {
        match names {
            OneOrMore::One(name) => Hosts(vec![name]),
            OneOrMore::More(names) => Hosts(names),
        }
    }
}

impl Hosts {
    pub(super) fn roles(&self) -> impl Iterator<Item = Role> {
        self.0.iter().filter_map(|name| Role::from_name(name))
    }

    pub(super) fn is_random(&self) -> bool {
        self.0.iter().any(|name| name.starts_with(ANY))
    }

    /// Resolves the selectors within `eligible`, and skips roles. etcd's host follows the last agent's.
    pub(super) fn choose(
        &self,
        layout: Layout,
        eligible: &[u8],
        rng: &mut StdRng,
    ) -> Result<BTreeSet<u8>> {
        ensure!(!self.0.is_empty(), "the list of hosts is empty");
        let mut chosen = BTreeSet::new();
        for name in self.0.iter().filter(|name| Role::from_name(name).is_none()) {
            let more = resolve(name, layout, eligible, rng);
            chosen.extend(more.with_context(|| {
                format!(
                    "`{name}` names no host: use all, controllers, agents, a number below {}, a \
                     range like 0%-50%, any 3 or any 20%, leader, canary, or etcd",
                    layout.hosts
                )
            })?);
        }
        Ok(chosen)
    }
}

impl fmt::Display for Hosts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join(", "))
    }
}

fn resolve(name: &str, layout: Layout, eligible: &[u8], rng: &mut StdRng) -> Result<BTreeSet<u8>> {
    let count = layout.hosts;
    let mut matched: BTreeSet<u8> = if let Some(amount) = name.strip_prefix(ANY) {
        let amount = match amount.strip_suffix('%') {
            Some(percent) => percent_of(percent, count)?.max(1),
            None => amount.parse()?,
        };
        ensure!(
            usize::from(amount) <= eligible.len(),
            "this step can take {} hosts",
            eligible.len()
        );
        let mut selected = BTreeSet::new();
        while selected.len() < usize::from(amount) {
            selected.insert(eligible[rng.random_range(0..eligible.len())]);
        }
        selected
    } else if let Some((from, to)) = name.split_once('-') {
        let bound = |text: &str| {
            percent_of(text.strip_suffix('%').context("a range has percentages")?, count)
        };
        (bound(from)?..bound(to)?).collect()
    } else {
        match name {
            "all" => (0..count).collect(),
            "controllers" => (0..layout.controllers()).collect(),
            "agents" => (layout.controllers()..count).collect(),
            "etcd" => {
                ensure!(layout.has_etcd(), "the deployment `{}` has no etcd", layout.deployment);
                return Ok([count].into());
            }
            number => [number.parse()?].into(),
        }
    };
    matched.retain(|host| eligible.contains(host));
    ensure!(!matched.is_empty(), "none of the {} hosts that this step can take", eligible.len());
    Ok(matched)
}

/// A percentage of the hosts, rounded down.
fn percent_of(percent: &str, count: u8) -> Result<u8> {
    let percent: u16 = percent.parse()?;
    ensure!(percent <= 100, "{percent} %");
    Ok(u8::try_from(u16::from(count) * percent / 100)?)
}
