//! Tests of `cairn calendar`: table, JSON and iCalendar output.

use cairn_harness::blocking::Cli;

use crate::{EXAMPLE, cairn};

fn calendar() -> Cli {
    cairn().args(&["calendar", EXAMPLE])
}

const DECEMBER: [&str; 6] =
    ["--from", "2026-12-01", "--to", "2026-12-31", "--zone", "Europe/Paris"];

#[test]
fn a_month_is_listed_with_its_overlaps() {
    let text = calendar().ok(&DECEMBER);
    assert!(text.starts_with("FROM"), "{text}");
    assert!(text.contains("+01:00") && text.contains("OVERLAP"), "{text}");
    let json = calendar().json(&DECEMBER);
    let windows = json["windows"].as_array().unwrap();
    let last = text.trim_end().lines().last().unwrap();
    let overlaps = json["overlaps"].as_array().unwrap().len();
    assert_eq!(last, format!("{} windows, {overlaps} overlaps", windows.len()));
    // 1 December 00:00 and 31 December 23:59:59.999 in Paris.
    assert_eq!(
        (json["from_ms"].as_i64(), json["to_ms"].as_i64()),
        (Some(1_796_079_600_000), Some(1_798_757_999_999))
    );
    for window in windows {
        assert!(window["start_ms"].as_i64() <= json["to_ms"].as_i64());
        assert!(window["end_ms"].as_i64() >= json["from_ms"].as_i64());
    }
}

#[test]
fn ics_output_is_well_formed_and_deterministic() {
    let text = calendar().ok(&[&DECEMBER[..], &["--ics"]].concat());
    assert!(
        text.starts_with("BEGIN:VCALENDAR\r\nVERSION:2.0\r\n")
            && text.ends_with("END:VCALENDAR\r\n")
    );
    assert_eq!(text.matches("BEGIN:VEVENT").count(), text.matches("END:VEVENT").count());
    let mut ids: Vec<&str> = text.lines().filter(|line| line.starts_with("UID:")).collect();
    let count = ids.len();
    ids.sort_unstable();
    ids.dedup();
    assert!(count > 0 && ids.len() == count, "event UIDs must be unique");
    assert!(text.split("\r\n").all(|line| line.len() <= 75 && !line.contains('\n')));
    assert_eq!(
        text,
        calendar().ok(&[&DECEMBER[..], &["--ics"]].concat()),
        "the output must be deterministic"
    );
}

#[test]
fn bad_periods_zones_and_timers_are_refused_with_a_hint() {
    for (arguments, part) in [
        (vec!["--from", "2026-12-31", "--to", "2026-12-01"], "begins at"),
        (vec!["--from", "2026-12-01", "--to", "2037-12-01"], "limit 3660"),
        (vec!["--from", "soon", "--to", "2026-12-01"], "hint: example: --from"),
        (
            vec!["--from", "2026-12-01", "--to", "2026-12-02", "--zone", "Mars/Olympus"],
            "hint: use an IANA time zone, such as `Europe/Paris` or `UTC`",
        ),
        (
            vec!["--from", "2026-12-01", "--to", "2026-12-02", "--zone", "GMT+1"],
            "hint: use an IANA time zone",
        ),
        (
            vec!["--from", "2026-12-01", "--to", "2026-12-02", "--zone", "berlin"],
            "hint: did you mean `Europe/Berlin`?",
        ),
        (
            vec!["--from", "2026-12-01", "--to", "2026-12-02", "--zone", "america/new york"],
            "hint: did you mean `America/New_York`?",
        ),
        (
            vec!["--from", "2026-12-01", "--to", "2026-12-02", "--zone", "Europe/Pariss"],
            "hint: did you mean `Europe/Paris`?",
        ),
        (
            vec!["--from", "2026-12-01", "--to", "2026-12-02", "--timer", "nothing"],
            "no timer `nothing`",
        ),
    ] {
        calendar().fails(2, &arguments, &[part, "hint: "]);
    }
}

#[test]
fn self_overlapping_and_always_active_timer_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let rules = dir.path().join("snow.rules.hcl");
    let timer = "ruleset \"snow\" {\n  dialect = 1\n  context = \"hunt@1\"\n}\ntimer \"snow\" {\n  \
                 cron = \"0 19 * * *\"\n  zone = \"UTC\"\n  duration = \"2d\"\n}\n";
    std::fs::write(&rules, timer).unwrap();
    let calendar = cairn().arg("calendar").arg(&rules).args("--from 2026-12-01 --to 2026-12-03");
    let text = calendar.ok("-o table");
    assert!(text.contains("snow twice"), "{text}");
    let last: Vec<&str> = text.trim_end().lines().rev().take(2).collect();
    assert_eq!(last, ["5 windows, 1 overlap", "snow is active throughout the period"]);
    let json = calendar.json("");
    assert_eq!(json["always"], serde_json::json!(["snow"]));
    assert_eq!(json["overlaps"][0]["timers"], serde_json::json!(["snow", "snow"]));
}

#[test]
fn the_page_draws_an_override_during_a_frequent_timer_as_a_band() {
    let rules = "ruleset \"a\" {\n dialect = 1\n context = \"a@1\"\n}\n\
        timer \"often\" {\n every = \"5m\"\n duration = \"1m\"\n}\n\
        param \"lit\" {\n type = bool\n default = false\n override {\n during = often\n value = true\n }\n}\n";
    let dir = cairn_harness::files::folder(&[("a.rules.hcl", rules)]);
    cairn().dir(dir.path()).ok("calendar . --from 2026-12-01 --to 2026-12-28 --page a.html");
    let page = std::fs::read_to_string(dir.path().join("a.html")).unwrap();
    assert_eq!(page.matches("repeatedly through Mon 2026-12-28 23:56").count(), 2, "{page}");
}
