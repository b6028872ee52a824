//! Collects a version's content and encodes it.

use std::collections::{BTreeMap, BTreeSet};

use super::catalog::{
    Catalog, CellType, FileEntry, Kind, ParamDef, ParamEntry, TableDef, TableEntry,
};
use super::cell::{Key, width};
use super::index::Index;
use super::row::Layout;
use super::targeting::Targeting;
use super::{ContentError, FORMAT, TARGETING_FILE, TEMPLATE_LIST, invalid};
use crate::limits::BUNDLE_BYTES_MAX;
use crate::scope::Scope;

/// A value to be encoded.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Datum {
    /// An optional cell without a value.
    Empty,
    /// A raw value, as in [`crate::ir`].
    Raw(i64),
    /// Text or a symbol.
    Text(String),
    /// A list of raw values or of texts.
    List(Vec<Datum>),
}

/// Content that is being collected. The order of the calls and of a table's rows does not affect the
/// encoding, and a later addition replaces an earlier one of the same name.
#[derive(Clone, Debug, Default)]
pub struct Draft {
    params: BTreeMap<String, (ParamEntry, Vec<u8>)>,
    tables: BTreeMap<String, (TableEntry, Vec<u8>)>,
    files: BTreeMap<String, Vec<u8>>,
    templates: BTreeSet<String>,
    targeting: Targeting,
}

impl Draft {
    /// Whether nothing was added.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.params.is_empty()
            && self.tables.is_empty()
            && self.files.is_empty()
            && self.targeting.is_empty()
    }

    /// Sets the audiences, experiments and targeted overrides. [`Draft::encode`] checks them.
    pub fn set_targeting(&mut self, targeting: Targeting) {
        self.targeting = targeting;
    }

    /// The argument of [`Draft::set_targeting`].
    #[must_use]
    pub fn targeting(&self) -> &Targeting {
        &self.targeting
    }

    /// Adds a file. [`Draft::encode`] checks its path.
    pub fn add_file(&mut self, path: String, bytes: Vec<u8>) {
        self.files.insert(path, bytes);
    }

    /// Marks a file as a template. [`Draft::encode`] checks that it was added.
    pub fn mark_template(&mut self, path: String) {
        self.templates.insert(path);
    }

    /// Adds a parameter with its default and its overrides.
    ///
    /// # Errors
    /// If a value does not fit the type.
    pub fn add_param(
        &mut self,
        def: ParamDef,
        default: &Datum,
        overrides: &BTreeMap<Scope, Datum>,
    ) -> Result<(), ContentError> {
        let (layout, mut bytes) = (Layout::for_param(&def.ty), Vec::new());
        for value in std::iter::once(default).chain(overrides.values()) {
            if write_row(&layout, std::slice::from_ref(value), &mut bytes).is_none() {
                return invalid(format!("a value of `{}` does not fit its type", def.name));
            }
        }
        let scopes = overrides.keys().cloned().collect();
        self.params.insert(def.name.clone(), (ParamEntry { def, scopes }, bytes));
        Ok(())
    }

    /// Adds a table. Each row has one value per column. [`Draft::encode`] checks that the keys are unique.
    ///
    /// # Errors
    /// If the declaration is invalid, or a value does not fit its column.
    pub fn add_table(&mut self, def: TableDef, rows: &[Vec<Datum>]) -> Result<(), ContentError> {
        def.check()?;
        let (layout, mut bytes) = (Layout::of(&def.columns), Vec::new());
        let mut sorted: Vec<&Vec<Datum>> = rows.iter().collect();
        sorted.sort_by_key(|row| match (row.get(def.key)?, &def.columns[def.key].ty.kind) {
            (Datum::Raw(raw), Kind::Enum(of)) => of.values.get(*raw as usize).map(|v| Key::Text(v)),
            (Datum::Raw(raw), _) => Some(Key::Int(*raw)),
            (Datum::Text(text), _) => Some(Key::Text(text)),
            _ => None,
        });
        for row in sorted {
            if write_row(&layout, row, &mut bytes).is_none() {
                return invalid(format!("a row of table `{}` does not fit its columns", def.name));
            }
        }
        self.tables.insert(def.name.clone(), (TableEntry { def, rows: rows.len() }, bytes));
        Ok(())
    }

    /// The content stream; empty if nothing was added.
    ///
    /// # Errors
    /// If the content is over a limit, or has an invalid path or a repeated key.
    pub fn encode(&self) -> Result<Vec<u8>, ContentError> {
        if self.is_empty() {
            return Ok(Vec::new());
        }
        let list: String = self.templates.iter().flat_map(|path| [path.as_str(), "\n"]).collect();
        let targeting = self.targeting.encode()?;
        let mut files: BTreeMap<&str, &[u8]> =
            self.files.iter().map(|(path, bytes)| (path.as_str(), bytes.as_slice())).collect();
        files.extend((!list.is_empty()).then_some((TEMPLATE_LIST, list.as_bytes())));
        files
            .extend((!self.targeting.is_empty()).then_some((TARGETING_FILE, targeting.as_slice())));
        let file = |(&path, bytes): (&&str, &&[u8])| FileEntry {
            path: path.to_owned(),
            length: bytes.len(),
            is_template: self.templates.contains(path),
        };
        let catalog = Catalog {
            params: self.params.values().map(|(entry, _)| entry.clone()).collect(),
            tables: self.tables.values().map(|(entry, _)| entry.clone()).collect(),
            files: files.iter().map(file).collect(),
        };
        catalog.check()?;
        let catalog = postcard::to_vec(&catalog).or_else(|error| invalid(error.to_string()))?;
        let length = (catalog.len() as u32).to_le_bytes();
        let mut parts: Vec<&[u8]> = vec![&[FORMAT], &length, &catalog];
        parts.extend(self.params.values().map(|(_, bytes)| bytes.as_slice()));
        parts.extend(self.tables.values().map(|(_, bytes)| bytes.as_slice()));
        parts.extend(files.into_values());
        let total: usize = parts.iter().map(|part| part.len()).sum();
        if total > BUNDLE_BYTES_MAX {
            return invalid(format!(
                "the files, tables and parameters take {total} bytes, limit {BUNDLE_BYTES_MAX} (64 MiB)"
            ));
        }
        let stream = parts.concat();
        Index::of(&stream)?;
        Ok(stream)
    }
}

