//! The shared conformance cases, on which the SDKs of all languages must agree. `sdk/cases/README.md`
//! describes the format. The Rust SDK runs them here; the others are checked against the same file.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cairn_ruleset::content::chunk;
use cairn_ruleset::ir::{Audience, INSTANT_MAX};
use cairn_ruleset::manifest::Provenance;
use cairn_ruleset::value::Value;
use cairn_ruleset::{emit, image, lang, rng};
use cairn_sdk::{Context, Drop, Evaluator, Kills, Outcome, Pity, Scope, Version, fresh_seed};

use crate::content_cases::{self, Show as _, unescaped};
use crate::targeting;

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../cases")
}

/// Builds the named rule set in `sdk/cases`, or the one at an absolute path.
pub(crate) fn build_ruleset(name: &str) -> emit::Built {
    let rules = folder().join(name);
    let sources = cairn_sources::read(&rules).unwrap();
    let inputs = cairn_sources::Folder::new(&rules);
    let compiled = lang::compile(&sources, &inputs, lang::Options::default());
    let checked = compiled.tested.checked;
    let program = checked.program.unwrap_or_else(|| panic!("{:#?}", checked.diagnostics));
    let mut built = emit::bundle(&program, "1.0.0", Provenance::default()).unwrap();
    chunk::attach(&compiled.content, &mut built.manifest, &mut built.blobs).unwrap();
    built
}

pub(crate) fn image() -> Vec<u8> {
    image_of("rules")
}

pub(crate) fn image_of(name: &str) -> Vec<u8> {
    let built = build_ruleset(name);
    image::build(&built.manifest, &|digest| built.blobs.get(digest).cloned()).unwrap()
}

/// Runs queries, with one cached evaluator per zone and shard.
struct Host {
    image: Vec<u8>,
    kills: Kills,
    evaluators: BTreeMap<(String, String), Evaluator>,
}

/// Any error. The cases require all SDKs to fail, but with the same message only for an omitted input.
enum Refused {
    Omitted(String),
    Other,
}

impl<E: std::error::Error> From<E> for Refused {
    fn from(error: E) -> Refused {
        let message = error.to_string().replace("needs the counter `", "needs `");
        let name = message.split_once("needs `").and_then(|(_, rest)| rest.split_once('`'));
        name.map_or(Refused::Other, |(name, _)| Refused::Omitted(name.to_owned()))
    }
}

impl Host {
    fn new(kills: &[&str]) -> Host {
        let image = image();
        let kills = Kills::new(kills.iter().map(|name| (*name).to_owned()));
        Host { image, kills, evaluators: BTreeMap::new() }
    }

    fn evaluator_for(&mut self, zone: &str, shard: &str) -> Result<&mut Evaluator, Refused> {
        let location = (zone.to_owned(), shard.to_owned());
        if !self.evaluators.contains_key(&location) {
            let nonempty = |name| Some(name).filter(|name: &&str| !name.is_empty());
            let scope = Scope::new(nonempty(zone), nonempty(shard))?;
            let version = Version::open_at(1, self.image.clone(), scope)?.under(self.kills.clone());
            self.evaluators.insert(location.clone(), Evaluator::interpreted(&Arc::new(version))?);
        }
        Ok(self.evaluators.get_mut(&location).expect("just inserted"))
    }

    fn answer(&mut self, line: &str) -> String {
        let query = Query::parse(line);
        let (text, seed) = match self.try_answer(&query) {
            Ok(answer) => answer,
            Err(Refused::Omitted(name)) => return format!("omitted {name}"),
            Err(Refused::Other) => return "refused".to_owned(),
        };
        let Some(seed) = seed.filter(|_| query.arg("seed").is_none()) else { return text };
        let is_fresh = self.try_answer(&query).is_ok_and(|(_, next)| next != Some(seed));
        let is_repeated = self.answer(&format!("{line} seed={seed}")) == text;
        if is_fresh && is_repeated {
            "fresh".to_owned()
        } else {
            format!("{text} with seed {seed}")
        }
    }

