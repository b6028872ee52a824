//! The TOML form of the contexts file; `golden.toml` is an example.

use cairn_client::address::Address;
use cairn_client::addresses::Addresses;
use toml::de::{DeTable, DeValue};

use super::{Context, Contexts, parse_channel, parse_name};

/// A byte offset, and the error found there.
type Fault = (usize, String);

/// The error names the line.
pub(super) fn parse(text: &str) -> Result<Contexts, String> {
    let text = cairn_types::text::without_bom(text);
    document(text).map_err(|(offset, reason)| {
        let line = 1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count();
        format!("line {line}: {reason}")
    })
}

fn document(text: &str) -> Result<Contexts, Fault> {
    let table = DeTable::parse(text)
        .map_err(|error| (error.span().map_or(0, |span| span.start), error.message().to_owned()))?;
    let mut contexts = Contexts::default();
    for (at, key, value) in entries(table.into_inner()) {
        match (key.as_str(), value) {
            ("current", DeValue::String(name)) => contexts.current = Some(name.into_owned()),
            ("contexts", DeValue::Table(all)) => {
                for (at, name, value) in entries(all) {
                    let name = parse_name(&name).map_err(|reason| (at, reason))?;
                    contexts.all.insert(name, context(at, value)?);
                }
            }
            _ => {
                return Err((
                    at,
                    format!("unexpected `{key}`; write current = \"NAME\" or [contexts.NAME]"),
                ));
            }
        }
    }
    Ok(contexts)
}

fn context(start: usize, value: DeValue<'_>) -> Result<Context, Fault> {
    const FORM: &str = "write addr = [\"ADDRESS\"], keys = \"DIR\" or channel = \"RULESET/NAME\"";
    let DeValue::Table(table) = value else {
        return Err((start, "a context is a table; write [contexts.NAME]".to_owned()));
    };
    let (mut addresses, mut keys, mut channel) = (None, None, None);
    for (at, key, value) in entries(table) {
        let here = |reason: String| (at, reason);
        match (key.as_str(), value) {
            ("addr", DeValue::Array(list)) => {
                let all = list.iter().map(|one| match one.get_ref() {
                    DeValue::String(text) => text.parse::<Address>(),
                    _ => Err("an address must be in quotes".to_owned()),
                });
                let all: Result<Vec<Address>, String> = all.collect();
                addresses = Some(all.and_then(Addresses::new).map_err(here)?);
            }
            ("keys", DeValue::String(dir)) => keys = Some(dir.into_owned()),
            ("channel", DeValue::String(name)) => {
                channel = Some(parse_channel(&name).map_err(here)?)
            }
            _ => return Err(here(format!("unexpected `{key}`; {FORM}"))),
        }
    }
    let addresses = addresses.ok_or_else(|| (start, "this context has no `addr`".to_owned()))?;
    Ok(Context { addresses, keys, channel })
}

/// Returns each entry's offset, key and value.
fn entries(table: DeTable<'_>) -> impl Iterator<Item = (usize, String, DeValue<'_>)> {
    table
        .into_iter()
        .map(|(key, value)| (key.span().start, key.into_inner().into_owned(), value.into_inner()))
}

pub(super) fn render(contexts: &Contexts) -> String {
    let line = |key: &str, value: Option<&str>| {
        value.map(|value| format!("{key} = {}\n", quote(value))).unwrap_or_default()
    };
    let mut text = line("current", contexts.current.as_deref());
    for (name, Context { addresses, keys, channel }) in &contexts.all {
        let all: Vec<String> = addresses.all().iter().map(|one| quote(&one.to_string())).collect();
        text.push_str(&format!("\n[contexts.{name}]\naddr = [{}]\n", all.join(", ")));
        text.push_str(&line("keys", keys.as_deref()));
        text.push_str(&line("channel", channel.as_deref()));
    }
    text
}

/// A JSON string is a TOML string, except that TOML also escapes DEL.
fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string().replace('\u{7f}', "\\u007f")
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &str = include_str!("golden.toml");

    #[test]
    fn golden_file_round_trips_also_with_bom_and_crlf() {
        for text in [GOLDEN.to_owned(), format!("\u{feff}{}", GOLDEN.replace('\n', "\r\n"))] {
            assert_eq!(render(&parse(&text).unwrap()), GOLDEN);
        }
        let odd = Contexts { current: Some("\"\n\u{7f}\u{1}'".to_owned()), ..Contexts::default() };
        assert_eq!(parse(&render(&odd)).unwrap().current, odd.current);
    }

    #[test]
    fn errors_name_their_line() {
        for (good, bad, expected) in [
            ("\"prod\"", "1", "line 1: unexpected `current`"),
            ("local", "'a b'", "line 3: `a b` is not a context name"),
            ("addr = [\"unix", "# ", "line 3: this context has no `addr`"),
            ("\"unix:/run/cairn/api.sock\"", "", "line 4: there is no address"),
            ("channel", "chanel", "line 9: unexpected `chanel`"),
            ("hunt/prod", "prod", "line 9: `prod` is not a channel"),
            ("\"hunt/prod\"", "\"hunt", "line 9: "),
        ] {
            let error = parse(&GOLDEN.replace(good, bad)).unwrap_err();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