/// Appends a row; `None` if a value does not fit its column.
pub(super) fn write_row(layout: &Layout, values: &[Datum], out: &mut Vec<u8>) -> Option<()> {
    let start = out.len();
    out.resize(start + layout.fixed_bytes, 0);
    for (field, value) in layout.fields.iter().zip(values) {
        let (ty, at) = (&field.ty, start + field.at.start..start + field.at.end);
        match (value, field.is_variable) {
            (Datum::Empty, _) if field.bit.is_some() => {}
            (Datum::Raw(raw), false) => {
                out[at.clone()].copy_from_slice(&raw_bytes(ty, *raw)?[..at.len()]);
            }
            (Datum::Text(text), true) if !ty.is_list => out.extend(text.as_bytes()),
            (Datum::List(items), _) if ty.is_list => {
                items.iter().try_for_each(|item| write_item(ty, item, out))?;
            }
            _ => return None,
        }
        if let Some(bit) = field.bit.filter(|_| *value != Datum::Empty) {
            out[start + bit / 8] |= 1 << (bit % 8);
        }
        if field.is_variable {
            let end = u32::try_from(out.len() - start).ok()?;
            out[at].copy_from_slice(&end.to_le_bytes());
        }
    }
    (values.len() == layout.fields.len()).then_some(())
}

fn write_item(ty: &CellType, item: &Datum, out: &mut Vec<u8>) -> Option<()> {
    match (item, ty.kind.is_text()) {
        (Datum::Raw(raw), false) => out.extend(&raw_bytes(ty, *raw)?[..width(ty)]),
        (Datum::Text(text), true) => {
            out.extend(u32::try_from(text.len()).ok()?.to_le_bytes());
            out.extend(text.as_bytes());
        }
        _ => return None,
    }
    Some(())
}

fn raw_bytes(ty: &CellType, raw: i64) -> Option<[u8; 8]> {
    (ty.min..=ty.max).contains(&raw).then(|| raw.abs_diff(ty.min).to_le_bytes())
}
