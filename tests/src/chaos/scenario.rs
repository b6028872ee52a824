//! A scenario: a TOML file that specifies the faults applied to a fleet, and their timing.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use toml::de::{DeTable, DeValue};

use super::rollout::EndState;

/// Maximum number of agent hosts. They share one subnet with the coordinator's host.
pub const HOSTS_MAX: u8 = 250;
/// Convergence is meaningless with fewer hosts.
const HOSTS_MIN: u8 = 2;
/// Maximum number of hosts after [`Scenario::scale_down`].
const SMALL_HOSTS: u8 = 8;
/// Divisor that [`Scenario::scale_down`] applies to all times.
const SMALL_DIVISOR: u32 = 4;
/// Maximum duration of a scenario, to catch typos.
const DURATION_MAX: Duration = Duration::from_secs(3_600);
/// Maximum events per second. Higher rates belong in a load test.
const RATE_MAX: u32 = 10_000;
/// Maximum size of an event payload.
const BYTES_MAX: usize = 16 * 1024;

/// Prefix of a selector for a random count or percentage of hosts.
const ANY: &str = "any ";

/// A scenario file, as in `chaos/scenarios/`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// The file name without its extension.
    #[serde(skip)]
    pub name: String,
    /// Description for the report.
    pub about: String,
    /// Number of agents, each on its own host.
    pub hosts: u8,
    /// Duration of the idle traffic measurement before the load. A settling period three times as long
    /// precedes it.
    #[serde(default, deserialize_with = "length")]
    pub rest: Duration,
    pub load: Load,
    /// The steps, in any order.
    #[serde(default, rename = "step")]
    pub steps: Vec<Step>,
}

/// The background event load.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Load {
    /// Events per second, over all publishers.
    pub events: u32,
    /// Number of hosts that publish, starting at host 0.
    pub publishers: u8,
    /// Payload size.
    #[serde(default = "payload_bytes")]
    pub bytes: usize,
    #[serde(rename = "for", deserialize_with = "length")]
    pub duration: Duration,
}

fn payload_bytes() -> usize {
    200
}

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
    Mute { hosts: Hosts },
    /// Closes the hosts' connections, repeatedly if `every` is set.
    Cut {
        hosts: Hosts,
        #[serde(default, deserialize_with = "length")]
        every: Duration,
    },
    /// Suspends the agents (SIGSTOP).
    Pause { hosts: Hosts },
    /// Kills the agents (SIGKILL), and restarts them when the step ends.
    Kill {
        hosts: Hosts,
        /// Delays the restart until all running hosts have declared the killed hosts down.
        #[serde(default)]
        until_detected: bool,
    },
    /// Replaces the hosts with new ones that have empty disks.
    Replace { hosts: Hosts },
    /// Like `Replace`, but also for publishers. They stop, and events that no other host has are destroyed.
    Lose { hosts: Hosts },
    /// Moves the roaming consumer to `host`, and waits until it receives an event published there.
    Roam { host: u8 },
    /// Fills the hosts' disks.
    Fill { hosts: Hosts },
    /// Publishes a version with another loot weight and makes it live.
    Release {
        /// The host on which the command runs.
        #[serde(default)]
        host: u8,
        /// Makes the release a staged rollout, as `--steps` does.
        steps: Option<String>,
        /// `--bake`; required with `steps`.
        #[serde(default, deserialize_with = "length")]
        bake: Duration,
        /// `--max-failing`.
        max_failing: Option<u16>,
        /// Required end state of the staged rollout. By default, either is accepted.
        expect: Option<EndState>,
    },
    /// Rolls back to the previous version.
    Back {
        /// The host on which the command runs.
        #[serde(default)]
        host: u8,
    },
}

/// The options of a staged rollout; see [`Action::Release`].
#[derive(Clone, Debug)]
pub(super) struct StagedOptions {
    pub(super) steps: String,
    pub(super) bake: Duration,
    pub(super) max_failing: u16,
    pub(super) expect: Option<EndState>,
}

/// A host name that is resolved when its step begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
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

/// Host selectors, such as `["0%-50%", "etcd"]`.
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "OneOrMore")]
pub struct Hosts(Vec<String>);

#[derive(Deserialize)]
#[serde(untagged)]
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

