//! Drops are identical on both paths: the interpreter's records rolled on the program's tables, and
//! the module's records rolled on the image, with a player's pity counters carried between rolls.

use std::sync::Arc;

use cairn_ruleset::context::ContextView;
use cairn_ruleset::interp;
use cairn_ruleset::ir::{Program, TableDef};
use cairn_ruleset::lang::{self, Source};
use cairn_ruleset::layout::OutShape;
use cairn_ruleset::loot::{self, Roll};
use cairn_ruleset::pity::Misses;
use cairn_sdk::{Context, Error, Input, On, Outcome, Pity, PityError, Slot, Version};

use crate::support::{Fixture, Rng, build, fill, generate, image_of, roll_unconditional};

/// Returns the item and count of every drop in one evaluation, using only the reference interpreter.
fn reference_drops(
    fixture: &Fixture,
    on: On,
    context: &[u8],
    seed: u64,
    misses: &mut Misses,
) -> Vec<(String, u32)> {
    let tables = fixture.program.tables.as_slice();
    let mut dropped = Vec::new();
    for (def, meta) in fixture.program.fragments.iter().zip(&fixture.metas) {
        if def.on != on {
            continue;
        }
        let view = ContextView::new(context, meta.slots()).unwrap();
        let slots = interp::run(def, meta, &view, &fixture.params).unwrap();
        let shape = OutShape::of(meta);
        let masks = |table: u16| {
            let at = meta.masks.iter().position(|of| *of == table);
            at.map_or(u64::MAX, |at| slots[shape.mask_slot(at)] as u64)
        };
        for record in &shape.records {
            let rule = &def.rules[usize::from(record.rule)];
            let fired = slots[usize::from(record.rule) / 64] >> (record.rule % 64) & 1 == 1;
            let Some(loot) = rule.outcomes[usize::from(record.outcome)].loot.as_ref() else {
                continue;
            };
            if !fired {
                continue;
            }
            let roll = Roll {
                table: loot.table,
                count: slots[record.slot as usize + 2] as u32,
                seed,
                rule_hash: rule.hash,
                draw_base: loot.draw_base,
                masks: &masks,
            };
            let mut drops = Vec::new();
            loot::roll(tables, &roll, misses.counts_mut(), &mut drops).unwrap();
            dropped.extend(drops.iter().map(|drop| (drop.item.to_owned(), drop.count)));
        }
    }
    dropped
}

#[test]
fn sdk_drops_match_interpreter() {
    check_drops(8);
}

#[test]
#[ignore = "long: more programs"]
fn sdk_drops_match_interpreter_on_more_programs() {
    check_drops(40);
}

fn check_drops(programs_count: u64) {
    let mut dropped = 0;
    for seed in 0..programs_count {
        let mut fixture = Fixture::new(generate::program(seed, 6, 3));
        let version = Arc::clone(&fixture.version);
        let mut rng = Rng(seed);
        let (mut pity, mut drops) = (Pity::new(&version), Vec::new());
        let mut misses = Misses::new(fixture.program.tables.as_slice());
        let (on, mut outcome) = (On::Trigger(0), Outcome::new());
        let fields: Vec<Slot> = version.image().fields(0).map(|field| field.slot).collect();
        let mut context = Context::new(&version, on).unwrap();
        for _ in 0..100 {
            fill(&mut context, &fields, &mut rng);
            let draw = rng.next();
            context.seed(draw);
            let bytes = context.bytes().unwrap().to_vec();
            if fixture.evaluator.eval(&context, &mut outcome).is_err()
                || !outcome.faults().is_empty()
            {
                continue;
            }
            drops.clear();
            for emitted in outcome.emitted(&version) {
                if let Some(loot) = &emitted.loot {
                    version.roll_request(loot, &mut pity, &mut drops).unwrap();
                }
            }
            let found: Vec<_> =
                drops.iter().map(|drop| (drop.item.to_owned(), drop.count)).collect();
            assert_eq!(found, reference_drops(&fixture, on, &bytes, draw, &mut misses));
            let counters: Vec<_> = pity.iter(&version).collect();
            let tables = fixture.program.tables.as_slice();
            assert_eq!(counters, misses.iter(tables).collect::<Vec<_>>());
            dropped += found.len();
        }
    }
    assert!(dropped as u64 > 125 * programs_count, "only {dropped} items dropped");
}

