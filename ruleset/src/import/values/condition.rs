//! Conditions of a document: `all`, `any` and `not` over `field`, `op`, `value`.

use super::{CONDITION, Converter, expand, number, quoted};
use crate::data::number::Exact;
use crate::import::Effect;
use crate::import::document::{Node, Value};
use crate::import::values::mapping::Ty;

/// The node that cannot be converted, and the reason.
type Unsupported<'a> = (&'a Node, String);

impl<'a> Converter<'a> {
    pub(super) fn condition(&mut self, node: &'a Node, template: &str, captures: &[String]) {
        let hint = "write it as all, any, not, or field, op, value; or write the condition by hand";
        let mut leaves = Vec::new();
        let when = match self.expression(node, &mut leaves) {
            Ok(when) => when,
            Err((_, reason)) => return self.omit(node, reason, hint),
        };
        if let Some(name) = node.get("name").filter(|name| name.text().is_some()) {
            leaves.push(name);
        }
        let preferred = expand(template, captures, Some(node));
        let Some(name) = self.allocate_name(CONDITION, &preferred, node, Effect::Odds) else {
            return;
        };
        self.emit(CONDITION, format!("condition \"{name}\" {{ when = {when} }}\n\n"));
        for leaf in leaves {
            let to = format!("condition {name}: {when}").chars().take(200).collect::<String>();
            self.mark_imported(leaf, &name, &preferred, to);
        }
    }

    /// Recursion is bounded by the document's depth.
    fn expression(
        &self,
        node: &'a Node,
        leaves: &mut Vec<&'a Node>,
    ) -> Result<String, Unsupported<'a>> {
        let kinds = ["all", "any", "not", "field"];
        let present: Vec<&str> =
            kinds.into_iter().filter(|kind| node.get(kind).is_some()).collect();
        let ([kind], true) = (&present[..], node.is_map()) else {
            return Err((
                node,
                "a condition must be one of all, any, not, or field with op and value".to_owned(),
            ));
        };
        let inner = node.get(kind).unwrap_or(node);
        match *kind {
            "not" => Ok(format!("!({})", self.expression(inner, leaves)?)),
            "field" => self.comparison(node, inner, leaves),
            _ => {
                let operator = if *kind == "all" { " && " } else { " || " };
                let terms: Result<Vec<String>, Unsupported<'a>> =
                    inner.list().iter().map(|term| self.expression(term, leaves)).collect();
                match &terms?[..] {
                    [] => Err((node, format!("`{kind}` needs at least one condition"))),
                    [only] => Ok(only.clone()),
                    terms => Ok(format!("({})", terms.join(operator))),
                }
            }
        }
    }

    fn comparison(
        &self,
        node: &'a Node,
        field: &'a Node,
        leaves: &mut Vec<&'a Node>,
    ) -> Result<String, Unsupported<'a>> {
        let name = field.text().unwrap_or("");
        let fields = self.mapping.trigger.as_ref().map_or(&[][..], |(_, fields)| fields);
        if !fields.iter().any(|(known, _)| known == name) {
            let excerpt: String = field.canonical().chars().take(60).collect();
            return Err((field, format!("{excerpt} is not a field of the mapping's trigger")));
        }
        let (Some(op), Some(value)) = (node.get("op"), node.get("value")) else {
            return Err((node, "a comparison needs field, op and value".to_owned()));
        };
        let op_name = op.text().unwrap_or("");
        let operator = match op_name {
            ">" | "gt" => ">",
            ">=" | "gte" | "ge" => ">=",
            "<" | "lt" => "<",
            "<=" | "lte" | "le" => "<=",
            "==" | "=" | "eq" => "==",
            "!=" | "ne" | "neq" => "!=",
            "in" => "in",
            _ => {
                let excerpt: String = op.canonical().chars().take(60).collect();
                return Err((op, format!("{excerpt} is not a comparison: > >= < <= == != in")));
            }
        };
        leaves.extend([field, op]);
        if operator == "in" {
            let values: Result<Vec<String>, Unsupported<'a>> =
                value.list().iter().map(scalar).collect();
            let values = values?;
            leaves.extend(value.list());
            return match values.is_empty() {
                true => Err((value, "`in` needs a list of values".to_owned())),
                false => Ok(format!("one_of(trigger.{name}, {})", values.join(", "))),
            };
        }
        let literal = scalar(value)?;
        leaves.push(value);
        // A boolean field needs no comparison.
        match (operator, literal.as_str()) {
            ("==", "true") | ("!=", "false") => Ok(format!("trigger.{name}")),
            ("==", "false") | ("!=", "true") => Ok(format!("!trigger.{name}")),
            _ => Ok(format!("trigger.{name} {operator} {literal}")),
        }
    }
}

fn scalar(node: &Node) -> Result<String, Unsupported<'_>> {
    let excerpt: String = node.canonical().chars().take(60).collect();
    match &node.value {
        Value::Bool(yes) => Ok(yes.to_string()),
        Value::Text(text) => Ok(quoted(text)),
        Value::Number(text) => {
            let exact =
                Exact::parse(text).map_err(|error| (node, format!("{excerpt} is {error}")))?;
            let ty = if exact.scale() == 0 { Ty::Int } else { Ty::Decimal };
            number(exact, ty).map_err(|reason| (node, format!("{excerpt} {reason}")))
        }
        _ => Err((node, format!("{excerpt} cannot be used in a comparison"))),
    }
}
