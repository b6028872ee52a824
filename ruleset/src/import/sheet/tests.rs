use super::*;
use crate::import::Target;
use crate::lang::{self, Source};

/// Cells as a text file has them, with `|` between them.
fn sheet(text: &str) -> Sheet {
    let cell = |text: &str| Cell { text: text.to_owned(), kind: Kind::Text };
    let rows = text
        .lines()
        .enumerate()
        .map(|(at, line)| Row { number: at + 1, cells: line.split('|').map(cell).collect() });
    Sheet { name: "loot.csv".to_owned(), rows: rows.collect(), guessed: None }
}

fn reading() -> Reading {
    Reading { table: "chest".to_owned(), ..Reading::default() }
}

fn target() -> Target {
    Target { ruleset: "hunt".to_owned(), context: "hunt@1".to_owned() }
}

#[track_caller]
fn found(text: &str, reading: &Reading) -> Tables {
    tables(&sheet(text), reading).unwrap_or_else(|asked| panic!("{asked:?}"))
}

/// The rules of a sheet alone.
#[track_caller]
fn rules(text: &str, reading: &Reading) -> String {
    let merged = merge(&[], &found(text, reading).tables, &target(), "chest").unwrap();
    assert!(lang::check(&merged.files).program.is_some(), "{:?}", merged.files);
    merged.files.into_iter().find(|file| file.name == "chest.rules.hcl").unwrap().text
}

/// The only question that a sheet raises, as people read it.
#[track_caller]
fn asked(text: &str, reading: &Reading) -> String {
    let asked = tables(&sheet(text), reading).expect_err("it was read");
    assert_eq!(asked.len(), 1, "{asked:?}");
    format!("{}; {}", asked[0], asked[0].choice)
}

const CHEST: &str = "loot_table \"chest\" {
  entry \"gold_coin\" {
    weight = 625
    count  = [10, 50]
  }
  entry \"iron_sword\" { weight = 250 }
  entry \"moonstone\" {
    weight = 125
    count  = [2, 4]
  }
}
";

#[test]
fn one_table_is_read_from_every_way_to_write_it() {
    for text in [
        "Item|Chance|Min|Max\ngold_coin|62.5%|10|50\niron_sword|25%|1|1\nmoonstone|12.5%|2|4",
        "Item|Chance|Min|Max\ngold_coin|62,5 %|10|50\niron_sword|25 %|1|1\nmoonstone|12,5\u{a0}%|2|4",
        "Harbour, autumn|||\n\n\nitem_id|Drop Chance (%)|Count\ngold_coin|62.5|10-50\n||\niron_sword|25|\nmoonstone|12.5|2–4\nTotal|100",
        "Name|Probability|From|To|Note\ngold_coin|0,625|10|50|x\niron_sword|0,25|||\nmoonstone|0,125|2|4|",
        "Weight|Chance|Item|Quantity\n625|1|gold_coin|10 to 50\n250|1|iron_sword|1\n125|1|moonstone|2..4",
        "Weight|Item|Qty\n0,625|gold_coin|10~50\n0,25|iron_sword|1\n0,125|moonstone|2-4",
    ] {
        assert_eq!(rules(text, &reading()), CHEST, "{text}");
    }
    let notes = found("Item|Weight|Note\na|1|\nb|1|y\nSumme:|2|", &reading()).left_out;
    assert_eq!(
        notes,
        [
            "loot.csv C1: the column `Note` (effect: nothing)",
            "loot.csv B4: the sum of the rows above"
        ]
    );
    assert_eq!(found("nothing|here\n1|2", &reading()), Tables::default());
}

