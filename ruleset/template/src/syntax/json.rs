//! JSON, as in RFC 8259.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;

use cairn_bundle::problem::Problem;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::node::{At, Kind, Node};
use super::{Text, VALUES_MAX};

/// Checks the syntax and returns the number of values. A duplicate key is legal, so it only warns.
pub(super) fn check(file: &Text, warnings: &mut Vec<Problem>) -> Result<usize, Problem> {
    let count = |checks_keys| {
        let mut reader = serde_json::Deserializer::from_str(&file.text);
        let count = ValueCounter { checks_keys }.deserialize(&mut reader)?;
        reader.end().map(|()| count)
    };
    match count(true) {
        Err(repeated) if repeated.is_data() => {
            let (at, message) = explain(file, &repeated);
            let mut warning = file.error(at, message);
            warning.is_warning = true;
            warnings.push(warning.help("remove one of them; most parsers ignore the first"));
            count(false)
        }
        counted => counted,
    }
    .map_err(|error| invalid(file, &error))
}

pub(super) fn parse(file: &Text) -> Result<Rc<Node>, Problem> {
    if check(file, &mut Vec::new())? > VALUES_MAX {
        return Err(file.too_many_values());
    }
    node(&file.text, file.text.trim_start()).map_err(|error| invalid(file, &error))
}

/// Parses `part`, a slice of `whole`, one level at a time, because only slices reveal positions.
fn node(whole: &str, part: &str) -> serde_json::Result<Rc<Node>> {
    let child = |raw: &RawValue| node(whole, raw.get());
    let kind = if part.starts_with('[') {
        let items: Vec<&RawValue> = serde_json::from_str(part)?;
        Kind::List(items.into_iter().map(child).collect::<Result<_, _>>()?)
    } else if part.starts_with('{') {
        let entries: BTreeMap<String, &RawValue> = serde_json::from_str(part)?;
        let entries = entries.into_iter().map(|(key, raw)| Ok((key, child(raw)?)));
        Kind::Map(entries.collect::<serde_json::Result<_>>()?)
    } else {
        Kind::Scalar(serde_json::from_str(part)?)
    };
    Ok(Rc::new(Node { at: At::Byte(part.as_ptr().addr() - whole.as_ptr().addr()), kind }))
}

fn invalid(file: &Text, error: &serde_json::Error) -> Problem {
    match explain(file, error) {
        (at @ At::Byte(offset), _) if file.text.as_bytes().get(offset) == Some(&b'/') => {
            file.invalid_with(at, "JSON has no comments", "remove the comment")
        }
        (at, reason) if reason == "recursion limit exceeded" => {
            file.invalid(at, format!("nested {} or more levels deep", super::DEPTH_MAX))
        }
        (at, reason) => file.invalid(at, reason.replace("EOF", "unexpected end of file")),
    }
}

/// Separates an error's position from its message. serde_json counts columns in bytes.
fn explain(file: &Text, error: &serde_json::Error) -> (At, String) {
    let lines = file.text.split_inclusive('\n').take(error.line().saturating_sub(1));
    let offset = lines.map(str::len).sum::<usize>() + error.column().saturating_sub(1);
    let message = error.to_string();
    let message = message.rsplit_once(" at line ").map_or(message.as_str(), |(before, _)| before);
    (At::Byte(offset), message.to_owned())
}

#[derive(Clone, Copy)]
struct ValueCounter {
    checks_keys: bool,
}

impl<'de> DeserializeSeed<'de> for ValueCounter {
    type Value = usize;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<usize, D::Error> {
        deserializer.deserialize_any(self)
    }
}

macro_rules! scalars {
    ($($method:ident($($value:ty)?)),*) => {
        $(fn $method<E>(self $(, _: $value)?) -> Result<usize, E> { Ok(1) })*
    };
}

impl<'de> Visitor<'de> for ValueCounter {
    type Value = usize;

    fn expecting(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str("a value")
    }

    scalars!(
        visit_unit(),
        visit_bool(bool),
        visit_i64(i64),
        visit_u64(u64),
        visit_f64(f64),
        visit_str(&str)
    );

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<usize, A::Error> {
        let mut total = 1;
        while let Some(count) = items.next_element_seed(self)? {
            total += count;
        }
        Ok(total)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<usize, A::Error> {
        let (mut total, mut keys) = (1, BTreeSet::new());
        while let Some(key) = entries.next_key::<String>()? {
            if self.checks_keys
                && let Some(key) = keys.replace(key)
            {
                let key = key.escape_debug().to_string();
                return Err(A::Error::custom(format!("the key \"{key:.80}\" is repeated")));
            }
            total += entries.next_value_seed(self)?;
        }
        Ok(total)
    }
}