/// Rolls a table by its game id, with a context for its entry conditions.
#[test]
fn game_rolls_table_outside_any_rule() {
    let text = r#"
ruleset "isles" {
  dialect = 1
  context = "isles@1"
}
trigger "loot" { fields = { by_player = bool } }
trigger "other" { fields = { by_player = bool } }
loot_table "cow" {
  id = "isles:entities/cow"
  on = loot
  entry "hide" { guaranteed = true }
  entry "meat" {
    weight = 1
    table  = meat
  }
}
loot_table "meat" {
  entry "beef" {
    weight = 1
    item   = "isles:Beef_金"
  }
  entry "prime" {
    weight = 1000000
    when   = trigger.by_player
  }
}
"#;
    let source = Source { name: "isles.rules.hcl".to_owned(), text: text.to_owned() };
    let checked = lang::check(&[source]);
    assert_eq!(checked.diagnostics, []);
    let mut fixture = Fixture::new(checked.program.unwrap());
    let version = Arc::clone(&fixture.version);
    assert_eq!(version.fragments().len(), 1);
    let mut rolled = |by_player: i64| {
        let mut context = Context::for_trigger(&version, "loot").unwrap();
        context.set_named("by_player", by_player).unwrap().seed(7);
        let mut results = Vec::new();
        for evaluator in [&mut fixture.evaluator, &mut fixture.interpreted] {
            // The roll involves no rule, so kill switches have no effect.
            for off in [false, true] {
                assert!(evaluator.kill(&version.fragments()[0].name, off));
                let request = evaluator.request(&context, "isles:entities/cow", 1).unwrap();
                let mut drops = Vec::new();
                version.roll_request(&request, &mut Pity::new(&version), &mut drops).unwrap();
                results.push(drops.iter().map(|drop| drop.item.to_owned()).collect::<Vec<_>>());
            }
        }
        assert!(results.iter().all(|dropped| *dropped == results[0]), "{results:?}");
        results.remove(0)
    };
    assert_eq!(rolled(1), ["hide", "prime"]);
    assert_eq!(rolled(0), ["hide", "isles:Beef_金"]);
    let mut other = Context::for_trigger(&version, "other").unwrap();
    let request = fixture.evaluator.request(other.set(0, 1).unwrap(), "cow", 1);
    for error in [request.map(drop), version.roll("isles:entities/cow", 7, 1).map(drop)] {
        let message = error.unwrap_err().to_string();
        assert!(
            message.contains("needs `context`") && message.contains("trigger `loot`"),
            "{message}"
        );
    }
}

#[test]
fn pity_counters_are_bound_to_version_until_carried() {
    let mut program = generate::skeleton(&mut Rng(1));
    let open = |program: &Program| Arc::new(Version::open(1, image_of(&build(program))).unwrap());
    let old = open(&program);
    program.tables[0].pities.remove(0);
    let new = open(&program);

    let mut pity = Pity::new(&old);
    pity.set(&old, "rare", "crown", 3).unwrap().set(&old, "gems", "ruby", 2).unwrap();
    let counters: Vec<_> = pity.iter(&old).collect();
    assert_eq!(counters, [("rare", "crown", 3), ("rare", "gems", 0), ("gems", "ruby", 2)]);
    let error = pity.set(&old, "rare", "gold", 1).map(drop).unwrap_err();
    assert!(matches!(error, Error::Pity(PityError::NoEntry { .. })), "{error}");

    let mut drops = Vec::new();
    let other = new.roll_table(1, 1, 1, &mut pity, &mut drops);
    assert!(matches!(other, Err(Error::OtherPity { .. })));
    assert_eq!(pity.iter(&new).count(), 0);
    let mut carried = pity.carry(&old, &new);
    let counters: Vec<_> = carried.iter(&new).collect();
    assert_eq!(counters, [("rare", "gems", 0), ("gems", "ruby", 2)]);
    new.roll_table(1, 1, 1, &mut carried, &mut drops).unwrap();
    assert!(matches!(new.roll("gems", 1, 1), Err(Error::Omitted { input: Input::Pity, .. })));
    carried.clear();
    assert!(carried.iter(&new).all(|(_, _, misses)| misses == 0));
}

#[test]
fn copied_and_mapped_tables_roll_identically() {
    let few = generate::program(2, 2, 1);
    let mut many = few.clone();
    let first = &few.tables[0];
    let more =
        (0..3_000).map(|n| TableDef { name: format!("more_{n}"), pities: vec![], ..first.clone() });
    many.tables.extend(more);
    let [few, many] = [&few, &many].map(|one| Version::open(1, image_of(&build(one))).unwrap());
    let is_in_image = |version: &Version| {
        let item = roll_unconditional(version, &first.name, 1, 5)[0].item;
        version.image().bytes().as_ptr_range().contains(&item.as_ptr())
    };
    assert_eq!([&few, &many].map(is_in_image), [false, true]);
    for table in (0..few.image().table_count() as u16).filter_map(|at| few.image().table(at)) {
        for seed in 0..100 {
            assert_eq!(
                roll_unconditional(&few, table.name, seed, 5),
                roll_unconditional(&many, table.name, seed, 5)
            );
        }
    }
}
