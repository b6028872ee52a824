//! C#: views of a `Cairn.Content`. Rows are structs, so reading them does not allocate.

use super::{ContentBackend, EnumIdents, Item, Member, Table};
use crate::codegen::csharp::INHERITED;
use crate::codegen::names::Scope;
use crate::codegen::text::each;

pub(in crate::codegen) const BACKEND: ContentBackend =
    ContentBackend { reserved_members: &[INHERITED], prelude: "", table, params };

/// A member's type, and the expression that reads it from `cell`.
fn read(Member { item, is_list, is_optional, .. }: &Member) -> (String, String) {
    let single = |cell: &str| match item {
        Item::Flag => ("bool".to_owned(), format!("{cell}.Flag")),
        Item::Number => ("long".to_owned(), format!("{cell}.Raw")),
        Item::Text => ("global::Cairn.ContentBytes".to_owned(), format!("{cell}.Text")),
        Item::Enum(EnumIdents { ident, names, .. }) => {
            (format!("{ident}?"), format!("({ident}?){cell}.IndexIn({names}.All)"))
        }
    };
    let (ty, value) = match (is_list, single("item")) {
        (true, (ty, value)) => {
            (format!("global::Cairn.ContentList<{ty}>"), format!("cell.Items(item => {value})"))
        }
        (false, _) => single("cell"),
    };
    if !is_optional {
        return (ty, value);
    }
    let ty = format!("{}?", ty.trim_end_matches('?'));
    let value = format!("cell.IsEmpty ? default({ty}) : {value}");
    (ty, value)
}

fn property(member: &Member, cell: &str) -> String {
    let (Member { ident, doc, .. }, (ty, value)) = (member, read(member));
    format!(
        "/// <summary>{doc}</summary>
        public {ty} {ident}
        {{
            get {{ var cell = {cell}; return {value}; }}
        }}"
    )
}

fn key_part(name: &str, item: &Item) -> (String, String) {
    let ty = match item {
        Item::Flag => "bool",
        Item::Number => "long",
        Item::Text => "string",
        Item::Enum(EnumIdents { ident, names, .. }) => {
            return (format!("{ident} {name}"), format!("{names}.All[(int){name}]"));
        }
    };
    (format!("{ty} {name}"), name.to_owned())
}

fn table(def: &Table, _: &mut Scope) -> String {
    let Table { name, quoted, ident, row, key, doc, columns, .. } = def;
    let single = |ty: &str| (format!("{ty} key"), "Row(key)".to_owned());
    let overloads = match def.composite_key(key_part) {
        Some((params, args)) => vec![(params, format!("RowByParts({args})"))],
        None if def.has_int_key => vec![single("long")],
        None => vec![single("string"), single("global::Cairn.ContentBytes")],
    };
    let lookups = each(overloads, |(params, find)| {
        format!(
            "/// <summary>The row with this key, or null.</summary>
            public {row}? Row({params})
            {{
                var row = table.{find};
                return row.HasValue ? new {row}(row.Value, columns) : default({row}?);
            }}"
        )
    });
    let resolve = each(columns, |Member { quoted, ty, is_optional, .. }| {
        format!("table.Column({quoted}, {ty}, {is_optional}),")
    });
    let properties =
        each(columns, |column| property(column, &format!("row[columns[{}]]", column.index)));
    format!(
        "/// <summary>One version of {doc}</summary>
        public sealed class {ident}
        {{
            private readonly global::Cairn.ContentTable table;
            private readonly int[] columns;
            /// <summary>Resolves the columns, once per version. Throws CairnException if one was removed or has another type.</summary>
            public {ident}(global::Cairn.Content content)
            {{
                table = content.Table({quoted}, {key});
                columns = new[]
                {{{resolve}
                }};
            }}{lookups}
            /// <summary>The number of rows.</summary>
            public int Count {{ get {{ return table.Count; }} }}
            /// <summary>The row at a position below Count. Rows are in ascending order of their keys.</summary>
            public {row} At(int position) {{ return new {row}(table.At(position), columns); }}
        }}

        /// <summary>A row of `{name}`. It is valid until its Content is disposed of.</summary>
        public struct {row}
        {{
            private readonly global::Cairn.ContentRow row;
            private readonly int[] columns;
            internal {row}(global::Cairn.ContentRow row, int[] columns)
            {{
                this.row = row;
                this.columns = columns;
            }}{properties}
        }}"
    )
}

fn params(ident: &str, params: &[Member]) -> String {
    let properties = each(params, |param| {
        property(param, &format!("content.Param({}, {})", param.quoted, param.ty))
    });
    format!(
        "/// <summary>The text and list parameters of a version. Each throws CairnException if it was removed or has another type.</summary>
        public sealed class {ident}
        {{
            private readonly global::Cairn.Content content;
            /// <summary>Reads from pinned content.</summary>
            public {ident}(global::Cairn.Content content) {{ this.content = content; }}{properties}
        }}"
    )
}
