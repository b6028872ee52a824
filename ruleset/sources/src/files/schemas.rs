//! Validates bundled files against JSON Schemas.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use cairn_ruleset::data::{FileSet, Problem};
use cairn_template::Skeleton;
use cairn_template::document::Position;
use cairn_template::syntax::{Format, Text};
use jsonschema::error::ValidationErrorKind;
use jsonschema::{Retrieve, Uri, ValidationError, Validator};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::Value;

use super::formats::{is_inferred, names_extension, with_severity};
use super::{Listing, ReadFile, globs, templates};
use crate::input;

const SCHEMA_BYTES_MAX: u64 = 4 << 20;
/// Maximum number of files that one schema may reference.
const PARTS_MAX: usize = 256;
/// Maximum number of violations reported per file and schema.
const VIOLATIONS_MAX: usize = 10;
/// The URI of the rule set's folder. It is nested, so that a `$ref` that escapes it can be detected.
const BASE: &str = "cairn:///above/parent/rules/";

/// A file's path, format and bytes. A template has a skeleton, and the bytes are the skeleton's.
type Parsed<'a> = (&'a str, Format, &'a [u8], Option<&'a Skeleton<'a>>);

/// Validates each of the parsed `files` against every schema whose pattern matches it.
pub(super) fn validate(
    read_file: ReadFile<'_>,
    set: &FileSet,
    listing: &Listing,
    files: &[Parsed<'_>],
    problems: &mut Vec<Problem>,
) {
    for (pattern, schema) in &set.schemas {
        let globs = globs::compile(&set.from, std::slice::from_ref(pattern));
        let (globs, validator) = match globs.and_then(|globs| Ok((globs, load(read_file, schema)?)))
        {
            Ok(loaded) => loaded,
            Err(problem) => {
                problems.push(problem);
                continue;
            }
        };
        let applies = |path: &str| globs.matches(path) && Format::of(path).is_some_and(is_data);
        let selects = |(path, format, ..): &&Parsed| match is_inferred(path, *format) {
            true => globs.matches(path) && names_extension(pattern, path),
            false => globs.matches(path) && is_data(*format),
        };
        if !listing.files.keys().any(|path| applies(path))
            && !files.iter().any(|file| selects(&file))
        {
            let message = format!("the pattern `{pattern}` matches no JSON, YAML or TOML file");
            let help = "correct the pattern in `schemas`; it is relative to `from`";
            problems.push(Problem::warning(schema, message).help(help));
        }
        for (path, format, bytes, skeleton) in files.iter().filter(selects) {
            let name = listing.name(path);
            let text = Text::decode(&name, *format, bytes).map(|text| text.with_comments(true));
            let found = match text.and_then(|text| violations(&text, *skeleton, &validator, schema))
            {
                Ok(found) => templates::locate(*skeleton, found),
                Err(problem) => vec![problem],
            };
            problems.extend(with_severity(path, *format, found));
        }
    }
}

fn is_data(format: Format) -> bool {
    format != Format::Xml
}

/// Whether a violation may be caused by a template's sample values. Keys never depend on them.
fn depends_on_host(error: &ValidationError, skeleton: Option<&Skeleton>) -> bool {
    use ValidationErrorKind::{AdditionalProperties, PropertyNames, Required};
    !matches!(error.kind(), AdditionalProperties { .. } | PropertyNames { .. } | Required { .. })
        && skeleton.is_some_and(|one| !one.markers(&error.instance().to_string()).is_empty())
}

fn violations(
    text: &Text,
    skeleton: Option<&Skeleton>,
    validator: &Validator,
    schema: &str,
) -> Result<Vec<Problem>, Problem> {
    let mut found = Vec::new();
    let documents = text.documents()?;
    if documents.is_empty() && !validator.is_valid(&Value::Null) {
        let problem =
            text.error(Position::START, format!("the file is empty, which {schema} forbids"));
        found.push(problem.help("restore its content"));
    }
    for document in documents {
        let value = document.to_json();
        let errors = validator.iter_errors(&value).filter(|one| !depends_on_host(one, skeleton));
        for error in errors.take(VIOLATIONS_MAX - found.len()) {
            let mut pointer = error.instance_path().to_string();
            let message = format!("{}{}", prefix(&pointer), describe(&error));
            if let ValidationErrorKind::AdditionalProperties { unexpected } = error.kind()
                && let Some(key) = unexpected.first()
            {
                pointer = format!("{pointer}/{}", key.replace('~', "~0").replace('/', "~1"));
            }
            let help = format!("correct the value, or change {schema} at {}", error.schema_path());
            found.push(text.error(document.find(&pointer), message).help(help));
        }
    }
    found.sort_by_key(|problem| (problem.line, problem.column));
    Ok(found)
}

fn prefix(pointer: &str) -> String {
    if pointer.is_empty() { String::new() } else { format!("{pointer:.200}: ") }
}

/// The library's message, without a value that could be as long as the file.
fn describe(error: &ValidationError) -> String {
    if let ValidationErrorKind::PropertyNames { error: of_key } = error.kind() {
        return describe(of_key);
    }
    let message = match error.instance().as_ref() {
        Value::Object(_) => error.masked_with("the object").to_string(),
        Value::Array(_) => error.masked_with("the array").to_string(),
        Value::String(text) if text.len() > 80 => error.masked_with("the string").to_string(),
        _ => error.to_string(),
    };
    format!("{message:.400}")
}

/// Compiles a schema with the files that it refers to.
fn load(read_file: ReadFile<'_>, schema: &str) -> Result<Validator, Problem> {
    let root = read(read_file, schema)?;
    let name = input::normalize(schema)?;
    let encoded = name.split('/').map(|part| match part {
        ".." => part.to_owned(),
        _ => utf8_percent_encode(part, NON_ALPHANUMERIC).to_string(),
    });
    let uri = format!("{BASE}{}", encoded.collect::<Vec<_>>().join("/"));
    let parts = SchemaStore::default();
    let mut ids: Vec<_> = identify(&root, &name).into_iter().collect();
    // The library keeps its retriever, which therefore cannot borrow `read_file`: a missing part fails the
    // build, is read here, and is available to the next attempt.
    loop {
        let options = jsonschema::options().with_base_uri(&uri).with_retriever(parts.clone());
        let error = match options.build(&root) {
            Ok(validator) => return Ok(validator),
            Err(error) => error,
        };
        let mut parts = parts.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(uri) = parts.missing.take() else {
            let at = prefix(error.instance_path().as_str());
            let message = format!("not a valid JSON Schema: {at}{}", describe(&error));
            return Err(Problem::error(schema, message).help("correct the schema"));
        };
        let is_readable = |name: &String| read_file(name, SCHEMA_BYTES_MAX).is_ok();
        let sibling =
            || ids.iter().flat_map(|(id, file)| siblings(id, file, &uri)).find(is_readable);
        let Some(name) = local_name(&uri).or_else(sibling) else {
            let message = format!("the schema refers to {uri:.200}, which is not a local file");
            return Err(Problem::error(schema, message).help(
                "nothing is downloaded: copy that schema next to this one and refer to it by a \
                 relative path",
            ));
        };
        if parts.known.len() >= PARTS_MAX {
            let message = format!("the schema refers to more than {PARTS_MAX} files");
            return Err(Problem::error(schema, message).help("merge small schemas"));
        }
        let part = read(read_file, &name)?;
        ids.extend(identify(&part, &name));
        parts.known.insert(uri, part);
    }
}

/// Pairs a schema's `$id` with its file.
fn identify(schema: &Value, file: &str) -> Option<(String, String)> {
    let id = schema.get("$id").or(schema.get("id"))?.as_str()?;
    Some((id.to_owned(), file.to_owned()))
}

/// The paths that are to `file` what `uri` is to its `id`, if both are on one host. URLs often omit the
/// extension.
fn siblings(id: &str, file: &str, uri: &str) -> Vec<String> {
    let (from, to): (Vec<_>, Vec<_>) = (id.split('/').collect(), uri.split('/').collect());
    let folders = &from[..from.len() - 1];
    let shared = folders.iter().zip(&to).take_while(|(a, b)| a == b).count();
    // The scheme, the gap in `//`, and the host.
    if shared < 3 {
        return Vec::new();
    }
    let folder = file.trim_end_matches(|c| c != '/');
    let (up, down) = ("../".repeat(folders.len() - shared), to[shared..].join("/"));
    let path = format!("{folder}{up}{}", percent_decode_str(&down).decode_utf8_lossy());
    let endings = ["", ".json", ".schema.json", ".yaml"].iter();
    endings.filter_map(|ending| input::normalize(&format!("{path}{ending}")).ok()).collect()
}

/// Converts a URI under [`BASE`]'s root to a path relative to the rule set's folder.
fn local_name(uri: &str) -> Option<String> {
    let path = uri.strip_prefix("cairn:")?.trim_start_matches('/');
    let path = percent_decode_str(path).decode_utf8_lossy();
    Some(match path.strip_prefix("above/parent/") {
        Some(path) => path.strip_prefix("rules/").map_or(format!("../{path}"), str::to_owned),
        None => format!("../../{}", path.strip_prefix("above/").unwrap_or(&path)),
    })
}

fn read(read_file: ReadFile<'_>, name: &str) -> Result<Value, Problem> {
    let bytes = read_file(name, SCHEMA_BYTES_MAX)?;
    let format = Format::of(name).filter(|format| is_data(*format)).unwrap_or(Format::Json);
    let documents =
        Text::decode(name, format, &bytes).and_then(|text| text.with_comments(true).documents());
    match &documents.map_err(|problem| problem.help("correct the schema"))?[..] {
        [document] => Ok(document.to_json()),
        _ => Err(Problem::error(name, "a schema is one document").help("correct the schema")),
    }
}

/// Resolves references from memory, never from the network or the disk.
#[derive(Clone, Default)]
struct SchemaStore(Arc<Mutex<Loaded>>);

#[derive(Default)]
struct Loaded {
    known: BTreeMap<String, Value>,
    /// The last requested URI that was not loaded yet.
    missing: Option<String>,
}

impl Retrieve for SchemaStore {
    fn retrieve(
        &self,
        uri: &Uri<String>,
    ) -> Result<Value, Box<dyn std::error::Error + Send + Sync>> {
        let mut parts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        parts.known.get(uri.as_str()).cloned().ok_or_else(|| {
            parts.missing = Some(uri.as_str().to_owned());
            "not loaded".into()
        })
    }
}
