//! Stored bytes, stable assignment, validation, and resolution against a model.

use proptest::prelude::*;

use super::*;
use crate::content::{CellType, Draft, Kind, ParamDef, chunk};
use crate::image::tests::{bundle, segments};
use crate::image::{self, Image, ImageError};

const GOLDEN: &[u8] = include_bytes!("format-1.bin");

fn gift(share: u32) -> Experiment {
    Experiment::new("gift", "gift", share, vec![("control".into(), 1), ("generous".into(), 3)])
}

fn sample() -> Targeting {
    let all = Condition {
        scope: Scope::new(Some("eu"), None).unwrap(),
        audience: Some(1),
        arm: Some((0, 1)),
        from_ms: Some(1_000),
        until_ms: Some(9_000),
        during: Some(1),
    };
    let testers = Condition { audience: Some(0), ..Condition::default() };
    let tags = Datum::List(vec![Datum::Text("beta".into())]);
    Targeting {
        audiences: vec![
            Audience::players("testers", [u64::MAX, 17, 17]),
            Audience::share("early", "early", 50_000),
        ],
        experiments: vec![gift(500_000)],
        slots: [(1, vec![Override::new(all, "all", Datum::Raw(-3))])].into(),
        cells: [("tags".into(), vec![Override::new(testers, "testers", tags)])].into(),
    }
}

fn draft(targeting: Targeting) -> Draft {
    let (mut draft, tags) =
        (Draft::default(), ParamDef::new("tags", CellType::new(Kind::Text).list()));
    draft.add_param(tags, &Datum::List(Vec::new()), &BTreeMap::new()).unwrap();
    draft.set_targeting(targeting);
    draft
}

/// Slot 1 ranges from -5 to 5. Timer 0 has no duration, and timer 1 is active for 2.5 of every 7 seconds.
fn open(stream: &[u8]) -> Result<Image<Vec<u8>>, ImageError> {
    let mut segments = segments();
    let timers = &mut segments.timers.timers;
    (timers[0].duration_ms, timers[1].duration_ms, timers[1].jitter_ms) = (0, 2_500, 0);
    timers[1].schedule = crate::ir::Schedule::Every { period_ms: 7_000 };
    let (mut manifest, mut blobs) = bundle(&segments);
    chunk::attach(stream, &mut manifest, &mut blobs)?;
    Image::open(image::build(&manifest, &|digest| blobs.get(digest).cloned())?)
}

#[test]
fn format_1_is_stable() {
    assert_eq!(draft(sample()).encode().unwrap(), GOLDEN);
    let image = open(GOLDEN).unwrap();
    assert_eq!(
        (image.targeting(), image.format(), image.content().files().len()),
        (&sample(), 6, 0)
    );
}

#[test]
fn the_manifest_marks_each_feature() {
    for (templates, targeted, language) in
        [(false, false, 1001), (true, false, 2001), (false, true, 3001), (true, true, 4001)]
    {
        let mut draft = draft(if targeted { sample() } else { Targeting::default() });
        if templates {
            draft.add_file("a/b".into(), Vec::new());
            draft.mark_template("a/b".into());
        }
        let (mut manifest, mut blobs) = bundle(&segments());
        chunk::attach(&draft.encode().unwrap(), &mut manifest, &mut blobs).unwrap();
        let marks = (chunk::has_templates(&manifest), chunk::has_targeting(&manifest));
        assert_eq!((marks, manifest.language), ((templates, targeted), language));
        let builds = |language| {
            let manifest = crate::manifest::Manifest { language, ..manifest.clone() };
            image::build(&manifest, &|digest| blobs.get(digest).cloned()).is_ok()
        };
        assert_eq!([language, 1001, language + 4000].map(builds), [true, !targeted, false]);
        chunk::detach(&mut manifest);
        assert_eq!(manifest.language, 1);
    }
}

