//! How many of a node's servers have stayed up on its version for the bake time.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::runs::Kind;

/// Maximum number of programs in a report, which limits its size. Further ones are left out. The value is a guess.
const PROGRAMS_MAX: usize = 16;

/// The servers of one program that are up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Count {
    pub(crate) up: u32,
    /// Those that have been up on the node's version for the bake time.
    pub(crate) baked: u32,
}

/// A node's servers by program, without declared matches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uptimes(pub(crate) BTreeMap<String, Count>);

impl Uptimes {
    /// Counts servers, each with its program and its time on the node's version.
    pub fn of(servers: &[(String, Duration)], bake: Duration) -> Uptimes {
        let mut programs = BTreeMap::<String, Count>::new();
        for (name, uptime) in servers.iter().filter(|(name, _)| Kind::of(name) != Kind::Match) {
            if programs.len() < PROGRAMS_MAX || programs.contains_key(name) {
                let count = programs.entry(name.clone()).or_default();
                count.up += 1;
                count.baked += u32::from(*uptime >= bake);
            }
        }
        Uptimes(programs)
    }

    /// Returns the programs of which a server has been up for the bake time.
    pub fn baked(&self) -> impl Iterator<Item = &String> {
        self.0.iter().filter(|(_, count)| count.baked > 0).map(|(name, _)| name)
    }
}
