//! Rust: `no_std`, no allocation, no dependency.

use super::backend::{
    Backend, Context, Counter, Enum, Field, Head, Kind, Mark, OMITTED_INPUTS, Outcome, Timer, Value,
};
use super::content;
use super::names::{Scope, pascal, snake, snake_setter, upper};
use super::text::{comment, each, quoted};
use crate::ir::INSTANT_MAX;
use crate::layout::{ABI, MADE_FOR_AT, NOW_AT, PLAYER_AT, SEED_AT};

pub(super) const KEYWORDS: &str = "\
    abstract as async await become box break const continue crate do dyn else enum extern false \
    final fn for gen if impl in let loop macro match mod move mut override priv pub ref return \
    self Self static struct super trait true try type typeof unsafe unsized use virtual where \
    while yield union";

/// Names that the file uses unqualified, which a rule set's type must not shadow.
const PRELUDE: &str = "OutOfRange Params Option Some None Result Ok Err Default Fn IntoIterator R";

pub(super) const BACKEND: Backend = Backend {
    indent: "    ",
    bool_type: "bool",
    int_type: "i64",
    literal: |value| if value == i64::MIN { "i64::MIN".to_owned() } else { value.to_string() },
    setter: snake_setter,
    member: snake,
    reserved_types: &[KEYWORDS, PRELUDE],
    reserved_params: &[KEYWORDS],
    reserved_values: &[KEYWORDS],
    members_hide_type: false,
    head,
    enumeration,
    context,
    params,
    outcome,
    content: content::rust::BACKEND,
    foot: "",
};

fn head(Head { banner, context, hash, .. }: &Head) -> String {
    format!(
        r#"{banner}
        #![allow(dead_code)]

        /// The schema hash. Regenerate this file if the loaded version's hash differs.
        pub const SCHEMA: &str = "{hash}";
        /// The context schema.
        pub const CONTEXT: &str = {context};

        /// A value that the rule set does not allow. Nothing was set.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub struct OutOfRange {{
            /// The field's name.
            pub name: &'static str,
            /// The rejected value.
            pub value: i64,
            /// The inclusive minimum.
            pub min: i64,
            /// The inclusive maximum.
            pub max: i64,
        }}"#
    )
}

fn enumeration(Enum { name, ident, values }: &Enum, _: &mut Scope) -> (String, String) {
    let idents = Scope::new("Self").allocate_all(values.iter().map(String::as_str), pascal);
    let (count, both) = (values.len(), || values.iter().zip(&idents));
    let variants = each(both().enumerate(), |(index, (value, variant))| {
        format!("/// `{}`.\n{variant} = {index},", comment(value))
    });
    let all = each(&idents, |variant| format!("{ident}::{variant},"));
    let names = each(both(), |(value, variant)| format!("Self::{variant} => {},", quoted(value)));
    let text = format!(
        "/// `{name}`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u16)]
        pub enum {ident} {{{variants}
        }}

        impl {ident} {{
            /// All values, by index.
            pub const ALL: [{ident}; {count}] = [{all}
            ];
            /// Returns the value with this index.
            pub fn from_raw(raw: i64) -> Option<Self> {{
                usize::try_from(raw).ok().and_then(|at| Self::ALL.get(at).copied())
            }}
            /// Returns the value's name in the rules.
            pub const fn name(self) -> &'static str {{
                match self {{{names}
                }}
            }}
        }}"
    );
    (text, ident.clone())
}

