//! The parts of `verify`: the tests that each runs, and the changes that affect it.

use std::path::Path;

use crate::ignored::Test;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    Lint,
    /// Every test that is not ignored.
    Default,
    /// The ignored tests of [`OPTIMISED`].
    Sim,
    /// Every ignored test that no other part or tier has.
    Fleet,
    Languages,
    Kubernetes,
    Upgrade,
    Chaos,
    Rustdoc,
}

/// A binary of integration tests.
pub(crate) struct Suite {
    pub(crate) package: &'static str,
    pub(crate) name: &'static str,
    folder: &'static str,
}

/// The pure suites whose ignored tests are [`Part::Sim`]. For the others, an optimised build costs more than it saves.
pub(crate) const OPTIMISED: [Suite; 3] = [
    Suite {
        package: "cairn-bridge",
        name: "sequences",
        folder: "node/cores/bridge/tests/sequences",
    },
    Suite { package: "cairn-chaos", name: "it", folder: "chaos/tests/it" },
    Suite { package: "cairn-gossip", name: "it", folder: "gossip/tests/it" },
];

/// The programs that put a test into [`Part::Languages`], as its `#[ignore]` names them.
const LANGUAGES: [&str; 8] = ["c++", "chromium", "dotnet", "go", "jdk", "mono", "node", "python3"];
/// The start of each path on which all of [`Part::SYSTEM`] depend.
const SYSTEM_INPUTS: &str = "chaos/src/history chaos/src/invariant node/src/serving/ \
    tests/fixtures/ tests/harness/ tests/src/ xtask/src/fetch xtask/src/programs xtask/src/tools";

impl Part {
    pub(crate) const ALL: [Part; 9] = [
        Part::Lint,
        Part::Default,
        Part::Sim,
        Part::Fleet,
        Part::Languages,
        Part::Kubernetes,
        Part::Upgrade,
        Part::Chaos,
        Part::Rustdoc,
    ];
    /// The parts that divide the ignored tests outside the simulation.
    pub(crate) const SYSTEM: [Part; 5] =
        [Part::Fleet, Part::Languages, Part::Kubernetes, Part::Upgrade, Part::Chaos];

    pub(crate) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// Returns the part of an ignored test. The programs that it needs decide, so that its part fetches them.
    pub(crate) fn of(test: &Test) -> Part {
        let programs = test.reason.strip_prefix("needs ").unwrap_or_default().to_lowercase();
        let needs = |names: &[&str]| programs.split([' ', ',']).any(|word| names.contains(&word));
        if OPTIMISED.iter().any(|suite| test.file.starts_with(suite.folder)) {
            Part::Sim
        } else if needs(&["helm", "kubectl", "kube-apiserver"]) {
            Part::Kubernetes
        } else if needs(&LANGUAGES) {
            Part::Languages
        } else if needs(&["previous"]) {
            Part::Upgrade
        } else if test.file.with_extension("").starts_with("tests/tests/it/chaos") {
            Part::Chaos
        } else {
            Part::Fleet
        }
    }

    /// Whether this part is meant to catch a mistake in `file`. Nearly every test runs the agent, so the
    /// dependency graph would name every part. For [`Part::Sim`] it is exact, and `check` uses it.
    pub(crate) fn covers(self, file: &Path) -> bool {
        match self {
            Part::Lint | Part::Default => true,
            Part::Rustdoc => file.extension().is_some_and(|extension| extension == "rs"),
            _ => self.prefixes().any(|prefix| file.to_string_lossy().starts_with(prefix)),
        }
    }