    /// Returns the answer, and its seed if it has one.
    fn try_answer(&mut self, query: &Query<'_>) -> Result<(String, Option<u64>), Refused> {
        let evaluator = self.evaluator_for(query.location.0, query.location.1)?;
        let version = Arc::clone(evaluator.version());
        let mut pity = Pity::new(&version);
        for (table, entry, misses) in &query.pity {
            pity.set(&version, table, entry, *misses)?;
        }
        let id = |name| cairn_sdk::player_id(&unescaped(query.arg(name).unwrap()));
        let text = match query.kind {
            "player" => Some(id("text").to_string()),
            "param_for" => version
                .param_for(query.target, id("player"), query.number("now")?)
                .map(|found| format!("{} variant={}", format_value(&found.value), found.variant)),
            "value_for" => version
                .param_cell_for(query.target, id("player"), query.number("now")?)
                .map(|found| format!("{} variant={}", found.value.show(), found.variant)),
            "param" => Some(
                version.param(query.target).map_or("none".to_owned(), |value| format_value(&value)),
            ),
            "roll" => {
                let (mut drops, count) = (Vec::new(), query.number("count")?);
                let mut seed = query.number("seed").unwrap_or_else(|_| fresh_seed());
                if let Some(on) = query.arg("on") {
                    let context = query.context(&version, on)?;
                    let request = evaluator.request(&context, query.target, count)?;
                    version.roll_request(&request, &mut pity, &mut drops)?;
                    seed = request.seed;
                } else if query.omits_pity() {
                    drops = version.roll(query.target, seed, count)?;
                } else {
                    let table = version.table(query.target)?;
                    version.roll_table(table, seed, count, &mut pity, &mut drops)?;
                }
                let text = format!("loot={}{}", format_drops(&drops), format_pity(&version, &pity));
                return Ok((text, Some(seed)));
            }
            "eval" => {
                let context = query.context(&version, query.target)?;
                let mut outcome = Outcome::new();
                evaluator.eval(&context, &mut outcome)?;
                return Ok((format_outcome(&version, &outcome, &mut pity)?, Some(outcome.seed())));
            }
            kind => content_cases::answer(&version, kind, query.target, query.args.first()),
        };
        Ok((text.ok_or(Refused::Other)?, None))
    }
}

fn format_outcome(
    version: &Version,
    outcome: &Outcome,
    pity: &mut Pity,
) -> cairn_sdk::Result<String> {
    let names = |names: Vec<&str>| names.join(",");
    let mut text = format!("fired={}", names(outcome.fired(version).collect()));
    let off = names(outcome.off(version).collect());
    if !off.is_empty() {
        write!(text, " off={off}").unwrap();
    }
    for emitted in outcome.emitted(version) {
        let audience = match emitted.audience {
            Audience::Caller => "caller",
            Audience::Cluster => "cluster",
        };
        write!(text, " ; {} {} {audience}", emitted.rule, emitted.name).unwrap();
        if let Some(loot) = &emitted.loot {
            let mut drops = Vec::new();
            version.roll_request(loot, pity, &mut drops)?;
            write!(text, " loot={}", format_drops(&drops)).unwrap();
        }
        for (name, value) in emitted.payload() {
            write!(text, " {name}={}", format_value(&value)).unwrap();
        }
    }
    Ok(text + &format_pity(version, pity))
}

fn format_value(value: &Value) -> String {
    match value {
        Value::Bool(value) => value.to_string(),
        Value::Int(raw) | Value::Decimal(raw) | Value::Duration(raw) | Value::Instant(raw) => {
            raw.to_string()
        }
        Value::Enum(text) | Value::Symbol(text) => text.clone(),
    }
}

fn format_drops(drops: &[Drop<'_>]) -> String {
    let drops: Vec<_> = drops.iter().map(|drop| format!("{}*{}", drop.item, drop.count)).collect();
    drops.join(",")
}

fn format_pity(version: &Version, pity: &Pity) -> String {
    let missed = pity.iter(version).filter(|(_, _, misses)| *misses > 0);
    let missed: String =
        missed.map(|(table, entry, misses)| format!(" {table}.{entry}={misses}")).collect();
    if missed.is_empty() { missed } else { format!(" ; pity{missed}") }
}

/// The parsed `query` line of a case.
struct Query<'a> {
    kind: &'a str,
    target: &'a str,
    location: (&'a str, &'a str),
    pity: Vec<(&'a str, &'a str, u64)>,
    args: Vec<(&'a str, &'a str)>,
}

