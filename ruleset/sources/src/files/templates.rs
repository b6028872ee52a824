//! Finds and checks the templates of a `files` block.

use std::collections::BTreeMap;

use cairn_ruleset::data::{FileSet, Problem};
use cairn_template::{Name, Skeleton, Template};

use super::{Listing, PROBLEMS_MAX, globs};

/// The templates by path; `None` for one with an error.
pub(super) type Templates<'a> = BTreeMap<&'a str, Option<Template<'a>>>;

/// Parses the templates among `files`, and adds the parameters that they use to `params`.
pub(super) fn parse<'a>(
    set: &FileSet,
    listing: &Listing,
    files: &'a [(String, Vec<u8>)],
    params: &mut BTreeMap<String, Problem>,
    problems: &mut Vec<Problem>,
) -> Templates<'a> {
    let mut selected = BTreeMap::new();
    for pattern in &set.templates {
        match globs::compile(&set.from, std::slice::from_ref(pattern)) {
            Ok(glob) if listing.files.keys().any(|path| glob.matches(path)) => {
                let matching = files.iter().filter(|(path, _)| glob.matches(path));
                selected.extend(matching.map(|(path, bytes)| (path.as_str(), bytes.as_slice())));
            }
            // Not a warning: after a typo, a server's password would be the text `${secret.rcon}`.
            Ok(_) => problems.push(
                Problem::error(&set.from, format!("the pattern `{pattern}` matches no file"))
                    .help("correct the pattern in `templates`; it is relative to `from`"),
            ),
            Err(problem) => problems.push(problem),
        }
    }
    let mut templates = Templates::new();
    for (path, bytes) in selected {
        let name = listing.name(path);
        let template = Template::parse(&name, bytes).map_err(|problem| problems.push(problem)).ok();
        for placeholder in template.iter().flat_map(|one| &one.skeleton().placeholders) {
            if let Name::Param(param) = placeholder.name {
                params.entry(param.to_owned()).or_insert(placeholder.error(&name, "has no value"));
            }
        }
        templates.insert(path, template);
    }
    templates
}

/// Gives problems their positions in the source, if they were found in a template's skeleton.
pub(super) fn locate(skeleton: Option<&Skeleton>, found: Vec<Problem>) -> Vec<Problem> {
    let Some(skeleton) = skeleton else { return found };
    found.into_iter().take(PROBLEMS_MAX).map(|problem| skeleton.locate(problem)).collect()
}
