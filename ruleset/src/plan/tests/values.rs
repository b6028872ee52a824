//! Tests the resolved values against reads of sampled players.

use proptest::prelude::*;

use super::content::Folder;
use super::*;
use crate::image::Image;
use crate::plan::review::{EnteredTimes, Review, ValueCheck};
use crate::plan::values::Resolver;
use crate::scope::Scope;
use crate::targeting::Query;

const HOUR: i64 = 3_600_000;
const CONDITIONS: [&str; 11] = [
    "zone = \"brazil\"",
    "zone = \"japan\"",
    "shard = \"s1\"",
    "audience = vip",
    "audience = early",
    "arm = trial.a",
    "arm = trial.b",
    "during = night",
    "during = weekend",
    "from = \"2026-12-03T00:00:00Z\"",
    "until = \"2026-12-09T12:00:00Z\"",
];

#[derive(Clone, Debug)]
struct Rules {
    default: u8,
    /// The numbers of each override's conditions, and its value.
    overrides: Vec<(Vec<usize>, u8)>,
    /// The shares of the audience and of the experiment in fifths, an arm's weight, a listed player, and a timer's hour.
    knobs: [u8; 5],
}

impl Rules {
    fn text(&self, is_list: bool) -> String {
        let value = |value: u8| if is_list { format!("[1, {value}]") } else { value.to_string() };
        let mut seen = Vec::new();
        let overrides = self.overrides.iter().filter_map(|(conditions, own)| {
            let mut lines = Vec::from_iter(conditions.iter().map(|at| CONDITIONS[*at]));
            lines.sort_unstable();
            lines.dedup_by_key(|line| line.split(' ').next());
            // The compiler refuses an override that an earlier one always hides.
            let is_targeted = |line: &&str| !line.starts_with(['z', 's']);
            let hides = |known: &Vec<&str>| {
                *known == lines
                    || known.iter().any(is_targeted)
                        && known.iter().all(|line| lines.contains(line))
            };
            let is_new = !seen.iter().any(hides);
            seen.push(lines.clone());
            is_new.then(|| {
                format!("override {{\n{}\nvalue = {}\n}}\n", lines.join("\n"), value(*own))
            })
        });
        let (overrides, default) = (String::from_iter(overrides), value(self.default));
        let [early, share, weight, listed, hour] = self.knobs;
        let [early, share] = [early, share].map(|fifths| f64::from(fifths) / 5.0);
        let ty = if is_list { "list(int)" } else { "int" };
        format!(
            "ruleset \"hunt\" {{\ndialect = 1\ncontext = \"hunt@1\"\n}}
             audience \"vip\" {{ players = [7, 90000{listed}] }}
             audience \"early\" {{ share = {early:.1} }}
             experiment \"trial\" {{\nshare = {share:.1}\narms = {{ a = {weight}, b = 2 }}\n}}
             timer \"night\" {{\ncron = \"0 {hour} * * *\"\nzone = \"UTC\"\nduration = \"3h\"\n}}
             timer \"weekend\" {{\ncron = \"0 4 * * SAT\"\nzone = \"UTC\"\nduration = \"2d\"\n}}
             param \"price\" {{\ntype = {ty}\nrange = [0, 255]\nexternal = true\ndefault = {default}\n{overrides}}}\n"
        )
    }
}

fn rules() -> impl Strategy<Value = Rules> {
    let one = (prop::collection::vec(0..CONDITIONS.len(), 1..4), 1..9_u8);
    (1..9_u8, prop::collection::vec(one, 0..6), [1..6_u8, 1..6, 1..6, 1..6, 1..6])
        .prop_map(|(default, overrides, knobs)| Rules { default, overrides, knobs })
}

/// Reads the parameter as the SDK does.
fn read(image: &Image<&[u8]>, query: Query<'_>) -> String {
    match image.content().param("price") {
        Some(param) => param.resolve(query).value.to_string(),
        None => image.page_for(query).values[0].to_string(),
    }
}