impl<'a> Query<'a> {
    fn parse(line: &'a str) -> Query<'a> {
        let mut words = line.split(' ');
        let (kind, target) = (words.next().unwrap(), words.next().unwrap());
        let (mut location, mut pity, mut others) = (("", ""), Vec::new(), Vec::new());
        for (name, value) in words.map(|word| word.split_once('=').unwrap()) {
            if name == "at" {
                location = value.split_once('/').unwrap();
            } else if let Some(entry) = name.strip_prefix("pity.") {
                let (table, entry) = entry.split_once('.').unwrap();
                pity.push((table, entry, value.parse().unwrap()));
            } else {
                others.push((name, value));
            }
        }
        Query { kind, target, location, pity, args: others }
    }

    fn arg(&self, name: &str) -> Option<&'a str> {
        self.args.iter().find(|(known, _)| *known == name).map(|(_, value)| *value)
    }

    fn number<T: std::str::FromStr>(&self, name: &str) -> Result<T, Refused> {
        self.arg(name).and_then(|text| text.parse().ok()).ok_or(Refused::Other)
    }

    fn omits_pity(&self) -> bool {
        self.arg("pity") == Some("omitted")
    }

    fn context(&self, version: &Arc<Version>, on: &str) -> Result<Context, Refused> {
        let on = match on.strip_prefix("timer.") {
            Some(timer) => version.timer(timer)?,
            None => version.trigger(on)?,
        };
        let mut context = Context::new(version, on)?;
        context.omit_pity(self.omits_pity());
        for (name, value) in &self.args {
            let raw = value.parse().unwrap_or_default();
            match (*name, name.split_once('.')) {
                ("count" | "on" | "pity", _) => continue,
                ("seed", _) => context.seed(self.number(name)?),
                ("player", _) => context.player(self.number(name)?),
                ("now", _) => context.now_ms(raw)?,
                (_, Some(("rate", counter))) => context.rate_named(counter, raw)?,
                (_, Some(("active", timer))) => context.active_named(timer, raw == 1)?,
                _ => context.set_named(name, raw)?,
            };
        }
        Ok(context)
    }
}

pub(crate) const SCOPES: [&str; 5] =
    ["", " at=eu-west/", " at=eu-west/newcomers", " at=/newcomers", " at=sa-east/7"];

/// Returns a deterministic pseudorandom number in `min..=max`.
fn draw(seed: &mut u64, min: i64, max: i64) -> i64 {
    *seed = seed.wrapping_add(rng::GAMMA);
    let span = u64::try_from(max - min + 1).unwrap();
    min + i64::try_from(rng::mix(*seed) % span).unwrap()
}

/// Generates the fields of `boss_kill`, biased toward their bounds.
fn boss_fields(seed: &mut u64) -> String {
    let mut field = |min: i64, max: i64| match draw(seed, 0, 9) {
        0 => min,
        1 => max,
        _ => draw(seed, min, max),
    };
    format!(
        "level={} zone={} first={} took={} share={} born={}",
        field(1, 100),
        field(0, 2),
        field(0, 1),
        field(0, 7_200_000),
        field(-1_000_000, 1_000_000),
        field(0, INSTANT_MAX)
    )
}

fn params() -> Vec<String> {
    let names = ["bonus", "cooldown", "coins", "home", "open", "opened"];
    let queries =
        names.iter().flat_map(|name| SCOPES.map(|location| format!("param {name}{location}")));
    queries.chain(["param nothing".to_owned()]).collect()
}

