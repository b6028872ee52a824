//! TypeScript, ES2020: no dependency; 64-bit numbers are `bigint`.

use super::backend::{
    Backend, Context, Counter, Enum, Field, Head, Kind, Mark, OMITTED_INPUTS, Outcome, Timer, Value,
};
use super::content;
use super::names::{Scope, camel};
use super::text::{each, only_if, quoted, string_list};
use crate::ir::INSTANT_MAX;
use crate::layout::{ABI, MADE_FOR_AT, NOW_AT, PLAYER_AT, SEED_AT};

/// Names that the file uses unqualified, which a rule set's type must not shadow.
const TYPES: &str = "\
    Array BigInt CONTEXT DataView Error Map Number Object PARAMS Params RangeError ReadonlyMap \
    SCHEMA String Symbol Uint8Array";

/// Members that every object has, which a generated method must not shadow.
pub(super) const INHERITED: &str = "\
    constructor hasOwnProperty isPrototypeOf propertyIsEnumerable read toLocaleString toString \
    valueOf";

pub(super) const BACKEND: Backend = Backend {
    indent: "  ",
    bool_type: "boolean",
    int_type: "bigint",
    literal: |value| format!("{value}n"),
    setter: |verb, name| camel(&format!("{verb} {name}")),
    member: camel,
    reserved_types: &[TYPES],
    reserved_params: &[INHERITED],
    reserved_values: &[],
    members_hide_type: false,
    head,
    enumeration,
    context,
    params,
    outcome,
    content: content::ts::BACKEND,
    foot: "",
};

fn head(Head { banner, context, hash, .. }: &Head) -> String {
    format!(
        r#"{banner}

        /** The schema hash. Regenerate this file if the loaded version's hash differs. */
        export const SCHEMA = "{hash}";
        /** The context schema. */
        export const CONTEXT = {context};

        function inRange(name: string, value: unknown, raw: bigint, min: bigint, max: bigint): void {{
          if (raw < min || raw > max) {{
            throw new RangeError(`${{name}} is ${{String(value)}}, allowed are ${{min}} to ${{max}}`);
          }}
        }}"#
    )
}

fn enumeration(Enum { name, ident, values }: &Enum, _: &mut Scope) -> (String, String) {
    let values = string_list(values);
    let text = format!(
        "/** `{name}`, by index. */
        export const {ident} = [{values}
        ] as const;
        export type {ident} = (typeof {ident})[number];"
    );
    (text, ident.clone())
}

fn context(def: &Context, _: &mut Scope) -> String {
    let Context { name, quoted, ident, index, bytes, layout_id, fields_mask, .. } = def;
    let [seed, time, player] = [def.seed_mark, def.time_mark, def.player_mark].map(clear);
    let guard =
        each(&def.guard, |(at, word)| format!("this.view.setBigUint64({at}, {word:#x}n, true);"));
    let common = [
        (
            "Sets the random seed, until it is changed: 64 bits, unsigned.",
            "seed",
            SEED_AT,
            u64::MAX,
            seed,
        ),
        ("Sets the player id: 64 bits, unsigned.", "player", PLAYER_AT, u64::MAX, player),
        (
            "Sets the Unix time in ms, up to the year 9999.",
            "nowMs",
            NOW_AT,
            INSTANT_MAX as u64,
            time,
        ),
    ];
    let common = each(common, |(doc, method, at, max, mark)| {
        format!(
            r#"/** {doc} Throws a RangeError if out of range. */
            {method}(value: bigint): this {{
              inRange("{method}", value, value, 0n, {max}n);
              this.view.setBigUint64({at}, value, true);
              {mark}
              return this;
            }}"#
        )
    });
    let setters =
        [each(&def.fields, field), each(&def.counters, counter), each(&def.timers, timer)];
    let setters = setters.concat();
    format!(
        "/** The encoded input of the trigger `{name}`. */
        export class {ident} {{
          static readonly TRIGGER_NAME = {quoted};
          static readonly TRIGGER = {index};
          private readonly raw = new Uint8Array({bytes});
          private readonly view = new DataView(this.raw.buffer);
          private set = 0n;
          /** Starts with nothing set. {OMITTED_INPUTS} */
          constructor() {{
            this.view.setUint32(0, {ABI}, true);
            this.view.setUint32(4, {index}, true);
            this.view.setBigUint64({MADE_FOR_AT}, {layout_id}n, true);{guard}
          }}{common}{setters}
          /** Returns the encoded context, or undefined until every field is set. */
          bytes(): Uint8Array | undefined {{
            return this.set === {fields_mask}n ? this.raw : undefined;
          }}
        }}"
    )
}

