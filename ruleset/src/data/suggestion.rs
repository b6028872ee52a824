//! Matches names that differ in spelling.

use super::grid::quoted;

/// Maximum length of a name that gets a suggestion.
const NAME_BYTES_MAX: usize = 128;

/// The letters and digits of a name in lower case, so that `Max HP`, `maxHp` and `max_hp` are equal.
pub(super) fn normalize(name: &str) -> String {
    name.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// Suggests the nearest candidate, if at most a third of the letters differ.
pub(super) fn did_you_mean<'a>(
    name: &str,
    candidates: impl Iterator<Item = &'a str>,
) -> Option<String> {
    if name.len() > NAME_BYTES_MAX {
        return None;
    }
    let edits_max = (name.len() / 3).max(1);
    let own = normalize(name);
    let near = candidates.filter(|other| other.len().abs_diff(name.len()) <= edits_max);
    let (edits, nearest) =
        near.map(|other| (strsim::osa_distance(&own, &normalize(other)), other)).min()?;
    (edits <= edits_max).then(|| format!("did you mean {}?", quoted(nearest)))
}

/// The first few names, separated by commas.
pub(super) fn short_list(names: impl Iterator<Item = String>) -> String {
    let mut names = names.fuse();
    let shown = names.by_ref().take(10).collect::<Vec<_>>().join(", ");
    match names.count() {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
