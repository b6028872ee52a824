//! A scenario: a TOML file that specifies the faults applied to a fleet, and their timing.

mod selector;
mod step;
mod world;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use toml::de::{DeTable, DeValue};

pub use self::selector::Hosts;
pub(super) use self::selector::Role;
pub use self::step::{Action, Author, EndState, Step};
pub(super) use self::step::{CANARY_STEP, StagedOptions};
pub(crate) use self::world::World;
pub use self::world::{Past, Site};
use super::deployment::{Deployment, Layout};
use super::game::{Game, Kind, Source};
use super::violation::CODES;

/// Maximum number of agent hosts. They share one subnet with the coordinator's host.
pub const HOSTS_MAX: u8 = 250;
/// Convergence is meaningless with fewer hosts.
const HOSTS_MIN: u8 = 2;
/// Maximum number of hosts after [`Scenario::scale_down`].
pub(crate) const SMALL_HOSTS: u8 = 8;
/// Divisor that [`Scenario::scale_down`] applies to all times.
const SMALL_DIVISOR: u32 = 4;
/// Maximum duration of a scenario, to catch typos.
const DURATION_MAX: Duration = Duration::from_secs(3_600);
/// Maximum events per second. Higher rates belong in a load test.
const RATE_MAX: u32 = 10_000;
/// Maximum size of an event payload.
const BYTES_MAX: usize = 16 * 1024;
/// Maximum number of games on a host.
const GAMES_MAX: usize = 8;

/// A scenario file, as in `chaos/scenarios/`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// The file name without its extension.
    #[serde(skip)]
    pub name: String,
    /// Description for the report.
    pub about: String,
    #[serde(default)]
    pub deployment: Deployment,
    /// Number of agents, each on its own host. It includes the controllers.
    pub hosts: u8,
    /// Number of agents with the label `canary`.
    #[serde(default = "one")]
    pub canaries: u8,
    /// The programs on each game host.
    #[serde(default, rename = "game")]
    pub games: Vec<Game>,
    #[serde(default, rename = "site")]
    pub sites: Vec<Site>,
    /// The agents that accept no connection, as behind NAT.
    pub dial_out: Option<Hosts>,
    /// The agents that start from one machine image, in which an agent has run.
    pub clones: Option<Hosts>,
    /// Whether the first controller is the only seed of the agents.
    #[serde(default)]
    pub single_seed: bool,
    #[serde(default)]
    pub past: Past,
    /// The codes of the violations that a known bug causes. The first must occur, and no unlisted one may.
    #[serde(default)]
    pub expected_failure: Vec<String>,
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
    /// Number of hosts that publish; see [`Layout::publishers`].
    pub publishers: u8,
    /// Payload size.
    #[serde(default = "payload_bytes")]
    pub bytes: usize,
    #[serde(rename = "for", deserialize_with = "length")]
    pub duration: Duration,
}

fn one() -> u8 {
    1
}

fn payload_bytes() -> usize {
    200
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
                let name = name.into_inner().into_owned();
                let value = json(value.into_inner()).context(name.clone())?;
                Ok((name, value))
            });
            Value::Object(entries.collect::<Result<_>>()?)
        }
        DeValue::Float(number) => {
            bail!("{} is not a whole number; write 3 for 3 percent", number.as_str())
        }
        other => bail!("unsupported value type: {}", other.type_str()),
    })
}

fn length<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
    let text = String::deserialize(from)?;
    cairn_types::duration::parse(&text).map_err(serde::de::Error::custom)
}

fn size<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    let text = String::deserialize(from)?;
    cairn_types::size::parse(&text).map_err(serde::de::Error::custom)
}

impl Scenario {
    /// Reads and validates a file, so that a typo fails before anything starts.
    pub fn read(file: &Path) -> Result<Scenario> {
        let bytes = std::fs::read(file).with_context(|| file.display().to_string())?;
        let text = String::from_utf8(bytes).ok();
        let text = text.with_context(|| format!("{}: save the file as UTF-8", file.display()))?;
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
        self.check_games()?;
        self.check_world()?;
        if let Some(code) =
            self.expected_failure.iter().find(|code| !CODES.contains(&code.as_str()))
        {
            bail!("expected_failure: `{code}` is none of {}", CODES.join(", "));
        }
        for (number, step) in (1..).zip(&self.steps) {
            step.check(self).with_context(|| format!("step {number}"))?;
        }
        Ok(())
    }

    fn check_games(&self) -> Result<()> {
        let Scenario { deployment, hosts, canaries, games, .. } = self;
        if !self.layout().has_games() {
            ensure!(games.is_empty(), "[[game]] needs deployment = embedded, etcd or sidecars");
            return Ok(());
        }
        let agents = hosts.saturating_sub(self.layout().controllers());
        ensure!(agents > 0, "hosts = {hosts}: `{deployment}` needs agents beside its controllers");
        let publishers = self.load.publishers;
        ensure!(publishers <= agents, "load.publishers = {publishers}: there are {agents} agents");
        ensure!(
            (1..=agents).contains(canaries),
            "canaries = {canaries}: 1 to {agents}, as there are {agents} agents"
        );
        ensure!(
            (1..=GAMES_MAX).contains(&games.len()),
            "{} [[game]] tables: `{deployment}` needs 1 to {GAMES_MAX}",
            games.len()
        );
        for (number, game) in (1..).zip(games) {
            game.check().with_context(|| format!("game {number}"))?;
        }
        let probed = || games.iter().filter(|game| game.reads == Source::Files);
        ensure!(probed().all(|game| game.kind != Kind::Job), "a job needs reads = \"sdk\"");
        if *deployment == Deployment::Sidecars {
            ensure!(
                games[0].kind != Kind::Job,
                "a pod ends with its first game, so not with a job"
            );
            ensure!(games[0].copies == 1, "a pod ends with its first game, so that has no copies");
            ensure!(
                probed().map(|game| game.copies).sum::<u8>() <= 1,
                "a pod has one game with reads = \"files\" at most"
            );
        }
        Ok(())
    }