    /// Returns the start of each path that a part of [`Part::SYSTEM`] covers.
    fn prefixes(self) -> impl Iterator<Item = &'static str> {
        let own = match self {
            Part::Lint | Part::Default | Part::Rustdoc | Part::Sim => "",
            Part::Fleet => {
                ".pre-commit README.md docs/ examples/ gossip/ helm/ merkle/ node/ packaging/ \
                 ruleset/ sdk/c/ sdk/src/ sdk/tests/ tests/ xtask/src/package/"
            }
            Part::Languages => {
                "docs/games docs/sdk docs/socket node/clients/console/ node/cores/games/ \
                 node/io/api/ node/io/runtime/ node/tests/it/editors node/tests/it/odds \
                 node/tests/it/servers/console ruleset/ sdk/ tests/agree/ \
                 tests/tests/it/content_api tests/tests/it/languages xtask/src/managed \
                 xtask/src/package/"
            }
            Part::Kubernetes => {
                "docs/files-on-servers docs/gitops docs/kubernetes examples/kubernetes/ helm/ \
                 node/clients/kubernetes/ node/cores/bridge/ node/cores/control/ tests/kubernetes/ \
                 tests/tests/it/helm xtask/src/kube"
            }
            Part::Upgrade => {
                "gossip/src/ merkle/src/ node/clients/client/ node/cores/control/ node/cores/core/ \
                 node/cores/types/ node/io/agent/ node/io/api/ node/io/coordinator/ node/io/store/ \
                 node/io/trust/ ruleset/bundle/ tests/tests/it/upgrade xtask/src/released"
            }
            Part::Chaos => {
                "chaos/runner/ chaos/scenarios/ gossip/src/ node/cores/control/ node/cores/core/ \
                 node/cores/games/ node/cores/timers/ node/io/agent/ node/io/coordinator/ \
                 node/io/runtime/ node/io/servers/ node/io/store/"
            }
        };
        let shared = if Part::SYSTEM.contains(&self) { SYSTEM_INPUTS } else { "" };
        own.split_whitespace().chain(shared.split_whitespace())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ignored::{self, Class};
    use crate::step::root;

    #[test]
    fn a_test_is_in_the_part_that_fetches_its_programs() {
        for (file, reason, part) in [
            ("chaos/tests/it/seeds.rs", "slow: a sweep of seeds", Part::Sim),
            ("gossip/tests/it/soak.rs", "slow: more seeds", Part::Sim),
            ("tests/tests/it/chaos.rs", "needs root, etcd and ip", Part::Chaos),
            ("a.rs", "needs root, helm and nginx", Part::Kubernetes),
            ("a.rs", "needs a JDK", Part::Languages),
            ("a.rs", "needs etcd and the previous release", Part::Upgrade),
            ("a.rs", "slow: every node of fifty reports", Part::Fleet),
            ("a.rs", "needs something new", Part::Fleet),
        ] {
            let test = Test {
                name: "a".to_owned(),
                file: file.into(),
                reason: reason.to_owned(),
                class: Class::Verify,
            };
            assert_eq!(Part::of(&test), part, "{reason}");
        }
    }

    #[test]
    fn every_prefix_matches_a_file() {
        for prefix in Part::SYSTEM.into_iter().flat_map(Part::prefixes) {
            let (folder, start) = prefix.rsplit_once('/').unwrap_or(("", prefix));
            let mut entries =
                std::fs::read_dir(root().join(folder)).into_iter().flatten().flatten();
            let exists =
                entries.any(|entry| entry.file_name().to_string_lossy().starts_with(start));
            assert!(exists, "no path starts with {prefix}");
        }
    }

    #[test]
    fn no_part_is_empty() {
        let tests = ignored::tests(&root()).unwrap();
        for part in Part::SYSTEM.into_iter().chain([Part::Sim]) {
            assert!(tests.iter().any(|test| Part::of(test) == part), "{part:?}");
        }
        for Suite { folder, .. } in OPTIMISED {
            assert!(tests.iter().any(|test| test.file.starts_with(folder)), "{folder}");
        }
    }

    #[test]
    fn the_workflow_has_a_job_for_every_part() {
        let parts = format!("part: [{}]", Part::ALL.map(Part::name).join(", "));
        assert!(include_str!("../../.github/workflows/ci.yml").contains(&parts), "{parts}");
    }
}
