use cairn_ruleset::lang::{self, Source};

use super::value::Kind;
use super::{Context, Rules, pages};
use crate::arguments::Fields;

/// Deliberately not formatted.
const RULES: &str = "ruleset \"r\" {\n\tdialect = 1\n\tcontext = \"r@1\"\n}
audience \"early\" { share = 0.05 }
audience \"testers\" {\n\tplayers = [\n\t\t# QA\n\t\t17, # Ana\n\t\t18 # Bo\n\t]\n}
experiment \"gift\" { arms = { control = 1, generous = 1 } }
loot_table \"chest\" {\n\tentry \"coin\" { weight=5 } # é\n\tentry \"gem\" { weight = (2) }\n}
param \"motd\" {\n\ttype = text\n\tdefault = \"hi\"\n}
param \"rate\" {
\ttype = decimal(-1.0, 5.0)
\tdefault =   1.50 /* two
\tlines */
\t# weekend
\toverride {
\t\tzone = \"eu\"
\t\taudience = early # trial
\t\tvalue = 2
\t}
}";

fn sources(text: &str) -> [Source; 1] {
    [Source { name: "a.rules.hcl".to_owned(), text: text.to_owned() }]
}

/// Submits the form `KIND NAME [OVERRIDE]`, and checks that the result compiles.
fn edit(text: &str, form: &str, pairs: &[(&str, &str)]) -> Result<String, String> {
    let (files, words) = (sources(text), form.split(' ').collect::<Vec<_>>());
    let fields = pairs.iter().map(|(name, text)| (name.to_string(), text.to_string())).collect();
    let rules = Rules::scan(&files);
    let form = rules.form(words[0], words[1], words.get(2).copied()).unwrap();
    let edited = form.apply(&fields, NOW_MS).map_err(|failure| failure.message)?;
    assert_eq!(lang::check_declarations(&sources(&edited)).errors().next(), None, "{edited}");
    Ok(edited)
}

#[track_caller]
fn check(form: &str, pairs: &[(&str, &str)], old: &str, new: &str) {
    assert_eq!(RULES.matches(old).count(), 1);
    let expected = RULES.replace(old, new);
    assert_eq!(edit(RULES, form, pairs).unwrap(), expected);
    let windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    assert_eq!(edit(&windows(RULES), form, pairs).unwrap(), windows(&expected));
}

#[test]
fn edits_change_only_their_spans() {
    check("param rate", &[("default", "-.5")], "1.50", "-0.5");
    check("param rate 0", &[("value", "2"), ("from", ""), ("share", "7 %")], "0.05", "0.07");
    check("audience early", &[("share", "0.0001")], "0.05", "0.000001");
    check(
        "param rate 0",
        &[("zone", ""), ("arm", "gift.generous")],
        "zone = \"eu\"",
        "arm = gift.generous",
    );
    check("param rate 0", &[("audience", "")], "audience = early", "");
    let block = &RULES[RULES.find("\toverride").unwrap()..RULES.len() - 1];
    check("param rate 0", &[("remove", "yes")], block, "");
}

