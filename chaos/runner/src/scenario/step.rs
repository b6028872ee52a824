//! The steps of a scenario: faults, ordinary life and operators' commands.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use serde::Deserialize;

use super::selector::{Hosts, Role};
use super::world::DELAY_MAX;
use super::{DURATION_MAX, Scenario, length, size};
use crate::deployment::Deployment;
use crate::game::{Harm, Source};

/// The step of a staged rollout that selects the labelled agents.
pub(crate) const CANARY_STEP: &str = "label=canary";

const PROGRESS_DEADLINE: Duration = Duration::from_secs(30);
/// Every host keeps several copies of a version, in memory.
const SIZE_MIB_MAX: u64 = 32;

/// A scheduled action.
#[derive(Clone, Debug, Deserialize)]
pub struct Step {
    /// Start time, relative to the start of the load.
    #[serde(deserialize_with = "length")]
    pub at: Duration,
    /// Duration of the fault, if the action is reversible.
    #[serde(default, rename = "for", deserialize_with = "length")]
    pub duration: Duration,
    #[serde(flatten)]
    pub action: Action,
}

/// A fault or an operator command.
#[derive(Clone, Debug, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case", deny_unknown_fields)]
pub enum Action {
    /// Hosts can communicate only if they share a group. Groups may overlap.
    Partition { groups: Vec<Hosts> },
    /// Drops the hosts' outgoing traffic. They still receive.
    Mute {
        hosts: Hosts,
        /// The percentage of packets.
        #[serde(default = "all")]
        loss: u8,
    },
    /// Cuts the hosts off from all others.
    Isolate { hosts: Hosts },
    /// Closes the hosts' connections, repeatedly if `every` is set.
    Cut {
        hosts: Hosts,
        #[serde(default, deserialize_with = "length")]
        every: Duration,
    },
    /// The hosts' connections go silent, as when a router forgets them. New ones work.
    Forget { hosts: Hosts },
    /// Adds a delay, in each direction, between the hosts and all others.
    Reroute {
        hosts: Hosts,
        #[serde(deserialize_with = "length")]
        delay: Duration,
    },
    /// Stops the agents gracefully while their games run, and starts them when the step ends.
    Stop { hosts: Hosts },
    /// Suspends the agents (SIGSTOP).
    Pause { hosts: Hosts },
    /// Kills the agents (SIGKILL), and restarts them when the step ends.
    Kill {
        hosts: Hosts,
        /// Delays the restart until all running hosts have declared the killed hosts down.
        #[serde(default)]
        until_detected: bool,
        /// Meanwhile a new agent has each one's private address, like a host at another site.
        #[serde(default)]
        newcomer: bool,
    },
    /// Replaces the hosts with new ones that have empty disks.
    Replace { hosts: Hosts },
    /// Like `Replace`, but also for publishers. They stop, and events that no other host has are destroyed.
    Lose { hosts: Hosts },
    /// Moves the roaming consumer to `host`, and waits until it receives an event published there.
    Roam { host: u8 },
    /// Fills the hosts' disks.
    Fill { hosts: Hosts },
    /// Blocks all writes to the hosts' state directories.
    HangDisk { hosts: Hosts },
    /// Stops the games with SIGTERM, and starts them when the step ends.
    Deploy { hosts: Hosts },
    /// Shuts the hosts down, and starts them when the step ends.
    Reboot { hosts: Hosts },
    /// Lets the games finish and removes the hosts. New ones join when the step ends.
    ScaleIn { hosts: Hosts },
    /// Like `ScaleIn`, but the agents vanish with their machines instead of stopping.
    Drain { hosts: Hosts },
    /// Gives the servers without the SDK players, so that their hooks postpone reloads.
    Busy { hosts: Hosts },
    /// Edits the servers' files and restarts them. When the step ends, they are repaired as the manual says.
    Edit { hosts: Hosts },
    /// Backs up the state directories, and restores them when the step ends.
    Restore { hosts: Hosts },
    /// Replaces the embedded controller at a new address. The agents get it as their seed when the step ends.
    Move,
    /// Restarts the agents on the binary under test. The fleet starts on the previous release.
    Upgrade { hosts: Hosts },
    /// Publishes a version with another value and makes it live.
    Release {
        /// The host on which the command runs.
        #[serde(default)]
        host: u8,
        /// Makes the release a staged rollout, as `--steps` does.
        steps: Option<String>,
        /// `--bake`; required with `steps`.
        #[serde(default, deserialize_with = "length")]
        bake: Duration,
        /// `--progress-deadline`, in a deployment with games. Zero stands for the default.
        #[serde(default, deserialize_with = "length")]
        deadline: Duration,
        /// `--max-failing`.
        max_failing: Option<u16>,
        /// Required end state of the staged rollout. By default, either is accepted.
        expect: Option<EndState>,
        harm: Option<Harm>,
        /// The time for which a game uses the version before the harm shows.
        #[serde(default, deserialize_with = "length")]
        after: Duration,
        /// The percentage of runs that are harmed.
        #[serde(default = "all")]
        share: u8,
        /// The bytes of new, incompressible content.
        #[serde(default, deserialize_with = "size")]
        size: u64,
        #[serde(default)]
        by: Author,
        /// Interrupts the command, and runs it again.
        #[serde(default)]
        retry: bool,
        /// Afterwards, the job of the replaced version runs again.
        #[serde(default)]
        mistakes: bool,
    },
    /// Rolls back to the previous version.
    Back {
        /// The host on which the command runs.
        #[serde(default)]
        host: u8,
        #[serde(default)]
        break_glass: bool,
        /// Interrupts the command, and runs it again.
        #[serde(default)]
        retry: bool,
        /// Afterwards, a colleague rolls back again, and tries to bring the version and its content back.
        #[serde(default)]
        mistakes: bool,
    },
    /// Disables the games' rule with `cairn kill`.
    Disable {
        #[serde(default)]
        host: u8,
    },
    /// Enables it again.
    Enable {
        #[serde(default)]
        host: u8,
    },
    /// A colleague gets a key, publishes a version and leaves. The key is revoked.
    Revoke {
        #[serde(default)]
        host: u8,
    },
    /// A second administrator adds keys in a copy from before the revocation, and sends the list.
    AddKeys {
        #[serde(default)]
        host: u8,
    },
}

