//! Converts between the text of an input and a literal. Any input becomes exactly one value or an error.

use cairn_ruleset::lang::raw;
use cairn_ruleset::schedule::{Local, Zone};
use cairn_ruleset::scope::is_hidden;
use cairn_ruleset::value::parse_instant;
use cairn_types::text::sanitize;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Int,
    Decimal,
    /// A fraction in the source, a percentage in the form.
    Percent,
    /// A whole number, or a range of them.
    Count,
    Instant,
    /// A string without surrounding spaces, such as a duration or a zone.
    Word,
    Text,
    Player,
    /// One of these strings.
    Enum(Vec<String>),
    /// One of these bare names.
    Name(Vec<String>),
    /// One item per line.
    List(Box<Kind>),
}

impl Kind {
    /// Returns the input's text for a value in the source, or `None` if an input cannot represent it.
    pub(super) fn show(&self, source: &str) -> Option<String> {
        let literals = raw::literals(source);
        match self {
            Kind::Name(names) => names.iter().find(|name| *name == source).cloned(),
            Kind::List(item) if source.starts_with('[') => {
                let fits = |text: &String| !text.trim().is_empty() && !text.contains('\n');
                let lines = literals.into_iter().map(|span| item.show(&source[span]).filter(fits));
                Some(lines.collect::<Option<Vec<_>>>()?.join("\n"))
            }
            _ if literals.first() != Some(&(0..source.len())) => None,
            Kind::Percent => Some(rounded(source.parse::<f64>().ok()? * 100.0)),
            Kind::Instant => Some(raw::text(source).replacen('T', " ", 1)),
            // Pages escape other control characters, so a submission would change them.
            _ => Some(raw::text(source))
                .filter(|text| text.split(['\n', '\t']).all(|part| sanitize(part) == part)),
        }
    }

    /// Returns the literal for an input. `old` is the value that it replaces, or empty.
    pub(super) fn literal(&self, input: &str, old: &str, zone: &str) -> Result<String, String> {
        let word = input.trim();
        match self {
            Kind::Int => match word.parse::<i64>() {
                Ok(number) => Ok(number.to_string()),
                Err(_) => Err(format!("`{word}` is not a whole number")),
            },
            Kind::Decimal => decimal(word, 6),
            Kind::Count => count(word),
            Kind::Percent => match decimal(word.trim_end_matches(['%', ' ']), 4)?.parse::<f64>() {
                Ok(percent @ 0.0..=100.0) => decimal(&rounded(percent / 100.0), 6),
                _ => Err(format!("`{word}` is outside 0 to 100")),
            },
            Kind::Instant => instant(word, old, zone).map(|time| quote(&time)),
            Kind::Player
                if word.parse::<i64>().is_ok_and(|id| id > 0 && id.to_string() == word) =>
            {
                Ok(word.to_owned())
            }
            Kind::Word | Kind::Player | Kind::Enum(_) => Ok(quote(word)),
            Kind::Text => Ok(quote(input)),
            Kind::Name(names) if names.iter().any(|name| name == word) => Ok(word.to_owned()),
            Kind::Name(names) => Err(format!("`{word}` is not one of {}", names.join(", "))),
            Kind::List(item) => {
                let lines = input.lines().filter(|line| !line.trim().is_empty());
                let items: Result<Vec<_>, _> =
                    lines.map(|line| item.literal(line, "", zone)).collect();
                Ok(list(&items?, old, |old| item.literal(&item.show(old)?, "", zone).ok()))
            }
        }
    }
}

/// Returns the source text `new` for use in place of `old`. A plain list keeps the old one's layout and comments.
pub(super) fn replacement(old: &str, new: &str) -> String {
    let items: Vec<_> = raw::literals(new).into_iter().map(|span| new[span].to_owned()).collect();
    match new == format!("[{}]", items.join(", ")) {
        true => list(&items, old, |item| Some(item.to_owned())),
        false => new.to_owned(),
    }
}

/// Rewrites the list `old`, and keeps all its comments. An item that has its own line and stays in the list
/// keeps that line. `canonical` respells an old item like a new one.
fn list(items: &[String], old: &str, canonical: impl Fn(&str) -> Option<String>) -> String {
    let newline = if old.contains("\r\n") { "\r\n" } else { "\n" };
    let (spans, comments) = (raw::literals(old), raw::comments(old));
    if !old.contains('\n') {
        let comments: String =
            comments.into_iter().map(|span| format!(" {}", &old[span])).collect();
        return format!("[{}{comments}]", items.join(", "));
    }
    let indent = |line: Option<&str>| -> String {
        line.unwrap_or("").chars().take_while(|c| c.is_whitespace()).collect()
    };
    let (inner, outer) = (indent(old.lines().nth(1)), indent(old.lines().last()));
    // For each old item and the end of the list: the comments above it, and those on its line.
    let mut notes = vec![(String::new(), String::new()); spans.len() + 1];
    for comment in comments {
        let next = spans.partition_point(|span| span.start < comment.start);
        match next > 0 && !old[spans[next - 1].end..comment.start].contains('\n') {
            true => notes[next - 1].1 += &format!(" {}", old[comment].trim_end()),
            false => notes[next].0 += &format!("{inner}{}{newline}", old[comment].trim_end()),
        }
    }
    let known = spans.iter().enumerate().rev();
    let known: std::collections::BTreeMap<String, usize> =
        known.filter_map(|(at, span)| Some((canonical(&old[span.clone()])?, at))).collect();
    let mut text = format!("[{newline}");
    for item in items {
        let (above, beside) =
            known.get(item).map(|at| std::mem::take(&mut notes[*at])).unwrap_or_default();
        text += &format!("{above}{inner}{item},{beside}{newline}");
    }
    for (above, beside) in notes {
        text += &above;
        if !beside.is_empty() {
            text += &format!("{inner}{}{newline}", beside.trim_start());
        }
    }
    format!("{text}{outer}]")
}