#[test]
fn expressions_are_not_overwritten() {
    check("loot_table chest", &[("weight-coin", "9"), ("weight-gem", "3")], "weight=5", "weight=9");
    assert_eq!(Kind::Int.show("1 + 2"), None);
    assert_eq!(Kind::Text.show(r#""a\rb""#), None);
    assert_eq!(Kind::List(Box::new(Kind::Text)).show(r#"["a\nb"]"#), None);
}

#[test]
fn list_items_keep_their_comments() {
    let old = "# QA\n\t\t17, # Ana\n\t\t18 # Bo";
    let new = "\"cy\",\n\t\t18, # Bo\n\t\t# QA\n\t\t17, # Ana";
    check("audience testers", &[("players", "cy\r\n18\r\n17\r\n")], old, new);
    check("audience testers", &[("players", "17")], "18 # Bo", "# Bo");
}

#[test]
fn new_override_follows_the_layout() {
    let pairs = [("value", "3"), ("new_audience", "few"), ("new_share", "5")];
    let new = "\t}\n\toverride {\n\t\taudience = few\n\t\tvalue    = 3.0\n\t}\n}\n\naudience \"few\" { share = 0.05 }\n";
    check("param rate new", &pairs, "\t}\n}", new);
    let new = "\toverride {\n\t\taudience = testers\n\t\tvalue    = 3.0\n\t}\n\t# weekend";
    check(
        "param rate new",
        &[("value", "3"), ("audience", "testers"), ("first", "yes")],
        "\t# weekend",
        new,
    );
}

#[test]
fn new_timer_takes_exactly_one_schedule() {
    let form = |more: &[(&'static str, &'static str)]| {
        [&[("name", "raid"), ("time_zone", "Asia/Tokyo"), ("days", "Every day")], more].concat()
    };
    for (pairs, body) in [
        (
            form(&[("days", "Friday"), ("start", "20:05"), ("duration", "2h")]),
            "cron     = \"5 20 * * FRI\"\n\tzone     = \"Asia/Tokyo\"\n\tduration = \"2h\"",
        ),
        (form(&[("cron", "0 9 1 * *")]), "cron = \"0 9 1 * *\"\n\tzone = \"Asia/Tokyo\""),
        (form(&[("every", "1h")]), "every = \"1h\""),
        (
            form(&[("days", "Friday"), ("week", "Last in the month"), ("start", "09:00")]),
            "cron = \"0 9 * * FRIL\"\n\tzone = \"Asia/Tokyo\"",
        ),
    ] {
        check(
            "new timer",
            &pairs,
            "r@1\"\n}",
            &format!("r@1\"\n}}\n\ntimer \"raid\" {{\n\t{body}\n}}"),
        );
        let added = edit(RULES, "new timer", &pairs).unwrap();
        assert!(edit(&added, "new timer", &pairs).unwrap_err().contains("already exists"));
    }
    for (pairs, message) in [
        (form(&[]), "enter a start time"),
        (form(&[("start", "24:00")]), "`24:00` is not a time from"),
        (form(&[("start", "20:00"), ("every", "1h")]), "only one of"),
        (form(&[("days", "Friday"), ("every", "1h")]), "needs a start time"),
        (form(&[("start", "20:00"), ("time_zone", "")]), "enter a time zone"),
        (form(&[("week", "First in the month"), ("start", "20:00")]), "needs a single weekday"),
        (form(&[("name", "a\" {")]), "is not a name"),
    ] {
        assert!(edit(RULES, "new timer", &pairs).unwrap_err().contains(message), "{message}");
    }
}

/// 2027-01-02.
const NOW_MS: i64 = 1_798_848_000_000;

#[test]
fn a_one_off_event_is_active_only_from_its_start_to_its_end() {
    const ZONE: &str = "Europe/Paris";
    let add = |from, until| {
        let pairs = [("name", "fair"), ("time_zone", ZONE), ("from", from), ("until", until)];
        edit(RULES.split_once("audience").unwrap().0, "new once", &pairs)
    };
    for (from, until) in [
        ("2027-01-01 00:00", "2027-01-03 00:00"),
        // Last year's occurrence would still be running.
        ("2027-12-20 18:00", "2028-01-10 06:30"),
        ("2030-03-30 12:00", "2030-03-31 12:00"),
        ("2032-02-29 00:00", "2032-03-01 00:00"),
    ] {
        let program = lang::check(&sources(&add(from, until).unwrap())).program.unwrap();
        let timer = program.timers.iter().find(|timer| timer.name == "fair").unwrap();
        let clock = cairn_ruleset::schedule::Clockwork::new("r", timer).unwrap();
        let [start, end] = [from, until].map(|time| super::instant_ms(time, ZONE).unwrap());
        assert_eq!(clock.next_after(NOW_MS - 366 * 86_400_000), Some(start), "{from}");
        assert_eq!((clock.end_of(start, timer.duration_ms), clock.next_after(start)), (end, None));

        let saved = sources(&add(from, until).unwrap());
        let rules = Rules::scan(&saved);
        assert_eq!(rules.find("timer", "fair").unwrap().period().unwrap(), [from, until]);
        let later = ["2029-05-01 10:00", "2029-05-02 10:00"];
        let pairs = [("time_zone", ZONE), ("from", later[0]), ("until", later[1])];
        assert_eq!(edit(&saved[0].text, "move fair", &pairs), add(later[0], later[1]));
    }
    for (from, until, message) in [
        ("2027-03-01 10:00", "2027-03-01 10:00", "is not after the start"),
        ("2026-11-01 10:00", "2026-11-02 10:00", "has already passed"),
        ("2027-03-01 10:00", "2028-03-01 12:00", "more than 364 days"),
        ("2027-03-01 10:00:30", "2027-03-02 10:00", "not a whole minute"),
        ("2027-03-28 02:30", "2027-03-29 10:00", "skip"),
    ] {
        assert!(add(from, until).unwrap_err().contains(message), "{message}");
    }
}

#[test]
fn formatted_file_stays_formatted() {
    let edited = edit(&lang::format(RULES).unwrap(), "param rate 0", &[("shard", "a")]).unwrap();
    assert!(edited.contains("shard    = \"a\""), "{edited}");
    assert_eq!(lang::format(&edited).unwrap(), edited);
}

#[test]
fn input_never_becomes_syntax_or_markup() {
    for text in ["\"\n}\nparam \"x\" {", "${a} $${b} %{c}\\", "\n</textarea><b>\t👩\u{200d}🚀 ", ""]
    {
        let files = sources(&edit(RULES, "param motd", &[("default", text)]).unwrap());
        let rules = Rules::scan(&files);
        let form = rules.form("param", "motd", None).unwrap();
        assert_eq!(form.inputs[0].current().unwrap(), text);
        assert!(
            !(pages::form((&form, &Context::default()), "", &Fields::new(), None)
                + &super::index(&rules, &Context::default(), "<b>"))
                .contains("<b>")
        );
    }
    for name in ["value", "audience", "arm", "from", "new_audience", "new_share"] {
        let pairs = [
            ("value", "3"),
            ("new_audience", "few"),
            ("new_share", "5"),
            (name, "1\nshard = \"x\""),
        ];
        assert!(edit(RULES, "param rate new", &pairs).is_err(), "{name}");
    }
}

#[test]
fn times_are_unambiguous() {
    for (typed, zone, expected) in [
        ("2027-01-08 18:00", "Europe/Paris", "\"2027-01-08T18:00:00+01:00\""),
        ("2027-07-08 18:00:05", "Europe/Paris", "\"2027-07-08T18:00:05+02:00\""),
        ("2027-01-08 18:00 -05:00", "Europe/Paris", "\"2027-01-08T18:00:00-05:00\""),
        ("2027-01-08T18:00:00Z", "", "\"2027-01-08T18:00:00Z\""),
        ("2027-01-08 18:00", "", "is not a time zone"),
        ("2027-10-31 02:30", "Europe/Paris", "occurs twice"),
        ("2027-03-28 02:30", "Europe/Paris", "skip"),
        ("2027-02-30 18:00", "UTC", "is not a time such as"),
    ] {
        let (Ok(text) | Err(text)) = Kind::Instant.literal(typed, "", zone);
        assert!(text.contains(expected), "{typed}: {text}");
    }
}

#[test]
fn kept_offset_must_agree_with_the_zone() {
    for (typed, zone, is_accepted) in [
        ("2027-07-08 18:00:00+01:00", "Europe/Paris", false),
        ("2027-01-09 18:00:00+01:00", "Asia/Tokyo", false),
        ("2027-01-09 18:00:00+01:00", "Europe/Paris", true),
        ("2027-10-31 02:30:00+01:00", "Europe/Paris", true),
        ("2027-07-08 18:00:00-05:00", "Europe/Paris", true),
        ("2027-07-08 18:00:00+01:00", "", true),
    ] {
        let result = Kind::Instant.literal(typed, "\"2027-01-08T18:00:00+01:00\"", zone);
        assert_eq!(result.is_ok(), is_accepted, "{typed} in {zone}: {result:?}");
    }
}

#[test]
fn imported_file_has_no_form() {
    let files = [Source { name: "../shared/a.rules.hcl".to_owned(), text: RULES.to_owned() }];
    assert!(Rules::scan(&files).form("param", "rate", None).is_none());
}

#[test]
fn loot_entries_are_added_and_removed() {
    let ring = [("new_entry", "ring"), ("new_weight", "3")];
    let added = edit(RULES, "loot_table chest", &ring).unwrap();
    assert!(added.contains("(2) }\n\tentry \"ring\" { weight = 3 }\n}"), "{added}");
    let more = [
        ("new_item", "a\"${b}"),
        ("new_count", "1 to 3"),
        ("remove-gem", "yes"),
        ("weight-gem", "x"),
    ];
    let replaced = edit(RULES, "loot_table chest", &[&ring[..], &more].concat()).unwrap();
    let entry = "# é\n\tentry \"ring\" {\n\t\tweight = 3\n\t\titem   = \"a\\\"$${b}\"\n\t\tcount  = [1, 3]\n\t}\n}";
    assert!(replaced.contains(entry), "{replaced}");
    for (pairs, message) in [
        (&ring[..1], "both a name and a weight"),
        (&[ring[0], ("new_weight", "0")], "Weight: 0 is outside 1 to"),
        (&[ring[0], ring[1], ("new_count", "3-1")], "`3-1` is not a count"),
    ] {
        assert!(edit(RULES, "loot_table chest", pairs).unwrap_err().contains(message), "{message}");
    }
}

const TRIAL: [(&str, &str); 10] = [
    ("name", "pace"),
    ("share", "20"),
    ("arm-1", "control"),
    ("weight-1", "3"),
    ("value-1", "1.5"),
    ("arm-2", "fast"),
    ("weight-2", "1"),
    ("value-2", "4"),
    ("arm-3", ""),
    ("weight-3", "1"),
];

#[test]
fn new_experiment_gives_each_arm_an_override() {
    let new = "\t}
\toverride {\n\t\tarm   = pace.control\n\t\tvalue = 1.5\n\t}
\toverride {\n\t\tarm   = pace.fast\n\t\tvalue = 4.0\n\t}
}

experiment \"pace\" {\n\tshare = 0.2\n\tarms  = { control = 3, fast = 1 }\n}\n";
    check("new experiment rate", &TRIAL, "\t}\n}", new);
    let with =
        |form, more: &[(&'static str, &'static str)]| edit(RULES, form, &[&TRIAL, more].concat());
    let texts =
        with("new experiment motd", &[("value-1", ""), ("value-2", "\"\r\n}${a}")]).unwrap();
    assert!(texts.contains("value = \"\"\n") && texts.contains(r#""\"\n}$${a}""#), "{texts}");
    for (pair, message) in [
        (("name", "gift"), "`gift` already exists"),
        (("name", "a\" {"), "is not a name"),
        (("share", "120"), "outside 0 to 100"),
        (("arm-2", "2x"), "Name of arm 2: `2x` is not a name"),
        (("arm-2", "control"), "already called `control`"),
        (("weight-2", "0"), "Weight of arm 2: 0 is outside 1 to 1000000"),
        (("value-2", "6"), "Value of arm 2: 6 is outside -1.0 to 5.0"),
        (("value-3", "2"), "Name of arm 3: enter a name"),
        (("arm-3", "slow"), "Value of arm 3:"),
    ] {
        let error = with("new experiment rate", &[pair]).unwrap_err();
        assert!(error.contains(message), "{error}");
    }
    assert!(edit(RULES, "new experiment rate", &TRIAL[..5]).unwrap_err().contains("at least 2"));
}

/// Removes a declaration from a single file.
fn remove(text: &str, (kind, name): (&str, &str), kept: Option<&str>) -> String {
    let files = sources(text);
    let edited = Rules::scan(&files).removal(kind, name).unwrap().apply(kept).remove(0).new;
    assert_eq!(lang::check_declarations(&sources(&edited)).errors().next(), None, "{edited}");
    edited
}

#[test]
fn removal_restores_the_text_except_for_the_kept_values() {
    let unix = RULES.replacen("}\n", "}\n\n", 1) + "\n";
    let windows = format!("\u{feff}{}", unix.replace('\n', "\r\n"));
    for text in [&lang::format(&unix).unwrap(), &unix, &windows] {
        let trial = edit(text, "new experiment rate", &TRIAL).unwrap();
        assert_eq!(&remove(&trial, ("experiment", "pace"), None), text);
        assert_eq!(
            remove(&trial, ("experiment", "pace"), Some("fast")),
            text.replace("1.50", "4.0")
        );

        let event = [("name", "fair"), ("every", "1d"), ("duration", "1h")];
        let event = edit(text, "new timer", &event).unwrap();
        let event = edit(&event, "param rate new", &[("during", "fair"), ("value", "3")]).unwrap();
        assert_eq!(&remove(&event, ("timer", "fair"), None), text);
    }
}

#[test]
fn a_kept_override_with_other_conditions_only_loses_its_arm() {
    let add = |pairs: &[_]| {
        edit(RULES, "param rate new", &[&[("zone", "us"), ("value", "3")], pairs].concat())
    };
    let trial = add(&[("arm", "gift.generous"), ("variant", "b")]).unwrap();
    let ended = remove(&trial, ("experiment", "gift"), Some("generous"));
    let words = |text: &str| text.split_whitespace().collect::<String>();
    let expected = remove(&add(&[]).unwrap(), ("experiment", "gift"), None);
    assert_eq!(words(&ended), words(&expected));
}

#[test]
fn a_kept_list_keeps_the_comments_of_the_default() {
    let list = "list(text)\n\tdefault = [\n\t\t\"a\", # first\n\t\t\"b\",\n\t]";
    let text = RULES.replace("text\n\tdefault = \"hi\"", list);
    let pairs = [&TRIAL[..], &[("value-1", "a\nb"), ("value-2", "a\nc")]].concat();
    let trial = edit(&text, "new experiment motd", &pairs).unwrap();
    let ended = |arm| remove(&trial, ("experiment", "pace"), Some(arm));
    assert!(ended("control").contains(list));
    assert!(ended("fast").contains(&list.replace("\"b\"", "\"c\"")));
}