#[test]
fn what_a_sheet_leaves_open_is_asked_with_the_cell() {
    let mut reading = reading();
    for (text, expected) in [
        (
            "Item|Weight\na|1,200",
            "loot.csv B2: `1,200` may be 1200, or a number with three decimals; \
             say --decimal point for 1200, --decimal comma for decimals",
        ),
        (
            "Item|Weight\na|1,5\nb|2.25",
            "loot.csv B3: `2.25` and `1,5` in loot.csv B2 have different decimal marks; write them alike",
        ),
        (
            "ID|Item|Weight\n1|a|1",
            "loot.csv B1: `ID` and `Item` may both be the item; say --column item=ID or --column item=Item",
        ),
        (
            "Item|Chance\na|5%\nb|10%",
            "loot.csv B2: from here on the chances are 15 % together; say --rest nothing if the rest gives \
             nothing, --rest shared if they are parts of their sum, --independent if each row drops by itself",
        ),
        (
            "Item|Chance\na|50%\nb|50",
            "loot.csv B3: `50` has no %, as others of its column have; write it with a %, or none with one",
        ),
        (
            "Item|Weight\na|1\nb|",
            "loot.csv B3: it is empty, and `b` needs a number there; write one, 0 for what never falls, or remove the row",
        ),
        (
            "Item|Weight|Min|Max\na|1||5",
            "loot.csv C2: it is empty, and the other end is not; write both, or none for 1",
        ),
        ("Item|Weight\na|x", "loot.csv B2: `x` is no number; write a number, or `guaranteed`"),
        ("Item|Weight\na|-1", "loot.csv B2: -1 is below 0; write 0 or more"),
        (
            "Item|Weight\na|1,2,3",
            "loot.csv B2: `1,2,3` is no number; write a number, or `guaranteed`",
        ),
        (
            "Item|Weight|Min|Max\na|1|5|2",
            "loot.csv C2: from 5 to 2 is no range; write the smaller number first",
        ),
        (
            "Item|Weight|Count\na|1|2.5",
            "loot.csv C2: `2.5` is no whole number; write how many fall at once, such as 1 or 10-50",
        ),
    ] {
        assert_eq!(asked(text, &reading), expected, "{text}");
    }
    // What was asked can be said.
    reading.decimal = Some(Mark::Point);
    assert!(rules("Item|Weight\na|1,200\nb|1", &reading).contains("weight = 1200"));
    reading.decimal = Some(Mark::Comma);
    assert!(rules("Item|Weight\na|1,200\nb|1", &reading).contains("weight = 12 }"));
    reading.decimal = None;
    reading.rest = Some(Rest::Nothing);
    assert!(
        rules("Item|Chance\na|5%\nb|10%", &reading).contains("entry \"nothing\" { weight = 85 }")
    );
    reading.rest = Some(Rest::Shared);
    assert!(!rules("Item|Chance\na|5%\nb|10%", &reading).contains("nothing"));
    // Rounding alone leaves nothing open, and is told.
    reading.rest = None;
    let rounded = found("Item|Chance\na|33%\nb|33%\nc|33%", &reading).left_out;
    assert_eq!(rounded, ["loot.csv B2: what 99 % together differ from 100 %, taken for rounding"]);
    assert!(rules("Item|Chance\na|33.3%\nb|33.3%\nc|33.3%", &reading).contains("weight = 333"));
    reading.columns = vec![(Column::Item, "ID".to_owned()), (Column::Weight, "Häufig".to_owned())];
    assert!(rules("ID|Item|Häufig\nmod:ruby|Ruby|1", &reading).contains("item   = \"mod:ruby\""));
}

#[test]
fn letters_of_a_guessed_encoding_are_asked_about_where_they_name_something() {
    let mut guessed = sheet("Item|Weight|Note\ncoin|1|für");
    guessed.guessed = Some("windows-1252".to_owned());
    assert_eq!(tables(&guessed, &reading()).unwrap().tables.len(), 1);
    guessed.rows[1].cells[0].text = "Goldmünze".to_owned();
    let asked = tables(&guessed, &reading()).unwrap_err();
    assert!(asked[0].to_string().starts_with("loot.csv A2: it reads `Goldmünze`"), "{asked:?}");

    let mut guessed = sheet("Table|Entry|Item|Weight\nHöhle|coin|coin|1");
    guessed.guessed = Some("windows-1252".to_owned());
    let asked = tables(&guessed, &reading()).unwrap_err();
    assert!(asked[0].to_string().starts_with("loot.csv A2: it reads `Höhle`"), "{asked:?}");
}

