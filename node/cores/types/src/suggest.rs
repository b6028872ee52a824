//! "Did you mean" suggestions: the known name closest to the input.

/// Minimum Jaro-Winkler similarity of a suggestion, from 0 to 1.
const SIMILARITY_MIN: f64 = 0.7;
/// Longest name that is compared: the comparison costs the product of both lengths.
const NAME_CHARS_MAX: usize = 128;

/// Returns the closest of `known`, if it is similar enough to suggest a typo.
pub fn nearest<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    if name.len() > NAME_CHARS_MAX {
        return None;
    }
    known
        .into_iter()
        .map(|candidate| (strsim::jaro_winkler(name, candidate), candidate))
        .filter(|(similarity, _)| *similarity >= SIMILARITY_MIN)
        .max_by(|a, b| a.0.total_cmp(&b.0))
        .map(|(_, candidate)| candidate)
}

/// Returns the closest name by edit distance, if at most a third of the letters differ, ignoring case. Use it
/// for names with a common prefix, for which [`nearest`] always finds a match.
pub fn nearest_by_edits<'a>(
    name: &str,
    known: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    if name.len() > NAME_CHARS_MAX {
        return None;
    }
    let (name, edits_max) = (name.to_lowercase(), (name.len() / 3).max(1));
    known
        .into_iter()
        .map(|candidate| (strsim::osa_distance(&name, &candidate.to_lowercase()), candidate))
        .filter(|(edits, _)| *edits <= edits_max)
        .min()
        .map(|(_, candidate)| candidate)
}

/// Returns the hint for an unknown name: the nearest one, or the first few that exist.
pub fn hint<'a>(name: &str, known: impl IntoIterator<Item = &'a str> + Clone) -> String {
    const SHOWN_COUNT: usize = 8;
    if let Some(near) = nearest(name, known.clone()) {
        return format!("did you mean `{near}`?");
    }
    let mut names: Vec<&str> = known.into_iter().collect();
    let more = names.len().saturating_sub(SHOWN_COUNT);
    names.truncate(SHOWN_COUNT);
    match (names.is_empty(), more) {
        (true, _) => "none are available".to_owned(),
        (false, 0) => format!("available: {}", names.join(", ")),
        (false, more) => format!("available: {} and {more} more", names.join(", ")),
    }
}

/// The hint for a version that is not among the published ones.
pub fn unpublished<'a>(version: &str, known: impl IntoIterator<Item = &'a str> + Clone) -> String {
    match version.strip_prefix('v').filter(|bare| known.clone().into_iter().any(|one| one == *bare))
    {
        Some(bare) => format!("write `{bare}`, without the `v`"),
        None => format!("publish it first; {}", hint(version, known)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typo_gets_suggestion_and_unrelated_name_gets_list() {
        let known = ["crypt_drop", "dragon_night"];
        assert_eq!(nearest("crypt_dorp", known), Some("crypt_drop"));
        assert_eq!(hint("crypt_dorp", known), "did you mean `crypt_drop`?");
        assert_eq!(nearest_by_edits("Crypt_dorp", known), Some("crypt_drop"));
        assert_eq!(nearest_by_edits("crypt_crawl", known), None);
        assert_eq!(hint("zzz", known), "available: crypt_drop, dragon_night");
        assert_eq!(nearest(&"x".repeat(10_000), known), None);
    }
}
