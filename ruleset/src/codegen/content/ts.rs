//! TypeScript: views of the package's `Version`. Only types are imported.

use super::{ContentBackend, EnumIdents, Item, Member, Table};
use crate::codegen::names::Scope;
use crate::codegen::text::each;
use crate::codegen::ts::INHERITED;

pub(in crate::codegen) const BACKEND: ContentBackend = ContentBackend {
    // A row with a `then` member would be treated as a promise.
    reserved_members: &[INHERITED, "then"],
    prelude: r#"import type * as cairn from "cairn";

        // Unused in a rule set without triggers.
        void inRange;

        /** A column at generation time. `values` lists its enum's values, if any. */
        type expected = readonly [name: string, spelled: string, kind: string, list: boolean, optional: boolean, values?: readonly string[]];

        /** Helpers of the generated classes. */
        const content = {
          /** Finds a table and the indexes of its columns, and checks their types. */
          resolve(version: cairn.Version, name: string, key: string, columns: readonly expected[]): [cairn.Table, number[]] {
            const table = version.table(name);
            if (table === undefined) {
              throw new Error(`this version has no data table \`${name}\`, or the content option excludes it`);
            }
            const actual = table.columns[table.key]?.name;
            if (actual !== key) {
              throw new Error(`the key of data table \`${name}\` is \`${actual}\`, expected \`${key}\``);
            }
            const indexes = columns.map(([wanted, spelled, kind, list, optional, values]) => {
              const index = table.column(wanted) ?? -1;
              const column = table.columns[index];
              if (column === undefined) {
                throw new Error(`data table \`${name}\` has no column \`${wanted}\``);
              }
              // The agent omits the enum's name, so enums match if they share at least one value.
              const isKnown = values?.some((value) => column.values.includes(value)) ?? true;
              if (column.kind !== kind || column.list !== list || !isKnown) {
                throw new Error(`column \`${wanted}\` of data table \`${name}\` has another type, expected ${spelled}`);
              }
              if (column.optional && !optional) {
                throw new Error(`column \`${wanted}\` of data table \`${name}\` is optional, expected a required column`);
              }
              return index;
            });
            return [table, indexes];
          },
          /** Looks up a cell's enum value by name, since indexes may differ between versions. */
          named<T extends string>(cell: cairn.Cell, values: readonly T[]): T | undefined {
            const same = values[Number(cell.raw)];
            return same === cell.value ? same : values.find((value) => value === cell.value);
          },
          missing(name: string, spelled: string): never {
            throw new Error(`this version has no parameter \`${name}\` of the type ${spelled}`);
          },
        };"#,
    table,
    params,
};

/// An item's type, and the expression that reads it from `cell`.
fn convert(item: &Item) -> (String, String) {
    match item {
        Item::Flag => ("boolean".to_owned(), "cell.raw !== 0n".to_owned()),
        Item::Number => ("bigint".to_owned(), "cell.raw".to_owned()),
        Item::Text => ("string".to_owned(), "String(cell.value)".to_owned()),
        Item::Enum(EnumIdents { ident, names, .. }) => {
            (format!("({ident} | undefined)"), format!("content.named(cell, {names})"))
        }
    }
}

fn getter(column: &Member) -> String {
    let Member { ident, index, item, doc, .. } = column;
    let (ty, value) = convert(item);
    // `resolve` has proved that a required cell has a value.
    let (absent, non_null) = if column.is_optional { (" | undefined", "") } else { ("", "!") };
    let at = format!("(this.#columns[{index}]!){non_null}");
    let (ty, body) = match (column.is_list, column.is_optional) {
        (true, is_optional) => {
            let chain = if is_optional { "?" } else { "" };
            (format!("{ty}[]"), format!("return this.#row.list{at}{chain}.map((cell) => {value});"))
        }
        (false, true) => (ty, format!("const cell = this.#row.cell{at};\nreturn cell && {value};")),
        (false, false) => (ty, format!("const cell = this.#row.cell{at};\nreturn {value};")),
    };
    format!("/** {doc} */\nget {ident}(): {ty}{absent} {{\n{body}\n}}")
}

fn key_part(name: &str, item: &Item) -> (String, String) {
    let ty = match item {
        Item::Flag => "boolean",
        Item::Number => "number | bigint",
        Item::Text => "string",
        Item::Enum(EnumIdents { ident, .. }) => ident.as_str(),
    };
    (format!("{name}: {ty}"), name.to_owned())
}

fn table(def: &Table, _: &mut Scope) -> String {
    let Table { name, quoted, ident, row, key, doc, columns, .. } = def;
    let (params, find) = match def.composite_key(key_part) {
        Some((params, args)) => (params, format!("rowByParts({args})")),
        None if def.has_int_key => ("key: number | bigint".to_owned(), "row(key)".to_owned()),
        None => ("key: string".to_owned(), "row(key)".to_owned()),
    };
    let expected =
        each(columns, |Member { quoted, ty, kind, is_list, is_optional, item, .. }| {
            let values = match item {
                Item::Enum(EnumIdents { names, .. }) => &format!(", {names}"),
                _ => "",
            };
            format!("[{quoted}, {ty}, {kind}, {is_list}, {is_optional}{values}],")
        });
    let getters = each(columns, getter);
    format!(
        "/** One version of {doc} */
        export class {ident} {{
          readonly #table: cairn.Table;
          readonly #columns: readonly number[];
          /** Resolves the columns, once per version. Throws if one was removed or has another type. */
          constructor(version: cairn.Version) {{
            [this.#table, this.#columns] = content.resolve(version, {quoted}, {key}, [{expected}
            ]);
          }}
          /** The row with this key. */
          row({params}): {row} | undefined {{
            const row = this.#table.{find};
            return row && new {row}(row, this.#columns);
          }}
          /** The number of rows. */
          get size(): number {{
            return this.#table.size;
          }}
          /** The rows, in ascending order of their keys. */
          *[Symbol.iterator](): globalThis.Iterator<{row}> {{
            for (const row of this.#table) {{
              yield new {row}(row, this.#columns);
            }}
          }}
        }}

        /** A row of `{name}`. */
        export class {row} {{
          readonly #row: cairn.Row;
          readonly #columns: readonly number[];
          /** @internal */
          constructor(row: cairn.Row, columns: readonly number[]) {{
            this.#row = row;
            this.#columns = columns;
          }}{getters}
        }}"
    )
}

fn params(owner: &str, params: &[Member]) -> String {
    let methods = each(params, |Member { quoted, ident, ty, kind, doc, item, is_list, .. }| {
        let (missing, (item, value)) = (format!("content.missing({quoted}, {ty})"), convert(item));
        let (returned, body) = match is_list {
            true => (
                format!("{item}[]"),
                format!(
                    "const cells = this.#version.list({quoted}) ?? {missing};
                    return cells.map((cell) => (cell.kind === {kind} ? {value} : {missing}));"
                ),
            ),
            false => (item, format!("return this.#version.text({quoted}) ?? {missing};")),
        };
        format!("/** {doc} */\n{ident}(): {returned} {{\n{body}\n}}")
    });
    format!(
        "/** The text and list parameters of a version. Each throws if it was removed or has another type. */
        export class {owner} {{
          readonly #version: cairn.Version;
          constructor(version: cairn.Version) {{
            this.#version = version;
          }}{methods}
        }}"
    )
}