/// Converts TOML to JSON. Supports only strings, integers, booleans, arrays and tables.
fn json(value: DeValue<'_>) -> Result<Value> {
    Ok(match value {
        DeValue::String(text) => Value::String(text.into_owned()),
        DeValue::Integer(number) => Value::from(number.as_str().parse::<i64>()?),
        DeValue::Boolean(value) => Value::Bool(value),
        DeValue::Array(list) => {
            let list = list.into_iter().map(|value| json(value.into_inner()));
            Value::Array(list.collect::<Result<_>>()?)
        }
        DeValue::Table(table) => {
            let entries = table.into_iter().map(|(name, value)| {
                Ok((name.into_inner().into_owned(), json(value.into_inner())?))
            });
            Value::Object(entries.collect::<Result<_>>()?)
        }
        other => bail!("unsupported value type: {}", other.type_str()),
    })
}

fn length<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
    let text = String::deserialize(from)?;
    cairn::duration::parse(&text).map_err(serde::de::Error::custom)
}

impl Scenario {
    /// Reads and validates a file, so that a typo fails before anything starts.
    pub fn read(file: &Path) -> Result<Scenario> {
        let text = std::fs::read_to_string(file).with_context(|| file.display().to_string())?;
        let name = file.file_stem().context("a file")?.to_string_lossy().into_owned();
        Scenario::parse(name, &text).with_context(|| file.display().to_string())
    }

    pub fn parse(name: String, text: &str) -> Result<Scenario> {
        let document = DeTable::parse(text).map_err(|error| anyhow!("{error}"))?;
        let document = json(DeValue::Table(document.into_inner()))?;
        let mut scenario: Scenario = serde_path_to_error::deserialize(document)?;
        scenario.name = name;
        scenario.check()?;
        Ok(scenario)
    }

    fn check(&self) -> Result<()> {
        let Load { events, publishers, bytes, .. } = self.load;
        let hosts = self.hosts;
        ensure!(
            (HOSTS_MIN..=HOSTS_MAX).contains(&hosts),
            "hosts = {hosts}: {HOSTS_MIN} to {HOSTS_MAX} are supported"
        );
        ensure!(events <= RATE_MAX, "load.events = {events}: at most {RATE_MAX} per second");
        ensure!(bytes <= BYTES_MAX, "load.bytes = {bytes}: at most {BYTES_MAX}");
        ensure!(
            (1..=hosts).contains(&publishers),
            "load.publishers = {publishers}: 1 to {hosts}, as there are {hosts} hosts"
        );
        ensure!(self.end() <= DURATION_MAX, "the scenario lasts longer than an hour");
        for (number, step) in (1..).zip(&self.steps) {
            step.check(self).with_context(|| format!("step {number}"))?;
        }
        Ok(())
    }

    /// Returns the time at which the load and all steps have ended, relative to the start of the load.
    #[must_use]
    pub fn end(&self) -> Duration {
        let steps = self.steps.iter().map(|step| step.at + step.duration);
        steps.fold(self.load.duration, Duration::max)
    }

    #[must_use]
    pub fn has_staged_rollout(&self) -> bool {
        self.steps.iter().any(|step| step.action.staged_options().is_some())
    }

    /// Scales the scenario down for a smoke test: few hosts and a quarter of the time.
    ///
    /// # Errors
    /// Fails if a step selects a host that no longer exists.
    pub fn scale_down(mut self) -> Result<Scenario> {
        let total = u32::from(self.hosts);
        self.hosts = self.hosts.min(SMALL_HOSTS);
        self.rest /= SMALL_DIVISOR;
        // Keep the proportion of publishers, because `replace` needs hosts that do not publish.
        let publishers = u32::from(self.load.publishers) * u32::from(self.hosts) / total;
        self.load.publishers = u8::try_from(publishers.max(1))?;
        self.load.duration /= SMALL_DIVISOR;
        for step in &mut self.steps {
            step.at /= SMALL_DIVISOR;
            step.duration /= SMALL_DIVISOR;
            if let Action::Release { host, .. } | Action::Back { host } | Action::Roam { host } =
                &mut step.action
            {
                *host = (*host).min(self.hosts - 1);
            }
            if let Action::Release { bake, expect, .. } = &mut step.action {
                *bake /= SMALL_DIVISOR;
                // Failure detection and leases do not shrink, so a shorter fault may go unnoticed.
                *expect = None;
            }
        }
        self.check().context("with --small")?;
        Ok(self)
    }
}

