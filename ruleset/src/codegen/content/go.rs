//! Go: views of a `*cairn.Version`.

use super::{ContentBackend, EnumIdents, Item, Member, Table};
use crate::codegen::go::VET_METHODS;
use crate::codegen::names::Scope;
use crate::codegen::text::each;

/// The SDK's module.
pub(in crate::codegen) const IMPORT: &str = "\n\"cairn.example/cairn\"";

pub(in crate::codegen) const BACKEND: ContentBackend = ContentBackend {
    reserved_members: &[
        VET_METHODS,
        "Format ReadFrom Scan Seek UnmarshalXML Version WriteByte WriteTo",
    ],
    prelude: r#"// expected describes a column at generation time. values lists its enum's values, if any.
        type expected struct {
            name, spelled  string
            kind           cairn.Kind
            list, optional bool
            values         []string
        }

        // resolve finds a table and the indexes of its columns, and checks their types.
        func resolve(version *cairn.Version, name, key string, columns []expected) (*cairn.Table, []int, error) {
            table, ok := version.Table(name)
            if !ok {
                return nil, nil, fmt.Errorf("this version has no data table `%s`, or Options.Content excludes it", name)
            }
            if actual := table.Columns[table.Key].Name; actual != key {
                return nil, nil, fmt.Errorf("the key of data table `%s` is `%s`, expected `%s`", name, actual, key)
            }
            indexes := make([]int, len(columns))
            for at, want := range columns {
                if indexes[at], ok = table.Column(want.name); !ok {
                    return nil, nil, fmt.Errorf("data table `%s` has no column `%s`", name, want.name)
                }
                column := table.Columns[indexes[at]]
                // The agent omits the enum's name, so enums match if they share at least one value.
                isKnown := want.values == nil
                for _, value := range column.Values {
                    if !isKnown {
                        _, isKnown = named(cairn.Value{Text: value}, want.values)
                    }
                }
                if column.Kind != want.kind || column.List != want.list || !isKnown {
                    return nil, nil, fmt.Errorf("column `%s` of data table `%s` has another type, expected %s", want.name, name, want.spelled)
                }
                if column.Optional && !want.optional {
                    return nil, nil, fmt.Errorf("column `%s` of data table `%s` is optional, expected a required column", want.name, name)
                }
            }
            return table, indexes, nil
        }

        // named finds an enum value by its name, because its index may differ between versions. It returns an
        // out-of-range index if the name is unknown.
        func named(value cairn.Value, names []string) (uint16, bool) {
            if uint64(value.Raw) < uint64(len(names)) && names[value.Raw] == value.Text {
                return uint16(value.Raw), true
            }
            for at, name := range names {
                if name == value.Text {
                    return uint16(at), true
                }
            }
            return 0xffff, false
        }

        func missing(name, spelled string) error {
            return fmt.Errorf("this version has no parameter `%s` of the type %s", name, spelled)
        }

        var _, _ = resolve, missing"#,
    table,
    params,
};

/// An item's type, and the statements that declare it as `item`, from `value`.
fn convert(item: &Item) -> (&str, String) {
    match item {
        Item::Flag => ("bool", "item := value.Bool()".to_owned()),
        Item::Number => ("int64", "item := value.Raw".to_owned()),
        Item::Text => ("string", "item := value.Text".to_owned()),
        Item::Enum(EnumIdents { ident, names, .. }) => {
            (ident, format!("index, _ := named(value, {names}[:])\nitem := {ident}(index)"))
        }
    }
}

/// Statements that convert `values` into `items`.
fn items(item: &Item, check: &str) -> String {
    let (ty, convert) = convert(item);
    format!(
        "items := make([]{ty}, len(values))
        for at, value := range values {{{check}
            {convert}
            items[at] = item
        }}"
    )
}

/// Returns a doc note for enum lists, which use a sentinel for unknown values.
fn sentinel_note(member: &Member) -> &'static str {
    match member.item {
        Item::Enum(_) if member.is_list => " An unknown value is 65535.",
        _ => "",
    }
}

