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

use super::rollout::Ending;

/// So many hosts fit the network of one scenario, the coordinator's beside them.
pub const HOSTS_MAX: u8 = 250;
/// A fleet has at least so many, or nobody is there to agree with.
const HOSTS_MIN: u8 = 2;
/// A [`Scenario::small`] one has at most so many hosts.
const SMALL_HOSTS: u8 = 8;
/// It takes the so manieth part of the time.
const SMALL_TIMES: u32 = 4;
/// What a scenario may last at most, so that a typing error shows.
const LENGTH_MAX: Duration = Duration::from_secs(3_600);
/// More events a second than this are a load test.
const RATE_MAX: u32 = 10_000;
/// Largest payload of an event here.
const BYTES_MAX: usize = 16 * 1024;

/// Before a number or a share of hosts that the seed draws.
const ANY: &str = "any ";

/// A file below `scenarios/`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// The file's name without its ending.
    #[serde(skip)]
    pub name: String,
    /// What it shows, for the report.
    pub about: String,
    /// How many agents, each on a host of its own.
    pub hosts: u8,
    /// How long to measure the fleet at rest before anything happens, after three times as long to calm down.
    #[serde(default, deserialize_with = "length")]
    pub rest: Duration,
    /// What games publish meanwhile.
    pub load: Load,
    /// What happens, in any order.
    #[serde(default, rename = "step")]
    pub steps: Vec<Step>,
}

/// Events that are published while things happen.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Load {
    /// Events a second, of all publishers together.
    pub events: u32,
    /// How many hosts publish: the first ones.
    pub publishers: u8,
    /// Length of a payload.
    #[serde(default = "payload_bytes")]
    pub bytes: usize,
    /// For how long.
    #[serde(rename = "for", deserialize_with = "length")]
    pub length: Duration,
}

fn payload_bytes() -> usize {
    200
}

/// Something that happens.
#[derive(Clone, Debug, Deserialize)]
pub struct Step {
    /// When, since the load began.
    #[serde(deserialize_with = "length")]
    pub at: Duration,
    /// How long until it is undone, of what can be undone.
    #[serde(default, rename = "for", deserialize_with = "length")]
    pub length: Duration,
    /// What.
    #[serde(flatten)]
    pub action: Action,
}

/// What can happen to a fleet.
#[derive(Clone, Debug, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case", deny_unknown_fields)]
pub enum Action {
    /// Hosts hear each other only where they share a group. Groups may overlap.
    Partition {
        /// Who is in which.
        groups: Vec<Hosts>,
    },
    /// What these hosts say is lost; they hear everybody.
    Mute {
        /// Who.
        hosts: Hosts,
    },
    /// Kills the connections of these hosts, again and again with `every`.
    Cut {
        /// Whose.
        hosts: Hosts,
        /// Between two times.
        #[serde(default, deserialize_with = "length")]
        every: Duration,
    },
    /// Freezes the agents (SIGSTOP).
    Pause {
        /// Whose.
        hosts: Hosts,
    },
    /// kill -9, and a new start afterwards.
    Kill {
        /// Whose.
        hosts: Hosts,
        /// Delays the restart until all running hosts have declared them down.
        #[serde(default)]
        until_detected: bool,
    },
    /// The hosts are gone with their disks, and new ones come instead.
    Replace {
        /// Which.
        hosts: Hosts,
    },
    /// Like `Replace`, but also for publishers. They stop, and events that no other host has are destroyed.
    Lose {
        /// The lost hosts.
        hosts: Hosts,
    },
    /// Moves the roaming consumer, and waits until it receives an event that is published there.
    Roam {
        /// The destination.
        host: u8,
    },
    /// Their disks are full.
    Fill {
        /// Whose.
        hosts: Hosts,
    },
    /// Publishes a version with another loot weight and makes it live.
    Release {
        /// Where the operator sits.
        #[serde(default)]
        host: u8,
        /// Makes it a staged rollout, as `--steps` does.
        steps: Option<String>,
        /// `--bake`; required with `steps`.
        #[serde(default, deserialize_with = "length")]
        bake: Duration,
        /// `--max-failing`.
        max_failing: Option<u16>,
        /// How the staged rollout must end; by default either way is correct.
        expect: Option<Ending>,
    },
    /// Goes back to the version before.
    Back {
        /// Where the operator sits.
        #[serde(default)]
        host: u8,
    },
}

/// The options of a staged rollout; see [`Action::Release`].
#[derive(Clone, Debug)]
pub(super) struct Staged {
    pub(super) steps: String,
    pub(super) bake: Duration,
    pub(super) max_failing: u16,
    pub(super) expect: Option<Ending>,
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
    fn named(name: &str) -> Option<Role> {
        match name {
            "leader" => Some(Role::Leader),
            "canary" => Some(Role::Canary),
            _ => None,
        }
    }
}

