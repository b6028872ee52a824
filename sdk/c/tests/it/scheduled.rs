//! The Rust SDK under the library allocates nothing when a timer starts or ends.

#[path = "../../../tests/support/targeted.rs"]
mod rules;

use std::sync::Arc;

use cairn_sdk::{Context, Evaluator, Outcome, Version};

use crate::calls::ALLOCATIONS;

#[test]
fn targeted_reads_and_evaluations_do_not_allocate_across_timer_boundaries() {
    let (_, built) = rules::build();
    let image =
        cairn_ruleset::image::build(&built.manifest, &|digest| built.blobs.get(digest).cloned());
    let version = Arc::new(Version::open(1, image.unwrap()).unwrap());
    let indices = ["spawns", "season"].map(|name| version.param_index(name).unwrap());
    // The 90 days include the start of daylight saving time.
    let hours = || (0..90 * 24).map(|hour| rules::NIGHT_MS + hour * 3_600_000);

    let (before, mut night_hours) = (ALLOCATIONS.get(), 0);
    for now_ms in hours() {
        let player = cairn_sdk::player_id("alice");
        let [spawns, _] = indices.map(|at| version.param_raw_for(at, player, now_ms).unwrap());
        night_hours += u32::from(spawns.variant == "night");
        assert!(version.param_cell_for("motd", player, now_ms).is_some());
        assert!(version.next_change(now_ms) > Some(now_ms));
    }
    assert_eq!(version.param_raw(indices[1]), Some(2));
    assert_eq!((ALLOCATIONS.get() - before, night_hours), (0, 8));

    let (mut evaluator, mut outcome) = (Evaluator::interpreted(&version).unwrap(), Outcome::new());
    let mut context = Context::for_trigger(&version, "wave").unwrap();
    let mut eval = |now_ms| evaluator.eval(context.now_ms(now_ms).unwrap(), &mut outcome).unwrap();
    eval(rules::NIGHT_MS);
    let before = ALLOCATIONS.get();
    hours().for_each(eval);
    assert_eq!(ALLOCATIONS.get(), before);
}
