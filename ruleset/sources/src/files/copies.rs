//! Derives from a file's name the files of which it may be a copy.

/// The endings that editors and package managers append to a file's whole name, [without a number](without_number).
const ENDINGS: [&str; 10] = [
    ".save",
    ".swp",
    ".kate-swp",
    ".un",
    ".tmp",
    "___jb_old",
    "___jb_tmp",
    ".rpmsave",
    ".dpkg-old",
    ".ucf-old",
];
/// The words that people add to a name, before or after its extension.
const WORDS: [&str; 6] = ["bak", "backup", "bkp", "old", "orig", "copy"];
/// The endings that `cairn publish` warns of, whatever the original.
const WARNED: [&str; 5] = [".bak", ".orig", ".save", ".kate-swp", "___jb_old___"];
const SEPARATORS: [char; 6] = ['.', '-', '_', ' ', '(', ')'];
/// Bounds the work for a name such as `a.old.old.old.old`.
const ORIGINALS_MAX: usize = 16;

/// Returns the names of which `name` may be an editor's working copy: `.NAME.sw?`, `NAME~` or `#NAME#`. Vim adds no
/// second dot to the name of a hidden file.
pub(super) fn edited(name: &str) -> impl Iterator<Item = &str> {
    let is_swap = |(stem, end): &(&str, &str)| stem.starts_with('.') && end.chars().count() == 1;
    let swapped = name.rsplit_once(".sw").filter(is_swap).map(|(stem, _)| [&stem[1..], stem]);
    let saved = name.strip_circumfix('#', '#');
    let all = swapped.into_iter().flatten().chain(saved).chain(name.strip_suffix('~'));
    all.filter(|original| !original.is_empty())
}

/// Returns whether a name is that of an editor's or a tool's copy.
pub(super) fn is_accidental(name: &str) -> bool {
    edited(name).next().is_some() || WARNED.iter().any(|end| name.ends_with(end))
}

/// Returns the names of which `name` may be a copy of any kind, also a copy of a copy.
pub(super) fn originals(name: &str) -> Vec<String> {
    let (mut all, mut next) = (vec![name.to_owned()], 0);
    while let Some(name) = all.get(next).filter(|_| next < ORIGINALS_MAX).cloned() {
        next += 1;
        // Some editors also hide their copy.
        let bare = without_number(&name);
        let ended = ENDINGS.iter().filter_map(|end| bare.strip_suffix(end));
        let ended = ended.filter(|original| original.contains('.'));
        let ended = ended.flat_map(|original| [original, original.trim_start_matches('.')]);
        let whole = edited(&name).chain(ended).chain(without_word(&name));
        let whole = whole.chain(name.strip_prefix("Copy of ")).map(str::to_owned);
        let infixed = name
            .rsplit_once('.')
            .and_then(|(stem, extension)| Some(format!("{}.{extension}", without_word(stem)?)));
        for original in whole.chain(infixed) {
            if !all.contains(&original) {
                all.push(original);
            }
        }
    }
    all.split_off(1)
}

/// Returns the weaker guesses, which would often be wrong for a pattern such as `*.log`: `NAME` for `NAME.1` or
/// `NAME-2026-01-31`, and `STEM.EXTENSION` for `STEM.bak` or `STEM (1).EXTENSION`.
pub(super) fn guesses<'a>(name: &str, extensions: impl Iterator<Item = &'a str>) -> Vec<String> {
    let bare = without_number(name);
    let is_numbered = bare.contains('.') && name[bare.len()..].starts_with(SEPARATORS);
    let mut all = Vec::from_iter(is_numbered.then(|| bare.to_owned()));
    let Some((stem, extension)) = name.rsplit_once('.') else { return all };
    if WORDS.iter().any(|word| word.eq_ignore_ascii_case(extension)) {
        all.extend(extensions.map(|extension| format!("{stem}.{extension}")));
    } else if stem.ends_with(')') {
        all.push(format!("{}.{extension}", without_number(stem)));
    }
    all
}

/// Removes a final counter or date, and any punctuation around it.
fn without_number(name: &str) -> &str {
    name.trim_end_matches(|c: char| {
        c.is_ascii_digit() || SEPARATORS.contains(&c) || "~:@".contains(c)
    })
}

/// Removes a final `.bak`, `_old2` or ` - Copy (2)`.
fn without_word(name: &str) -> Option<&str> {
    let (rest, word) = without_number(name).rsplit_once(SEPARATORS)?;
    let is_copy = WORDS.iter().any(|known| known.eq_ignore_ascii_case(word));
    Some(rest.trim_end_matches(SEPARATORS)).filter(|rest| is_copy && !rest.is_empty())
}