/// The expected values come from a separate implementation of the hashes.
#[test]
fn ids_and_assignments_are_pinned() {
    for (text, id) in [
        ("", 0),
        ("17", 17),
        ("-1", u64::MAX),
        ("18446744073709551615", u64::MAX),
        ("9F1C2D3E-0000-4000-8000-00805f9b34fb", 0x1f1c_2dbe_5f9b_74fb),
        ("9f1c2d3e00004000800000805f9b34fb", 0x1f1c_2dbe_5f9b_74fb),
        ("alice", 0xb1ab_c174_1363_049b),
        ("18446744073709551616", 0x7892_809c_ac95_fe7b),
        ("9f1c2d3e-0000-4000-8000-00805f9b34fg", 0xc10a_95e3_13be_df45),
    ] {
        assert_eq!(player_id(text), id, "{text}");
    }
    let (early, gift) = (Audience::share("renamed", "early", 50_000), gift(500_000));
    let members: Vec<u64> = (0..200).filter(|id| early.contains(*id)).collect();
    assert_eq!(members, [68, 84, 87, 140, 180]);
    let arms: String =
        (0..48).map(|id| gift.arm(id).map_or('-', |arm| ['0', '1'][usize::from(arm)])).collect();
    assert_eq!(arms, "-1--1110-1-11-01111---0----1-----1--101--110-111");
}

#[test]
fn shares_are_proportional_independent_and_keep_their_players() {
    let [few, half, all] =
        [50_000, 500_000, SHARE_ALL].map(|share| Audience::share("gift", "gift", share));
    let (some, everyone) = (gift(200_000), gift(SHARE_ALL));
    assert!(!all.contains(0) && everyone.arm(0).is_none());
    let mut counts = [0_u32; 2];
    for id in 1..=80_000 {
        assert!(all.contains(id) && (half.contains(id) || !few.contains(id)));
        if let Some(arm) = some.arm(id) {
            assert_eq!(everyone.arm(id), Some(arm));
            counts[usize::from(arm)] += u32::from(half.contains(id));
        }
    }
    // Four standard deviations.
    assert!(counts[0].abs_diff(2_000) < 180 && counts[1].abs_diff(6_000) < 300, "{counts:?}");
}

#[test]
fn invalid_targeting_is_refused() {
    fn first(targeting: &mut Targeting) -> &mut Override {
        &mut targeting.slots.get_mut(&1).unwrap()[0]
    }
    type Corrupt = fn(&mut Targeting);
    let cases: [(&str, Corrupt); 17] = [
        ("outside -5 to 5", |t| first(t).value = Datum::Raw(6)),
        ("outside -5 to 5", |t| first(t).value = Datum::Text("1".into())),
        ("no parameter 3", |t| t.slots = [(3, t.slots[&1].clone())].into()),
        ("does not fit", |t| t.cells = [("tags".into(), t.slots[&1].clone())].into()),
        ("unknown text", |t| t.cells = [("other".into(), t.slots[&1].clone())].into()),
        ("no timer 0", |t| first(t).when.during = Some(0)),
        ("no timer 2", |t| first(t).when.during = Some(2)),
        ("unknown audience", |t| first(t).when.audience = Some(2)),
        ("or arm", |t| first(t).when.arm = Some((0, 2))),
        ("time window", |t| first(t).when.from_ms = Some(9_000)),
        ("no condition", |t| first(t).when = Condition::default()),
        ("invalid variant", |t| first(t).variant = "a\n".into()),
        ("limit 64", |t| t.slots = [(1, vec![first(t).clone(); 65])].into()),
        ("id 0", |t| t.audiences[0] = Audience::players("a", [0])),
        ("repeated", |t| t.audiences[0].name = "early".into()),
        ("in a share", |t| t.experiments[0].share = SHARE_ALL + 1),
        ("largest weight", |t| t.experiments[0].arms.clear()),
    ];
    for (expected, corrupt) in cases {
        let mut targeting = sample();
        corrupt(&mut targeting);
        let unchecked = postcard::serialize_with_flavor(&targeting, vec![1]).unwrap();
        assert_eq!(Targeting::decode(&unchecked).err(), targeting.check().err());
        let reason = match draft(targeting).encode() {
            Ok(stream) => open(&stream).expect_err(expected).to_string(),
            Err(error) => error.to_string(),
        };
        assert!(reason.contains(expected), "{reason}");
    }
    let bytes = sample().encode().unwrap();
    assert!((0..bytes.len()).all(|end| Targeting::decode(&bytes[..end]).is_err()));
    assert!(Targeting::decode(&[&bytes[..], &[0]].concat()).is_err());
    assert!(Targeting::decode(&[2]).unwrap_err().to_string().contains("format 2"));
}

