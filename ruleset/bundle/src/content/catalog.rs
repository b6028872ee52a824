//! The declarations at the start of the content, and their validation.

use std::collections::BTreeSet;

use cairn_merkle::decode;
use serde::{Deserialize, Serialize};

use super::{
    COLUMNS_MAX, ContentError, FILES_MAX, FORMAT, PATH_BYTES_MAX, ROWS_MAX, TABLES_MAX, invalid,
};
use crate::bounded;
use crate::ir::EnumDef;
use crate::limits::{OVERRIDES_MAX, PARAMS_MAX};
use crate::scope::Scope;

/// Longest file or directory name on common file systems.
const NAME_BYTES_MAX: usize = 255;

/// The type of a value, or of a list's items. Append only: the position is the stored format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Kind {
    /// `true` or `false`.
    Bool,
    /// An integer.
    Int,
    /// A decimal; its raw value is in millionths.
    Decimal,
    /// A duration; its raw value is in milliseconds.
    Duration,
    /// An instant; its raw value is in milliseconds since the Unix epoch.
    Instant,
    /// A value of this enum; its raw value is the index.
    Enum(EnumDef),
    /// A symbol, stored as text.
    Symbol,
    /// Any UTF-8 text.
    Text,
}

impl Kind {
    /// Whether values are stored as text, and not as a raw number.
    #[must_use]
    pub fn is_text(&self) -> bool {
        matches!(self, Kind::Symbol | Kind::Text)
    }

    /// Returns the type's name in the rule language.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Kind::Bool => "bool",
            Kind::Int => "int",
            Kind::Decimal => "decimal",
            Kind::Duration => "duration",
            Kind::Instant => "instant",
            Kind::Enum(of) => &of.name,
            Kind::Symbol => "symbol",
            Kind::Text => "text",
        }
    }
}

/// The type of a column or a parameter. Displays as in the language, such as `list(int)`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CellType {
    /// The type of the value, or of each item.
    pub kind: Kind,
    /// The smallest raw value; 0 for text.
    pub min: i64,
    /// The largest raw value; 0 for text.
    pub max: i64,
    /// Whether a value is a list.
    pub is_list: bool,
}

impl CellType {
    /// A single value with the widest range of its kind.
    #[must_use]
    pub fn new(kind: Kind) -> CellType {
        let (min, max) = match &kind {
            Kind::Bool => (0, 1),
            Kind::Enum(of) => (0, of.values.len() as i64 - 1),
            Kind::Symbol | Kind::Text => (0, 0),
            Kind::Int | Kind::Decimal | Kind::Duration | Kind::Instant => (i64::MIN, i64::MAX),
        };
        CellType { kind, min, max, is_list: false }
    }

    /// Restricts the range of raw values. A narrow range takes fewer bytes per cell.
    #[must_use]
    pub fn within(self, min: i64, max: i64) -> CellType {
        CellType { min, max, ..self }
    }

    /// Returns the list type with this item type.
    #[must_use]
    pub fn list(self) -> CellType {
        CellType { is_list: true, ..self }
    }

    fn check(&self, name: &str) -> Result<(), ContentError> {
        let widest = CellType::new(self.kind.clone());
        match widest.min <= self.min && self.min <= self.max && self.max <= widest.max {
            true => Ok(()),
            false => invalid(format!("`{name}` has the range {} to {}", self.min, self.max)),
        }
    }
}

impl std::fmt::Display for CellType {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = self.kind.name();
        if self.is_list { write!(f, "list({name})") } else { f.write_str(name) }
    }
}

/// The target of a column's values. The compiler has checked that each value exists there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Reference {
    /// A key of the data table with this name.
    Table(String),
    /// The name or id of a loot table.
    Loot,
}

/// A column of a data table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Column {
    /// The column name.
    #[serde(deserialize_with = "bounded::name")]
    pub name: String,
    /// The cell type.
    pub ty: CellType,
    /// Whether a cell may be empty.
    pub is_optional: bool,
    /// The target of the column's values, if they are references.
    pub references: Option<Reference>,
    /// The designer's description.
    pub doc: String,
}

impl Column {
    /// A required column.
    #[must_use]
    pub fn new(name: impl Into<String>, ty: CellType) -> Column {
        Column { name: name.into(), ty, is_optional: false, references: None, doc: String::new() }
    }
}

/// The declaration of a data table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TableDef {
    /// The table name.
    #[serde(deserialize_with = "bounded::name")]
    pub name: String,
    /// The columns, in declaration order, and last that of a [synthetic key](TableDef::synthetic_key).
    #[serde(deserialize_with = "bounded::list::<COLUMNS_MAX, _, _>")]
    pub columns: Vec<Column>,
    /// Index of the key column: a required int, enum, symbol or text.
    pub key: usize,
    /// The designer's description.
    pub doc: String,
}

impl TableDef {
    /// A table without a description.
    #[must_use]
    pub fn new(name: impl Into<String>, columns: Vec<Column>, key: usize) -> TableDef {
        TableDef { name: name.into(), columns, key, doc: String::new() }
    }

    pub(super) fn check(&self) -> Result<(), ContentError> {
        let mut names = BTreeSet::new();
        for column in &self.columns {
            column.ty.check(&column.name)?;
            if !names.insert(&column.name) {
                return invalid(format!("table `{}` has two columns `{}`", self.name, column.name));
            }
        }
        let is_key = |key: &Column| {
            let kind = matches!(key.ty.kind, Kind::Int | Kind::Enum(_) | Kind::Symbol | Kind::Text);
            kind && !key.ty.is_list && !key.is_optional
        };
        match self.columns.get(self.key).is_some_and(is_key) {
            true => Ok(()),
            false => invalid(format!(
                "the key of table `{}` is not a required int, enum, symbol or text",
                self.name
            )),
        }
    }
}

