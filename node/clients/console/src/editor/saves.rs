//! The saves of one console since it last published, and the page that discards them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use cairn_ruleset::lang::Source;
use cairn_types::text::plural;
use maud::{Html, html};
use similar::{ChangeTag, TextDiff};

use super::pages::page;

/// Beyond either limit, the oldest saves can no longer be discarded. The newest one always can.
const SAVES_MAX: usize = 100;
const BYTES_MAX: usize = 32 << 20;
/// After this time, the comparison of a file shows more lines than have changed.
const DIFF_TIMEOUT: Duration = Duration::from_millis(100);
const CONTEXT_LINES: usize = 3;

/// The replacement of one file's text.
pub struct Rewrite {
    pub name: String,
    pub old: String,
    pub new: String,
}

impl Rewrite {
    pub fn of(file: &Source, new: String) -> Rewrite {
        Rewrite { name: file.name.clone(), old: file.text.clone(), new }
    }

    /// Returns `sources` with the new texts of `files`.
    pub fn apply(files: &[Rewrite], sources: &[Source]) -> Vec<Source> {
        let edited = |source: &Source| match files.iter().find(|file| file.name == source.name) {
            Some(file) => Source { name: file.name.clone(), text: file.new.clone() },
            None => source.clone(),
        };
        sources.iter().map(edited).collect()
    }
}

/// One submission that was written.
pub struct Save {
    /// Never repeats in a console, so that a form names exactly one save.
    pub number: u64,
    pub message: String,
    /// In the order in which they were written.
    files: Vec<Rewrite>,
}

impl Save {
    /// Returns the writes that discard it.
    pub fn inverse(&self) -> Vec<Rewrite> {
        let invert = |file: &Rewrite| Rewrite {
            name: file.name.clone(),
            old: file.new.clone(),
            new: file.old.clone(),
        };
        self.files.iter().rev().map(invert).collect()
    }

    fn bytes(&self) -> usize {
        self.files.iter().map(|file| file.old.len() + file.new.len()).sum()
    }
}

/// The saves, newest first.
#[derive(Default)]
pub struct Saves {
    all: VecDeque<Save>,
    last_number: u64,
    /// How many exceeded a limit.
    dropped_count: usize,
}

impl Saves {
    pub fn add(&mut self, message: String, files: Vec<Rewrite>) {
        self.last_number += 1;
        self.all.push_front(Save { number: self.last_number, message, files });
        let is_large =
            |all: &VecDeque<Save>| all.iter().map(Save::bytes).sum::<usize>() > BYTES_MAX;
        while self.all.len() > SAVES_MAX || self.all.len() > 1 && is_large(&self.all) {
            self.all.pop_back();
            self.dropped_count += 1;
        }
    }

    pub fn remove(&mut self, number: u64) {
        self.all.retain(|save| save.number != number);
    }

    /// Forgets all saves, because they have been published.
    pub fn clear(&mut self) {
        *self = Saves { last_number: self.last_number, ..Saves::default() };
    }

    /// Returns each save with a file that has changed since, if it has one. A save that must stay also keeps the
    /// earlier ones of its files.
    fn with_obstacles(&self, sources: &[Source]) -> Vec<(&Save, Option<&str>)> {
        let (mut kept, mut found) = (BTreeSet::new(), Vec::new());
        let mut texts: BTreeMap<_, _> =
            sources.iter().map(|file| (&file.name, &file.text)).collect();
        for save in &self.all {
            let changed = save.files.iter().find(|file| {
                kept.contains(&file.name) || texts.get(&file.name) != Some(&&file.new)
            });
            match changed {
                Some(_) => kept.extend(save.files.iter().map(|file| &file.name)),
                None => texts.extend(save.files.iter().map(|file| (&file.name, &file.old))),
            }
            found.push((save, changed.map(|file| file.name.as_str())));
        }
        found
    }

    /// Returns the newest save whose files still have the text that it wrote.
    pub fn next(&self, sources: &[Source]) -> Option<&Save> {
        let mut all = self.with_obstacles(sources).into_iter();
        all.find_map(|(save, changed)| changed.is_none().then_some(save))
    }

