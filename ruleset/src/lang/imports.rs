//! `import "../shared/zones.rules.hcl" {}`: a file outside the rule set's folder becomes part of it.
//!
//! The compiler reads no files. [`imports`] lists what a source requests, and the caller supplies
//! each file under the requested name, which is relative to the rule set's folder. A bundle therefore
//! depends only on relative paths. Repeated and circular imports load a file once: all files share
//! one namespace.

use super::declare::blocks::schema;
use super::declare::shape::{self, Schema};
use super::session::{At, Session};
use super::syntax::tree::{NodeKind, Tree};
use super::syntax::{literal, parser};
use super::{Code, SUFFIX, Source, limits};

pub(crate) const IMPORT: Schema = schema("import", &[], &[], &[]);

/// Returns the files that `source` imports, relative to the rule set's folder, in order and without
/// duplicates. Invalid paths are skipped; [`super::check()`] reports them. The source is parsed only if it
/// contains `import`.
pub fn imports(source: &Source) -> Vec<String> {
    let text = &source.text;
    if text.len() > limits::SOURCE_BYTES_MAX || !text.contains("import") {
        return Vec::new();
    }
    let tree = parser::parse(text, 0).tree;
    let slice = |(start, end): (u32, u32)| text.get(start as usize..end as usize).unwrap_or("");
    let mut names = Vec::new();
    for block in tree.children(Tree::ROOT) {
        let (Some(kind), Some(label)) = (tree.child(block, 0), tree.child(block, 1)) else {
            continue;
        };
        let is_block = tree.kind(block) == NodeKind::Block && tree.kind(label) == NodeKind::Text;
        if is_block && slice(tree.byte_range(kind)) == "import" {
            let path = literal::string(slice(tree.byte_range(label)));
            names.extend(resolve(&source.name, &path).ok().filter(|name| !names.contains(name)));
        }
    }
    names
}

/// Resolves `path`, imported by the file `from`. Both `from` and the result are relative to the rule set's
/// folder. The result must stay inside that folder's parent.
fn resolve(from: &str, path: &str) -> Result<String, &'static str> {
    if path.starts_with('/') || path.contains(['\\', ':']) {
        return Err("it is not relative: a rule set must not depend on its folder's location");
    }
    if !path.ends_with(SUFFIX) {
        return Err("it does not end in .rules.hcl");
    }
    let mut parts: Vec<&str> = from.split('/').collect();
    parts.pop();
    for part in path.split('/') {
        match part {
            "." => {}
            ".." if parts.last().is_none_or(|last| *last == "..") => parts.push(".."),
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    if parts.iter().filter(|part| **part == "..").count() > 1 {
        return Err("it is outside the rule set's parent folder");
    }
    let name = parts.join("/");
    if super::is_file_name(&name) { Ok(name) } else { Err("it cannot name a source file") }
}

/// Checks that the import at `at` names an existing file.
pub(crate) fn read(session: &mut Session<'_>, at: At) {
    let block = shape::read(session, at, &IMPORT);
    let Some(&label) = block.labels.first() else { return };
    if session.is_malformed(label) {
        return;
    }
    let path = session.string(label);
    let from = session.files.get(at.file as usize).map_or("", |file| file.name);
    match resolve(from, &path) {
        Err(reason) => session.error(
            Code::ImportPath,
            label,
            format!(
                "\"{}\" cannot be imported: {reason}",
                super::declare::constant::shorten(&path)
            ),
            "an import names one file, beside the rule set's folder or in it",
            "write for example import \"../shared/zones.rules.hcl\" {}",
        ),
        Ok(name) if session.files.iter().all(|file| file.name != name) => session.error(
            Code::ImportMissing,
            label,
            format!("there is no file {name}"),
            "the path is relative to the importing file",
            "correct the path; files below the rule set's own folder need no import",
        ),
        Ok(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lang::{Checked, check};

    #[test]
    fn paths_are_relative_to_the_importing_file() {
        for (from, path, expected) in [
            ("a.rules.hcl", "../shared/z.rules.hcl", Some("../shared/z.rules.hcl")),
            ("x/a.rules.hcl", "../../shared/z.rules.hcl", Some("../shared/z.rules.hcl")),
            ("x/a.rules.hcl", "../z.rules.hcl", Some("z.rules.hcl")),
            ("x/a.rules.hcl", "./z.rules.hcl", Some("x/z.rules.hcl")),
            ("../shared/a.rules.hcl", "z.rules.hcl", Some("../shared/z.rules.hcl")),
            ("../shared/a.rules.hcl", "../more/z.rules.hcl", Some("../more/z.rules.hcl")),
            ("a.rules.hcl", "../../z.rules.hcl", None),
            ("../shared/a.rules.hcl", "../../z.rules.hcl", None),
            ("a.rules.hcl", "/etc/z.rules.hcl", None),
            ("a.rules.hcl", "C:/z.rules.hcl", None),
            ("a.rules.hcl", "..\\z.rules.hcl", None),
            ("a.rules.hcl", "../z.hcl", None),
            ("a.rules.hcl", "../.z/z.rules.hcl", None),
            ("a.rules.hcl", "../x/../../../z.rules.hcl", None),
        ] {
            assert_eq!(resolve(from, path).ok().as_deref(), expected, "{from} {path}");
        }
    }

    const MAIN: &str = "ruleset \"hunt\" {\n  dialect = 1\n  context = \"hunt@1\"\n}\nimport \"../shared/t.rules.hcl\" {}\nrule \"r\" {\n  on = kill\n  emit \"a\" {}\n}\n";

    fn run(files: &[(&str, &str)]) -> Checked {
        let source = |(name, text): &(&str, &str)| Source {
            name: (*name).to_owned(),
            text: (*text).to_owned(),
        };
        check(&files.iter().map(source).collect::<Vec<_>>())
    }

    #[test]
    fn imported_declarations_are_part_of_the_rule_set() {
        // A circular, repeated import loads the file once.
        let shared = "import \"../shared/t.rules.hcl\" {}\ntrigger \"kill\" { fields = {} }\n";
        let checked = run(&[("a.rules.hcl", MAIN), ("../shared/t.rules.hcl", shared)]);
        assert_eq!(checked.diagnostics, []);
        let source = Source { name: "a.rules.hcl".to_owned(), text: MAIN.to_owned() };
        assert_eq!(imports(&source), ["../shared/t.rules.hcl"]);
    }

    #[test]
    fn missing_or_escaping_imports_are_errors() {
        let codes = |main: &str| -> Vec<String> {
            let checked = run(&[("a.rules.hcl", main)]);
            checked.diagnostics.iter().map(|found| found.code.to_string()).collect()
        };
        assert_eq!(codes(&MAIN.replace("kill\n", "kil\n")), ["C1003", "C0405"]);
        assert_eq!(codes(&MAIN.replace("../shared", "../..")), ["C1002", "C0405"]);
    }
}