/// Names of hosts, as in `["0%-50%", "etcd"]`.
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

/// What a scenario has: texts, whole numbers, and lists and tables of them.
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
        other => bail!("a scenario has no {}", other.type_str()),
    })
}

fn length<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
    let text = String::deserialize(from)?;
    cairn::duration::parse(&text).map_err(serde::de::Error::custom)
}

impl Scenario {
    /// Reads a file and checks it whole, so that nothing starts for a typing error.
    ///
    /// # Errors
    /// The file's name, the place and what is wrong there.
    pub fn read(file: &Path) -> Result<Scenario> {
        let text = std::fs::read_to_string(file).with_context(|| file.display().to_string())?;
        let name = file.file_stem().context("a file")?.to_string_lossy().into_owned();
        Scenario::parse(name, &text).with_context(|| file.display().to_string())
    }

    /// Reads a scenario from its text.
    ///
    /// # Errors
    /// What is wrong with it.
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
            "hosts = {hosts}: {HOSTS_MIN} to {HOSTS_MAX} can be had"
        );
        ensure!(events <= RATE_MAX, "load.events = {events}: at most {RATE_MAX} a second");
        ensure!(bytes <= BYTES_MAX, "load.bytes = {bytes}: at most {BYTES_MAX}");
        ensure!(
            (1..=hosts).contains(&publishers),
            "load.publishers = {publishers}: 1 to {hosts}, as there are {hosts} hosts"
        );
        ensure!(self.end() <= LENGTH_MAX, "it lasts longer than an hour");
        for (number, step) in (1..).zip(&self.steps) {
            step.check(self).with_context(|| format!("step {number}"))?;
        }
        Ok(())
    }

    /// When the last thing is over, since the load began.
    #[must_use]
    pub fn end(&self) -> Duration {
        let steps = self.steps.iter().map(|step| step.at + step.length);
        steps.fold(self.load.length, Duration::max)
    }

    /// Whether any release is staged.
    #[must_use]
    pub fn has_staged_rollout(&self) -> bool {
        self.steps.iter().any(|step| step.action.staged().is_some())
    }

    /// The same with few hosts and in a quarter of the time, to see whether it works.
    ///
    /// # Errors
    /// It names hosts that are not there then.
    pub fn small(mut self) -> Result<Scenario> {
        let whole = u32::from(self.hosts);
        self.hosts = self.hosts.min(SMALL_HOSTS);
        self.rest /= SMALL_TIMES;
        // The same part of them: hosts that publish are never replaced.
        let publishers = u32::from(self.load.publishers) * u32::from(self.hosts) / whole;
        self.load.publishers = u8::try_from(publishers.max(1))?;
        self.load.length /= SMALL_TIMES;
        for step in &mut self.steps {
            step.at /= SMALL_TIMES;
            step.length /= SMALL_TIMES;
            if let Action::Release { host, .. } | Action::Back { host } | Action::Roam { host } =
                &mut step.action
            {
                *host = (*host).min(self.hosts - 1);
            }
            if let Action::Release { bake, expect, .. } = &mut step.action {
                *bake /= SMALL_TIMES;
                // Failure detection and leases do not shrink, so a shorter fault may go unnoticed.
                *expect = None;
            }
        }
        self.check().context("in small")?;
        Ok(self)
    }
}

