//! The `template` target. An input is a file name, a value and a template, each on its own line but the last.

use cairn_template::{Template, Value};
use serde_json::Value as Json;

/// No input panics, and no value changes the structure of a JSON file, as another parser reads it.
pub(super) fn run(data: &[u8]) {
    let mut parts = data.splitn(3, |byte| *byte == b'\n');
    let mut line = || String::from_utf8_lossy(parts.next().unwrap_or_default()).into_owned();
    let (file, value) = (line(), line().replace('\u{b}', "\n"));
    let Ok(template) = Template::parse(&file, parts.next().unwrap_or_default()) else { return };
    let render = |value: Value| template.render(|_| Ok(value.clone())).ok();
    let (plain, filled) = (render(Value::Number("1".to_owned())), render(Value::Text(value)));
    let structure_of = |text: &str| serde_json::from_str(text).ok().map(structure);
    if file.ends_with(".json")
        && let Some(expected) = plain.as_deref().and_then(structure_of)
        && let Some(filled) = filled
    {
        assert_eq!(structure_of(&filled), Some(expected), "{filled}");
    }
}

/// Replaces every scalar with null.
fn structure(json: Json) -> Json {
    match json {
        Json::Array(items) => items.into_iter().map(structure).collect(),
        Json::Object(all) => all.into_iter().map(|(key, one)| (key, structure(one))).collect(),
        _ => Json::Null,
    }
}
