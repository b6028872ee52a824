//! The deployments of the manual, and the role that each gives a host.

use std::fmt;

use serde::Deserialize;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Deployment {
    /// Every host is a controller on etcd, and has no game.
    #[default]
    Controllers,
    /// An embedded controller, and agents with games.
    Embedded,
    /// Three controllers on etcd, and agents. Every third agent has no game.
    Etcd,
    /// An embedded controller, and pods: a game with a sidecar, replaced whenever the game ends.
    Sidecars,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    pub deployment: Deployment,
    /// The number of hosts. The controllers come first.
    pub hosts: u8,
    /// The number of agents with the label `canary`. They follow the controllers.
    pub canaries: u8,
}

impl Layout {
    /// Whether this is one of the manual's deployments, in which the games are checked.
    #[must_use]
    pub fn has_games(self) -> bool {
        self.deployment != Deployment::Controllers
    }

    #[must_use]
    pub fn has_etcd(self) -> bool {
        matches!(self.deployment, Deployment::Controllers | Deployment::Etcd)
    }

    #[must_use]
    pub fn controllers(self) -> u8 {
        match self.deployment {
            Deployment::Controllers => self.hosts,
            Deployment::Embedded | Deployment::Sidecars => 1,
            Deployment::Etcd => 3,
        }
    }

    #[must_use]
    pub fn is_controller(self, host: u8) -> bool {
        host < self.controllers()
    }

    #[must_use]
    pub fn is_pod(self, host: u8) -> bool {
        self.deployment == Deployment::Sidecars && !self.is_controller(host)
    }

    #[must_use]
    pub fn serves_channel(self, host: u8) -> bool {
        !self.has_games() || !self.is_controller(host)
    }

    #[must_use]
    pub fn runs_games(self, host: u8) -> bool {
        !self.is_controller(host) && (self.deployment != Deployment::Etcd || host % 3 != 2)
    }

    #[must_use]
    pub fn is_canary(self, host: u8) -> bool {
        host.checked_sub(self.controllers()).is_some_and(|agent| agent < self.canaries)
    }

    /// Returns the `count` hosts that publish events: the first, or in a deployment with games the last.
    #[must_use]
    pub fn publishers(self, count: u8) -> std::ops::Range<u8> {
        if self.has_games() { self.hosts - count..self.hosts } else { 0..count }
    }
}

impl fmt::Display for Deployment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Deployment::Controllers => "controllers",
            Deployment::Embedded => "embedded",
            Deployment::Etcd => "etcd",
            Deployment::Sidecars => "sidecars",
        })
    }
}