fn boss_queries(count: usize, seed: u64) -> Vec<String> {
    let mut draws = seed;
    let query = |at: usize| {
        let (now, player) =
            (draw(&mut draws, 1_767_225_600_000, 1_830_297_600_000), draw(&mut draws, 0, 1 << 60));
        let location = SCOPES[at % SCOPES.len()];
        // A 64-bit seed that a float cannot represent exactly.
        let seed = u64::MAX - at as u64 * 0x0123_4567_89ab_cdef;
        let pity = if at.is_multiple_of(3) {
            format!(" pity.chest.crown={}", at % 14)
        } else {
            String::new()
        };
        let boss = boss_fields(&mut draws);
        format!("eval boss_kill now={now} seed={seed} player={player}{location}{pity} {boss}")
    };
    (0..count).map(query).collect()
}

/// Queries at timer boundaries, on excluded dates and around daylight saving time (DST).
fn timers() -> Vec<String> {
    let instants: [i64; 20] = [
        1_795_201_199_999, // 2026-11-20, 1 ms before the night hunt of that Friday
        1_795_201_200_000,
        1_795_208_399_999,
        1_795_208_400_000,
        1_798_225_200_000, // 2026-12-25, an excluded Friday
        1_782_496_800_000, // 2026-06-26 18:00 UTC, which is 20:00 in Paris
        1_782_503_999_999,
        1_782_504_000_000,
        1_768_226_400_000, // 2026-01-12 14:00 UTC: 6:00 in Vancouver, in winter
        1_768_222_800_000,
        1_783_947_600_000, // 2026-07-13 13:00 UTC: 6:00 there in summer
        1_797_080_400_000, // 2026-12-12 13:00 UTC: DST is permanent from 2026
        1_797_084_000_000,
        1_797_091_199_999,
        1_797_091_200_000,
        1_797_094_800_000,
        1,
        INSTANT_MAX,
        1_767_225_600_000,
        1_767_229_000_000,
    ];
    let queries = instants.iter().enumerate().map(|(at, now)| {
        let extra = match at % 5 {
            0 => " rate.logins=0 active.bell=1",
            1 => " active.night_hunt=0 rate.logins=3",
            2 => " rate.logins=5",
            _ => " rate.logins=0",
        };
        format!("eval login now={now} seed={at} player={}{extra}", at * 7)
    });
    let on_timer =
        (0..5).map(|at| format!("eval timer.night_hunt now={} seed={at} player=0", instants[1]));
    let overridden = ["night_hunt", "tide", "bell"].into_iter().flat_map(|timer| {
        [0, 1].map(|active| {
            format!(
                "eval login now={} seed=1 player=2 rate.logins=0 active.{timer}={active}",
                instants[1]
            )
        })
    });
    queries.chain(on_timer).chain(overridden).collect()
}

fn rolls() -> Vec<String> {
    let mut draws = 11;
    let plain = (0..16_u64).map(|at| {
        let table = ["chest", "gems", "cellar", "Cases:Keller"][at as usize % 4];
        let pity = if at % 8 == 0 { " pity.chest.crown=11" } else { "" };
        // At level 1, no conditional entry is eligible.
        let boss = " on=boss_kill now=1 player=1 level=1 zone=0 first=0 took=0 share=0 born=0";
        let context = if table == "gems" { "" } else { boss };
        format!("roll {table} seed={} count={}{pity}{context}", at << 59 | at, 1 + at % 5)
    });
    let plain: Vec<_> = plain.collect();
    let conditional = (0..14).map(|at| {
        let table = ["chest", "Cases:Keller"][at % 2];
        let pity = if at % 4 == 0 { " pity.chest.crown=9" } else { "" };
        let boss = boss_fields(&mut draws);
        format!("roll {table} seed={at} count=3{pity} on=boss_kill now=1 player=1 {boss}")
    });
    plain.into_iter().chain(conditional).collect()
}

