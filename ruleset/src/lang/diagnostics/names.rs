//! Names: validity, confusable names and suggestions.

use std::collections::BTreeMap;

use strsim::osa_distance;

use crate::lang::Span;
use crate::lang::limits::NAME_BYTES_MAX;

/// Lower-case ASCII letters, digits and `_`, starting with a letter.
pub(crate) fn is_name(text: &str) -> bool {
    text.bytes().next().is_some_and(|b| b.is_ascii_lowercase())
        && text.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_')
}

/// Converts `CropHarvested` or `crop-harvested` to `crop_harvested`. The result may still be invalid.
pub(crate) fn snake_case(text: &str) -> String {
    let mut name = String::with_capacity(text.len());
    let mut before = '_';
    for c in text.chars() {
        if c.is_ascii_uppercase() && (before.is_ascii_lowercase() || before.is_ascii_digit()) {
            name.push('_');
        }
        name.push(if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '_' });
        before = c;
    }
    name.trim_matches('_').to_owned()
}

/// Maps other spellings of booleans, such as `yes` and `off`, to `true` or `false`.
pub(crate) fn suggest_bool(word: &str) -> Option<&'static str> {
    match word {
        "true" | "True" | "TRUE" | "yes" | "on" => Some("true"),
        "false" | "False" | "FALSE" | "no" | "off" => Some("false"),
        _ => None,
    }
}

/// Whether `text` is a dot-separated sequence of names, like an event name.
pub(crate) fn is_dotted(text: &str) -> bool {
    text.split('.').all(is_name)
}

/// Normalizes look-alike characters (`l`, `1`, `i`; `0`, `o`) and drops underscores. Names with the same
/// skeleton are confusable.
fn skeleton(name: &str) -> String {
    let fold = |c| match c {
        '1' | 'i' => 'l',
        '0' => 'o',
        c => c,
    };
    name.chars().filter(|c| *c != '_').map(fold).collect()
}

fn digits(name: &str) -> String {
    name.chars().filter(char::is_ascii_digit).collect()
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum NameConflict {
    /// The same name is declared at this span.
    Duplicate(Span),
    /// A similar-looking name is declared at this span.
    Confusable(String, Span),
}

/// Finds a confusable name among those with the same skeleton. `tier_1` and `tier_l` are confusable; two
/// names that both contain digits, but different ones, are not.
fn find_confusable<'n>(by_digits: &'n BTreeMap<String, String>, digits: &str) -> Option<&'n str> {
    let other = match digits {
        "" => by_digits.values().next(),
        digits => by_digits.get(digits).or_else(|| by_digits.get("")),
    };
    other.map(String::as_str)
}

/// The namespace of one kind of declaration.
#[derive(Debug, Default)]
pub(crate) struct Names {
    index: BTreeMap<String, (usize, Span)>,
    /// The first declared name for each skeleton and digit sequence.
    skeletons: BTreeMap<String, BTreeMap<String, String>>,
}

impl Names {
    /// Binds `name` to `index`, unless it is a duplicate. Logarithmic, even if all names are similar.
    pub(crate) fn add(&mut self, name: &str, index: usize, span: Span) -> Result<(), NameConflict> {
        if let Some((_, first)) = self.index.get(name) {
            return Err(NameConflict::Duplicate(*first));
        }
        self.index.insert(name.to_owned(), (index, span));
        let (digits, by_digits) = (digits(name), self.skeletons.entry(skeleton(name)).or_default());
        let other =
            find_confusable(by_digits, &digits).and_then(|other| self.index.get_key_value(other));
        let result = match other {
            Some((other, (_, first))) => Err(NameConflict::Confusable(other.clone(), *first)),
            None => Ok(()),
        };
        by_digits.entry(digits).or_insert_with(|| name.to_owned());
        result
    }

    /// Whether [`Names::add`] would accept `name`.
    pub(crate) fn is_free(&self, name: &str) -> bool {
        !self.index.contains_key(name) && self.confusable(name).is_none()
    }

