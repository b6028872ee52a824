//! Java: views of a `cairn.game.Content`.

use super::{ContentBackend, EnumIdents, Item, Member, Table};
use crate::codegen::java::{INHERITED, KEYWORDS, javadoc};
use crate::codegen::names::Scope;
use crate::codegen::text::each;

pub(in crate::codegen) const BACKEND: ContentBackend =
    ContentBackend { reserved_members: &[KEYWORDS, INHERITED], prelude: "", table, params };

/// A member's type, and the expression that reads it from `cell`.
fn read(Member { item, is_list, is_optional, .. }: &Member) -> (String, String) {
    let cell = if *is_list { "item" } else { "cell" };
    let (boxed, value) = match item {
        Item::Flag => ("Boolean".to_owned(), format!("{cell}.flag()")),
        Item::Number => ("Long".to_owned(), format!("{cell}.raw()")),
        Item::Text => ("String".to_owned(), format!("{cell}.text()")),
        Item::Enum(EnumIdents { ident, names, .. }) => {
            (format!("Optional<{ident}>"), format!("{ident}.at({cell}.indexIn({names}.texts))"))
        }
    };
    let (boxed, value) = if *is_list {
        (format!("List<{boxed}>"), format!("cell.items().stream().map(item -> {value}).toList()"))
    } else {
        (boxed, value)
    };
    let optional = |class| format!("cell.isEmpty() ? {class}.empty() : {class}.of({value})");
    match (item, is_list, is_optional) {
        (Item::Flag, false, false) => ("boolean".to_owned(), value),
        (Item::Number, false, false) => ("long".to_owned(), value),
        (Item::Number, false, true) => ("OptionalLong".to_owned(), optional("OptionalLong")),
        (Item::Enum(_), false, _) | (_, _, false) => (boxed, value),
        (_, _, true) => (format!("Optional<{boxed}>"), optional("Optional")),
    }
}

fn accessor(member: &Member, cell: &str) -> String {
    let (ident, doc, (ty, value)) = (&member.ident, javadoc(&member.doc), read(member));
    format!(
        "
        /** {doc} */
        public {ty} {ident}() {{
            cairn.game.Cell cell = {cell};
            return {value};
        }}"
    )
}

fn key_part(name: &str, item: &Item) -> (String, String) {
    let ty = match item {
        Item::Flag => "boolean",
        Item::Number => "long",
        Item::Text => "String",
        Item::Enum(EnumIdents { ident, .. }) => {
            return (format!("{ident} {name}"), format!("{name}.text()"));
        }
    };
    (format!("{ty} {name}"), name.to_owned())
}

fn table(def: &Table, _: &mut Scope) -> String {
    let Table { name, quoted, ident, row, key, columns, .. } = def;
    let doc = javadoc(&def.doc);
    let (params, find) = match def.composite_key(key_part) {
        Some((params, args)) => (params, format!("rowByParts({args})")),
        None if def.has_int_key => ("long key".to_owned(), "row(key)".to_owned()),
        None => ("String key".to_owned(), "row(key)".to_owned()),
    };
    let resolve = each(columns, |Member { quoted, ty, is_optional, .. }| {
        format!("table.column({quoted}, {ty}, {is_optional}),")
    });
    let accessors =
        each(columns, |column| accessor(column, &format!("row.cell(columns[{}])", column.index)));
    format!(
        "/** One version of {doc} */
        public static final class {ident} {{
            private final cairn.game.Table table;
            private final int[] columns;

            /** Resolves the columns, once per version. Throws CairnException if one was removed or has another type. */
            public {ident}(cairn.game.Content content) {{
                table = content.table({quoted}, {key});
                columns = new int[] {{{resolve}
                }};
            }}

            /** Looks up a row. */
            public Optional<{row}> row({params}) {{
                return table.{find}.map(row -> new {row}(row, columns));
            }}

            /** Returns a view of the rows, in ascending order of their keys. */
            public List<{row}> rows() {{
                return table.rows(row -> new {row}(row, columns));
            }}
        }}

        /** A row of `{name}`. It is valid until its Content is closed. */
        public static final class {row} {{
            private final cairn.game.Row row;
            private final int[] columns;

            private {row}(cairn.game.Row row, int[] columns) {{
                this.row = row;
                this.columns = columns;
            }}{accessors}
        }}"
    )
}

fn params(ident: &str, params: &[Member]) -> String {
    let accessors = each(params, |param| {
        accessor(param, &format!("content.param({}, {})", param.quoted, param.ty))
    });
    format!(
        "/** The text and list parameters of a version. Each throws CairnException if it was removed or has another type. */
        public static final class {ident} {{
            private final cairn.game.Content content;

            /** Reads from pinned content. */
            public {ident}(cairn.game.Content content) {{
                this.content = content;
            }}{accessors}
        }}"
    )
}