fn all() -> u8 {
    100
}

/// The options of a staged rollout; see [`Action::Release`].
#[derive(Clone, Debug)]
pub(crate) struct StagedOptions {
    pub(crate) steps: String,
    pub(crate) bake: Duration,
    pub(crate) deadline: Duration,
    pub(crate) max_failing: u16,
    pub(crate) expect: Option<EndState>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EndState {
    /// The version is live on every host: exit code 0.
    Completed,
    /// The leader rolled the version back: exit code 4.
    RolledBack,
}

impl fmt::Display for EndState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            EndState::Completed => "completed",
            EndState::RolledBack => "rolled back",
        })
    }
}

/// The key that a release depends on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Author {
    #[default]
    Operator,
    /// The operator rolls out the version that the colleague published before the revocation.
    Leftover,
    /// The colleague publishes and rolls out with the revoked key.
    Revoked,
}

impl Step {
    pub(super) fn check(&self, scenario: &Scenario) -> Result<()> {
        if let Some(host) = self.action.host() {
            ensure!(
                host < scenario.hosts,
                "host = {host}: the last host is {}",
                scenario.hosts - 1
            );
        }
        if let Action::Mute { loss, .. } = self.action {
            ensure!((1..=100).contains(&loss), "loss = {loss}: 1 to 100 percent");
        }
        if let Action::Reroute { delay, .. } = self.action {
            ensure!(delay <= DELAY_MAX, "delay = {delay:?}: at most {DELAY_MAX:?}");
        }
        ensure!(
            !matches!(self.action, Action::Back { break_glass: true, mistakes: true, .. }),
            "mistakes cannot follow break_glass, of which the controllers may not know"
        );
        self.check_order(scenario)?;
        self.check_deployment(scenario)?;
        self.check_rollout()?;
        self.check_roles(scenario)?;
        let needs_duration = matches!(
            self.action,
            Action::Partition { .. }
                | Action::Mute { .. }
                | Action::Isolate { .. }
                | Action::Pause { .. }
                | Action::Reroute { .. }
                | Action::Fill { .. }
                | Action::HangDisk { .. }
                | Action::Busy { .. }
                | Action::Edit { .. }
        );
        ensure!(
            !needs_duration || !self.duration.is_zero(),
            "for = \"…\" is missing: this fault needs a duration"
        );
        // Any seed works, because the seed does not affect the number of hosts selected.
        let (layout, groups) =
            (scenario.layout(), self.choose(scenario, &mut StdRng::seed_from_u64(0))?);
        if let Action::Stop { .. } = self.action {
            let is_agent = |host: &u8| !layout.is_controller(*host) && !layout.is_pod(*host);
            ensure!(
                groups[0].iter().all(is_agent),
                "stop takes only long-lived agents; use reboot for other hosts"
            );
        }
        if let Action::Kill { newcomer: true, .. } = self.action {
            let topology = scenario.world(&mut StdRng::seed_from_u64(0))?.topology;
            let is_private = |host: &u8| !topology.accepts(0, *host) && !layout.is_pod(*host);
            ensure!(
                groups[0].iter().all(is_private),
                "newcomer needs long-lived hosts in dial_out, or at a site with nat"
            );
        }
        let is_on_games = matches!(
            self.action,
            Action::Deploy { .. } | Action::Busy { .. } | Action::Edit { .. }
        );
        ensure!(
            !is_on_games
                || self.is_random()
                || groups[0].iter().any(|host| layout.runs_games(*host)),
            "none of these hosts has a game"
        );
        ensure!(
            !layout.has_games() || !self.action.is_command() || self.duration.is_zero(),
            "a command takes no `for`; it runs until it exits"
        );
        Ok(())
    }

