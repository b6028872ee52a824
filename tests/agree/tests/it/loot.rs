//! The program, its image and the SDK each hold a copy of the loot tables, and must roll the same drops.

use cairn_agree::Case;
use cairn_ruleset::loot::{self, Roll};
use cairn_ruleset::manifest::Provenance;
use cairn_ruleset::pity::Misses;
use cairn_ruleset::{emit, image, rng};
use cairn_sdk::{Pity, Version};

pub(crate) fn assert_same_drops(case: &Case) {
    let built = emit::bundle(&case.subject, "1.0.0", Provenance::default()).unwrap();
    let image = image::build(&built.manifest, &|digest| built.blobs.get(digest).cloned());
    let version = Version::open(1, image.unwrap()).unwrap();
    let (tables, table) = (case.subject.tables.as_slice(), version.table("rare").unwrap());
    let (mut misses, mut mapped) = (Misses::new(tables), Misses::new(version.image()));
    let mut pity = Pity::new(&version);
    for seed in 0..100 {
        let masks = |table: u16| {
            let entries = tables[usize::from(table)].entries.iter().enumerate();
            entries.fold(rng::mix(seed), |mask, (at, entry)| {
                mask | u64::from(!entry.conditional) << at
            })
        };
        let roll =
            Roll { table, count: 3, seed, rule_hash: case.seed, draw_base: 0, masks: &masks };
        let (mut expected, mut from_image, mut from_sdk) = (Vec::new(), Vec::new(), Vec::new());
        loot::roll(tables, &roll, misses.counts_mut(), &mut expected).unwrap();
        loot::roll(version.image(), &roll, mapped.counts_mut(), &mut from_image).unwrap();
        version.roll_with(&roll, &mut pity, &mut from_sdk).unwrap();
        assert_eq!([&from_image, &from_sdk], [&expected; 2], "seed {seed} of\n{}", case.source());
    }
}
