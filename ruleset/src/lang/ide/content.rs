//! Descriptions of data tables, columns, and text and list parameters, in Markdown.

use std::fmt::Write as _;

use super::Analysis;
use super::describe::{LISTED_MAX, append_omitted, sanitize};
use crate::lang::declare::content_params::{ContentParam, display_value};
use crate::lang::declare::data_tables::{Column, DataTable, Target};
use crate::lang::declare::value_type::{Item, ValueType};

impl Analysis {
    pub(super) fn content_param(&self, param: &ContentParam) -> String {
        let mut text = format!("```hcl\nparam.{}: {}\n```", param.name, self.value_type(param.ty));
        let value = |value| sanitize(&display_value(&self.scope, param.ty, value));
        if let Some(default) = &param.default {
            let _ = writeln!(text, "\ndefault `{}`", value(default));
        }
        for (scope, known) in param.overrides.iter().take(LISTED_MAX) {
            let _ = write!(text, "\n- in {}: `{}`", sanitize(&scope.to_string()), value(known));
        }
        append_omitted(&mut text, param.overrides.len());
        with_doc(&text, param.def.as_ref().map_or("", |def| &def.doc))
    }

    pub(super) fn data_table(&self, table: &DataTable) -> String {
        let mut text = format!("```hcl\ndata_table \"{}\"\n```", table.name);
        for (index, column) in table.columns.iter().enumerate().take(LISTED_MAX) {
            let key =
                if table.keys.iter().any(|keys| keys.contains(&index)) { " (key)" } else { "" };
            let _ = write!(text, "\n- `{}`: {}{key}", column.name, self.column_type(column));
        }
        append_omitted(&mut text, table.columns.len());
        with_doc(&text, table.spec.as_ref().map_or("", |spec| &spec.def.doc))
    }

    pub(super) fn column(&self, table: &DataTable, index: usize) -> Option<String> {
        let column = table.columns.get(index)?;
        let ty = self.column_type(column);
        Some(with_doc(
            &format!("```hcl\ndata.{}.{}: {ty}\n```", table.name, column.name),
            &column.doc,
        ))
    }

    pub(super) fn column_type(&self, column: &Column) -> String {
        let mut text = self.value_type(column.ty);
        match column.target {
            Some(Target::Table(index)) => {
                let target = self.scope.content.tables.get(index);
                let _ = write!(text, ", references data.{}", target.map_or("?", |t| &t.name));
            }
            Some(Target::Loot) => text.push_str(", references loot"),
            None => {}
        }
        if column.is_optional {
            text.push_str(", optional");
        }
        text
    }

    fn value_type(&self, ty: Option<ValueType>) -> String {
        match ty {
            Some(ValueType { item: Item::Raw(_, Some(slot)), is_list }) => match is_list {
                true => format!("list({})", self.slot_text(slot)),
                false => self.slot_text(slot),
            },
            Some(ty) => ty.name(&self.scope),
            None => "of unknown type".to_owned(),
        }
    }
}

fn with_doc(text: &str, doc: &str) -> String {
    format!("{}\n\n{}", text.trim_end(), sanitize(doc)).trim_end().to_owned()
}