    fn check_order(&self, scenario: &Scenario) -> Result<()> {
        let earlier = |is_counted: fn(&Action) -> bool| {
            let steps = scenario.steps.iter();
            steps.filter(|step| step.at <= self.at && is_counted(&step.action)).count()
        };
        let revocations = earlier(|action| matches!(action, Action::Revoke { .. }));
        match self.action {
            Action::Back { .. } => {
                let releases = earlier(|action| matches!(action, Action::Release { .. }));
                ensure!(releases > 0, "no release comes before this rollback");
            }
            Action::Revoke { .. } => ensure!(revocations == 1, "only one step can revoke the key"),
            Action::Release { by: Author::Leftover | Author::Revoked, .. }
            | Action::AddKeys { .. } => {
                ensure!(revocations > 0, "no `revoke` step comes before this one");
            }
            _ => {}
        }
        Ok(())
    }

    fn check_deployment(&self, scenario: &Scenario) -> Result<()> {
        let (layout, label) = (scenario.layout(), self.action.label());
        let deployment = layout.deployment;
        let is_supported = match self.action {
            Action::Release { mistakes: true, .. } | Action::Back { mistakes: true, .. } => {
                layout.has_games()
            }
            Action::Lose { .. } | Action::Roam { .. } => !layout.has_games(),
            Action::Move => {
                ensure!(deployment == Deployment::Embedded, "move needs deployment = \"embedded\"");
                true
            }
            Action::Release { harm, by, size, deadline, .. } => {
                layout.has_games()
                    || harm.is_none() && by == Author::Operator && size == 0 && deadline.is_zero()
            }
            Action::Back { break_glass, .. } => layout.has_games() || !break_glass,
            Action::Busy { .. } | Action::Edit { .. } => {
                let has_files = scenario.games.iter().any(|game| game.reads == Source::Files);
                ensure!(has_files, "{label} needs a [[game]] with reads = \"files\"");
                true
            }
            Action::Deploy { .. }
            | Action::Drain { .. }
            | Action::Disable { .. }
            | Action::Enable { .. }
            | Action::Revoke { .. }
            | Action::AddKeys { .. } => layout.has_games(),
            _ => true,
        };
        ensure!(
            is_supported,
            "deployment = \"{deployment}\" does not support this {label}; see docs/chaos.md"
        );
        if let Action::Release { host, .. } | Action::Back { host, break_glass: false, .. } =
            self.action
        {
            let last = layout.controllers() - 1;
            ensure!(
                host <= last,
                "host = {host}: a {label} needs a controller, the last is {last}"
            );
        }
        Ok(())
    }