#[test]
fn several_tables_stand_below_each_other_and_roll_on_each_other() {
    let text = "Table|Item|Rolls on|Weight\nchest|coin||guaranteed\n||gems|1\n|'=SUM(A1)||3\ngems|ruby||0.5\n|opal||0";
    let expected = "loot_table \"chest\" {
  entry \"coin\" { guaranteed = true }
  entry \"gems\" {
    weight = 1
    table  = gems
  }
  entry \"sum_a1\" {
    weight = 3
    item   = \"=SUM(A1)\"
  }
}

loot_table \"gems\" {
  entry \"ruby\" { weight = 5 }
}
";
    assert_eq!(rules(text, &reading()), expected);
}

const WRITTEN: &str = "ruleset \"hunt\" {
  dialect = 1
  context = \"hunt@1\"
}

# What the harbour gives.
loot_table \"chest\" {
  # since spring
  entry \"coin\" { weight = 5 } # often
  entry \"sword\" {
    weight = 2
    item   = \"mod:sword\"
    when   = trigger.level > 3
  }
  entry \"crown\" {
    weight = 1
    count  = [2, 4]
  }
  pity \"crown\" { after = 50 }
}

trigger \"kill\" { fields = { level = int(1, 9) } }

rule \"drop\" {
  on = kill
  emit \"loot\" { table = chest }
}
";

#[track_caller]
fn merged(source: &str, text: &str) -> (String, Vec<Change>) {
    let sources = [Source { name: "a.rules.hcl".to_owned(), text: source.to_owned() }];
    let merged = merge(&sources, &found(text, &reading()).tables, &target(), "chest").unwrap();
    let text = merged.files.first().map_or(source, |file| &file.text).to_owned();
    let now = Source { name: "a.rules.hcl".to_owned(), text: text.clone() };
    let errors: Vec<_> = lang::check(&[now]).errors().cloned().collect();
    assert!(errors.is_empty(), "{errors:?}\n{text}");
    (text, merged.changes)
}

#[test]
fn an_edited_sheet_changes_numbers_in_place() {
    assert_eq!(lang::format(WRITTEN).unwrap(), WRITTEN);
    // The same odds and counts: nothing changes, whatever whole the chances are parts of.
    let same = "Item|Chance|Min|Max\nmod:sword|25%|1|1\ncoin|62.5%|1|1\ncrown|12.5%|2|4";
    let (text, changes) = merged(WRITTEN, same);
    assert_eq!((text.as_str(), changes[0].changed.len()), (WRITTEN, 0));
    let edited = "Item|Weight|Min|Max\ncoin|7|3|9\nmod:sword|2|1|1\ncrown|1|2|5\nruby|4|1|1";
    let (text, changes) = merged(WRITTEN, edited);
    let expected = WRITTEN
        .replace(
            "  entry \"coin\" { weight = 5 } # often\n",
            "  entry \"coin\" {\n    weight = 7\n    count  = [3, 9]\n  } # often\n",
        )
        .replace("[2, 4]", "[2, 5]")
        .replace("after = 50 }\n", "after = 50 }\n  entry \"ruby\" { weight = 4 }\n");
    assert_eq!(text, expected);
    assert_eq!(
        (changes[0].changed.as_slice(), changes[0].added.as_slice()),
        (&["coin".to_owned(), "crown".to_owned()][..], &["ruby".to_owned()][..])
    );
    // Without columns for them counts stay; what the sheet does not name stays.
    let (text, changes) = merged(&WRITTEN.replace('\n', "\r\n"), "Entry|Weight\ncrown|3");
    assert_eq!(text, WRITTEN.replace("weight = 1\n", "weight = 3\n").replace('\n', "\r\n"));
    assert_eq!(changes[0].kept, ["coin", "sword"]);
}