    /// Returns the first name that is confusable with `name`.
    fn confusable(&self, name: &str) -> Option<&str> {
        find_confusable(self.skeletons.get(&skeleton(name))?, &digits(name))
    }

    pub(crate) fn find(&self, name: &str) -> Option<usize> {
        self.index.get(name).map(|(index, _)| *index)
    }

    pub(crate) fn span(&self, name: &str) -> Option<Span> {
        self.index.get(name).map(|(_, span)| *span)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &str> {
        self.index.keys().map(String::as_str)
    }
}

/// Returns the closest candidate within an edit distance of a third of the length, ignoring underscores.
pub(crate) fn similar<'n>(word: &str, candidates: impl Iterator<Item = &'n str>) -> Option<String> {
    if word.len() > NAME_BYTES_MAX / 2 {
        return None;
    }
    // Without underscores, `goldhook` is close enough to `golden_hook`.
    let letters = |text: &str| text.replace('_', "");
    let own = letters(word);
    let allowed = (own.len() / 3).max(1);
    let count = |text: &str| text.bytes().filter(|byte| *byte != b'_').count();
    candidates
        .filter(|candidate| count(candidate).abs_diff(own.len()) <= allowed)
        .map(|candidate| (osa_distance(&own, &letters(candidate)), candidate))
        .filter(|(distance, _)| *distance <= allowed)
        .min()
        .map(|(_, candidate)| candidate.to_owned())
}

/// Whether `word` is one edit from `target`: a transposition, or an edit after the first letter. Stricter
/// than [`similar`], because `word` is a valid name too.
pub(crate) fn is_typo(word: &str, target: &str) -> bool {
    let sorted = |text: &str| {
        let mut bytes = text.as_bytes().to_vec();
        bytes.sort_unstable();
        bytes
    };
    let plausible = word.bytes().next() == target.bytes().next() || sorted(word) == sorted(target);
    word.len() <= target.len() + 1 && plausible && osa_distance(word, target) == 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_names_are_suggested() {
        let names = ["drop_bonus", "crypt_rare", "veteran"];
        assert_eq!(similar("drop_bonsu", names.into_iter()).as_deref(), Some("drop_bonus"));
        assert_eq!(similar("veterna", names.into_iter()).as_deref(), Some("veteran"));
        assert_eq!(similar("xyz", names.into_iter()), None);
        assert_eq!(
            similar("goldhook", ["golden_hook"].into_iter()).as_deref(),
            Some("golden_hook")
        );
        assert_eq!(similar("gold_hook", ["goldhook"].into_iter()).as_deref(), Some("goldhook"));
    }

    #[test]
    fn detects_single_typos() {
        for word in ["cuont", "conut", "coun", "counts", "ocunt", "couunt"] {
            assert!(is_typo(word, "count"), "{word}");
        }
        for word in ["count", "amount", "mount", "discount", "court_date", "c", ""] {
            assert!(!is_typo(word, "count"), "{word}");
        }
    }

    #[test]
    fn rejects_confusable_names() {
        let span = Span { file: 0, start: 0, end: 1 };
        let mut names = Names::default();
        assert_eq!(names.add("gold_pile", 0, span), Ok(()));
        assert_eq!(names.add("gold_pile", 1, span), Err(NameConflict::Duplicate(span)));
        assert_eq!(
            names.add("goldpile", 2, span),
            Err(NameConflict::Confusable("gold_pile".into(), span))
        );
        assert_eq!(
            names.add("go1d_pile", 3, span),
            Err(NameConflict::Confusable("gold_pile".into(), span))
        );
        assert_eq!(names.add("tier_1", 4, span), Ok(()));
        assert_eq!(names.add("tier_11", 5, span), Ok(()));
        assert_eq!(names.add("tier_10", 6, span), Ok(()));
        assert_eq!(
            names.add("tier_l", 7, span),
            Err(NameConflict::Confusable("tier_1".into(), span))
        );
    }
}