impl Step {
    fn check(&self, scenario: &Scenario) -> Result<()> {
        let hosts = scenario.hosts;
        if let Action::Release { host, .. } | Action::Back { host } | Action::Roam { host } =
            self.action
        {
            ensure!(host < hosts, "host = {host}: the last host is {}", hosts - 1);
        }
        if matches!(self.action, Action::Back { .. }) {
            let releases = |step: &Step| matches!(step.action, Action::Release { .. });
            let mut before = scenario.steps.iter().filter(|step| step.at <= self.at);
            ensure!(before.any(releases), "no release comes before this rollback");
        }
        self.check_rollout()?;
        self.check_roles(scenario)?;
        let needs_duration = matches!(
            self.action,
            Action::Partition { .. }
                | Action::Mute { .. }
                | Action::Pause { .. }
                | Action::Fill { .. }
        );
        ensure!(
            !needs_duration || !self.duration.is_zero(),
            "for = \"…\" is missing: this fault needs a duration"
        );
        // Any seed works, because the seed does not affect the number of hosts selected.
        self.choose(scenario, &mut StdRng::seed_from_u64(0)).map(drop)
    }

    fn check_rollout(&self) -> Result<()> {
        let Action::Release { steps, bake, max_failing, expect, .. } = &self.action else {
            return Ok(());
        };
        let Some(steps) = steps else {
            let has_options = !bake.is_zero() || max_failing.is_some() || expect.is_some();
            ensure!(!has_options, "bake, max_failing and expect need steps = \"…\"");
            return Ok(());
        };
        ensure!(!bake.is_zero(), "bake = \"…\" is missing: a staged rollout needs a bake time");
        for step in steps.split(',') {
            let is_share = matches!(step.parse(), Ok(cairn_gossip::Step::BasisPoints(_)));
            ensure!(is_share, "steps: `{step}` is not a percentage; write them as in 10%,50%,100%");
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
    pub(super) fn roles(&self) -> Vec<Role> {
        let names = self.action.hosts().iter().flat_map(|hosts| &hosts.0);
        names.filter_map(|name| Role::from_name(name)).collect()
    }

    /// Resolves each of the step's host groups, in order. Roles are skipped.
    ///
    /// `replace` never selects a publisher, whose unreplicated events would legitimately be lost.
    ///
    /// # Errors
    /// Fails if a selector matches no host, or a host that the action does not support.
    pub fn choose(&self, scenario: &Scenario, rng: &mut StdRng) -> Result<Vec<BTreeSet<u8>>> {
        let (hosts, publishers) = (scenario.hosts, scenario.load.publishers);
        let replaces = matches!(self.action, Action::Replace { .. });
        let eligible = if replaces { publishers..hosts } else { 0..hosts };
        let chosen =
            self.action.hosts().iter().map(|hosts_selector| hosts_selector.choose(&eligible, rng));
        let chosen = chosen.collect::<Result<Vec<_>>>();
        let chosen = match replaces {
            true => {
                chosen.context(format!("the first {publishers} publish and are never replaced"))?
            }
            false => chosen?,
        };
        let on_network = matches!(
            self.action,
            Action::Partition { .. } | Action::Mute { .. } | Action::Cut { .. }
        );
        ensure!(
            on_network || !chosen.iter().any(|group| group.contains(&hosts)),
            "etcd can be selected only by partition, mute and cut"
        );
        Ok(chosen)
    }

    #[must_use]
    pub fn is_random(&self) -> bool {
        self.action.hosts().iter().flat_map(|hosts| &hosts.0).any(|name| name.starts_with(ANY))
    }
}

/// Formats the step for the report and the terminal.
impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let label = match &self.action {
            Action::Partition { .. } => "partition",
            Action::Mute { .. } => "mute",
            Action::Cut { .. } => "cut connections",
            Action::Pause { .. } => "pause",
            Action::Kill { .. } => "kill",
            Action::Replace { .. } => "replace",
            Action::Lose { .. } => "lose",
            Action::Roam { host } => return write!(f, "roam to host {host}"),
            Action::Fill { .. } => "full disk",
            Action::Release { host, steps: Some(steps), .. } => {
                return write!(f, "staged rollout ({steps}) at host {host}");
            }
            Action::Release { host, .. } => return write!(f, "release at host {host}"),
            Action::Back { host } => return write!(f, "rollback at host {host}"),
        };
        let groups = self.action.hosts().iter().map(|hosts| hosts.0.join(", "));
        write!(f, "{label}: {}", groups.collect::<Vec<_>>().join(" | "))
    }
}