#[test]
fn what_no_number_can_say_is_asked() {
    let sources = [Source { name: "a.rules.hcl".to_owned(), text: WRITTEN.to_owned() }];
    let of = |text| {
        let asked = merge(&sources, &found(text, &reading()).tables, &target(), "x").unwrap_err();
        asked[0].to_string()
    };
    assert_eq!(
        of("Item|Weight\ncoin|0"),
        "loot.csv B2: `coin` of `chest` is 0 here, and the rules give it"
    );
    let guaranteed =
        "loot.csv B2: `coin` of `chest` is guaranteed here, and has a weight in the rules";
    assert_eq!(of("Item|Weight\ncoin|always"), guaranteed);
    let long: String = (0..65).map(|at| format!("\nitem_{at}|1")).collect();
    let asked =
        merge(&[], &found(&format!("Item|Weight{long}"), &reading()).tables, &target(), "x");
    assert_eq!(asked.unwrap_err()[0].to_string(), "loot.csv B66: `chest` has 65 entries, limit 64");
}

#[test]
fn a_rest_is_nothing_or_asked_about_however_many_rows_there_are() {
    let text = "Item|Chance\na|0.2\nb|0.2\nc|0.2\nd|0.1\ne|0.1";
    assert!(asked(text, &reading()).contains("the chances are 80 % together"));
    let nothing = Reading { rest: Some(Rest::Nothing), ..reading() };
    assert!(rules(text, &nothing).contains("entry \"nothing\" { weight = 2 }"));
    let many: String = (0..19).map(|at| format!("\nitem_{at}|5%")).collect();
    assert!(asked(&format!("Item|Chance{many}"), &reading()).contains("95 % together"));
}

#[test]
fn a_percentage_that_a_workbook_keeps_as_a_part_counts_once() {
    let text = "Item|Drop Chance (%)|Min|Max\ngold_coin|0.625|10|50\niron_sword|0.25||\nmoonstone|0.125|2|4";
    assert_eq!(rules(text, &reading()), CHEST);
    let open = asked("Item|Chance %\na|0.5\nb|0.3", &reading());
    assert!(open.contains("`0.5` may be 0.5 % or 50 %"), "{open}");
}

#[test]
fn rows_without_a_table_belong_to_that_above_and_sums_to_none() {
    let text = "Table|Item|Weight\nchest|a|1\n|Total|1\ngems|b|1\nchest|c|1\n|d|1\nTotal||4";
    let found = found(text, &reading());
    let items = |at: usize| -> Vec<&str> {
        let gives = found.tables[at].entries.iter().map(|entry| match &entry.gives {
            Gives::Item(name) | Gives::Table(name) => name.as_str(),
        });
        gives.collect()
    };
    assert_eq!((items(0), items(1)), (vec!["a", "c", "d"], vec!["b"]));
    assert_eq!(
        found.left_out,
        ["loot.csv C3: the sum of the rows above", "loot.csv C7: the sum of the rows above"]
    );
}

#[test]
fn dates_and_errors_name_nothing() {
    for (at, heads) in [(0, "Item|Weight"), (1, "Weight|Entry"), (0, "Table|Item|Weight")] {
        let mut sheet = sheet(&format!("{heads}\n1|1|1"));
        sheet.rows[1].cells[at].kind = Kind::Date;
        let asked = tables(&sheet, &reading()).unwrap_err();
        assert!(asked[0].message.starts_with("it holds a date"), "{asked:?}");
    }
    assert!(asked("Item|Weight\n#REF!|1", &reading()).contains("the error #REF!"));
}

#[test]
fn guarded_texts_come_back() {
    for (text, safe) in [
        ("coin", "coin"),
        ("=1", "'=1"),
        ("'=1", "''=1"),
        ("x;=1,-2;y", "x;'=1,'-2;y"),
        ("a; \"@b", "a;' \"@b"),
    ] {
        assert_eq!((guarded(text).as_str(), unguarded(safe).as_str()), (safe, text));
    }
}

#[test]
fn many_tables_are_read_quickly_up_to_their_limit() {
    let rows: String = (0..=TABLE_COUNT_MAX).map(|at| format!("\nt{at}|a|1")).collect();
    let asked = asked(&format!("Table|Item|Weight{rows}"), &reading());
    assert!(asked.contains("more than 32768 loot tables"), "{asked}");
}