/// The declaration of a parameter of type text or list. Other parameters are in [`crate::meta::Schema`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ParamDef {
    /// The parameter name.
    #[serde(deserialize_with = "bounded::name")]
    pub name: String,
    /// The value type.
    pub ty: CellType,
    /// The unit, for display.
    pub unit: Option<String>,
    /// The designer's description.
    pub doc: String,
}

impl ParamDef {
    /// A parameter without a unit or a description.
    #[must_use]
    pub fn new(name: impl Into<String>, ty: CellType) -> ParamDef {
        ParamDef { name: name.into(), ty, unit: None, doc: String::new() }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ParamEntry {
    pub(super) def: ParamDef,
    /// The scopes of the overrides, in ascending order.
    #[serde(deserialize_with = "bounded::list::<OVERRIDES_MAX, _, _>")]
    pub(super) scopes: Vec<Scope>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct TableEntry {
    pub(super) def: TableDef,
    pub(super) rows: usize,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct FileEntry {
    pub(super) path: String,
    pub(super) length: usize,
    /// Stored in [`super::TEMPLATE_LIST`].
    #[serde(skip)]
    pub(super) is_template: bool,
}

/// Each list is in ascending order of its names.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Catalog {
    #[serde(deserialize_with = "bounded::list::<PARAMS_MAX, _, _>")]
    pub(super) params: Vec<ParamEntry>,
    #[serde(deserialize_with = "bounded::list::<TABLES_MAX, _, _>")]
    pub(super) tables: Vec<TableEntry>,
    #[serde(deserialize_with = "bounded::list::<FILES_MAX, _, _>")]
    pub(super) files: Vec<FileEntry>,
}

impl Catalog {
    /// Returns a stream's validated catalog, and the bytes after it.
    pub(super) fn read(stream: &[u8]) -> Result<(Catalog, &[u8]), ContentError> {
        let Some((format, rest)) = stream.split_first() else { return invalid("it is empty") };
        if *format != FORMAT {
            return invalid(format!("it has format {format}, and this build reads {FORMAT}"));
        }
        let parts = rest
            .split_first_chunk()
            .and_then(|(length, rest)| rest.split_at_checked(u32::from_le_bytes(*length) as usize));
        let Some((catalog, rest)) = parts else { return invalid("its catalog is truncated") };
        let catalog = match decode::take_from_bytes::<Catalog>(catalog) {
            Ok((catalog, [])) => catalog,
            Ok(_) => return invalid("its catalog has trailing bytes"),
            Err(error) => return invalid(format!("its catalog does not decode: {error}")),
        };
        catalog.check()?;
        Ok((catalog, rest))
    }

    pub(super) fn check(&self) -> Result<(), ContentError> {
        check_names("parameters", self.params.iter().map(|one| &one.def.name), PARAMS_MAX)?;
        check_names("data tables", self.tables.iter().map(|one| &one.def.name), TABLES_MAX)?;
        check_names("files", self.files.iter().map(|one| &one.path), FILES_MAX)?;
        for ParamEntry { def, scopes } in &self.params {
            def.ty.check(&def.name)?;
            if !scopes.is_sorted_by(|a, b| a < b) || scopes.iter().any(Scope::is_nowhere) {
                return invalid(format!("the overrides of `{}` repeat a scope", def.name));
            }
        }
        for TableEntry { def, rows } in &self.tables {
            def.check()?;
            if *rows > ROWS_MAX {
                return invalid(format!("table `{}` has {rows} rows, limit {ROWS_MAX}", def.name));
            }
        }
        for FileEntry { path, .. } in &self.files {
            check_path(path)?;
            let mut parents = path.match_indices('/').map(|(end, _)| &path[..end]);
            if let Some(parent) = parents.find(|parent| self.file(parent).is_some()) {
                return invalid(format!("`{parent}` is both a file and a directory"));
            }
        }
        Ok(())
    }

    pub(super) fn file(&self, path: &str) -> Option<usize> {
        self.files.binary_search_by(|file| file.path.as_str().cmp(path)).ok()
    }
}

fn check_names<'a>(
    kind: &str,
    names: impl ExactSizeIterator<Item = &'a String> + Clone,
    max: usize,
) -> Result<(), ContentError> {
    if names.len() > max {
        return invalid(format!("{} {kind}, limit {max}", names.len()));
    }
    match names.clone().zip(names.skip(1)).find(|(before, name)| before >= name) {
        Some((_, name)) => {
            invalid(format!("`{name}` is repeated or out of order among the {kind}"))
        }
        None => Ok(()),
    }
}

/// Checks that a file's path is relative, uses `/`, and stays inside any directory that it is joined to.
/// Every path of opened content has passed this check.
///
/// # Errors
/// The path, and the rule that it breaks.
pub fn check_path(path: &str) -> Result<(), ContentError> {
    let reason = if path.len() > PATH_BYTES_MAX {
        format!("is {} bytes long, limit {PATH_BYTES_MAX}", path.len())
    } else if path.split('/').any(|name| matches!(name, "" | "." | "..")) {
        "has an empty component, `.` or `..`".to_owned()
    } else if path.split('/').any(|name| name.len() > NAME_BYTES_MAX) {
        format!("has a component of more than {NAME_BYTES_MAX} bytes")
    } else if path.contains(|c: char| c == '\\' || c.is_control()) {
        "contains a backslash or a control character".to_owned()
    } else {
        return Ok(());
    };
    let excerpt: String = path.chars().take(200).collect();
    invalid(format!("the path {} {reason}", crate::scope::quote(&excerpt)))
}