    fn check_rollout(&self) -> Result<()> {
        let Action::Release {
            steps,
            bake,
            max_failing,
            deadline,
            expect,
            harm,
            after,
            share,
            size,
            ..
        } = &self.action
        else {
            return Ok(());
        };
        ensure!(
            harm.is_some() || after.is_zero(),
            "after needs harm = \"crash\", \"fail\" or \"hang\""
        );
        ensure!((1..=100).contains(share), "share = {share}: 1 to 100 percent");
        ensure!(harm.is_some() || *share == 100, "share needs harm, such as \"crash\"");
        ensure!(*size <= SIZE_MIB_MAX << 20, "size = {size} bytes: at most {SIZE_MIB_MAX} MiB");
        ensure!(*deadline <= DURATION_MAX, "deadline is longer than an hour");
        ensure!(*after <= DURATION_MAX, "after is longer than an hour");
        let Some(steps) = steps else {
            let has_options =
                !bake.is_zero() || !deadline.is_zero() || max_failing.is_some() || expect.is_some();
            ensure!(!has_options, "bake, deadline, max_failing and expect need steps = \"…\"");
            return Ok(());
        };
        ensure!(!bake.is_zero(), "bake = \"…\" is missing: a staged rollout needs a bake time");
        for step in steps.split(',').filter(|step| *step != CANARY_STEP) {
            let is_share = matches!(step.parse(), Ok(cairn_gossip::Step::BasisPoints(_)));
            ensure!(
                is_share,
                "steps: `{step}` is not a percentage; write them as in {CANARY_STEP},50%,100%"
            );
        }
        Ok(())
    }

    fn check_roles(&self, scenario: &Scenario) -> Result<()> {
        let roles = self.roles();
        let takes_roles = matches!(
            self.action,
            Action::Kill { .. } | Action::Pause { .. } | Action::Mute { .. } | Action::Cut { .. }
        );
        ensure!(
            takes_roles || roles.is_empty(),
            "only kill, pause, mute and cut take leader and canary"
        );
        let releases = scenario.steps.iter().filter(|step| step.at < self.at);
        let releases = releases.filter(|step| matches!(step.action, Action::Release { .. }));
        let staged =
            releases.max_by_key(|step| step.at).and_then(|step| step.action.staged_options());
        ensure!(
            staged.is_some() || !roles.contains(&Role::Canary),
            "there is no canary: the latest release before this step must have steps"
        );
        Ok(())
    }

    /// Returns the roles among the step's selectors.
    pub(crate) fn roles(&self) -> Vec<Role> {
        self.action.hosts().iter().flat_map(Hosts::roles).collect()
    }

    /// Resolves each of the step's host groups, in order. Roles are skipped.
    ///
    /// A step that takes away a long-lived agent's disk never selects a publisher, whose retries would
    /// legitimately get other ids.
    ///
    /// # Errors
    /// Fails if a selector matches no host, or a host that the action does not support.
    pub fn choose(&self, scenario: &Scenario, rng: &mut StdRng) -> Result<Vec<BTreeSet<u8>>> {
        let (layout, count) = (scenario.layout(), scenario.load.publishers);
        let restores = matches!(self.action, Action::Restore { .. });
        let replaces = restores
            || matches!(
                self.action,
                Action::Replace { .. } | Action::ScaleIn { .. } | Action::Drain { .. }
            );
        let is_eligible = |host: &u8| match layout.is_pod(*host) {
            true => !restores,
            false => !replaces || !layout.publishers(count).contains(host),
        };
        let eligible = Vec::from_iter((0..layout.hosts).filter(is_eligible));
        let chosen = self.action.hosts().iter().map(|hosts| hosts.choose(layout, &eligible, rng));
        let mut chosen = chosen.collect::<Result<Vec<_>>>();
        if restores || replaces && layout.deployment != Deployment::Sidecars {
            let end = if layout.has_games() { "last" } else { "first" };
            chosen = chosen.context(match layout.deployment {
                Deployment::Sidecars => "pods are never restored".to_owned(),
                _ => {
                    format!("the {end} {count} publish and are never replaced, drained or restored")
                }
            });
        }
        let chosen = chosen?;
        let on_network = matches!(
            self.action,
            Action::Partition { .. }
                | Action::Mute { .. }
                | Action::Isolate { .. }
                | Action::Cut { .. }
        );
        ensure!(
            on_network || !chosen.iter().any(|group| group.contains(&layout.hosts)),
            "etcd can be selected only by partition, mute, isolate and cut"
        );
        Ok(if matches!(self.action, Action::Move) { vec![[0].into()] } else { chosen })
    }

    #[must_use]
    pub fn is_random(&self) -> bool {
        self.action.hosts().iter().any(Hosts::is_random)
    }
}

