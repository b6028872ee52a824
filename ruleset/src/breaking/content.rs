//! Breaking changes to the data tables, files, and text and list parameters that games read.

use std::mem::discriminant;

use super::{Finding, Subject, param};
use crate::content::{CellType, Content, Table};
use crate::contents::Contents;
use crate::kind::{AnyKind, Kind};

/// Maximum number of removed keys that a finding lists.
const KEYS_SHOWN: usize = 5;
const KEY_CHARS_SHOWN: usize = 40;

/// Adds the findings about content to those about rules.
pub(super) fn compare(
    (old, old_content): (&Contents, Content<'_>),
    (new, new_content): (&Contents, Content<'_>),
    found: &mut Vec<Finding<AnyKind>>,
) {
    let kind = AnyKind::Rules(Kind::Parameter);
    for before in &old.schema.params {
        let Some(after) = new_content.param(&before.name) else { continue };
        // The schema comparison reported this parameter as removed.
        found.retain(|finding| (finding.kind, &finding.name) != (kind, &before.name));
        let mut subject = Subject { kind, name: before.name.clone(), found };
        param::report_type_change(
            &mut subject,
            &old.slot_text(&before.slot),
            &after.def().ty.to_string(),
        );
    }
    for before in old_content.params().map(|param| param.def()) {
        let mut subject = Subject { kind, name: before.name.clone(), found };
        let (a, after) = (&before.ty, new_content.param(&before.name).map(|param| param.def()));
        let Some(after) = after else {
            match new.schema.params.iter().find(|param| param.name == before.name) {
                Some(to) => param::report_type_change(
                    &mut subject,
                    &a.to_string(),
                    &new.slot_text(&to.slot),
                ),
                None => param::report_removed(&mut subject),
            }
            continue;
        };
        if !same_type(a, &after.ty) {
            param::report_type_change(&mut subject, &a.to_string(), &after.ty.to_string());
        }
        param::compare_units(&mut subject, before.unit.as_deref(), after.unit.as_deref());
    }
    for before in old_content.tables() {
        let name = &before.def().name;
        let mut subject = Subject { kind: AnyKind::DataTable, name: name.clone(), found };
        match new_content.table(name) {
            Some(after) => table(before, after, &mut subject),
            None => subject.report(
                "data-table-removed",
                format!("the data table {name} is gone"),
                "games that read it get an error",
                "keep it until no game reads it",
            ),
        }
    }
    for file in old_content.files().filter(|file| new_content.file(file.path).is_none()) {
        Subject { kind: AnyKind::File, name: file.path.to_owned(), found }.report(
            "file-removed",
            "the file is gone".to_owned(),
            "programs that open it by its path get an error",
            "keep it until no program reads it",
        );
    }
}

/// Ignores ranges, and enum values, which the enum's own comparison covers.
fn same_type(a: &CellType, b: &CellType) -> bool {
    (discriminant(&a.kind), a.kind.name(), a.is_list)
        == (discriminant(&b.kind), b.kind.name(), b.is_list)
}

fn table(old: Table<'_>, new: Table<'_>, subject: &mut Subject<'_, AnyKind>) {
    for before in old.def().declared_columns() {
        let name = &before.name;
        let Some(after) = new.column(name).map(|at| &new.def().columns[at]) else {
            subject.report(
                "column-removed",
                format!("the column {name} is gone"),
                "games that read it get an error",
                "keep it until no game reads it",
            );
            continue;
        };
        if !same_type(&before.ty, &after.ty) {
            subject.report(
                "column-type-changed",
                format!("the column {name} was {} and is {}", before.ty, after.ty),
                &format!("games read it as {}", before.ty),
                "add a column of the new type",
            );
        }
        if after.is_optional && !before.is_optional {
            subject.report(
                "column-optional",
                format!("the column {name} was required and is optional"),
                "games read it without checking for an empty cell",
                "keep it required and fill in a neutral value, or add an optional column",
            );
        }
    }
    let (before, after) = (old.key_column(), new.key_column());
    if before.name != after.name {
        subject.report(
            "key-changed",
            format!("the key was {} and is {}", before.name, after.name),
            "games look up rows by the old key",
            "add a table with the new key",
        );
    } else if same_type(&before.ty, &after.ty) && !old.def().key_columns().is_empty() {
        // A row number is a position and not an identity, so only keyed rows must stay.
        rows(old, new, subject);
    }
}

/// One finding covers all removed rows, of which there can be 500,000.
fn rows(old: Table<'_>, new: Table<'_>, subject: &mut Subject<'_, AnyKind>) {
    let mut removed = old.rows().map(|row| row.key()).filter(|key| new.row(*key).is_none());
    let shown = removed.by_ref().take(KEYS_SHOWN);
    let shown: Vec<String> =
        shown.map(|key| key.to_string().chars().take(KEY_CHARS_SHOWN).collect()).collect();
    let keys = shown.join(", ");
    let change = match (shown.len(), removed.count()) {
        (0, _) => return,
        (1, _) => format!("the row {keys} is gone"),
        (count, 0) => format!("{count} rows are gone: {keys}"),
        (count, more) => format!("{} rows are gone: {keys} and {more} more", count + more),
    };
    subject.report(
        "row-removed",
        change,
        "games that look up a removed key, such as one in a saved game, find no row",
        "keep the row until no game uses its key",
    );
}