#[test]
fn a_table_keeps_the_name_that_the_game_gives_it() {
    let text = rules("Table|Item|Weight\ncrypt:Rare|coin|1", &reading());
    assert!(text.starts_with("loot_table \"crypt_rare\" {\n  id = \"crypt:Rare\"\n"), "{text}");
    let named = |is_id| Reading { table: "My Loot".to_owned(), is_id, ..Reading::default() };
    let has_id = |is_id| found("Item|Weight\na|1", &named(is_id)).tables[0].id.is_some();
    assert!(has_id(true) && !has_id(false));
}

const SOFT: &str = "ruleset \"hunt\" {
  dialect = 1
  context = \"hunt@1\"
}

loot_table \"chest\" {
  entry \"gold\" { weight = 900 }
  entry \"scale\" { weight = 20 }
  entry \"crown\" { weight = 5 }
  pity \"crown\" {
    after     = 200
    soft_from = 150
    soft_step = 10
  }
}
";

#[test]
fn weights_that_the_sheet_does_not_name_keep_their_part() {
    // All weights grow, and with them what a soft pity adds; once.
    let edited = "Item|Weight\ngold|900\nscale|20.5\ncrown|5";
    let (text, _) = merged(SOFT, edited);
    let expected = SOFT
        .replace("= 900", "= 9000")
        .replace("= 20 ", "= 205 ")
        .replace("= 5 ", "= 50 ")
        .replace("soft_step = 10", "soft_step = 100");
    assert_eq!(text, expected);
    assert_eq!(merged(&expected, edited).0, expected);
    assert_eq!(merged(&expected, "Item|Weight\ngold|900\nscale|20\ncrown|5").0, SOFT);
    // So do entries that the sheet leaves out.
    let (text, changes) = merged(SOFT, "Item|Weight\ngold|900\ncrown|5.5");
    assert!(text.contains("entry \"scale\" { weight = 200 }"), "{text}");
    assert_eq!(changes[0].changed, ["gold", "crown", "scale"]);
    // Where no number tells how much, and where chances leave no room for others, that is asked.
    let sources = [Source { name: "a.rules.hcl".to_owned(), text: SOFT.to_owned() }];
    for (text, expected) in [
        (
            "Item|Weight\ncrown|2.5",
            "`gold` of `chest` is not in the sheet, whose weights have other",
        ),
        (
            "Item|Chance\ngold|90%\ncrown|10%",
            "`scale` of `chest` is not in the sheet, whose chances",
        ),
        ("Item|Weight\ngold|1.5\nscale|2.5\ncrown|3.5", "`soft_step` of its pity `crown`"),
    ] {
        let asked = merge(&sources, &found(text, &reading()).tables, &target(), "x").unwrap_err();
        assert!(asked[0].message.contains(expected), "{asked:?}");
    }
    let eight = SOFT
        .replace("= 900", "= 5")
        .replace("= 20 ", "= 2 ")
        .replace("= 5 }\n  pity", "= 1 }\n  pity");
    let (text, _) = merged(&eight, "Item|Chance\ngold|33.3%\nscale|33.3%\ncrown|33.4%");
    assert!(text.contains("weight = 334 ") && text.contains("soft_step = 1250"), "{text}");
}

/// Imports a sheet into `sources`, and returns the mean count of each item by table id or name.
#[track_caller]
fn import(sources: &mut Vec<Source>, text: &str, reading: &Reading, chances: Chances) -> String {
    let found = tables_with(&sheet(text), reading, chances).unwrap();
    for file in merge(sources, &found.tables, &target(), "chest").unwrap().files {
        sources.retain(|old| old.name != file.name);
        sources.push(file);
    }
    let checked = lang::check(sources);
    let program = checked.program.unwrap_or_else(|| panic!("{:#?}", checked.diagnostics));
    crate::import::tests::means(&program)
}

