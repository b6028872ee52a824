//! Values by player and time: the C functions, and the queries of the shared cases.

use std::ffi::CStr;
use std::mem::zeroed;
use std::ptr::{null, null_mut};
use std::time::{Duration, Instant};

use cairn_c::abi::cairn_status::CAIRN_OK;
use cairn_c::{
    cairn_begin, cairn_close, cairn_content_param_for, cairn_decide, cairn_open_pinned,
    cairn_param, cairn_param_for, cairn_pin, cairn_player_id, cairn_tick, cairn_unpin,
};
use cairn_ruleset::codegen;
use cairn_ruleset::contents::Contents;
use cairn_sdk::Version;

use crate::calls::{ALLOCATIONS, Rules, text};
use crate::cases::{SCOPES, build_ruleset, image, image_of};
use crate::content::assert_refused;
use crate::content_cases::escaped;

const UUID: &str = "9f1c2d3e-0a1b-4c2d-8000-00805f9b34fb";
/// The start of the override `double`.
const FROM: i64 = 1_799_427_600_000;
/// The start of a night hunt, which lasts two hours.
const HUNT: i64 = 1_795_201_200_000;
const HOUR: i64 = 3_600_000;

pub(crate) fn queries() -> Vec<String> {
    let mut queries = Vec::new();
    let (upper, bare) = (UUID.to_uppercase(), UUID.replace('-', ""));
    let numbers = ["0", "17", "017", "+17", "-1", "18446744073709551615", "18446744073709551616"];
    let (digits, blocks) = ("1234567890".repeat(4), "x".repeat(129));
    let long = [&digits[..21], &digits[..32], "-9223372036854775809", &blocks[..64], &blocks];
    let names = [UUID, &upper, &bare, "zoë", "Zoë", "zoë\0", " 17", "0x11", ""];
    for key in numbers.iter().chain(&names).chain(&long).map(|key| escaped(key.as_bytes())) {
        queries.push(format!("player id text={key}"));
        queries.push(format!("param_for season now=1 player={key}"));
    }
    for now in [FROM, FROM + HOUR, HUNT, HUNT + 2 * HOUR].into_iter().flat_map(|at| [at - 1, at]) {
        queries.push(format!("param_for spawns now={now} player=17"));
        queries.push(format!("value_for banner now={now} player=0"));
        queries.push(format!("eval visit now={now} seed=1 player=17"));
    }
    for (player, scope) in SCOPES.iter().cycle().take(15).enumerate() {
        queries.push(format!("param_for spawns now={FROM} player={player}{scope}"));
        queries.push(format!("eval visit now={FROM} seed=1 player={player}{scope}"));
    }
    queries.extend(
        ["bonus", "nothing", "audience.testers"]
            .map(|name| format!("param_for {name} now=1 player=17 at=eu-west/newcomers")),
    );
    queries.extend(
        ["banner", "tiers", "motd", "nothing"]
            .map(|name| format!("value_for {name} now=1 player=17 at=eu-west/")),
    );
    queries.push(format!("value_for tiers now={FROM} player=0"));
    queries.push(format!("eval visit now={HUNT} seed=1 player=0 active.night_hunt=0"));
    queries.push(format!("eval visit now={FROM} seed=1 player=0 active.night_hunt=1"));
    let at_zero =
        ["", " active.modern=0"].map(|set| format!("eval fair now=0 seed=1 player=0{set}"));
    queries.extend(at_zero);
    queries.extend(["param season", "param audience.testers"].map(str::to_owned));
    queries
}

/// The queries for the group in which the overrides of `spawns` and `banner` are disabled.
pub(crate) fn killed_queries() -> Vec<String> {
    let each = ["", " at=eu-west/"].into_iter().flat_map(|scope| {
        ["param_for spawns", "param_for season", "value_for banner", "eval visit seed=1"]
            .map(|ask| format!("{ask} now={FROM} player=17{scope}"))
    });
    each.chain([format!("value_for banner now={HUNT} player=0")]).collect()
}