impl Action {
    pub(super) fn staged_options(&self) -> Option<StagedOptions> {
        let Action::Release { steps, bake, max_failing, expect, .. } = self else { return None };
        let max_failing = max_failing.unwrap_or(0);
        Some(StagedOptions { steps: steps.clone()?, bake: *bake, max_failing, expect: *expect })
    }

    fn hosts(&self) -> &[Hosts] {
        match self {
            Action::Partition { groups } => groups,
            Action::Mute { hosts }
            | Action::Cut { hosts, .. }
            | Action::Pause { hosts }
            | Action::Kill { hosts, .. }
            | Action::Replace { hosts }
            | Action::Lose { hosts }
            | Action::Fill { hosts } => std::slice::from_ref(hosts),
            Action::Release { .. } | Action::Back { .. } | Action::Roam { .. } => &[],
        }
    }
}

impl Hosts {
    /// Resolves the selectors within `eligible`. The coordinator's host is `eligible.end`.
    fn choose(&self, eligible: &Range<u8>, rng: &mut StdRng) -> Result<BTreeSet<u8>> {
        let mut chosen = BTreeSet::new();
        for name in self.0.iter().filter(|name| Role::from_name(name).is_none()) {
            let more = resolve(name, eligible, rng);
            chosen.extend(more.with_context(|| {
                format!(
                    "`{name}` names no host: use all, a number below {}, a range like 0%-50%, \
                     any 3 or any 20%, leader, canary, or etcd",
                    eligible.end
                )
            })?);
        }
        Ok(chosen)
    }
}

fn resolve(name: &str, eligible: &Range<u8>, rng: &mut StdRng) -> Result<BTreeSet<u8>> {
    let count = eligible.end;
    let matched: BTreeSet<u8> = if let Some(amount) = name.strip_prefix(ANY) {
        let amount = match amount.strip_suffix('%') {
            Some(percent) => percent_of(percent, count)?.max(1),
            None => amount.parse()?,
        };
        ensure!(usize::from(amount) <= eligible.len(), "{amount} of {}", eligible.len());
        let mut selected = BTreeSet::new();
        while selected.len() < usize::from(amount) {
            selected.insert(rng.random_range(eligible.clone()));
        }
        selected
    } else if let Some((from, to)) = name.split_once('-') {
        let bound = |text: &str| percent_of(text.strip_suffix('%').context("no %")?, count);
        (bound(from)?..bound(to)?).collect()
    } else {
        match name {
            "all" => (0..count).collect(),
            "etcd" => return Ok([count].into()),
            number => [number.parse()?].into(),
        }
    };
    let matched: BTreeSet<u8> =
        matched.into_iter().filter(|host| eligible.contains(host)).collect();
    ensure!(!matched.is_empty(), "none of {} to {}", eligible.start, count - 1);
    Ok(matched)
}