#[test]
fn a_column_has_one_unit() {
    let rest = Reading { rest: Some(Rest::Nothing), ..reading() };
    let means = |text: &str| import(&mut Vec::new(), text, &rest, Chances::default());
    for heading in ["Percent", "Chance", "Drop rate (%)"] {
        assert_eq!(
            means(&format!("Table|Item|{heading}\nwolf|pelt|99.5\n|charm|0.5\ndragon|egg|0.5")),
            "dragon: egg 0.005, nothing 0.995; wolf: charm 0.005, pelt 0.995"
        );
    }
    for text in ["Item|Rate (1/10,000)\na|50", "Item|Rate ‰\na|5", "Item|Chance\na|1 in 200"] {
        assert_eq!(means(text), "chest: a 0.005, nothing 0.995", "{text}");
    }
    for (text, expected) in [
        ("Item|Percent\na|0.5\nb|0.5", "may be 0.5 % or 50 %"),
        ("Table|Item|Rate\nx|a|70\ny|b|7000", "C3: the chance exceeds 100"),
        ("Table|Item|Chance\nx|a|5%\ny|b|0.5", "C3: `0.5` has no %"),
        ("Item|Chance\na|1/10,000", "may be 10000"),
    ] {
        assert!(asked(text, &rest).contains(expected), "{}", asked(text, &rest));
    }
    let tabs = ["Table|Item|Chance\nx|a|60", "Table|Item|Chance\ny|a|0.5"];
    let tabs = tabs.map(|text| found(text, &rest).tables).concat();
    assert!(merge(&[], &tabs, &target(), "x").unwrap_err()[0].choice.contains("--per"));
}

#[test]
fn independent_chances_are_imported_and_updated_in_place() {
    let text = "Monster|ItemId|Rate|MinCount|MaxCount\nslime\n|jelly|7000|0|4\n|card|1/128\nbat\n|wing|9000";
    let mut chances = Chances { per: None, is_independent: true };
    let asked = tables_with(&sheet("Item|Rate\na|70"), &reading(), chances).unwrap_err();
    assert_eq!(asked[0].message, "`70` has no unit");
    chances.per = NonZeroU64::new(10_000);
    let sources = &mut Vec::new();
    assert_eq!(
        import(sources, text, &reading(), chances),
        "bat: wing 0.9; slime: card 0.0078125, jelly 1.4"
    );
    let exported = "Table|Entry|Weight\nslime|card|chance 1/64\nbat|wing|chance 9/10";
    assert_eq!(
        import(sources, exported, &reading(), Chances::default()),
        "bat: wing 0.9; slime: card 0.015625, jelly 1.4"
    );
    let weighted = found("Table|Item|Weight\nbat|wing|3", &reading()).tables;
    assert!(
        merge(sources, &weighted, &target(), "x").unwrap_err()[0].choice.contains("--independent")
    );
}

#[test]
fn tables_are_matched_by_id() {
    let similar = found("Table|Item|Weight\nwolf|a|1\nWolf.|b|1", &reading()).left_out;
    assert!(similar[0].contains("`Wolf.` are not part of `wolf`"), "{similar:?}");

    let sources = &mut Vec::new();
    let mut add = |rows: &str| {
        import(
            sources,
            &format!("Table|Item|Weight|Rolls on\n{rows}"),
            &reading(),
            Chances::default(),
        )
    };
    add("Сундук|a|1\nPORING|b|1\nPORING_|c|1\nBAT|d|1\nbat|e|1");
    add("Дракон|f|1\n宝箱||1|Сундук\nPoring|g|1");
    assert_eq!(
        add("PORING_|h|3\nСундук|i|1"),
        "BAT: d 1; PORING: b 1; PORING_: c 0.25, h 0.75; Poring: g 1; bat: e 1; Дракон: f 1; \
         Сундук: a 0.5, i 0.5; 宝箱: a 0.5, i 0.5"
    );
}

#[test]
fn unread_columns_and_rounding_are_reported_with_their_effect() {
    let text = "Item|Weight|Zone\na|0.333333333333|x|3\nb|1|y";
    let left_out = found(text, &reading()).left_out;
    let expected =
        ["C1: the column `Zone`", "D2: a column without a heading", "B2: the last decimals"];
    assert_eq!(left_out.len(), expected.len());
    for (line, part) in left_out.iter().zip(expected) {
        assert!(line.contains(part) && line.contains("(effect: odds"), "{line}");
    }
}