/// Formats the step for the report and the terminal.
impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let action = &self.action;
        f.write_str(action.label())?;
        if let Action::Release { steps, harm, .. } = action {
            steps.iter().try_for_each(|steps| write!(f, " ({steps})"))?;
            harm.iter().try_for_each(|harm| write!(f, " of a version with the harm {harm:?}"))?;
        }
        let groups = Vec::from_iter(action.hosts().iter().map(Hosts::to_string));
        match action.host() {
            Some(host) if action.is_command() => write!(f, " at host {host}"),
            Some(host) => write!(f, " to host {host}"),
            None if groups.is_empty() => Ok(()),
            None => write!(f, ": {}", groups.join(" | ")),
        }
    }
}

impl Action {
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Action::Partition { .. } => "partition",
            Action::Mute { loss: 100, .. } => "mute",
            Action::Mute { .. } => "one-way loss",
            Action::Drain { .. } => "drain",
            Action::Isolate { .. } => "isolation",
            Action::Cut { .. } => "cut connections",
            Action::Forget { .. } => "forgotten connections",
            Action::Reroute { .. } => "longer route",
            Action::Stop { .. } => "stopped agent",
            Action::Pause { .. } => "pause",
            Action::Kill { .. } => "kill",
            Action::Replace { .. } => "replace",
            Action::Lose { .. } => "lose",
            Action::Roam { .. } => "roam",
            Action::Fill { .. } => "full disk",
            Action::HangDisk { .. } => "hung disk",
            Action::Deploy { .. } => "game deploy",
            Action::Reboot { .. } => "reboot",
            Action::ScaleIn { .. } => "scale-in",
            Action::Busy { .. } => "busy server",
            Action::Edit { .. } => "hand edit",
            Action::Restore { .. } => "restore",
            Action::Move => "controller at a new address",
            Action::Upgrade { .. } => "upgrade",
            Action::Release { steps: Some(_), .. } => "staged rollout",
            Action::Release { .. } => "release",
            Action::Back { break_glass: true, .. } => "break-glass rollback",
            Action::Back { .. } => "rollback",
            Action::Disable { .. } => "kill switch",
            Action::Enable { .. } => "unkill",
            Action::Revoke { .. } => "revocation",
            Action::AddKeys { .. } => "key list from an old copy",
        }
    }

    /// Whether the action changes the routes of packets.
    pub(crate) fn changes_routes(&self) -> bool {
        matches!(
            self,
            Action::Partition { .. }
                | Action::Mute { .. }
                | Action::Isolate { .. }
                | Action::Forget { .. }
                | Action::Reroute { .. }
        )
    }

    /// Whether this is an operator's command.
    #[must_use]
    pub fn is_command(&self) -> bool {
        self.host().is_some() && !matches!(self, Action::Roam { .. })
    }

    pub(crate) fn staged_options(&self) -> Option<StagedOptions> {
        let Action::Release { steps, bake, deadline, max_failing, expect, .. } = self else {
            return None;
        };
        let deadline = if deadline.is_zero() { PROGRESS_DEADLINE } else { *deadline };
        let max_failing = max_failing.unwrap_or(0);
        Some(StagedOptions {
            steps: steps.clone()?,
            bake: *bake,
            deadline,
            max_failing,
            expect: *expect,
        })
    }

    pub(crate) fn host(&self) -> Option<u8> {
        match *self {
            Action::Roam { host }
            | Action::Release { host, .. }
            | Action::Back { host, .. }
            | Action::Disable { host }
            | Action::Enable { host }
            | Action::Revoke { host }
            | Action::AddKeys { host } => Some(host),
            _ => None,
        }
    }

    fn hosts(&self) -> &[Hosts] {
        match self {
            Action::Partition { groups } => groups,
            Action::Mute { hosts, .. }
            | Action::Drain { hosts }
            | Action::Isolate { hosts }
            | Action::Cut { hosts, .. }
            | Action::Forget { hosts }
            | Action::Reroute { hosts, .. }
            | Action::Stop { hosts }
            | Action::Pause { hosts }
            | Action::Kill { hosts, .. }
            | Action::Replace { hosts }
            | Action::Lose { hosts }
            | Action::Fill { hosts }
            | Action::HangDisk { hosts }
            | Action::Deploy { hosts }
            | Action::Reboot { hosts }
            | Action::ScaleIn { hosts }
            | Action::Busy { hosts }
            | Action::Edit { hosts }
            | Action::Restore { hosts }
            | Action::Upgrade { hosts } => std::slice::from_ref(hosts),
            _ => &[],
        }
    }
}