fn invalid_queries() -> Vec<String> {
    let boss = "level=50 zone=1 first=1 took=0 share=0 born=0";
    [
        "eval login now=-1 seed=1 player=1".to_owned(),
        format!("eval login now={} seed=1 player=1", INSTANT_MAX + 1),
        "eval nobody now=1 seed=1 player=1".to_owned(),
        "eval timer.never now=1 seed=1 player=1".to_owned(),
        "eval boss_kill now=1 seed=1 player=1 level=50".to_owned(),
        format!("eval boss_kill now=1 seed=1 player=1 {}", boss.replace("level=50", "level=101")),
        format!("eval boss_kill now=1 seed=1 player=1 {}", boss.replace("zone=1", "zone=3")),
        format!(
            "eval boss_kill now=1 seed=1 player=1 {}",
            boss.replace("share=0", "share=1000001")
        ),
        "roll nothing seed=1 count=1".to_owned(),
        "roll vault seed=1 count=1 pity.vault.crown=1000001".to_owned(),
        "roll gems seed=1 count=4294967295".to_owned(),
        "roll chest seed=1 count=1 on=nobody now=1 player=1".to_owned(),
    ]
    .into()
}

fn render_cases() -> String {
    let all = [
        params(),
        boss_queries(66, 1),
        timers(),
        rolls(),
        invalid_queries(),
        content_cases::queries(),
        targeting::queries(),
    ]
    .concat();
    let logins: Vec<_> = timers().into_iter().take(6).collect();
    let groups: [(&[&str], Vec<String>); 4] = [
        (&[], all),
        (&["purse"], boss_queries(12, 2)),
        (&["spoils", "timers/login"], [boss_queries(12, 3), logins].concat()),
        (&["overrides:banner", "overrides:spawns"], targeting::killed_queries()),
    ];
    let schema = Version::open(1, Host::new(&[]).image).unwrap().schema_hash();
    let mut text = format!("{{\"ruleset\": \"cases\", \"schema\": \"{schema}\", \"groups\": [");
    for (number, (off, queries)) in groups.iter().enumerate() {
        let mut host = Host::new(off);
        let comma = if number == 0 { "" } else { "," };
        write!(text, "{comma}\n{{\"off\": {}, \"cases\": [", serde_json::json!(off)).unwrap();
        for (at, query) in queries.iter().enumerate() {
            let comma = if at == 0 { "" } else { "," };
            let answer = host.answer(query);
            write!(text, "{comma}\n{{\"ask\": \"{query}\", \"answer\": \"{answer}\"}}").unwrap();
        }
        text.push_str("]}");
    }
    // The groups with a subject are written by hand, and come last.
    let golden = golden();
    text + &golden[golden.find(",\n{\"subject\"").unwrap()..]
}

fn golden() -> String {
    std::fs::read_to_string(folder().join("cases.json")).unwrap()
}

#[test]
fn rust_sdk_matches_shared_cases() {
    let golden = golden();
    let cases: serde_json::Value = serde_json::from_str(&golden).unwrap();
    let groups = cases["groups"].as_array().unwrap();
    let count: usize = groups.iter().map(|group| group["cases"].as_array().unwrap().len()).sum();
    assert!(count >= 200, "{count} cases");
    for (golden, actual) in golden.lines().zip(render_cases().lines()) {
        assert_eq!(golden, actual);
    }
    assert_eq!(golden, render_cases());
}

#[test]
fn rust_sdk_gives_the_handwritten_answers() {
    let cases: serde_json::Value = serde_json::from_str(&golden()).unwrap();
    let groups = cases["groups"].as_array().unwrap().iter();
    let groups = Vec::from_iter(groups.filter(|group| group["subject"].is_string()));
    assert_eq!(groups.len(), 2);
    for group in groups {
        let off = group["off"].as_array().unwrap().iter().map(|name| name.as_str().unwrap());
        let mut host = Host::new(&Vec::from_iter(off));
        for case in group["cases"].as_array().unwrap() {
            let ask = case["ask"].as_str().unwrap();
            assert_eq!(host.answer(ask), case["answer"], "{ask}");
        }
    }
}

#[test]
#[ignore = "writes the cases"]
fn write_the_cases() {
    std::fs::write(folder().join("cases.json"), render_cases()).unwrap();
    let (path, text) = content_cases::generated_code();
    std::fs::write(path, text).unwrap();
}