#[test]
fn reads_for_a_player_and_a_time_do_not_allocate() {
    let rules = Rules::open();
    for (name, player, now, expected, banner) in [
        (c"spawns", UUID, FROM, (3, "double"), ("Hello, tester", "testers")),
        (c"spawns", "", FROM, (1, "default"), ("Hello", "default")),
        (c"spawns", "", HUNT, (4, "night_hunt"), ("Hunt!", "night_hunt")),
        (c"spawns:int", "", HUNT - 1, (1, "default"), ("Hello", "default")),
        (c"season", "zoë", 0, (2, "testers"), ("Hello, tester", "testers")),
    ] {
        // SAFETY: An open handle, pinned content, valid strings, and output pointers.
        unsafe {
            let (mut id, mut content, mut value, mut cell) = (1, null(), zeroed(), zeroed());
            let (mut variant, mut cell_variant) = (zeroed(), zeroed());
            let before = ALLOCATIONS.get();
            let statuses = [
                cairn_pin(rules.0, &raw mut content),
                cairn_player_id(player.as_ptr().cast(), player.len(), &raw mut id),
                cairn_param_for(rules.0, name.as_ptr(), id, now, &raw mut value, &raw mut variant),
                cairn_content_param_for(
                    content,
                    c"banner".as_ptr(),
                    c"text".as_ptr(),
                    id,
                    now,
                    &raw mut cell,
                    &raw mut cell_variant,
                ),
            ];
            assert_eq!((statuses, ALLOCATIONS.get()), ([CAIRN_OK; 4], before), "{name:?} at {now}");
            assert_eq!((value.raw, &*text(variant)), expected);
            assert_eq!((&*text(cell.text), &*text(cell_variant)), banner);
            cairn_unpin(content);
        }
    }
}

#[test]
fn warm_evaluations_for_other_players_do_not_allocate() {
    let rules = Rules::open();
    // SAFETY: An open handle, a NUL-terminated string, and null for the optional pointers.
    let visit = |player| unsafe {
        assert_eq!(cairn_begin(rules.0, c"visit".as_ptr(), FROM, 1, player), CAIRN_OK);
        assert_eq!(cairn_decide(rules.0, null(), 0, null_mut()), CAIRN_OK);
    };
    visit(0);
    let before = ALLOCATIONS.get();
    (1..50).for_each(visit);
    assert_eq!(ALLOCATIONS.get(), before);
}

const BLINKING: &str = r#"
ruleset "cases" {
  dialect = 1
  context = "cases@1"
}
timer "blink" {
  every    = "2s"
  duration = "1s"
}
param "lit" {
  type     = bool
  default  = false
  external = true
  override {
    during = blink
    value  = true
  }
}
"#;

#[test]
#[allow(clippy::disallowed_methods, reason = "a tick reads the real clock")]
fn a_game_that_reads_only_after_a_change_follows_the_schedule() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("blink.rules.hcl"), BLINKING).unwrap();
    let rules = Rules::of(image_of(folder.path().to_str().unwrap()));
    let (mut seen, mut unchanged, start) = ([[false; 2]; 2], 0, Instant::now());
    // SAFETY: Open handles, a NUL-terminated string, and output pointers.
    unsafe {
        let (mut pinned, mut changed, mut value) = (null_mut(), false, zeroed());
        assert_eq!(cairn_open_pinned(rules.0, &raw mut pinned), CAIRN_OK);
        while seen != [[true; 2]; 2] || unchanged == 0 {
            assert!(start.elapsed() < Duration::from_secs(60), "{seen:?}, {unchanged}");
            for (handle, seen) in [rules.0, pinned].into_iter().zip(&mut seen) {
                assert_eq!(cairn_tick(handle, &raw mut changed), CAIRN_OK);
                if changed {
                    assert_eq!(cairn_param(handle, c"lit".as_ptr(), &raw mut value), CAIRN_OK);
                    seen[usize::from(value.raw == 1)] = true;
                } else if seen.contains(&true) {
                    unchanged += 1;
                }
            }
            // One frame.
            std::thread::sleep(Duration::from_millis(10));
        }
        cairn_close(pinned);
    }
}

#[test]
fn invalid_reads_get_a_message() {
    let rules = Rules::open();
    // SAFETY: An open handle, valid strings, and null for the optional pointers.
    unsafe {
        let read = |name: &CStr, player, now| {
            cairn_param_for(rules.0, name.as_ptr(), player, now, null_mut(), null_mut())
        };
        assert_refused(read(c"spawns", 17, -1), "the time is -1");
        assert_refused(read(c"spawns", 17, FROM * 1_000_000), "pass milliseconds");
        assert_refused(read(c"banner", 17, 1), "pin the version");
        assert_refused(read(c"experiment.gift.generous", 17, 1), "no parameter");
        // Only testers get the value that this generated code does not know.
        assert_eq!(read(c"season:enum:meadow,crypt", 1, 1), CAIRN_OK);
        assert_refused(read(c"season:enum:meadow,crypt", 17, 1), "the type of the parameter");
        assert_refused(cairn_player_id(c"\xff".as_ptr(), 1, null_mut()), "not UTF-8");
    }
}

#[test]
fn generated_code_omits_synthetic_parameters() {
    let built = build_ruleset("rules");
    let contents = Contents::of_bundle(&built.manifest, &built.blobs).unwrap();
    assert!(contents.schema.params.iter().any(|param| param.name == "audience.testers"));
    let code = codegen::generate(&contents, codegen::Language::Rust);
    assert!(code.contains("spawns:int") && !code.contains("testers"));
    assert_eq!(codegen::schema_hash(&contents), Version::open(1, image()).unwrap().schema_hash());
}