    /// Renders the saves. `token` is for discarding [`Saves::next`], and `outcome` that of the last submission.
    pub fn page(
        &self,
        sources: &[Source],
        token: &str,
        outcome: &Html,
        is_watched: bool,
    ) -> String {
        let next = self.next(sources).map(|save| save.number);
        let body = html! {
            (outcome)
            p {
                @if is_watched { "What you saved in this console, newest first. " code { "cairn dev" } " also rolls out a discard at once." }
                @else { "What you saved in this console since it started or last published, newest first." }
            }
            @if self.all.is_empty() { p class="soft" { "There is nothing to discard." } }
            ol class="changes" id="saves" { @for (save, changed) in self.with_obstacles(sources) { li {
                h3 { (save.message) }
                @if Some(save.number) == next {
                    p class="soft" { "Discarding it loses the lines with −, and brings back those with +." }
                    (losses(save))
                    form method="post" {
                        input type="hidden" name="token" value=(token);
                        button class="main danger" { "Discard this save" }
                    }
                } @else {
                    @if let Some(name) = changed { p class="notice look" {
                        "It cannot be discarded: " code { (name) } " has changed since. Change the values back in their forms."
                    } }
                    details { summary { "What discarding it would change" } (losses(save)) }
                }
            } } }
            @if self.dropped_count > 0 { p class="soft" { (plural(self.dropped_count, "earlier save")) " can no longer be discarded." } }
        };
        page("Recent saves", &body)
    }
}

/// Renders the lines that discarding a save changes.
fn losses(save: &Save) -> Html {
    html! { @for file in &save.files {
        @let diff = TextDiff::configure().timeout(DIFF_TIMEOUT).diff_lines(&file.new, &file.old);
        small { (file.name) }
        pre { @for (index, group) in diff.grouped_ops(CONTEXT_LINES).iter().enumerate() {
            @if index > 0 { "  …\n" }
            @for change in group.iter().flat_map(|op| diff.iter_changes(op)) {
                @let line = cairn_types::text::without_bom(change.value()).trim_end();
                @match change.tag() {
                    ChangeTag::Delete => del { "− " (line) },
                    ChangeTag::Insert => ins { "+ " (line) },
                    ChangeTag::Equal => { "  " (line) }
                }
                "\n"
            }
        } }
    } }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(name: &str, text: &str) -> Source {
        Source { name: name.to_owned(), text: text.to_owned() }
    }

    /// Each save lists its files as `NAME OLD NEW`.
    fn saves(all: &[&[&str]]) -> Saves {
        let mut saves = Saves::default();
        for files in all {
            let files = files.iter().map(|file| {
                let words: Vec<&str> = file.split(' ').collect();
                Rewrite::of(&source(words[0], words[1]), words[2].to_owned())
            });
            saves.add(String::new(), files.collect());
        }
        saves
    }

    #[test]
    fn the_next_save_is_the_newest_whose_files_are_unchanged() {
        let all = saves(&[&["c 0 1"], &["a 0 1"], &["b 0 1"], &["a 1 2", "b 1 2"], &["a 2 1"]]);
        let next = |a, b, c| {
            all.next(&[source("a", a), source("b", b), source("c", c)]).map(|save| save.number)
        };
        assert_eq!(next("1", "2", "1"), Some(5));
        assert_eq!(next("1", "x", "1"), Some(5));
        // Save 4 must stay for `a`, so save 3 stays although `b` has its text.
        assert_eq!(next("x", "1", "1"), Some(1));
        assert_eq!(next("x", "2", "x"), None);
        assert!(all.next(&[]).is_none());
    }

    #[test]
    fn the_oldest_saves_are_dropped_and_numbers_never_repeat() {
        let mut all = saves(&[&["a 0 0"][..]; SAVES_MAX + 2]);
        assert_eq!((all.all.len(), all.dropped_count), (SAVES_MAX, 2));
        all.add(String::new(), vec![Rewrite::of(&source("a", "0"), "1".repeat(BYTES_MAX))]);
        assert_eq!(all.all.len(), 1);
        all.clear();
        all.add(String::new(), Vec::new());
        assert_eq!(all.next(&[]).unwrap().number, SAVES_MAX as u64 + 4);
    }

    #[test]
    fn saved_text_stays_text() {
        let page = saves(&[&["a <i> <b>"]]).page(&[source("a", "<b>")], "", &html! {}, false);
        assert!(page.contains("<del>− &lt;b&gt;</del>") && page.contains("<ins>+ &lt;i&gt;</ins>"));
    }
}