impl Step {
    fn check(&self, scenario: &Scenario) -> Result<()> {
        let hosts = scenario.hosts;
        if let Action::Release { host, .. } | Action::Back { host } | Action::Roam { host } =
            self.action
        {
            ensure!(host < hosts, "host = {host}: the last one is {}", hosts - 1);
        }
        if matches!(self.action, Action::Back { .. }) {
            let releases = |step: &Step| matches!(step.action, Action::Release { .. });
            let mut before = scenario.steps.iter().filter(|step| step.at <= self.at);
            ensure!(before.any(releases), "no release comes before this way back");
        }
        self.check_rollout()?;
        self.check_roles(scenario)?;
        let lasts = matches!(
            self.action,
            Action::Partition { .. }
                | Action::Mute { .. }
                | Action::Pause { .. }
                | Action::Fill { .. }
        );
        ensure!(!lasts || !self.length.is_zero(), "for = \"…\" is missing: when does it end?");
        // Any seed will do: it draws other hosts, not more of them.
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
        ensure!(!bake.is_zero(), "bake = \"…\" is missing: how long does each step bake?");
        for step in steps.split(',') {
            let is_share = matches!(step.parse(), Ok(cairn_gossip::Step::Part(_)));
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
        let staged = releases.max_by_key(|step| step.at).and_then(|step| step.action.staged());
        ensure!(
            staged.is_some() || !roles.contains(&Role::Canary),
            "there is no canary: the latest release before this step must have steps"
        );
        Ok(())
    }

    /// The roles that it names.
    pub(super) fn roles(&self) -> Vec<Role> {
        let names = self.action.hosts().iter().flat_map(|hosts| &hosts.0);
        names.filter_map(|name| Role::named(name)).collect()
    }

    /// The hosts of each group or list that it names, in order. Roles are left out.
    ///
    /// Who publishes is never replaced: what only such a host had is lost, as it was promised.
    ///
    /// # Errors
    /// A name that means no host, or one to which this cannot be done.
    pub fn choose(&self, scenario: &Scenario, rng: &mut StdRng) -> Result<Vec<BTreeSet<u8>>> {
        let (hosts, publishers) = (scenario.hosts, scenario.load.publishers);
        let replaces = matches!(self.action, Action::Replace { .. });
        let among = if replaces { publishers..hosts } else { 0..hosts };
        let chosen = self.action.hosts().iter().map(|named| named.choose(&among, rng));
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
            "etcd can be in a partition, mute or cut, and nothing else"
        );
        Ok(chosen)
    }

    /// Whether a seed draws hosts for it.
    #[must_use]
    pub fn is_drawn(&self) -> bool {
        self.action.hosts().iter().flat_map(|hosts| &hosts.0).any(|name| name.starts_with(ANY))
    }
}

/// As the report and the terminal say it.
impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match &self.action {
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
            Action::Back { host } => return write!(f, "way back at host {host}"),
        };
        let groups = self.action.hosts().iter().map(|hosts| hosts.0.join(", "));
        write!(f, "{what}: {}", groups.collect::<Vec<_>>().join(" | "))
    }
}

impl Action {
    /// The options of a release that is staged.
    pub(super) fn staged(&self) -> Option<Staged> {
        let Action::Release { steps, bake, max_failing, expect, .. } = self else { return None };
        let max_failing = max_failing.unwrap_or(0);
        Some(Staged { steps: steps.clone()?, bake: *bake, max_failing, expect: *expect })
    }

    /// All that it names.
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
    /// The hosts that are meant, `among` those that may be; the coordinator's comes after the last.
    ///
    /// # Errors
    /// A name that means none, with those that do.
    fn choose(&self, among: &Range<u8>, rng: &mut StdRng) -> Result<BTreeSet<u8>> {
        let mut chosen = BTreeSet::new();
        for name in self.0.iter().filter(|name| Role::named(name).is_none()) {
            let more = one(name, among, rng);
            chosen.extend(more.with_context(|| {
                format!(
                    "`{name}` names no host: write all, a number below {}, a part as 0%-50%, \
                     any 3 or any 20%, leader, canary, or etcd",
                    among.end
                )
            })?);
        }
        Ok(chosen)
    }
}

fn one(name: &str, among: &Range<u8>, rng: &mut StdRng) -> Result<BTreeSet<u8>> {
    let count = among.end;
    let named: BTreeSet<u8> = if let Some(many) = name.strip_prefix(ANY) {
        let many = match many.strip_suffix('%') {
            Some(percent) => share(percent, count)?.max(1),
            None => many.parse()?,
        };
        ensure!(usize::from(many) <= among.len(), "{many} of {}", among.len());
        let mut drawn = BTreeSet::new();
        while drawn.len() < usize::from(many) {
            drawn.insert(rng.random_range(among.clone()));
        }
        drawn
    } else if let Some((from, to)) = name.split_once('-') {
        let bound = |text: &str| share(text.strip_suffix('%').context("no %")?, count);
        (bound(from)?..bound(to)?).collect()
    } else {
        match name {
            "all" => (0..count).collect(),
            "etcd" => return Ok([count].into()),
            number => [number.parse()?].into(),
        }
    };
    let named: BTreeSet<u8> = named.into_iter().filter(|host| among.contains(host)).collect();
    ensure!(!named.is_empty(), "none of {} to {}", among.start, count - 1);
    Ok(named)
}

