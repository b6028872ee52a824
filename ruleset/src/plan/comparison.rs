//! The comparison of two whole versions: their rules, parameters, data tables and files.

use std::collections::{BTreeMap, BTreeSet};

use super::compiled::Budget;
use super::content::{ContentChange, Extent, Totals};
use super::data_table::Tables;
use super::file::{self, Diff, Unified};
use super::lookups::Lookups;
use super::model::Delta;
use super::{Action, AnyKind, Machine, Plan, Version, params};
use crate::breaking;
use crate::content::Content;
use crate::contents::Contents;
use crate::image::{Image, ImageError};

/// Every difference between two versions.
///
/// It stores totals and the positions of changed lines. Rows, cells and lines are read from the versions
/// when a view asks for them, so even the largest change can be written out as a stream.
pub struct Comparison<'a> {
    plan: Plan,
    /// The model from which `plan` is rendered.
    pub(super) deltas: Vec<Delta>,
    pub(super) images: [Image<&'a [u8]>; 2],
    entries: Vec<Entry>,
    pub(super) versions: [&'a Contents; 2],
    pub(super) at_ms: i64,
    pub(super) budget: Budget,
    /// The columns with changed cells, as rules name them.
    pub(super) changed_columns: BTreeSet<String>,
}

/// A changed table or file.
struct Entry {
    kind: AnyKind,
    name: String,
    action: Action,
    totals: Totals,
    breaks: Vec<String>,
    detail_count: usize,
    diff: Diff,
}

impl<'a> Comparison<'a> {
    /// Compares two versions, each with its evaluator. `at_ms` is as in [`super::plan`].
    ///
    /// # Errors
    /// If a [`Contents::image`] is invalid, which its constructors rule out.
    pub fn new(
        old: (&'a Contents, &mut dyn Machine),
        new: (&'a Contents, &mut dyn Machine),
        at_ms: i64,
    ) -> Result<Comparison<'a>, ImageError> {
        Comparison::with_budget(old, new, at_ms, Budget::FULL)
    }

    /// As [`Comparison::new`], but runs compiled rules on 20 to 500 inputs instead of 20,000. A rule
    /// that differs only on rare inputs may be reported as a changed fragment, without a witness. Odds per roll
    /// that take more than a few milliseconds are left out.
    ///
    /// # Errors
    /// As [`Comparison::new`].
    pub fn quick(
        old: (&'a Contents, &mut dyn Machine),
        new: (&'a Contents, &mut dyn Machine),
        at_ms: i64,
    ) -> Result<Comparison<'a>, ImageError> {
        let budget = Budget::quick(old.0, new.0);
        Comparison::with_budget(old, new, at_ms, budget)
    }

    fn with_budget(
        old: (&'a Contents, &mut dyn Machine),
        new: (&'a Contents, &mut dyn Machine),
        at_ms: i64,
        budget: Budget,
    ) -> Result<Comparison<'a>, ImageError> {
        let images = (Image::open(&old.0.image[..])?, Image::open(&new.0.image[..])?);
        let (prev, curr) = (images.0.content(), images.1.content());
        let mut lookups = Lookups::default();
        let mut entries = tables(prev, curr, &mut lookups);
        entries.extend(files(prev, curr));

        let (mut findings, mut breaks) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for finding in breaking::with_content((old.0, prev), (new.0, curr)) {
            match finding.kind {
                AnyKind::Rules(kind) => findings.push(finding.with_kind(kind)),
                kind => breaks.entry((kind, finding.name)).or_default().push(finding.what),
            }
        }
        for entry in &mut entries {
            entry.breaks = breaks.remove(&(entry.kind, entry.name.clone())).unwrap_or_default();
        }

        let params = params::changes(
            &params::collect(old.0, Some(prev)),
            &params::collect(new.0, Some(curr)),
            at_ms,
        );
        let before = Version { contents: old.0, machine: &mut *old.1 };
        let after = Version { contents: new.0, machine: &mut *new.1 };
        let changed_columns = lookups.columns.clone();
        let deltas = super::assemble(before, after, at_ms, params, findings, lookups, budget);
        let plan = Plan { changes: deltas.iter().cloned().map(Delta::into_change).collect() };
        let (versions, images) = ([old.0, new.0], images.into());
        Ok(Comparison { plan, deltas, images, entries, versions, at_ms, budget, changed_columns })
    }

    /// The changes to everything but data tables and files, including text and list parameters.
    #[must_use]
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// The changed data tables by name, and then the changed files by path.
    pub fn content(&self, extent: Extent) -> impl ExactSizeIterator<Item = ContentChange<'_>> {
        let [prev, curr] = self.images.each_ref().map(Image::content);
        self.entries.iter().map(move |entry| {
            let name = entry.name.as_str();
            let (mut tables, mut unified) = (Tables::default(), Unified::default());
            if entry.kind == AnyKind::DataTable {
                tables = Tables { old: prev.table(name), new: curr.table(name) };
            } else {
                unified = entry.diff.unified([bytes(prev, name), bytes(curr, name)]);
            }
            let Entry { kind, action, totals, detail_count, ref breaks, .. } = *entry;
            let is_template = [prev, curr].map(|side| {
                side.file(name).filter(|_| kind == AnyKind::File).map(|file| file.is_template)
            });
            ContentChange {
                kind,
                name,
                action,
                totals,
                breaks,
                extent,
                tables,
                detail_count,
                unified,
                is_template,
                encodings: entry.diff.encodings,
            }
        })
    }

    /// Whether the versions have the same meaning.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.plan.changes.is_empty() && self.entries.is_empty()
    }

    /// As [`Plan::count`], where each table and each file counts once.
    #[must_use]
    pub fn count(&self, action: Action) -> usize {
        self.plan.count(action) + self.entries.iter().filter(|one| one.action == action).count()
    }

    /// The number of findings of [`breaking::compare_all`].
    #[must_use]
    pub fn breaking(&self) -> usize {
        self.plan.breaking() + self.entries.iter().map(|entry| entry.breaks.len()).sum::<usize>()
    }

    /// As [`Plan::summary`], for all changes.
    #[must_use]
    pub fn summary(&self) -> String {
        super::summary(|action| self.count(action), self.plan.differing(), self.breaking())
    }
}

impl Entry {
    fn new<T>(kind: AnyKind, name: &str, sides: (Option<T>, Option<T>), totals: Totals) -> Entry {
        let action = match sides {
            (None, _) => Action::Added,
            (_, None) => Action::Removed,
            _ => Action::Changed,
        };
        let name = name.to_owned();
        Entry {
            kind,
            name,
            action,
            totals,
            breaks: Vec::new(),
            detail_count: 0,
            diff: Diff::default(),
        }
    }
}

fn tables(prev: Content<'_>, curr: Content<'_>, lookups: &mut Lookups) -> Vec<Entry> {
    let names: BTreeSet<&str> =
        prev.tables().chain(curr.tables()).map(|t| &*t.def().name).collect();
    let entries = names.into_iter().filter_map(|name| {
        let (old, new) = (prev.table(name), curr.table(name));
        let (totals, count) = Tables { old, new }.compare(lookups)?;
        let detail_count = if new.is_some() { count } else { 0 };
        Some(Entry { detail_count, ..Entry::new(AnyKind::DataTable, name, (old, new), totals) })
    });
    entries.collect()
}

fn files(prev: Content<'_>, curr: Content<'_>) -> Vec<Entry> {
    let paths: BTreeSet<&str> = prev.files().chain(curr.files()).map(|file| file.path).collect();
    let entries = paths.into_iter().filter_map(|path| {
        let (old, new) = (bytes(prev, path), bytes(curr, path));
        let (totals, diff) =
            (prev.file(path) != curr.file(path)).then(|| file::compare(old, new))?;
        Some(Entry { diff, ..Entry::new(AnyKind::File, path, (old, new), totals) })
    });
    entries.collect()
}

fn bytes<'a>(content: Content<'a>, path: &str) -> Option<&'a [u8]> {
    content.file(path).map(|file| file.bytes)
}
