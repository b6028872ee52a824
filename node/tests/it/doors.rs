//! The API, the SDK and generated code give the same result for the same instant, zone and version.

use std::sync::Arc;

use cairn::live::{EvalRequest, Live, Location};
use cairn_merkle::Digest;
use cairn_ruleset::ir::Type;
use cairn_ruleset::lang::Source;
use cairn_ruleset::schedule::active_at;
use cairn_ruleset::{context, image};
use cairn_sdk::{Context, Evaluator, Kills, On, Outcome, Scope, Version};
use proptest::prelude::*;

const RULES: &str = r#"
ruleset "doors" {
  dialect = 1
  context = "doors@1"
}
trigger "kill" { fields = { level = int(1, 100) } }
timer "evening" {
  cron     = "0 20 * * *"
  zone     = "America/Vancouver"
  duration = "2h"
  jitter   = "10m"
}
timer "fast" {
  cron     = "0 1 * * *"
  zone     = "Africa/Casablanca"
  duration = "5h"
  until    = "2027-03-01 03:00"
}
timer "often" {
  every    = "1h"
  duration = "20m"
}
param "coins" {
  type    = int
  default = 3
  range   = [0, 900]
  override {
    zone  = "eu"
    value = 500
  }
}
rule "evening_coins" {
  on   = kill
  when = active(evening) && trigger.level >= 5
  emit "credit" { coins = param.coins }
}
rule "fast_coins" {
  on   = kill
  when = active(fast) && !active(often)
  emit "credit" { coins = param.coins * 2 }
}
rule "luck" {
  on   = kill
  when = active(often) && chance(0.5)
  emit "credit" { coins = 1 }
}
"#;

/// What fired, and how many coins each outcome gives.
type Answer = (Vec<String>, Vec<i64>);

struct Doors {
    live: Live,
    version: Arc<Version>,
    evaluator: Evaluator,
}

impl Doors {
    fn open() -> Doors {
        let source = Source { name: "doors.rules.hcl".to_owned(), text: RULES.to_owned() };
        let judged = cairn::compile::judge_sources(vec![source]);
        let program = judged.program.unwrap_or_else(|| panic!("{:?}", judged.diagnostics));
        let built = cairn::compile::bundle(&program, "1.0.0", "test").unwrap();
        let live = Live::local(&built.manifest, &built.blobs, Digest::of(b"doors"), true).unwrap();
        let image = image::build(&built.manifest, &|digest| built.blobs.get(digest).cloned());
        let version = Arc::new(Version::open(1, image.unwrap()).unwrap());
        let evaluator = Evaluator::interpreted(&version).unwrap();
        Doors { live, version, evaluator }
    }

    fn by_api(&self, asked: &Asked) -> Answer {
        let level = cairn::live::InputValue::Number(asked.level.to_string());
        let request = EvalRequest {
            trigger: Some("kill".to_owned()),
            context: [("level".to_owned(), level)].into(),
            seed: asked.seed,
            now_ms: Some(asked.now_ms),
            location: Location { zone: asked.zone.map(str::to_owned), shard: None },
            active: asked
                .evening
                .map(|active| ("evening".to_owned(), active))
                .into_iter()
                .collect(),
            ..EvalRequest::default()
        };
        let answer = self.live.evaluate(&[request]).pop().unwrap().unwrap();
        let coins = answer.outcomes.iter().flat_map(|outcome| &outcome.payload);
        let coins = coins.map(|(_, value)| value.to_string().parse().unwrap()).collect();
        (answer.fired.into_iter().map(str::to_owned).collect(), coins)
    }

    fn by_sdk(&mut self, asked: &Asked, generated: bool) -> Answer {
        let mut context = Context::for_trigger(&self.version, "kill").unwrap();
        if generated {
            // As the code of an earlier release writes it, which says nothing of timers.
            let mut bytes = Vec::new();
            let slots = [asked.level, 0, 0, 0];
            context::write(&mut bytes, 0, asked.now_ms, asked.seed, 0, &slots);
            context.load(&bytes).unwrap();
        } else {
            context.set_named("level", asked.level).unwrap();
            context.seed(asked.seed).now_ms(asked.now_ms).unwrap();
        }
        if let Some(active) = asked.evening {
            context.active_named("evening", active).unwrap();
        }
        self.evaluator.relocate(&Scope::new(asked.zone, None).unwrap());
        let mut outcome = Outcome::new();
        self.evaluator.eval(&context, &mut outcome).unwrap();
        let fired = outcome.fired(&self.version).map(str::to_owned).collect();
        let coins = outcome.emitted(&self.version).flat_map(|one| one.raw().to_vec()).collect();
        (fired, coins)
    }
}

#[derive(Clone, Debug)]
struct Asked {
    level: i64,
    seed: u64,
    now_ms: i64,
    zone: Option<&'static str>,
    evening: Option<bool>,
}

/// Any second from the end of 2026 to that of 2027: clocks and exceptions of both hemispheres change.
fn asked() -> impl Strategy<Value = Asked> {
    let zones = prop_oneof![Just(None), Just(Some("eu")), Just(Some("us"))];
    let said = prop_oneof![3 => Just(None), 1 => any::<bool>().prop_map(Some)];
    let when = 1_796_000_000_i64..1_830_000_000;
    (1_i64..10, any::<u64>(), when, zones, said).prop_map(|(level, seed, second, zone, evening)| {
        Asked { level, seed, now_ms: second * 1_000, zone, evening }
    })
}

#[test]
fn every_door_gives_the_same_answer() {
    let mut doors = Doors::open();
    let mut runner = proptest::test_runner::TestRunner::new(ProptestConfig {
        cases: 2_000,
        failure_persistence: None,
        ..ProptestConfig::default()
    });
    let doors = std::cell::RefCell::new(&mut doors);
    let ran = runner.run(&asked(), |asked| {
        let mut doors = doors.borrow_mut();
        let by_api = doors.by_api(&asked);
        prop_assert_eq!(&doors.by_sdk(&asked, false), &by_api);
        prop_assert_eq!(&doors.by_sdk(&asked, true), &by_api);
        // And the answer is that of the schedules.
        let active = |name: &str| {
            let timer = doors.version.image().timers().find(|timer| timer.name == name).unwrap();
            active_at("doors", &timer, asked.now_ms)
        };
        let evening = asked.evening.unwrap_or_else(|| active("evening")) && asked.level >= 5;
        let fired = |rule: &str| by_api.0.iter().any(|fired| fired == rule);
        prop_assert_eq!(fired("evening_coins"), evening);
        prop_assert_eq!(fired("fast_coins"), active("fast") && !active("often"));
        Ok(())
    });
    ran.unwrap();
    let doors = doors.into_inner();
    let param = doors.version.image().param(0).unwrap();
    assert_eq!((param.name, param.slot.ty), ("coins", Type::Int));
    assert!(matches!(doors.version.timer("evening"), Ok(On::Timer(0))));
    // What is switched off is so at each of them.
    let off = doors.version.fragments()[0].rules[0].name.clone();
    doors.evaluator.set_kills(&Kills::new([off.clone()]));
    let asked = Asked { level: 9, seed: 1, now_ms: 0, zone: None, evening: Some(true) };
    assert!(!doors.by_sdk(&asked, false).0.contains(&off));
}
