//! TOML 1.1.

use std::rc::Rc;

use ::toml::Spanned;
use ::toml::de::{DeTable, DeValue};
use cairn_bundle::problem::Problem;

use super::node::{self, At, Kind, Node};
use super::{DEPTH_MAX, Text, VALUES_MAX};

pub(super) fn check(file: &Text) -> Result<(), Problem> {
    table(file).map(drop)
}

pub(super) fn parse(file: &Text) -> Result<Rc<Node>, Problem> {
    convert(file, &Spanned::new(0..0, DeValue::Table(table(file)?)), 0, &mut 0)
}

fn table<'a>(file: &'a Text) -> Result<DeTable<'a>, Problem> {
    DeTable::parse(&file.text).map(Spanned::into_inner).map_err(|error| {
        let span = error.span().unwrap_or(0..0);
        match (error.message(), file.text.get(span.clone())) {
            ("duplicate key", Some(key)) => {
                file.invalid(At::Byte(span.start), format!("the key `{key:.80}` is repeated"))
            }
            (message, _) => file.invalid(At::Byte(span.start), message),
        }
    })
}

fn convert(
    file: &Text,
    value: &Spanned<DeValue>,
    depth: usize,
    count: &mut usize,
) -> Result<Rc<Node>, Problem> {
    let at = At::Byte(value.span().start);
    *count += 1;
    if *count > VALUES_MAX {
        return Err(file.too_many_values());
    }
    if depth > DEPTH_MAX {
        return Err(file.invalid(at, format!("nested more than {DEPTH_MAX} levels deep")));
    }
    let mut child = |value| convert(file, value, depth + 1, count);
    let out_of_range = || file.invalid(at, "the number is out of range");
    let kind = match value.get_ref() {
        DeValue::String(text) => Kind::Scalar(text.as_ref().into()),
        DeValue::Boolean(value) => Kind::Scalar((*value).into()),
        DeValue::Datetime(time) => Kind::Scalar(time.to_string().into()),
        DeValue::Integer(number) => {
            let number = i64::from_str_radix(number.as_str(), number.radix());
            Kind::Scalar(number.map_err(|_| out_of_range())?.into())
        }
        DeValue::Float(number) => {
            Kind::Scalar(node::float(number.as_str().parse().map_err(|_| out_of_range())?))
        }
        DeValue::Array(items) => Kind::List(items.iter().map(child).collect::<Result<_, _>>()?),
        DeValue::Table(table) => {
            let entries = table.iter().map(|(key, value)| Ok((key.to_string(), child(value)?)));
            Kind::Map(entries.collect::<Result<_, Problem>>()?)
        }
    };
    Ok(Rc::new(Node { at, kind }))
}