/// Formats a number with at most six decimals.
fn rounded(number: f64) -> String {
    ((number * 1e6).round() / 1e6).to_string()
}

fn decimal(text: &str, places_max: usize) -> Result<String, String> {
    let (sign, rest) = text.strip_prefix('-').map_or(("", text), |rest| ("-", rest));
    let (whole, places) = rest.split_once('.').unwrap_or((rest, ""));
    let digits = [whole, places].concat();
    if digits.is_empty()
        || digits.contains(|c: char| !c.is_ascii_digit())
        || places.len() > places_max
    {
        return Err(format!(
            "`{text}` is not a number with at most {places_max} decimals, such as 1.25"
        ));
    }
    Ok(format!("{sign}{:0>1}.{places:0>1}", whole.trim_start_matches('0')))
}

/// Converts `2027-01-08 18:00` in `zone` to RFC 3339. An explicit offset takes precedence over the zone,
/// unless it is left over from the literal `old`: then they must agree.
fn instant(text: &str, old: &str, zone: &str) -> Result<String, String> {
    let invalid = || format!("`{text}` is not a time such as 2027-01-08 18:00");
    let (date, time) = text.split_once([' ', 'T']).ok_or_else(invalid)?;
    let (clock, offset) = time.split_at(time.find(['Z', '+', '-']).unwrap_or(time.len()));
    let seconds = if clock.matches(':').count() == 1 { ":00" } else { "" };
    let local = format!("{date}T{}{seconds}", clock.trim());
    let parsed = local.parse().map_err(|_| invalid())?;
    if !offset.is_empty() {
        let is_kept = old.trim_end_matches('"').ends_with(offset);
        let agrees = |zone: Zone| {
            let offset = offset.replace('Z', "+00:00");
            let fits = |ms| zone.local(ms).is_some_and(|at| at.to_rfc3339().ends_with(&offset));
            match zone.instants(parsed) {
                Local::Once(ms) | Local::Skipped(ms) => fits(ms),
                Local::Twice(first, second) => fits(first) || fits(second),
            }
        };
        if is_kept && !Zone::named(zone).is_none_or(agrees) {
            return Err(format!(
                "`{offset}` is not the offset of {zone} at that time; remove it to use {zone}, or clear the time zone to keep it"
            ));
        }
        return Ok(local + offset);
    }
    let named = Zone::named(zone).ok_or_else(|| {
        format!("“{zone}” is not a time zone; enter one such as Europe/Paris or UTC")
    })?;
    let show = |ms| named.local(ms).map(|time| time.to_rfc3339()).ok_or_else(invalid);
    match named.instants(parsed) {
        Local::Once(ms) => show(ms),
        Local::Twice(first, second) => Err(format!(
            "`{text}` occurs twice in {zone}; enter `{}` or `{}`",
            show(first)?,
            show(second)?
        )),
        Local::Skipped(_) => {
            Err(format!("the clocks in {zone} skip `{text}`; choose another time"))
        }
    }
}

/// Converts the time of an input in `zone` to milliseconds since the Unix epoch.
///
/// # Errors
/// A sentence about the input.
pub fn instant_ms(text: &str, zone: &str) -> Result<i64, String> {
    let parsed = parse_instant(&instant(text, "", zone)?).ok();
    parsed.filter(|ms| *ms > 0).ok_or_else(|| format!("`{text}` is not a time from 1970 to 9999"))
}

/// Converts `3` or `1 to 3`.
fn count(text: &str) -> Result<String, String> {
    let bounds = text.replace("to", "-");
    match bounds
        .split('-')
        .map(|bound| bound.trim().parse())
        .collect::<Result<Vec<u32>, _>>()
        .as_deref()
    {
        Ok([count]) => Ok(count.to_string()),
        Ok([min, max]) if min <= max => Ok(format!("[{min}, {max}]")),
        _ => Err(format!("`{text}` is not a count such as 3, or 1 to 3")),
    }
}

pub(super) fn quote(text: &str) -> String {
    let mut quoted = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            '\n' => quoted.push_str("\\n"),
            '\t' => quoted.push_str("\\t"),
            _ if is_hidden(c) => {
                quoted.push_str(&format!("\\u{:04x}", u32::from(c)));
            }
            _ => quoted.push(c),
        }
    }
    // `${` and `%{` would start a template.
    quoted.replace("${", "$${").replace("%{", "%%{") + "\""
}