/// A percentage of the hosts, rounded down.
fn percent_of(percent: &str, count: u8) -> Result<u8> {
    let percent: u16 = percent.parse()?;
    ensure!(percent <= 100, "{percent} %");
    Ok(u8::try_from(u16::from(count) * percent / 100)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALID: &str = r#"
about = "Two halves"
hosts = 10
[load]
events = 20
publishers = 3
for = "40s"
[[step]]
at = "4s"
for = "8s"
do = "partition"
groups = [["0%-50%", "etcd"], "50%-100%"]
[[step]]
at = "1m"
do = "release"
host = 9
"#;

    fn parse_error(old: &str, new: &str) -> String {
        assert!(VALID.contains(old));
        format!("{:#}", Scenario::parse("it".to_owned(), &VALID.replace(old, new)).unwrap_err())
    }

    #[test]
    fn parses_valid_scenario() {
        let scenario = Scenario::parse("it".to_owned(), VALID).unwrap();
        assert_eq!(scenario.end(), Duration::from_secs(60));
        let Action::Partition { groups } = &scenario.steps[0].action else { panic!() };
        let rng = &mut StdRng::seed_from_u64(1);
        let [one, other] = [0, 1].map(|group: usize| groups[group].choose(&(0..10), rng).unwrap());
        assert_eq!((one, other), ([0, 1, 2, 3, 4, 10].into(), (5..10).collect()));
        let small = scenario.scale_down().unwrap();
        assert_eq!((small.hosts, small.end()), (8, Duration::from_secs(15)));
    }

    #[test]
    fn errors_include_location_and_cause() {
        assert!(parse_error("hosts = 10", "hosts = 251").contains("hosts = 251: 2 to 250"));
        assert!(parse_error("publishers = 3", "publishers = 0").contains("1 to 10"));
        assert!(
            parse_error("\"50%-100%\"", "\"50%-120%\"")
                .contains("step 1: `50%-120%` names no host")
        );
        assert!(parse_error("\"partition\"", "\"storm\"").contains("storm"));
        assert!(parse_error("for = \"8s\"\n", "").contains("needs a duration"));
        assert!(parse_error("for = \"8s\"", "for = \"8\"").contains("`8` is not a duration"));
        assert!(parse_error("host = 9", "host = 10").contains("the last host is 9"));
        assert!(parse_error("events = 20", "event = 20").contains("event"));
        assert!(parse_error("host = 9", "hots = 9").contains("hots"));
        let pause = "\"pause\"\nhosts = [\"any 20%\", \"etcd\"]";
        assert!(
            parse_error("\"release\"\nhost = 9", &format!("{pause}\nfor = \"1s\""))
                .contains("etcd can")
        );
        assert!(parse_error("\"release\"", "\"back\"").contains("no release comes before"));
        let replace = "\"replace\"\nhosts = \"0%-30%\"";
        assert!(parse_error("\"release\"\nhost = 9", replace).contains("the first 3 publish"));
    }

    #[test]
    fn staged_rollouts_and_roles_are_validated() {
        let staged = "host = 9\nsteps = \"10%,100%\"\nbake = \"8s\"\nexpect = \"rolled_back\"";
        let kill =
            "\n[[step]]\nat = \"61s\"\ndo = \"kill\"\nhosts = [\"leader\", \"canary\", \"3\"]";
        let combined = format!("{staged}{kill}");
        let scenario =
            Scenario::parse("it".to_owned(), &VALID.replace("host = 9", &combined)).unwrap();
        assert_eq!(
            scenario.steps[1].action.staged_options().unwrap().expect,
            Some(EndState::RolledBack)
        );
        assert_eq!(scenario.steps[2].roles(), [Role::Leader, Role::Canary]);
        let small = scenario.scale_down().unwrap().steps[1].action.staged_options().unwrap();
        assert_eq!((small.bake, small.expect), (Duration::from_secs(2), None));

        for (old, new, message) in [
            ("10%", "ten", "`ten` is not a percentage"),
            ("bake = \"8s\"", "", "needs a bake time"),
            ("steps = \"10%,100%\"", "", "need steps"),
            ("\"kill\"", "\"replace\"", "only kill, pause, mute and cut"),
            ("61s", "59s", "there is no canary"),
            (staged, "", "there is no canary"),
        ] {
            let error = parse_error("host = 9", &combined.replace(old, new));
            assert!(error.contains(message), "{error}");
        }
    }

    #[test]
    fn publishers_are_never_replaced() {
        let replace = "\"replace\"\nhosts = [\"any 70%\", \"0%-50%\"]";
        let text = VALID.replace("\"release\"\nhost = 9", replace);
        let scenario = Scenario::parse("it".to_owned(), &text).unwrap();
        for scenario in [scenario.clone(), scenario.scale_down().unwrap()] {
            let chosen =
                scenario.steps[1].choose(&scenario, &mut StdRng::seed_from_u64(1)).unwrap();
            let first = chosen[0].first().copied().unwrap();
            assert!(first >= scenario.load.publishers, "{chosen:?}");
        }
    }

    #[test]
    fn same_seed_selects_same_hosts() {
        let selected = |seed| {
            let hosts = Hosts(vec!["any 20%".to_owned()]);
            hosts.choose(&(0..100), &mut StdRng::seed_from_u64(seed)).unwrap()
        };
        assert_eq!(selected(1).len(), 20);
        assert_eq!(selected(1), selected(1));
        assert_ne!(selected(1), selected(2));
    }
}
