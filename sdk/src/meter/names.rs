//! The parameters, data tables and columns that were read by name.

use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;

use cairn_bundle::content::{Param, Table};
use cairn_bundle::image::Image;

use super::offsets;
use crate::ImageBytes;

const UNREAD: u8 = 0;
const NEW: u8 = 1;
const REPORTED: u8 = 2;

/// The successful result of a lookup by name.
#[derive(Clone, Copy)]
pub enum Item<'a> {
    /// A parameter with a raw value, by index.
    Param(u16),
    /// A text or list parameter.
    Cell(Param<'a>),
    /// A data table.
    Table(Table<'a>),
    /// A column, by index.
    Column(Table<'a>, usize),
}

/// The names that a collection returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Since {
    /// All that were ever read. A game may keep what it has looked up for as long as it has the version.
    Start,
    /// Those that no collection has returned yet.
    Reported,
    /// Those that were read since the last such collection.
    Cleared,
}

/// A state for each parameter with a raw value, each other parameter, and each table followed by its columns.
pub(super) struct Names {
    states: Box<[AtomicU8]>,
    first_cell: usize,
    tables: Box<[usize]>,
}

impl Names {
    pub(super) fn new(image: &Image<ImageBytes>) -> Names {
        let (content, first_cell) = (image.content(), image.param_count());
        let lengths = content.tables().map(|table| 1 + table.def().columns.len());
        let (tables, count) = offsets(first_cell + content.params().len(), lengths);
        Names { states: (0..count).map(|_| AtomicU8::new(UNREAD)).collect(), first_cell, tables }
    }

    #[inline]
    pub(super) fn mark(&self, item: Item<'_>) {
        let at = match item {
            Item::Param(index) => Some(usize::from(index)),
            Item::Cell(param) => Some(self.first_cell + param.index()),
            Item::Table(table) => self.tables.get(table.index()).copied(),
            Item::Column(table, column) => self.tables.get(table.index()).map(|at| at + 1 + column),
        };
        if let Some(state) = at.and_then(|at| self.states.get(at))
            && state.load(Relaxed) == UNREAD
        {
            state.store(NEW, Relaxed);
        }
    }

    /// Returns the names as [uses](cairn_bundle::inputs::calls).
    pub(super) fn collect(&self, image: &Image<ImageBytes>, since: Since) -> Vec<String> {
        let due = self.states.iter().enumerate().filter(|(_, state)| match state.load(Relaxed) {
            UNREAD => false,
            known => {
                state.store(if since == Since::Cleared { UNREAD } else { REPORTED }, Relaxed);
                known == NEW || since == Since::Start
            }
        });
        due.filter_map(|(at, _)| self.name(image, at)).collect()
    }

    fn name(&self, image: &Image<ImageBytes>, at: usize) -> Option<String> {
        let Some(index) = self.tables.partition_point(|first| *first <= at).checked_sub(1) else {
            let name = match at.checked_sub(self.first_cell) {
                None => image.param(at as u16)?.name,
                Some(index) => &image.content().params().nth(index)?.def().name,
            };
            return Some(format!("param.{name}"));
        };
        let table = image.content().table_at(index)?.def();
        Some(match (at - self.tables[index]).checked_sub(1) {
            None => format!("table.{}", table.name),
            Some(column) => format!("table.{}.{}", table.name, table.columns.get(column)?.name),
        })
    }
}

/// Looks up the name of a read. `None` if the version lacks it.
pub(super) fn find<'a>(image: &'a Image<ImageBytes>, name: &str) -> Option<Item<'a>> {
    match name.split_once('.')? {
        ("param", name) => find_param(image, name),
        ("table", name) => image.content().table(name).map(Item::Table).or_else(|| {
            let (table, column) = name.split_once('.')?;
            let table = image.content().table(table)?;
            Some(Item::Column(table, table.column(column)?))
        }),
        _ => None,
    }
}

pub(super) fn find_param<'a>(image: &'a Image<ImageBytes>, name: &str) -> Option<Item<'a>> {
    image.param_index(name).map(Item::Param).or_else(|| image.content().param(name).map(Item::Cell))
}
