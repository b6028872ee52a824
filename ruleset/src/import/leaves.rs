//! Every value of a document by its path, for comparing two documents.

use std::collections::BTreeMap;

use super::document::{Document, Node, Value};
use super::{DocumentError, Input};

/// Returns the text of every leaf in a YAML or JSON document, keyed by a path such as `agents.seeds[0]`.
/// Empty lists and maps count as leaves.
///
/// # Errors
/// [`DocumentError`] if the document cannot be parsed.
pub fn leaves(input: &Input) -> Result<BTreeMap<String, String>, DocumentError> {
    let document = Document::by_extension(&input.path, &input.text)?;
    let mut found = BTreeMap::new();
    collect(&document.root, String::new(), &mut found);
    Ok(found)
}

fn collect(node: &Node, path: String, found: &mut BTreeMap<String, String>) {
    let child_path = |key: &str| match path.as_str() {
        "" => key.to_owned(),
        path => format!("{path}.{key}"),
    };
    let rendered = match &node.value {
        Value::Map(entries) if !entries.is_empty() => {
            return entries.iter().for_each(|(key, node)| collect(node, child_path(key), found));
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
    found.insert(path, rendered);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaves_have_paths_and_source_text() {
        let text = "a:\n  b: [1, {c: 'x'}]\n  d: {}\ne: ~\nf: 1.50\n".to_owned();
        let input = Input { path: "values.yaml".to_owned(), id: String::new(), text };
        let found = leaves(&input).unwrap();
        let lines: Vec<String> =
            found.iter().map(|(path, value)| format!("{path}={value}")).collect();
        assert_eq!(lines, ["a.b[0]=1", r#"a.b[1].c="x""#, "a.d={}", "e=null", "f=1.50"]);
    }
}
