//! Chart rendering with Helm 3 and 4, and Helm releases through a real API server.
//!
//! `cargo xtask tools` fetches the programs; `cargo xtask verify` runs these tests with them.

mod argocd;
mod bridges;
mod charts;
mod cluster;
mod fixture;
mod gitops;
mod interruptions;
mod nodes;
mod outdated_crd;
mod pods;
mod releases;
mod returns;
mod roles;
mod setup;

use std::path::{Path, PathBuf};

pub(crate) use self::roles::render_game_values;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Helm {
    Three,
    Four,
}

const HELMS: [Helm; 2] = [Helm::Three, Helm::Four];

impl Helm {
    fn program(self) -> PathBuf {
        match self {
            Helm::Three => program("CAIRN_HELM_3"),
            Helm::Four => program("CAIRN_HELM_4"),
        }
    }
}

fn program(variable: &str) -> PathBuf {
    let path = std::env::var_os(variable).map(PathBuf::from);
    path.unwrap_or_else(|| panic!("{variable} is not set: `cargo xtask tools` prints its value"))
}

fn charts() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../helm")
}
