//! Every value of a document by its path, for comparing two documents.

use std::collections::BTreeMap;

use super::document::{Document, Node, Value};
use super::{DocumentError, Input};

/// The values of a YAML or JSON document, as `agents.seeds[0]`, in their written form. Empty lists and maps
/// are values.
///
/// # Errors
/// [`DocumentError`] when it cannot be read.
pub fn leaves(input: &Input) -> Result<BTreeMap<String, String>, DocumentError> {
    let document = Document::any(&input.path, &input.text)?;
    let mut found = BTreeMap::new();
    collect(&document.root, String::new(), &mut found);
    Ok(found)
}

fn collect(node: &Node, path: String, found: &mut BTreeMap<String, String>) {
    let below = |key: &str| match path.as_str() {
        "" => key.to_owned(),
        path => format!("{path}.{key}"),
    };
    let written = match &node.value {
        Value::Map(entries) if !entries.is_empty() => {
            return entries.iter().for_each(|(key, node)| collect(node, below(key), found));
        }
        Value::List(nodes) if !nodes.is_empty() => {
            let nodes = nodes.iter().enumerate();
            return nodes.for_each(|(at, node)| collect(node, format!("{path}[{at}]"), found));
        }
        Value::Null => "null".to_owned(),
        Value::Bool(value) => value.to_string(),
        Value::Number(text) => text.clone(),
        Value::Text(text) => format!("{text:?}"),
        Value::List(_) => "[]".to_owned(),
        Value::Map(_) => "{}".to_owned(),
    };
    found.insert(path, written);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_value_has_a_path_and_its_written_form() {
        let text = "a:\n  b: [1, {c: 'x'}]\n  d: {}\ne: ~\nf: 1.50\n".to_owned();
        let input = Input { path: "values.yaml".to_owned(), id: String::new(), text };
        let found = leaves(&input).unwrap();
        let shown: Vec<String> =
            found.iter().map(|(path, value)| format!("{path}={value}")).collect();
        assert_eq!(shown, ["a.b[0]=1", r#"a.b[1].c="x""#, "a.d={}", "e=null", "f=1.50"]);
    }
}