    #[must_use]
    pub fn layout(&self) -> Layout {
        Layout { deployment: self.deployment, hosts: self.hosts, canaries: self.canaries }
    }

    #[must_use]
    pub fn has_upgrade(&self) -> bool {
        self.steps.iter().any(|step| matches!(step.action, Action::Upgrade { .. }))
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

    /// Scales the scenario down for a smoke test: few hosts and a quarter of the time. One with games stays as
    /// it is, because its checks have fixed times.
    ///
    /// # Errors
    /// Fails if a step selects a host that no longer exists.
    pub fn scale_down(mut self) -> Result<Scenario> {
        if self.layout().has_games() {
            return Ok(self);
        }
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
            if let Action::Release { host, .. }
            | Action::Back { host, .. }
            | Action::Roam { host } = &mut step.action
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

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;
    use rand::rngs::StdRng;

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
        let groups = scenario.steps[0].choose(&scenario, &mut StdRng::seed_from_u64(1)).unwrap();
        assert_eq!(groups, [[0, 1, 2, 3, 4, 10].into(), (5..10).collect()]);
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
    fn games_and_steps_must_fit_the_deployment() {
        let valid = "about = ''\ndeployment = 'embedded'\nhosts = 3\n\
            [load]\nevents = 1\npublishers = 1\nfor = '1s'\n[[game]]\nreads = 'files'\n\
            [[step]]\nat = '1s'\nfor = '1s'\ndo = 'busy'\nhosts = 'agents'\n";
        let scenario = Scenario::parse("it".to_owned(), valid).unwrap();
        let chosen = scenario.steps[0].choose(&scenario, &mut StdRng::seed_from_u64(1)).unwrap();
        assert_eq!(chosen, [[1, 2].into()]);
        let busy = "'busy'\nhosts = 'agents'";
        for (old, new, message) in [
            ("deployment = 'embedded'", "", "[[game]] needs deployment"),
            ("'embedded'", "'etcd'", "needs agents beside its controllers"),
            ("hosts = 3", "hosts = 3\ncanaries = 3", "canaries = 3: 1 to 2"),
            ("publishers = 1", "publishers = 3", "there are 2 agents"),
            ("[[game]]\nreads = 'files'", "", "0 [[game]] tables"),
            ("'files'", "'files'\nkind = 'job'", "a job needs"),
            ("hosts = 3", "hosts = 3\nexpected_failure = ['C11.docter']", "is none of I1, "),
            ("'agents'", "[]", "the list of hosts is empty"),
            ("'agents'", "1", "must be a string"),
            ("'agents'", "'0'", "none of these hosts has a game"),
            (busy, "'release'", "takes no `for`"),
            ("'files'", "'sdk'", "busy server needs a [[game]]"),
            (busy, "'isolate'\nhosts = 'etcd'", "has no etcd"),
            (busy, "'restore'\nhosts = '2'", "the last 1 publish"),
            (busy, "'lose'\nhosts = '1'", "does not support this lose"),
            (busy, "'release'\nhost = 1", "needs a controller"),
            (busy, "'release'\nafter = '1s'", "after needs harm"),
            (busy, "'release'\nshare = 30", "share needs harm"),
            (busy, "'release'\nsize = '1GiB'", "at most 32 MiB"),
            (busy, "'mute'\nhosts = '1'\nloss = 0", "loss = 0: 1 to 100"),
            ("'files'", "'files'\nwarm = true", "game 1: varied and warm need"),
            ("'files'", "'files'\ncopies = 0", "copies = 0: 1 to 8"),
            ("hosts = 3", "hosts = 3\ndial_out = '0'", "dial_out takes only agents"),
            ("hosts = 3", "hosts = 3\nclones = '1'", "name at least two"),
            ("[load]", "[[site]]\nhosts = '1'\nkbit = 0\n[load]", "site 1: kbit = 0: at least"),
            ("[load]", "[past]\nevents = 100001\n[load]", "at most 100000"),
            (busy, "'release'\nby = 'revoked'", "no `revoke` step"),
        ] {
            let error = Scenario::parse("it".to_owned(), &valid.replace(old, new)).unwrap_err();
            assert!(format!("{error:#}").contains(message), "{error:#}");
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
        let text = VALID.replace("hosts = 10", "hosts = 100").replace("50%-100%", "any 20%");
        let scenario = Scenario::parse("it".to_owned(), &text).unwrap();
        let selected = |seed| {
            scenario.steps[0].choose(&scenario, &mut StdRng::seed_from_u64(seed)).unwrap().remove(1)
        };
        assert_eq!(selected(1).len(), 20);
        assert_eq!(selected(1), selected(1));
        assert_ne!(selected(1), selected(2));
    }
}
