//! Recognizes the format of a game's file by its content.

use cairn_template::document::{Tree, json, toml, xml, yaml};

use super::lines::{self, Kind};
use super::{DOCUMENT_BYTES_MAX, NODE_COUNT_MAX, Node, Value};
use crate::import::report::Position;

/// Maximum size of a JSON, YAML or XML input to [`crate::import::values()`]. A monster database has 2 MiB.
pub const VALUES_BYTES_MAX: usize = 8 << 20;
/// Maximum number of values in a JSON, YAML or XML input.
const VALUES_NODE_COUNT_MAX: usize = 500_000;

type Parsed = Result<(Node, usize), (Position, String)>;

/// The extension only disambiguates similar formats, and selects which parser's errors are shown.
pub(super) fn read(extension: &str, text: &str) -> Parsed {
    let within = |limit: usize| match text.len() <= limit {
        true => Ok(text),
        false => Err((Position::START, format!("the file is too large: limit {limit} bytes"))),
    };
    within(VALUES_BYTES_MAX)?;
    let json = || Tree::import(json::read, text, VALUES_NODE_COUNT_MAX);
    let yaml = || Tree::import(yaml::read, text, VALUES_NODE_COUNT_MAX);
    let toml = || Tree::import(toml::read, within(DOCUMENT_BYTES_MAX)?, NODE_COUNT_MAX);
    let lines = |kind| lines::read(within(DOCUMENT_BYTES_MAX)?, kind);

    let all = || text.split(['\n', '\r']).map(str::trim);
    let is_code = |line: &&str| {
        !line.is_empty() && !["#", ";", "//"].iter().any(|sign| line.starts_with(sign))
    };
    let first = all().find(is_code).unwrap_or("");
    if first.starts_with('<') && !first.starts_with("<<") {
        return Tree::import(xml::read, text, VALUES_NODE_COUNT_MAX);
    }
    match extension {
        "json" | "jsonc" | "json5" => return json(),
        "toml" => return toml(),
        "yaml" | "yml" => match yaml() {
            // Nearly any text is one long string in YAML.
            Ok((Node { value: Value::Text(_), .. }, _)) => {}
            parsed => return parsed,
        },
        _ if first.starts_with('{') => return json().or_else(|error| yaml().map_err(|_| error)),
        "properties" => return lines(Kind::Properties),
        "ini" | "cfg" => return json().or_else(|_| lines(Kind::Ini)),
        _ => {}
    }
    let is_assignment = first.split(':').next().is_some_and(|key| key.contains('='));
    let is_section = first.starts_with('[') && first.ends_with(']') && !first.contains([',', '{']);
    let has_other_comments = all().any(|line| line.starts_with("//") || line.starts_with(';'));
    let parsed = json().or_else(|_| match is_assignment || is_section || has_other_comments {
        true => toml().or_else(|_| lines(Kind::Ini)),
        false => yaml(),
    });
    // YAML reads the lines of a HOCON or libconfig block as one key without a value.
    let mut has_code_as_key = false;
    let position = match parsed {
        Ok((root, count)) => {
            root.walk(&mut |node| {
                let is_code = |(key, _): &(String, Node)| key.contains(['=', ';']);
                has_code_as_key |= node.entries().iter().any(is_code);
            });
            if (root.is_map() || root.is_list()) && !has_code_as_key {
                return Ok((root, count));
            }
            Position::START
        }
        Err((position, _)) => position,
    };
    let reason = "the file is not valid JSON, YAML, TOML, XML or INI; `cairn import table` reads \
                  spreadsheets, and `cairn init --files` distributes any file unchanged";
    Err((position, reason.to_owned()))
}
