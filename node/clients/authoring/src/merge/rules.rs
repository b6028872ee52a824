//! Merges rule files: attributes by name, blocks by kind and label, and overrides by their conditions.

use std::collections::BTreeSet;
use std::ops::Range;

use cairn_console::editor::period;
use cairn_ruleset::lang::{self, raw, raw::RawBlock};
use similar::TextMerge;

use super::{BASE, OURS, Resolver, THEIRS, Unmergeable, Value, align, changed_side, numbered};

/// The attributes that hold the dates of a one-off event.
const DATES: [&str; 4] = ["cron", "zone", "until", "except"];

/// An attribute or a block, with the text around it. A body's statements and its rest are its whole text.
struct Statement<'a> {
    file: &'a str,
    /// `default`, or `param spawns`.
    name: String,
    /// The comments before it, and the statement up to its value or its opening brace.
    lead: &'a str,
    /// The value, or the text between the braces.
    inside: Range<usize>,
    block: Option<&'a RawBlock<'a>>,
    /// Any closing brace, and the rest of the line.
    trail: &'a str,
    /// The statement without comments around it.
    span: Range<usize>,
}

/// The statements of a file or a block, and the text after the last.
struct Body<'a> {
    statements: Vec<Statement<'a>>,
    rest: &'a str,
}

/// Merges three texts of a rule file.
///
/// # Errors
/// If both sides have changed one comment or the order of one body.
pub fn rules(texts: [&str; 3], resolver: &mut Resolver) -> Result<String, Unmergeable> {
    let files = texts.map(|text| RawBlock {
        inside: 0..text.len(),
        blocks: raw::scan_blocks(text),
        ..RawBlock::default()
    });
    let merged =
        merge_body("", [BASE, OURS, THEIRS].map(|side| body(texts[side], &files[side])), resolver)?;
    let is_formatted = |text: &&str| lang::format(text).is_ok_and(|formatted| formatted == **text);
    Ok(if texts[OURS..].iter().all(is_formatted) {
        lang::format(&merged).unwrap_or(merged)
    } else {
        merged
    })
}

fn body<'a>(file: &'a str, parent: &'a RawBlock<'a>) -> Body<'a> {
    // Names are slices of the file.
    let offset = |name: &str| name.as_ptr().addr() - file.as_ptr().addr();
    let attributes = parent
        .attributes
        .iter()
        .map(|(name, value)| (offset(name)..value.end, (*name).to_owned(), value.clone(), None));
    let blocks = parent.blocks.iter().map(|block| {
        let name = format!("{} {}", block.kind, block.label).trim_end().to_owned();
        (offset(block.kind)..block.inside.end + 1, name, block.inside.clone(), Some(block))
    });
    let mut all = Vec::from_iter(attributes.chain(blocks));
    all.sort_by_key(|(span, ..)| span.start);
    let starts =
        Vec::from_iter(all.iter().skip(1).map(|(span, ..)| span.start).chain([parent.inside.end]));
    let (mut statements, mut done) = (Vec::new(), parent.inside.start);
    for ((span, name, inside, block), limit) in all.into_iter().zip(starts) {
        let end = raw::line_end(file, span.end.min(limit)).min(limit);
        // A statement with a syntax error stays part of the text around it.
        let (Some(lead), Some(trail)) = (file.get(done..inside.start), file.get(inside.end..end))
        else {
            continue;
        };
        statements.push(Statement {
            file,
            name,
            lead,
            inside,
            block,
            trail,
            span: span.start..span.end.min(end),
        });
        done = end;
    }
    Body { statements, rest: file.get(done..parent.inside.end).unwrap_or_default() }
}

impl Statement<'_> {
    fn text(&self) -> String {
        [self.lead, &self.file[self.inside.clone()], self.trail].concat()
    }

    /// Returns its value, or the whole of a block, without differences in spacing.
    fn value(&self) -> Value {
        let span = if self.block.is_some() { &self.span } else { &self.inside };
        let text = &self.file[span.clone()];
        let text = match (self.block, self.dates()) {
            (Some(block), Some(dates)) => {
                let others = block.attributes.iter().filter(|(name, _)| !DATES.contains(name));
                others.fold(dates, |all, (name, at)| {
                    format!("{all}, {name} {}", &self.file[at.clone()])
                })
            }
            (Some(_), None) => spaced(text),
            (None, _) => text.replace('\r', ""),
        };
        Value { text, line: self.file[..span.start].matches('\n').count() + 1 }
    }

    /// Returns the dates of a one-off event.
    fn dates(&self) -> Option<String> {
        let block = self.block.filter(|block| block.kind == "timer")?;
        let text =
            |name: &str| block.value(name).map(|at| raw::text(&self.file[at])).unwrap_or_default();
        period(text).map(|[from, until]| format!("from {from} until {until} ({})", text("zone")))
    }

    /// Returns the items of a list of players without comments.
    fn players(&self) -> Option<Vec<&str>> {
        let text = &self.file[self.inside.clone()];
        let is_plain =
            self.name == "players" && text.starts_with('[') && raw::comments(text).is_empty();
        is_plain.then(|| raw::literals(text).into_iter().map(|at| &text[at]).collect())
    }

    /// Returns what tells an override from the others of its parameter.
    fn conditions(&self) -> Option<String> {
        let attributes = self.block.filter(|block| block.label.is_empty())?.attributes.iter();
        let conditions = attributes.filter(|(name, _)| !["value", "variant"].contains(name));
        let mut all = Vec::from_iter(
            conditions.map(|(name, at)| format!(" {name} {}", raw::text(&self.file[at.clone()]))),
        );
        all.sort();
        Some(all.concat())
    }
}

