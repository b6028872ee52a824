//! C++: views of a `cairn::Content` that allocate nothing.

use super::{ContentBackend, EnumIdents, Item, Member, Table};
use crate::codegen::cpp::KEYWORDS;
use crate::codegen::names::Scope;
use crate::codegen::text::each;

/// Function-like macros of Unreal, which would replace a method.
const MACROS: &str = "check checkf ensure likely unlikely verify";

pub(in crate::codegen) const BACKEND: ContentBackend =
    ContentBackend { reserved_members: &[KEYWORDS, MACROS], prelude: "", table, params };

/// Returns a member's type and the call that reads it from a cell. Required cells are already type-checked.
fn read(member: &Member, is_optional: bool) -> (String, String) {
    let (ty, value) = match &member.item {
        Item::Flag => ("bool", "flag()".to_owned()),
        Item::Number => ("std::int64_t", "raw()".to_owned()),
        Item::Text => ("std::string_view", "text()".to_owned()),
        Item::Enum(EnumIdents { ident, names, .. }) => {
            (ident.as_str(), format!("named<{ident}>({names})"))
        }
    };
    let required = |ty: &str, value: &str| (ty.to_owned(), format!("{value}.value_or({ty}{{}})"));
    let optional = |ty: &str, value: &str| (format!("std::optional<{ty}>"), value.to_owned());
    let (item, complete) = match member.item {
        Item::Enum(_) => optional(ty, &value),
        _ => required(ty, &value),
    };
    let list = format!("::cairn::Items<{item}>");
    let items = format!(
        "items<{item}>([](const ::cairn::Cell& listItem) {{ return listItem.{complete}; }})"
    );
    match (member.is_list, is_optional) {
        (false, false) => (item, complete),
        (false, true) => optional(ty, &value),
        (true, false) => required(&list, &items),
        (true, true) => optional(&list, &items),
    }
}

fn key_part(name: &str, item: &Item) -> (String, String) {
    let ty = match item {
        Item::Flag => "bool",
        Item::Number => "std::int64_t",
        Item::Text => "std::string_view",
        Item::Enum(EnumIdents { ident, names, .. }) => {
            let at = format!("static_cast<std::size_t>({name})");
            let text = format!("{at} < {names}.size() ? {names}[{at}] : std::string_view()");
            return (format!("{ident} {name}"), text);
        }
    };
    (format!("{ty} {name}"), name.to_owned())
}

fn table(def: &Table, _: &mut Scope) -> String {
    let Table { name, quoted, ident, row, key, doc, columns, .. } = def;
    let (params, find) = match def.composite_key(key_part) {
        Some((params, args)) => (params, format!("row_by_parts({args})")),
        None if def.has_int_key => ("std::int64_t key".to_owned(), "row(key)".to_owned()),
        None => ("std::string_view key".to_owned(), "row(key)".to_owned()),
    };
    let indexes = format!("std::array<std::size_t, {}>", columns.len());
    let resolve = each(columns, |Member { quoted, index, ty, is_optional, .. }| {
        format!("if (!resolve({index}, {quoted}, {ty}, {is_optional})) return std::nullopt;")
    });
    let methods = each(columns, |column| {
        let (Member { ident, index, doc, .. }, (ty, value)) =
            (column, read(column, column.is_optional));
        format!("/// {doc}\n{ty} {ident}() const {{ return cellAt({index}).{value}; }}")
    });
    format!(
        "/// A row of `{name}`. Like an iterator, it is valid until its table is moved, assigned or destroyed.
        class {row} {{
            public:{methods}

            private:
            friend class {ident};
            {row}(const ::cairn::Row& rawRow, const std::size_t* columnIndexes) : rawRow_(rawRow), columnIndexes_(columnIndexes) {{}}
            ::cairn::Cell cellAt(std::size_t columnIndex) const {{
                return rawRow_.cell(columnIndexes_[columnIndex]).value_or(::cairn::Cell());
            }}
            ::cairn::Row rawRow_;
            const std::size_t* columnIndexes_;
        }};

        /// One version of {doc}
        class {ident} {{
            public:
            /// Resolves the columns, once per version. Returns nothing if one was removed or has another type;
            /// `cairn::Rules::error` has the reason.
            static std::optional<{ident}> open(const ::cairn::Content& content) {{
                const auto table = content.table({quoted}, {key});
                if (!table) return std::nullopt;
                {indexes} columns{{}};
                const auto resolve = [&](std::size_t position, const char* name, const char* type, bool allow_empty) {{
                    const auto index = table->column(name, type, allow_empty);
                    columns[position] = index.value_or(0);
                    return index.has_value();
                }};{resolve}
                return {ident}(*table, columns);
            }}
            /// The row with this key.
            std::optional<{row}> row({params}) const {{ return typed(table_.{find}); }}
            /// The number of rows.
            std::size_t size() const {{ return table_.size(); }}
            /// The row at a position below `size`. Rows are in ascending order of their keys.
            std::optional<{row}> at(std::size_t position) const {{ return typed(table_.at(position)); }}

            private:
            {ident}(const ::cairn::Table& table, const {indexes}& columns) : table_(table), columns_(columns) {{}}
            std::optional<{row}> typed(const std::optional<::cairn::Row>& found) const {{
                if (!found) return std::nullopt;
                return {row}(*found, columns_.data());
            }}
            ::cairn::Table table_;
            {indexes} columns_;
        }};"
    )
}

fn params(ident: &str, params: &[Member]) -> String {
    let methods = each(params, |param| {
        let (Member { quoted, ident, ty, doc, .. }, (returned, value)) = (param, read(param, true));
        format!(
            "/// {doc}
            {returned} {ident}() const {{
                return pinnedContent_.param({quoted}, {ty}).value_or(::cairn::Cell()).{value};
            }}"
        )
    });
    format!(
        "/// The text and list parameters of a version, whose values are valid while it is pinned. Each returns
        /// nothing if it was removed or has another type; `cairn::Rules::error` has the reason.
        class {ident} {{
            public:
            explicit {ident}(const ::cairn::Content& pinnedContent) : pinnedContent_(pinnedContent) {{}}{methods}

            private:
            ::cairn::Content pinnedContent_;
        }};"
    )
}
