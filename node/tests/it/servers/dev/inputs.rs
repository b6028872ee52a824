//! Every interface reads a negative number or a UUID as the same 64 bits.

use cairn_harness::http::Request;
use cairn_harness::slot;
use serde_json::{Value, json};

use super::Dev;
use crate::cairn;
use crate::servers::launch::apis;

/// A rule whose outcome depends on both the seed and the player.
const PROBE: &str = r#"
loot_table "pile" {
  entry "gold"   { weight = 1 }
  entry "silver" { weight = 1 }
  entry "copper" { weight = 1 }
}
rule "probe" {
  on = boss_kill
  emit "probe" {
    table  = pile
    count  = 16
    cohort = bucket(10000)
  }
}
"#;

#[test]
fn signed_numbers_and_uuids_evaluate_like_their_unsigned_bits() {
    let _slot = slot::take();
    let mut dev = Dev::start(&["--nodes", "1"]);
    dev.process.until(&["watching"]);
    std::fs::write(dev.rules("probe.rules.hcl"), PROBE).unwrap();
    dev.process.until(&["activated", "0.0.2"]);
    let api = &apis(&dev.process.ready_file())[0];
    let post = |path: &str, body: Value| {
        Request::new(api, &format!("POST {path}")).body(body.to_string()).json()
    };
    let context = json!({"level": 5, "zone": "crypt", "party": 1});
    let evaluate = |seed: Value, player: Value| {
        let request = json!({"rule": "probe", "context": context, "seed": seed, "player": player});
        post("/v1/evaluate", json!({"requests": [request]}))["results"][0]["outcomes"].take()
    };
    let flag = |attribute: &str, player: &str| {
        let mut context = context.clone();
        (context["cairn.seed"], context[attribute]) = (json!(-5), json!(player));
        post("/ofrep/v1/evaluate/flags/probe.outcomes", json!({"context": context}))["value"]["outcomes"].take()
    };
    let cli = cairn().agent(api).keys("unused");
    let seed = u64::MAX - 4;
    for (player, bits) in
        [("-7", u64::MAX - 6), ("123e4567-e89b-12d3-a456-426614174000", 0xb668_0701_fc8c_52d3)]
    {
        let expected = evaluate(json!(seed), json!(bits));
        assert_ne!(evaluate(json!(5), json!(bits)), expected);
        assert_ne!(evaluate(json!(seed), json!(7)), expected);
        assert_eq!(evaluate(json!(-5), json!(player)), expected);
        assert_eq!(flag("cairn.player", player), expected);
        assert_eq!(flag("targetingKey", player), expected);
        for command in ["eval probe", "roll pile --count 16 --trigger boss_kill"] {
            assert_eq!(
                cli.ok(&format!("{command} --context {context} --seed -5 --player {player}")),
                cli.ok(&format!("{command} --context {context} --seed {seed} --player {bits}")),
            );
        }
    }
    assert_eq!(post("/v1/roll", json!({"table": "pile", "seed": -5}))["seed"], seed);
}