/// A percentage of the hosts, rounded down.
fn share(percent: &str, count: u8) -> Result<u8> {
    let percent: u16 = percent.parse()?;
    ensure!(percent <= 100, "{percent} %");
    Ok(u8::try_from(u16::from(count) * percent / 100)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WHOLE: &str = r#"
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

    fn refused(old: &str, new: &str) -> String {
        assert!(WHOLE.contains(old));
        format!("{:#}", Scenario::parse("it".to_owned(), &WHOLE.replace(old, new)).unwrap_err())
    }

    #[test]
    fn reads_what_people_write() {
        let scenario = Scenario::parse("it".to_owned(), WHOLE).unwrap();
        assert_eq!(scenario.end(), Duration::from_secs(60));
        let Action::Partition { groups } = &scenario.steps[0].action else { panic!() };
        let rng = &mut StdRng::seed_from_u64(1);
        let [one, other] = [0, 1].map(|group: usize| groups[group].choose(&(0..10), rng).unwrap());
        assert_eq!((one, other), ([0, 1, 2, 3, 4, 10].into(), (5..10).collect()));
        let small = scenario.small().unwrap();
        assert_eq!((small.hosts, small.end()), (8, Duration::from_secs(15)));
    }

    #[test]
    fn says_where_and_what_is_wrong() {
        assert!(refused("hosts = 10", "hosts = 251").contains("hosts = 251: 2 to 250"));
        assert!(refused("publishers = 3", "publishers = 0").contains("1 to 10"));
        assert!(
            refused("\"50%-100%\"", "\"50%-120%\"").contains("step 1: `50%-120%` names no host")
        );
        assert!(refused("\"partition\"", "\"storm\"").contains("storm"));
        assert!(refused("for = \"8s\"\n", "").contains("when does it end"));
        assert!(refused("for = \"8s\"", "for = \"8\"").contains("`8` is not a duration"));
        assert!(refused("host = 9", "host = 10").contains("the last one is 9"));
        assert!(refused("events = 20", "event = 20").contains("event"));
        assert!(refused("host = 9", "hots = 9").contains("hots"));
        let pause = "\"pause\"\nhosts = [\"any 20%\", \"etcd\"]";
        assert!(
            refused("\"release\"\nhost = 9", &format!("{pause}\nfor = \"1s\""))
                .contains("etcd can")
        );
        assert!(refused("\"release\"", "\"back\"").contains("no release comes before"));
        let replace = "\"replace\"\nhosts = \"0%-30%\"";
        assert!(refused("\"release\"\nhost = 9", replace).contains("the first 3 publish"));
    }

    #[test]
    fn staged_rollouts_and_roles_are_validated() {
        let staged = "host = 9\nsteps = \"10%,100%\"\nbake = \"8s\"\nexpect = \"rolled_back\"";
        let kill =
            "\n[[step]]\nat = \"61s\"\ndo = \"kill\"\nhosts = [\"leader\", \"canary\", \"3\"]";
        let whole = format!("{staged}{kill}");
        let scenario =
            Scenario::parse("it".to_owned(), &WHOLE.replace("host = 9", &whole)).unwrap();
        assert_eq!(scenario.steps[1].action.staged().unwrap().expect, Some(Ending::RolledBack));
        assert_eq!(scenario.steps[2].roles(), [Role::Leader, Role::Canary]);
        let small = scenario.small().unwrap().steps[1].action.staged().unwrap();
        assert_eq!((small.bake, small.expect), (Duration::from_secs(2), None));

        for (old, new, message) in [
            ("10%", "ten", "`ten` is not a percentage"),
            ("bake = \"8s\"", "", "how long does each step bake"),
            ("steps = \"10%,100%\"", "", "need steps"),
            ("\"kill\"", "\"replace\"", "only kill, pause, mute and cut"),
            ("61s", "59s", "there is no canary"),
            (staged, "", "there is no canary"),
        ] {
            let error = refused("host = 9", &whole.replace(old, new));
            assert!(error.contains(message), "{error}");
        }
    }

    #[test]
    fn whoever_publishes_is_never_replaced() {
        let replace = "\"replace\"\nhosts = [\"any 70%\", \"0%-50%\"]";
        let text = WHOLE.replace("\"release\"\nhost = 9", replace);
        let scenario = Scenario::parse("it".to_owned(), &text).unwrap();
        for scenario in [scenario.clone(), scenario.small().unwrap()] {
            let chosen =
                scenario.steps[1].choose(&scenario, &mut StdRng::seed_from_u64(1)).unwrap();
            let first = chosen[0].first().copied().unwrap();
            assert!(first >= scenario.load.publishers, "{chosen:?}");
        }
    }

    #[test]
    fn draws_the_same_hosts_for_the_same_seed() {
        let drawn = |seed| {
            let hosts = Hosts(vec!["any 20%".to_owned()]);
            hosts.choose(&(0..100), &mut StdRng::seed_from_u64(seed)).unwrap()
        };
        assert_eq!(drawn(1).len(), 20);
        assert_eq!(drawn(1), drawn(1));
        assert_ne!(drawn(1), drawn(2));
    }
}