fn method(row: &str, column: &Member) -> String {
    let Member { ident, index, item, doc, is_optional, .. } = column;
    let (ty, convert) = convert(item);
    let (ok, with_ok) = if *is_optional { ("ok", ", ok") } else { ("_", "") };
    let cell = format!("row.row.Cell(row.columns[{index}])");
    let returned = |ty: String| if *is_optional { format!("({ty}, bool)") } else { ty };
    let (returned, body) = match item {
        _ if column.is_list => {
            let values = format!("values, {ok} := row.row.AppendList(nil, row.columns[{index}])");
            let body = format!("{values}\n{}\nreturn items{with_ok}", items(item, ""));
            (returned(format!("[]{ty}")), body)
        }
        Item::Enum(EnumIdents { names, .. }) => {
            let body = format!(
                "value, _ := {cell}\nindex, ok := named(value, {names}[:])\nreturn {ty}(index), ok"
            );
            (format!("({ty}, bool)"), body)
        }
        _ => {
            let body = format!("value, {ok} := {cell}\n{convert}\nreturn item{with_ok}");
            (returned(ty.to_owned()), body)
        }
    };
    let unknown = sentinel_note(column);
    format!("\n// {ident} is {doc}{unknown}\nfunc (row {row}) {ident}() {returned} {{\n{body}\n}}")
}

fn key_part(name: &str, item: &Item) -> (String, String) {
    let ty = match item {
        Item::Flag => "bool",
        Item::Number => "int64",
        Item::Text => "string",
        Item::Enum(EnumIdents { ident, .. }) => ident.as_str(),
    };
    (format!("{name} {ty}"), name.to_owned())
}

fn table(def: &Table, types: &mut Scope) -> String {
    let Table { name, quoted, ident, row, key, doc, columns, .. } = def;
    let new = types.allocate(format!("New{ident}"));
    let (params, find) = match def.composite_key(key_part) {
        Some((params, args)) => (params, format!("RowByParts({args})")),
        None if def.has_int_key => ("key int64".to_owned(), "RowInt(key)".to_owned()),
        None => ("key string".to_owned(), "Row(key)".to_owned()),
    };
    let expected =
        each(columns, |Member { quoted, ty, kind, is_list, is_optional, item, .. }| {
            let values = match item {
                Item::Enum(EnumIdents { names, .. }) => &format!("{names}[:]"),
                _ => "nil",
            };
            format!("{{{quoted}, {ty}, {kind}, {is_list}, {is_optional}, {values}}},")
        });
    let methods = each(columns, |column| method(row, column));
    format!(
        "// {ident} is one version of {doc}
        type {ident} struct {{
            table   *cairn.Table
            columns []int
        }}

        // {new} resolves the columns, once per version. It fails if one was removed or has another type.
        func {new}(version *cairn.Version) (*{ident}, error) {{
            table, columns, err := resolve(version, {quoted}, {key}, []expected{{{expected}
            }})
            if err != nil {{
                return nil, err
            }}
            return &{ident}{{table, columns}}, nil
        }}

        // Row returns the row with this key.
        func (table *{ident}) Row({params}) ({row}, bool) {{
            row, ok := table.table.{find}
            return {row}{{row, table.columns}}, ok
        }}

        // Len returns the number of rows.
        func (table *{ident}) Len() int {{ return table.table.Len() }}

        // At returns the row at a position below Len. Rows are in ascending order of their keys.
        func (table *{ident}) At(position int) {row} {{
            return {row}{{table.table.At(position), table.columns}}
        }}

        // {row} is a row of `{name}`.
        type {row} struct {{
            row     cairn.Row
            columns []int
        }}{methods}"
    )
}

fn params(owner: &str, params: &[Member]) -> String {
    let methods = each(params, |param| {
        let Member { quoted, ident, ty, kind, doc, item, .. } = param;
        let fail = |zero: &str| format!("return {zero}, missing({quoted}, {ty})");
        let (returned, zero, read, rest) = match param.is_list {
            true => {
                let check = format!("\nif value.Kind != {kind} {{\n{}\n}}", fail("nil"));
                let rest = format!("{}\nreturn items, nil", items(item, &check));
                (format!("[]{}", convert(item).0), "nil", "values, ok := params.Version.List", rest)
            }
            false => {
                let rest = "return text, nil".to_owned();
                ("string".to_owned(), "\"\"", "text, ok := params.Version.Text", rest)
            }
        };
        let (fail, unknown) = (fail(zero), sentinel_note(param));
        format!(
            "
            // {ident} is {doc}{unknown}
            func (params {owner}) {ident}() ({returned}, error) {{
                {read}({quoted})
                if !ok {{
                    {fail}
                }}
                {rest}
            }}"
        )
    });
    format!(
        "// {owner} reads the text and list parameters of a version. Each fails if it was removed or has
        // another type.
        type {owner} struct {{
            Version *cairn.Version
        }}{methods}"
    )
}
