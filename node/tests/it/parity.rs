//! The API, the SDK and generated code give the same result for the same instant, zone and version.

use std::sync::Arc;

use cairn_merkle::Digest;
use cairn_ruleset::ir::Type;
use cairn_ruleset::lang::Source;
use cairn_ruleset::schedule::active_at;
use cairn_ruleset::{context, image};
use cairn_runtime::live::{EvalRequest, Live, Location};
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

/// The rules that fired, and the coins of each outcome.
type Evaluation = (Vec<String>, Vec<i64>);

struct Interfaces {
    live: Live,
    version: Arc<Version>,
    evaluator: Evaluator,
}

impl Interfaces {
    fn open() -> Interfaces {
        let source = Source { name: "doors.rules.hcl".to_owned(), text: RULES.to_owned() };
        let compiled = cairn_authoring::compile::check_sources(vec![source]);
        let program = compiled.program.unwrap_or_else(|| panic!("{:?}", compiled.diagnostics));
        let built = cairn_authoring::compile::bundle(&program, "1.0.0", "test").unwrap();
        let live = Live::local(&built.manifest, &built.blobs, Digest::of(b"doors"), true).unwrap();
        let image = image::build(&built.manifest, &|digest| built.blobs.get(digest).cloned());
        let version = Arc::new(Version::open(1, image.unwrap()).unwrap());
        let evaluator = Evaluator::interpreted(&version).unwrap();
        Interfaces { live, version, evaluator }
    }

    fn by_api(&self, input: &Input) -> Evaluation {
        let level = cairn_runtime::live::InputValue::Number(input.level.to_string());
        let request = EvalRequest {
            trigger: Some("kill".to_owned()),
            context: [("level".to_owned(), level)].into(),
            seed: input.seed,
            now_ms: Some(input.now_ms),
            location: Location { zone: input.zone.map(str::to_owned), shard: None },
            active: input
                .evening
                .map(|active| ("evening".to_owned(), active))
                .into_iter()
                .collect(),
            ..EvalRequest::default()
        };
        let response = self.live.evaluate(&[request]).pop().unwrap().unwrap();
        let coins = response.outcomes.iter().flat_map(|outcome| &outcome.payload);
        let coins = coins.map(|(_, value)| value.to_string().parse().unwrap()).collect();
        (response.fired.into_iter().map(str::to_owned).collect(), coins)
    }

    fn by_sdk(&mut self, input: &Input, generated: bool) -> Evaluation {
        let mut context = Context::for_trigger(&self.version, "kill").unwrap();
        if generated {
            // Mimic an earlier release's generated code, which does not set timers.
            let mut bytes = Vec::new();
            let slots = [input.level, 0, 0, 0];
            context::write(&mut bytes, 0, input.now_ms, input.seed, 0, &slots);
            context.load(&bytes).unwrap();
        } else {
            context.set_named("level", input.level).unwrap();
            context.seed(input.seed).now_ms(input.now_ms).unwrap();
        }
        if let Some(active) = input.evening {
            context.active_named("evening", active).unwrap();
        }
        self.evaluator.relocate(&Scope::new(input.zone, None).unwrap());
        let mut outcome = Outcome::new();
        self.evaluator.eval(&context, &mut outcome).unwrap();
        let fired = outcome.fired(&self.version).map(str::to_owned).collect();
        let coins = outcome.emitted(&self.version).flat_map(|one| one.raw().to_vec()).collect();
        (fired, coins)
    }
}

#[derive(Clone, Debug)]
struct Input {
    level: i64,
    seed: u64,
    now_ms: i64,
    zone: Option<&'static str>,
    evening: Option<bool>,
}

/// Inputs from late 2026 to late 2027, which covers clock changes and the end of a timer's schedule.
fn inputs() -> impl Strategy<Value = Input> {
    let zones = prop_oneof![Just(None), Just(Some("eu")), Just(Some("us"))];
    let forced = prop_oneof![3 => Just(None), 1 => any::<bool>().prop_map(Some)];
    let when = 1_796_000_000_i64..1_830_000_000;
    (1_i64..10, any::<u64>(), when, zones, forced).prop_map(
        |(level, seed, second, zone, evening)| Input {
            level,
            seed,
            now_ms: second * 1_000,
            zone,
            evening,
        },
    )
}

#[test]
fn api_sdk_and_generated_code_agree() {
    let mut fixture = Interfaces::open();
    let mut runner = proptest::test_runner::TestRunner::new(ProptestConfig {
        cases: 2_000,
        failure_persistence: None,
        ..ProptestConfig::default()
    });
    let fixture = std::cell::RefCell::new(&mut fixture);
    let result = runner.run(&inputs(), |input| {
        let mut fixture = fixture.borrow_mut();
        let by_api = fixture.by_api(&input);
        prop_assert_eq!(&fixture.by_sdk(&input, false), &by_api);
        prop_assert_eq!(&fixture.by_sdk(&input, true), &by_api);
        // The result also matches the timer schedules.
        let active = |name: &str| {
            let timer = fixture.version.image().timers().find(|timer| timer.name == name).unwrap();
            active_at("doors", &timer, input.now_ms)
        };
        let evening = input.evening.unwrap_or_else(|| active("evening")) && input.level >= 5;
        let fired = |rule: &str| by_api.0.iter().any(|fired| fired == rule);
        prop_assert_eq!(fired("evening_coins"), evening);
        prop_assert_eq!(fired("fast_coins"), active("fast") && !active("often"));
        Ok(())
    });
    result.unwrap();
    let fixture = fixture.into_inner();
    let param = fixture.version.image().param(0).unwrap();
    assert_eq!((param.name, param.slot.ty), ("coins", Type::Int));
    assert!(matches!(fixture.version.timer("evening"), Ok(On::Timer(0))));
    // A rule disabled by a kill switch does not fire.
    let disabled = fixture.version.fragments()[0].rules[0].name.clone();
    fixture.evaluator.set_kills(&Kills::new([disabled.clone()]));
    let input = Input { level: 9, seed: 1, now_ms: 0, zone: None, evening: Some(true) };
    assert!(!fixture.by_sdk(&input, false).0.contains(&disabled));
}