/// Returns text with one space for each run of white space outside its strings.
fn spaced(text: &str) -> String {
    let pieces = text.split('"').enumerate().map(|(at, piece)| match at % 2 {
        0 => Vec::from_iter(piece.split_whitespace()).join(" "),
        _ => format!(" \"{piece}\" "),
    });
    String::from_iter(pieces).trim().to_owned()
}

/// Gives each statement its key. An override with edited conditions gets that of the ancestor's, if as many have
/// gone as have come.
fn keyed<'a, 'b>(
    body: &'b Body<'a>,
    base: &[(String, &Statement<'_>)],
) -> Vec<(String, &'b Statement<'a>)> {
    let key = |one: &Statement<'_>| format!("{}{}", one.name, one.conditions().unwrap_or_default());
    let mut all = numbered(body.statements.iter().map(|one| (key(one), one)));
    let unmatched = |side: &[(String, &Statement<'_>)], other: &[(String, &Statement<'_>)]| {
        let is_unmatched = |at: &usize| {
            side[*at].1.conditions().is_some() && other.iter().all(|one| one.0 != side[*at].0)
        };
        Vec::from_iter((0..side.len()).filter(is_unmatched))
    };
    let (gone, new) = (unmatched(base, &all), unmatched(&all, base));
    if gone.len() == new.len() {
        gone.into_iter().zip(new).for_each(|(from, to)| all[to].0.clone_from(&base[from].0));
    }
    all
}

fn merge_body(
    place: &str,
    bodies: [Body<'_>; 3],
    resolver: &mut Resolver,
) -> Result<String, Unmergeable> {
    let base = keyed(&bodies[BASE], &[]);
    let sides = [&base[..], &keyed(&bodies[OURS], &base), &keyed(&bodies[THEIRS], &base)];
    let whole = if place.is_empty() { "the file" } else { place };
    let mut merged = String::new();
    for sides in align(whole, sides)? {
        let sides = sides.map(Option::<&&Statement<'_>>::copied);
        let Some(named) = sides.iter().flatten().next() else { continue };
        let place = format!("{place} {}{}", named.name, named.conditions().unwrap_or_default());
        let text = merge_statement(place.trim_start(), sides, resolver)?;
        // The file's last line may have had no line break.
        let needs_break = whole == "the file"
            && !merged.is_empty()
            && !merged.ends_with('\n')
            && !text.is_empty();
        merged.extend([if needs_break { "\n" } else { "" }, &text]);
    }
    Ok(merged + around(whole, bodies.map(|body| body.rest))?)
}

/// Returns whether a block must be chosen as a whole. An override with other conditions may be a new one, to which
/// the other side's value must not move. A start and an end from different sides are an event that nobody chose.
fn is_one_value(sides: [Option<&Statement<'_>>; 3]) -> bool {
    let conditions = sides.map(|side| side?.conditions());
    let is_edited_twice =
        changed_side(sides.map(|side| side.map(|one| one.value().text))).is_none();
    is_edited_twice && conditions.iter().any(|one| *one != conditions[BASE])
        || changed_side(sides.map(|side| side?.dates())).is_none()
}

fn merge_statement(
    place: &str,
    sides: [Option<&Statement<'_>>; 3],
    resolver: &mut Resolver,
) -> Result<String, Unmergeable> {
    let (&[Some(base), Some(ours), Some(theirs)], false) = (&sides, is_one_value(sides)) else {
        let side = resolver.side(place, sides.map(|side| side.map(Statement::value)));
        return Ok(sides[side].map(Statement::text).unwrap_or_default());
    };
    let all = [base, ours, theirs];
    let texts = all.map(|one| &one.file[one.inside.clone()]);
    let inside = match all.map(|one| one.block) {
        _ if let Some(side) = changed_side(texts) => texts[side].to_owned(),
        [Some(a), Some(b), Some(c)] => merge_body(
            place,
            [body(base.file, a), body(ours.file, b), body(theirs.file, c)],
            resolver,
        )?,
        _ if let [Some(base), Some(ours), Some(mut merged)] = all.map(Statement::players) => {
            let [before, kept, known] =
                [&base, &ours, &merged].map(|all| BTreeSet::from_iter(all.iter().copied()));
            merged.retain(|one| kept.contains(one) || !before.contains(one));
            merged
                .extend(ours.iter().filter(|one| !before.contains(*one) && !known.contains(*one)));
            format!("[{}]", merged.join(", "))
        }
        _ if let Some(merged) = by_line(texts) => merged,
        _ => texts[resolver.side(place, all.map(|one| Some(one.value())))].to_owned(),
    };
    Ok([around(place, all.map(|one| one.lead))?, &inside, around(place, all.map(|one| one.trail))?]
        .concat())
}

/// Merges edits of different lines of one value, such as a long list, as Git does. If a line repeats, an edit
/// can look like an insertion and a deletion, and the merge would move the items between them.
fn by_line(texts @ [base, ours, theirs]: [&str; 3]) -> Option<String> {
    let is_distinct = |text: &str| {
        let mut seen = BTreeSet::new();
        text.lines().map(str::trim).all(|line| line.is_empty() || seen.insert(line))
    };
    let merge = TextMerge::from_lines(base, ours, theirs);
    (texts.into_iter().all(is_distinct) && !merge.is_conflicted()).then(|| merge.to_string())
}

/// Merges the text around statements, in which only comments matter.
fn around<'a>(place: &str, texts: [&'a str; 3]) -> Result<&'a str, Unmergeable> {
    let side = changed_side(texts)
        .or_else(|| changed_side(texts.map(|text| String::from_iter(text.split_whitespace()))));
    side.map(|side| texts[side])
        .ok_or_else(|| Unmergeable(format!("both have changed a comment at {place}")))
}

#[cfg(test)]
mod tests {
    use super::super::merged;
    use super::*;

    const FILE: &str = r#"# Loot.
loot_table "chest" {
  entry "coin" { weight = 80 }
  entry "gem" { weight = 15 } # rare
}

param "gold" {
  type    = int(0, 99)
  default = 1
  override {
    until = "2027-02-01T00:00:00Z"
    value = 2
  }
}
"#;
    type Edits<'a> = &'a [(&'a str, &'a str)];

    fn edited(edits: Edits<'_>) -> String {
        edits.iter().fold(FILE.to_owned(), |text, (old, new)| {
            assert!(text.contains(old), "{old}");
            text.replacen(old, new, 1)
        })
    }

    fn merge(
        ours: Edits<'_>,
        theirs: Edits<'_>,
        keeps_ours: bool,
    ) -> Result<(String, Vec<String>), Unmergeable> {
        merged(keeps_ours, |resolver| rules([FILE, &edited(ours), &edited(theirs)], resolver))
    }

    #[test]
    fn any_two_edits_of_different_values_both_stay() {
        let edits = [
            ("= 80", "= 70"),
            ("= 15", "= 16"),
            ("# rare", "# very rare"),
            ("\n}\n\nparam", "\n  entry \"ring\" { weight = 1 }\n}\n\nparam"),
            ("default = 1", "default = 5"),
            ("value = 2", "value = 3"),
            ("# Loot.", "# Chests."),
            ("  }\n}\n", "  }\n}\n\ntimer \"t\" { every = \"1h\" }\n"),
        ];
        for (ours, theirs) in
            edits.iter().flat_map(|one| edits.iter().map(move |other| (one, other)))
        {
            let both = if ours == theirs { vec![*ours] } else { vec![*ours, *theirs] };
            assert_eq!(
                merge(&[*ours], &[*theirs], true),
                Ok((edited(&both), Vec::new())),
                "{ours:?} {theirs:?}"
            );
        }
    }

    #[test]
    fn additions_at_one_place_both_stay_with_ours_last() {
        let add = |name: &str| format!("# rare\n  entry \"{name}\" {{ weight = 1 }}\n");
        let (text, _) =
            merge(&[("# rare\n", &add("ours"))], &[("# rare\n", &add("theirs"))], true).unwrap();
        assert!(
            text.contains("\"theirs\" { weight = 1 }\n  entry \"ours\" { weight = 1 }\n}"),
            "{text}"
        );
        let windows = [FILE.to_owned(), edited(&[("= 80", "= 70")]), edited(&[("= 15", "= 16")])];
        let windows =
            windows.map(|text| format!("\u{feff}{}", text.trim_end().replace('\n', "\r\n")));
        let (text, _) =
            merged(true, |resolver| rules(windows.each_ref().map(String::as_str), resolver))
                .unwrap();
        assert_eq!(text, windows[1].replace("= 15", "= 16"));
    }

    #[test]
    fn one_value_with_two_changes_needs_a_choice() {
        let removal = ("  entry \"coin\" { weight = 80 }\n", "");
        for (ours, theirs, place) in [
            (("= 80", "= 70"), ("= 80", "= 60"), "loot_table chest entry coin weight"),
            (
                ("value = 2", "value = 3"),
                ("value = 2", "value = 4"),
                "param gold override until 2027-02-01T00:00:00Z value",
            ),
            (
                ("value = 2", "value = 500"),
                ("until = \"2027-02-01T00:00:00Z\"", "zone = \"eu\""),
                "param gold override until 2027-02-01T00:00:00Z",
            ),
            (removal, ("= 80", "= 60"), "loot_table chest entry coin"),
        ] {
            for (keeps_ours, kept) in [(true, ours), (false, theirs)] {
                let (text, places) =
                    merge(&[ours, ("default = 1", "default = 5")], &[theirs], keeps_ours).unwrap();
                assert_eq!(spaced(&text), spaced(&edited(&[kept, ("default = 1", "default = 5")])));
                assert_eq!(places, [place]);
            }
        }
    }

    #[test]
    fn players_are_merged_and_an_event_is_chosen_by_its_dates() {
        let file = |players: &str, day: u32| {
            format!(
                "audience \"a\" {{ players = [{players}] }}\ntimer \"t\" {{\n  cron = \"0 18 {day} FEB *\"\n  zone = \"UTC\"\n  \
                 until = \"2028-02-{day} 20:00\"\n  except = [\"2027-01-01..2027-12-31\"]\n}}\n"
            )
        };
        let texts = [file("1, 2", 10), file("2, 3, 5", 12), file("1, 2, 4, 5", 15)];
        let mut resolver = Resolver::default();
        let merged = rules(texts.each_ref().map(String::as_str), &mut resolver);
        assert_eq!(merged, Ok(file("2, 4, 5, 3", 12)));
        let [conflict] = &resolver.conflicts[..] else { panic!("{resolver:?}") };
        let theirs = conflict.values[THEIRS].as_ref().unwrap();
        assert_eq!(theirs.text, "from 2028-02-15 18:00 until 2028-02-15 20:00 (UTC)");
    }

    #[test]
    fn different_lines_of_one_value_both_stay() {
        let file = |first: &str, last: &str| {
            format!("audience \"a\" {{\n  players = [\n{first}    2, # bo\n    3,\n{last}  ]\n}}\n")
        };
        let (first, last) = ("    1, # ann\n", "    4, # dee\n");
        let check = |theirs: String| {
            let texts = [file("", ""), file(first, ""), theirs];
            merged(true, |resolver| rules(texts.each_ref().map(String::as_str), resolver)).unwrap()
        };
        assert_eq!(check(file("", last)), (file(first, last), Vec::new()));
        assert_eq!(check(file(last, "")).1, ["audience a players"]);
    }

    #[test]
    fn a_value_with_repeated_lines_is_a_choice() {
        let texts = [(10, 0), (10, 5), (0, 0)].map(|(second, seventh)| {
            let items = [0, second, 0, 0, 0, 0, seventh, 0, 5].map(|item| format!("    {item},\n"));
            format!("param \"curve\" {{\n  default = [\n{}  ]\n}}\n", items.concat())
        });
        let result = merged(true, |resolver| rules(texts.each_ref().map(String::as_str), resolver));
        let (text, choices) = result.unwrap();
        assert_eq!(choices, ["param curve default"]);
        assert!(texts[1..].contains(&text), "{text}");
    }

    #[test]
    fn two_changes_of_a_comment_stop_the_merge_and_broken_text_does_not_panic() {
        let result = merge(&[("# rare", "# a")], &[("# rare", "# b")], true);
        assert_eq!(
            result,
            Err(Unmergeable(
                "both have changed a comment at loot_table chest entry gem".to_owned()
            ))
        );
        for cut in 0..FILE.len() {
            let (head, holed) = (&FILE[..cut], [&FILE[..cut], &FILE[cut + 1..]].concat());
            let _ = rules([FILE, head, &edited(&[("= 80", "= 70")])], &mut Resolver::default());
            let _ = rules(
                [FILE, &edited(&[("value = 2", "value = 3")]), &holed],
                &mut Resolver::default(),
            );
        }
    }
}