fn with_comparison<T>(
    old: &str,
    new: &str,
    work: impl FnOnce(&Comparison<'_>, &Review<'_>) -> T,
) -> T {
    let [old, new] = [old, new].map(|text| Folder::new().with("rules", text).contents(true));
    let times = EnteredTimes::new();
    let (mut before, mut after) = (Reference::new(&old), Reference::new(&new));
    let comparison = Comparison::quick((&old, &mut before), (&new, &mut after), AT).unwrap();
    work(&comparison, &Review::new(&comparison, [&mut before, &mut after], [&times; 2]))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn the_review_lists_exactly_the_changes_that_players_get(
        (old, other, kept, is_list) in (rules(), rules(), any::<[bool; 7]>(), any::<bool>()),
        samples in prop::collection::vec((0..4_usize, 0..3_usize, any::<u64>(), 0..30 * 24_i64), 300),
    ) {
        let mut new = other;
        new.default = if kept[5] { old.default } else { new.default };
        new.overrides.extend(old.overrides.iter().skip(usize::from(kept[6])).cloned());
        new.knobs = std::array::from_fn(|at| if kept[at] { old.knobs[at] } else { new.knobs[at] });
        with_comparison(&old.text(is_list), &new.text(is_list), |comparison, review| {
            let live = comparison.images.each_ref().map(Image::clone);
            let killed = live.each_ref().map(|one| one.without_overrides(["price"].into_iter()).unwrap_or(one.clone()));
            let pair = |query: Query<'_>, is_killed: bool| if is_killed { &killed } else { &live }.each_ref().map(|image| read(image, query));
            let own = review.edited.iter().chain(&review.affected).filter(|one| one.change.name == "price");
            let reads = Resolver::new(comparison).reads("price");
            // Without overrides, the edit is the change that players get.
            let lines = own.flat_map(|one| if reads.has_overrides { &one.values } else { &one.edits });
            let listed = Vec::from_iter(lines.filter_map(|line| Some([line.detail.old.clone()?, line.detail.new.clone()?])));

            let examples = Vec::from_iter(reads.groups.iter().map(|group| {
                let query = Query { scope: &group.scope, player: group.player.unwrap_or(0), now_ms: group.at_ms };
                pair(query, group.is_killed)
            }));
            assert!(reads.gaps.is_empty(), "{:?}", reads.gaps);
            assert!(listed.iter().all(|pair| examples.contains(pair)), "{listed:?} {examples:?}");

            for (zone, shard, bits, hours) in samples {
                let zone = [None, Some("brazil"), Some("japan"), Some("peru")][zone];
                let scope = Scope::new(zone, [None, Some("s1"), Some("s2")][shard]).unwrap();
                let player = [0, 7, 900_001 + bits / 8 % 5, bits, bits][bits as usize % 5];
                for is_killed in [false, true] {
                    let got = pair(Query { scope: &scope, player, now_ms: AT + hours * HOUR }, is_killed);
                    assert!(got[0] == got[1] || listed.contains(&got), "{got:?} for {player} in {scope:?}: {listed:?}");
                }
            }
        });
    }
}

/// Returns the lines on a price of 100, or 40 in Brazil, and the changes beyond 3x.
fn price(default: u8, overrides: &[(&[usize], u8)]) -> [Vec<String>; 2] {
    let old = Rules { default: 100, overrides: vec![(vec![0], 40)], knobs: [5; 5] };
    let mut new = Rules { default, ..old.clone() };
    new.overrides.extend(overrides.iter().map(|(conditions, value)| (conditions.to_vec(), *value)));
    lines(&old, &new)
}

fn lines(old: &Rules, new: &Rules) -> [Vec<String>; 2] {
    with_comparison(&old.text(false), &new.text(false), |comparison, review| {
        let lines =
            review.edited.iter().chain(&review.affected).flat_map(|one| &one.values).map(|line| {
                let Detail { what, old, new } = &line.detail;
                format!("{what}: {}", Vec::from_iter(old.iter().chain(new).cloned()).join(" → "))
            });
        let over = ValueCheck::new(comparison, &|factor| factor > 3.0).over.into_iter();
        [lines.collect(), over.map(|one| one.what).collect()]
    })
}

#[test]
fn an_experiment_that_replaces_a_zones_price_names_the_zone() {
    let [lines, over] = price(100, &[(&[5], 100), (&[6], 130)]);
    let expected = [
        "in zone brazil in arm trial.b: 40 → 130",
        "in zone brazil in arm trial.a: 40 → 100",
        "in arm trial.b: 100 → 130",
    ];
    assert_eq!(
        (lines, over),
        (
            expected.map(String::from).into(),
            vec!["param price in zone brazil in arm trial.b".to_owned()]
        )
    );
    let [lines, _] = price(100, &[(&[8], 200)]);
    assert_eq!(lines[1], "during weekend, next at 2026-12-05 04:00 UTC: 100 → 200");
}

#[test]
fn a_default_that_an_experiment_covers_reaches_no_player_but_counts_for_the_limit() {
    let old = Rules { default: 10, overrides: vec![(vec![5], 10), (vec![6], 9)], knobs: [5; 5] };
    let [lines, over] = lines(&old, &Rules { default: 150, ..old.clone() });
    let expected = [
        "without a player: 10 → 150",
        "under kill --param: 10 → 150",
        "the new default reaches no player: ",
        "the new default loses to the override in arm trial.a: 10",
        "the new default loses to the override in arm trial.b: 9",
    ];
    assert_eq!((lines, over.len()), (expected.map(String::from).into(), 2));
}

#[test]
fn only_the_dates_on_which_the_value_changes_are_named() {
    let old = Rules { default: 100, overrides: vec![(vec![9], 200)], knobs: [5; 5] };
    let [shortened, _] = lines(&old, &Rules { overrides: vec![(vec![9, 10], 200)], ..old.clone() });
    assert_eq!(shortened, ["from 2026-12-09T12:00:00Z: 200 → 100"]);
    let [earlier, _] =
        lines(&old, &Rules { overrides: vec![(vec![10], 200), (vec![9], 200)], ..old.clone() });
    assert_eq!(earlier, ["until 2026-12-03T00:00:00Z: 100 → 200"]);
}