fn context(def: &Context, _: &mut Scope) -> String {
    let Context { name, quoted, ident, index, bytes, layout_id, fields_mask, .. } = def;
    let [seed, time, player] = [def.seed_mark, def.time_mark, def.player_mark].map(clear);
    let guard = each(&def.guard, |(at, word)| format!("({at}, {word:#x}),"));
    let setters =
        [each(&def.fields, field), each(&def.counters, counter), each(&def.timers, timer)];
    let (setters, header) = (setters.concat(), u64::from(ABI) | (*index as u64) << 32);
    format!(
        r#"/// The encoded input of the trigger `{name}`.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct {ident} {{
            bytes: [u8; {bytes}],
            set: u64,
        }}
        impl Default for {ident} {{
            fn default() -> Self {{
                Self::new()
            }}
        }}
        impl {ident} {{
            /// Name of the trigger.
            pub const NAME: &'static str = {quoted};
            /// The trigger's index.
            pub const TRIGGER: u32 = {index};
            const EMPTY: Self = {{
                let mut bytes = [0; {bytes}];
                let words: &[(usize, u64)] = &[
                    (0, {header:#x}),
                    ({MADE_FOR_AT}, {layout_id:#x}),{guard}
                ];
                let mut at = 0;
                while at < 8 * words.len() {{
                    let (offset, word) = words[at / 8];
                    bytes[offset + at % 8] = word.to_le_bytes()[at % 8];
                    at += 1;
                }}
                Self {{ bytes, set: 0 }}
            }};
            /// Starts with nothing set. {OMITTED_INPUTS}
            pub const fn new() -> Self {{
                Self::EMPTY
            }}
            fn put(&mut self, at: usize, value: u64) {{
                self.bytes[at..at + 8].copy_from_slice(&value.to_le_bytes());
            }}
            /// Sets the random seed, until it is changed.
            pub fn seed(&mut self, value: u64) -> &mut Self {{
                self.put({SEED_AT}, value);
                {seed}
                self
            }}
            /// Sets the player id.
            pub fn player(&mut self, value: u64) -> &mut Self {{
                self.put({PLAYER_AT}, value);
                {player}
                self
            }}
            /// Sets the Unix time in milliseconds, up to the year 9999.
            pub fn now_ms(&mut self, value: i64) -> Result<&mut Self, OutOfRange> {{
                if !(0..={INSTANT_MAX}).contains(&value) {{
                    return Err(OutOfRange {{ name: "now_ms", value, min: 0, max: {INSTANT_MAX} }});
                }}
                self.put({NOW_AT}, value as u64);
                {time}
                Ok(self)
            }}{setters}
            /// Returns the encoded context, or `None` until every field is set.
            pub fn bytes(&self) -> Option<&[u8; {bytes}]> {{
                (self.set == {fields_mask:#x}).then_some(&self.bytes)
            }}
        }}"#
    )
}

/// Returns the statement that clears a mark.
fn clear(Mark { at, mask }: Mark) -> String {
    format!("self.bytes[{at}] &= !{mask};")
}

fn field(Field { value, min, max, offset, .. }: &Field) -> String {
    let Value { name, quoted, ident, index, ty, doc, .. } = value;
    let check = format!(
        "
        if !({min}..={max}).contains(&value) {{
            return Err(OutOfRange {{ name: {quoted}, value, min: {min}, max: {max} }});
        }}"
    );
    let (return_ty, check, end) = match value.kind {
        Kind::Number => ("Result<&mut Self, OutOfRange>", check.as_str(), "Ok(self)"),
        Kind::Flag | Kind::Enum(_) => ("&mut Self", "", "self"),
    };
    format!(
        "/// `{name}`: {doc}.
        pub fn {ident}(&mut self, value: {ty}) -> {return_ty} {{{check}
            self.put({offset}, value as u64);
            self.set |= 1 << {index};
            {end}
        }}"
    )
}

fn counter(Counter { name, ident, offset, max, mark }: &Counter) -> String {
    let mark = clear(*mark);
    format!(
        "/// Sets the count in the window of `{name}`, capped at {max}.
        pub fn {ident}(&mut self, count: u64) -> &mut Self {{
            self.put({offset}, count.min({max}));
            {mark}
            self
        }}"
    )
}

fn timer(Timer { name, ident, offset, override_flag }: &Timer) -> String {
    let override_flag = each(override_flag, |(at, bit)| format!("self.bytes[{at}] |= {bit};"));
    format!(
        "/// Sets whether `{name}` is active, overriding its schedule.
        pub fn {ident}(&mut self, active: bool) -> &mut Self {{
            self.put({offset}, u64::from(active));{override_flag}
            self
        }}"
    )
}

fn params(params: &[Value]) -> String {
    let typed = each(params, |param| format!("{},", param.typed_name));
    let (count, names) = (params.len(), each(params, |param| format!("{},", param.quoted)));
    let mut constants = Scope::new("");
    let methods = each(params, |Value { name, ident, index, kind, ty, doc, .. }| {
        let constant = constants.allocate(upper(name));
        let typed = match kind {
            Kind::Number => String::new(),
            Kind::Flag => ".map(|raw| raw != 0)".to_owned(),
            Kind::Enum(_) => format!(".and_then({ty}::from_raw)"),
        };
        format!(
            "/// Index of `{name}`.
            pub const {constant}: u16 = {index};
            /// `{name}`: {doc}.
            pub fn {ident}(&self) -> Option<{ty}> {{
                (self.0)({index}){typed}
            }}"
        )
    });
    format!(
        "/// Names of the parameters, by index.
        pub const PARAMS: [&str; {count}] = [{names}
        ];
        /// Parameter names with their types, so that the SDK rejects a value that this code would misread.
        pub const TYPED_PARAMS: [&str; {count}] = [{typed}
        ];

        /// Typed parameters, over a function that reads raw values by index: `Params(version.param_reader(&TYPED_PARAMS))`.
        #[derive(Clone, Copy, Debug)]
        pub struct Params<R>(pub R);

        impl<R: Fn(u16) -> Option<i64>> Params<R> {{{methods}
        }}"
    )
}

fn outcome(Outcome { name, quoted, ident, values }: &Outcome, _: &mut Scope) -> String {
    let fields = each(values, |Value { name, ident, ty, doc, .. }| {
        format!("/// `{name}`: {doc}.\npub {ident}: Option<{ty}>,")
    });
    let decode = decode(values);
    format!(
        "/// `{name}`.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct {ident} {{{fields}
        }}
        impl {ident} {{
            /// The outcome's label.
            pub const NAME: &'static str = {quoted};
            /// Decodes raw values by name. Returns `None` if a required value is missing or unknown.
            pub fn decode<'a>(values: impl IntoIterator<Item = (&'a str, i64)>) -> Option<Self> {{
                {decode}
            }}
        }}"
    )
}

fn decode(values: &[Value]) -> String {
    if values.is_empty() {
        return "let _ = values;\nSome(Self::default())".to_owned();
    }
    let arms = each(values, |Value { quoted, ident, kind, ty, .. }| match kind {
        Kind::Flag => format!("{quoted} => decoded.{ident} = Some(raw != 0),"),
        Kind::Number => format!("{quoted} => decoded.{ident} = Some(raw),"),
        Kind::Enum(_) => format!("{quoted} => decoded.{ident} = {ty}::from_raw(raw),"),
    });
    let required = values.iter().filter(|value| !value.optional);
    let required: Vec<_> = required.map(|one| format!("decoded.{}.is_some()", one.ident)).collect();
    let result = match required.is_empty() {
        true => "Some(decoded)".to_owned(),
        false => format!("({}).then_some(decoded)", required.join(" && ")),
    };
    format!(
        "let mut decoded = Self::default();
        for (name, raw) in values {{
            match name {{{arms}
                _ => {{}}
            }}
        }}
        {result}"
    )
}
