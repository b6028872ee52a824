//! Resolves names for code that was written or generated against another version, and checks their types.
//!
//! A type is spelled as in the language, without its range: `int`, `rarity`, `list(text)`. No method
//! allocates unless it fails.

use super::{CellType, Content, ContentError, Param, Table, invalid};

impl<'a> Content<'a> {
    /// The data table with this name, whose key must be the column `key`.
    ///
    /// # Errors
    /// If there is no such table, or it has another key.
    pub fn expect_table(self, name: &str, key: &str) -> Result<Table<'a>, ContentError> {
        let Some(table) = self.table(name) else {
            return invalid(format!("this version has no data table `{name}`"));
        };
        match &table.key_column().name {
            actual if actual == key => Ok(table),
            actual => {
                invalid(format!("the key of data table `{name}` is `{actual}`, expected `{key}`"))
            }
        }
    }

    /// The text or list parameter with this name, which must have the type `ty`.
    ///
    /// # Errors
    /// If there is no such parameter, or it has another type.
    pub fn expect_param(self, name: &str, ty: &str) -> Result<Param<'a>, ContentError> {
        let Some(param) = self.param(name) else {
            return invalid(format!("this version has no text or list parameter `{name}`"));
        };
        match &param.def().ty {
            actual if has_type_name(actual, ty) => Ok(param),
            actual => invalid(format!("parameter `{name}` has the type {actual}, expected {ty}")),
        }
    }
}

impl Table<'_> {
    /// The index of a column, which must have the type `ty`. It may be optional only if `allows_empty`.
    ///
    /// # Errors
    /// If there is no such column, or it has another type.
    pub fn expect_column(
        self,
        name: &str,
        ty: &str,
        allows_empty: bool,
    ) -> Result<usize, ContentError> {
        let table = &self.def().name;
        let Some(index) = self.column(name) else {
            return invalid(format!("data table `{table}` has no column `{name}`"));
        };
        let column = &self.def().columns[index];
        let problem = if !has_type_name(&column.ty, ty) {
            format!("has the type {}, expected {ty}", column.ty)
        } else if column.is_optional && !allows_empty {
            "is optional, expected a required column".to_owned()
        } else {
            return Ok(index);
        };
        invalid(format!("column `{name}` of data table `{table}` {problem}"))
    }
}

fn has_type_name(ty: &CellType, name: &str) -> bool {
    let item = name.strip_circumfix("list(", ')');
    ty.is_list == item.is_some() && ty.kind.name() == item.unwrap_or(name)
}