#[test]
fn the_limit_on_ids_is_exact() {
    let mut targeting = sample();
    let smallest = u64::MAX - (PLAYERS_MAX as u64 - 1);
    targeting.audiences[0] = Audience::players("many", smallest..=u64::MAX);
    let decoded = Targeting::decode(&targeting.encode().unwrap()).unwrap();
    assert!(
        decoded.audiences[0].contains(smallest) && !decoded.audiences[0].contains(smallest - 1)
    );
    targeting.audiences[1] = Audience::players("more", [1]);
    assert_eq!(targeting.check().unwrap_err().to_string(), "1000001 player ids, limit 1000000");
}

fn condition() -> impl Strategy<Value = Condition> {
    use proptest::option::weighted;
    let parts = (
        weighted(0.3, prop::sample::select(vec!["eu", "us"])),
        weighted(0.3, Just(0_u16)),
        weighted(0.3, (Just(0_u16), 0..2_u16)),
        weighted(0.4, 0..20_i64),
        weighted(0.4, 20..40_i64),
        weighted(0.4, Just(1_u16)),
    );
    let conditions = parts.prop_map(|(zone, audience, arm, from, until, during)| Condition {
        scope: Scope::new(zone, None).unwrap(),
        audience,
        arm,
        from_ms: from.map(|at| at * 500),
        until_ms: until.map(|at| at * 500),
        during,
    });
    conditions.prop_filter("targeted", |when| when.has_time() || when.has_player())
}

proptest! {
    #[test]
    fn resolution_and_next_change_match_a_model(
        conditions in prop::collection::vec(condition(), 1..5),
        player in prop_oneof![Just(17), 0..48_u64],
    ) {
        let mut targeting = sample();
        let overrides = conditions.iter().zip(0..);
        let overrides = overrides.map(|(when, at)| Override::new(when.clone(), "v", Datum::Raw(at)));
        targeting.slots.insert(1, overrides.collect());
        let image = open(&draft(targeting).encode().unwrap()).unwrap();
        let (scope, arm) = (Scope::new(Some("eu"), None).unwrap(), gift(500_000).arm(player));
        let mut promised = (0, 0);
        for now_ms in (0..44).flat_map(|at| [at * 500, at * 500 + 499]) {
            let mut expected = 4;
            for (at, when) in conditions.iter().enumerate().rev() {
                let fails = [
                    when.scope.zone.as_deref() == Some("us"),
                    when.audience.is_some() && player != 17,
                    when.arm.is_some_and(|(_, own)| Some(own) != arm),
                    !(when.from_ms.unwrap_or(0)..when.until_ms.unwrap_or(i64::MAX)).contains(&now_ms),
                    when.during.is_some() && now_ms % 7_000 >= 2_500,
                ];
                if !fails.contains(&true) {
                    expected = at as i64;
                }
            }
            let (query, mut patched) = (Query { scope: &scope, player, now_ms }, image.page(&scope).values);
            image.targeting().patch(&mut patched, query, |timer| image.timer_active(timer, now_ms));
            prop_assert_eq!(&patched, &[2_000_000, expected, 1]);
            prop_assert_eq!(image.page_for(query).values, patched);
            if now_ms >= promised.0 {
                promised = (image.next_change(&scope, now_ms).unwrap_or(i64::MAX), expected);
            }
            prop_assert!(now_ms < promised.0 && promised.1 == expected, "at {}", now_ms);
        }
    }
}