/// Returns the statement that clears a mark.
fn clear(Mark { at, mask }: Mark) -> String {
    format!("this.view.setUint8({at}, this.view.getUint8({at}) & ~{mask});")
}

fn field(Field { value, min, max, offset, .. }: &Field) -> String {
    let Value { name, quoted, ident, index, kind, ty, doc, .. } = value;
    let raw = match kind {
        Kind::Flag => "value ? 1n : 0n",
        Kind::Number => "value",
        Kind::Enum(_) => &format!("BigInt({ty}.indexOf(value))"),
    };
    format!(
        "/** `{name}`: {doc}. Throws a RangeError if out of range. */
        {ident}(value: {ty}): this {{
          const raw = {raw};
          inRange({quoted}, value, raw, {min}, {max});
          this.view.setBigInt64({offset}, raw, true);
          this.set |= 1n << {index}n;
          return this;
        }}"
    )
}

fn counter(Counter { name, ident, offset, max, mark }: &Counter) -> String {
    let mark = clear(*mark);
    let (label, limit) = (quoted(&format!("rate of {name}")), u64::MAX);
    format!(
        "/** Sets the count in the window of `{name}`, capped at {max}. */
        {ident}(count: bigint): this {{
          inRange({label}, count, count, 0n, {limit}n);
          this.view.setBigUint64({offset}, count < {max}n ? count : {max}n, true);
          {mark}
          return this;
        }}"
    )
}

fn timer(Timer { name, ident, offset, override_flag }: &Timer) -> String {
    let override_flag = each(override_flag, |(at, bit)| {
        format!("this.view.setUint8({at}, this.view.getUint8({at}) | {bit});")
    });
    format!(
        "/** Sets whether `{name}` is active, overriding its schedule. */
        {ident}(active: boolean): this {{
          this.view.setBigUint64({offset}, active ? 1n : 0n, true);{override_flag}
          return this;
        }}"
    )
}

/// Returns an expression that converts `raw`, which may be undefined, to the value's type.
fn conversion(Value { kind, ty, .. }: &Value) -> String {
    match kind {
        Kind::Flag => "raw === undefined ? undefined : raw !== 0n".to_owned(),
        Kind::Number => "raw".to_owned(),
        Kind::Enum(_) => format!("raw === undefined ? undefined : {ty}[Number(raw)]"),
    }
}

fn params(params: &[Value]) -> String {
    let typed = each(params, |param| format!("{},", param.typed_name));
    let names = each(params, |param| format!("{},", param.quoted));
    let methods = each(params, |param| {
        let (Value { name, ident, index, ty, doc, .. }, decoded) = (param, conversion(param));
        format!(
            "/** `{name}`: {doc}. */
            {ident}(): {ty} | undefined {{
              const raw = this.read({index});
              return {decoded};
            }}"
        )
    });
    format!(
        "/** Names of the parameters, by index. */
        export const PARAMS = [{names}
        ] as const;
        /** Parameter names with their types, so that the SDK rejects a value that this code would misread. */
        export const TYPED_PARAMS = [{typed}
        ] as const;

        /** Typed parameters, over a function that reads raw values by index. */
        export class Params {{
          constructor(private readonly read: (index: number) => bigint | undefined) {{}}{methods}
        }}"
    )
}

fn outcome(Outcome { name, quoted, ident, values }: &Outcome, types: &mut Scope) -> String {
    let label = types.allocate(format!("{ident}Label"));
    let fields = each(values, |Value { name, ident, ty, doc, optional, .. }| match optional {
        true => format!("/** `{name}`: {doc}. */\n{ident}?: {ty} | undefined;"),
        false => format!("/** `{name}`: {doc}. */\n{ident}: {ty};"),
    });
    let unused = only_if(values.is_empty(), "void values;");
    let locals = each(values, |value| {
        let (Value { quoted, index, ty, optional, .. }, decoded) = (value, conversion(value));
        let check =
            only_if(!optional, &format!("if (value{index} === undefined) return undefined;"));
        let read = format!("(raw: bigint | undefined): {ty} | undefined => {decoded}");
        format!("const value{index} = ({read})(values.get({quoted}));{check}")
    });
    let members = values.iter().map(|Value { ident, index, .. }| format!("{ident}: value{index}"));
    let members = members.collect::<Vec<_>>().join(", ");
    format!(
        "/** `{name}`. */
        export interface {ident} {{{fields}
        }}
        /** Label of {{@link {ident}}}. */
        export const {label} = {quoted};
        /** Decodes raw values by name. Returns undefined if a required value is missing or unknown. */
        export function decode{ident}(values: ReadonlyMap<string, bigint>): {ident} | undefined {{{unused}{locals}
          return {{ {members} }};
        }}"
    )
}
