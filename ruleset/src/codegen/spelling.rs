//! A language's spelling table, and the parts of a rule set as they are spelled by it.
//!
//! In the parts `name` and `doc` fit into a comment, `quoted` is the name as a string literal, and `ident` is an
//! identifier that nothing else in its scope has.

use super::content::ContentSpelling;
use super::names::Scope;

/// All that [`super::walk`] has to know of a language.
pub(super) struct Spelling {
    pub(super) indent: &'static str,
    /// The type of a flag.
    pub(super) flag: &'static str,
    /// The type of a whole number.
    pub(super) number: &'static str,
    pub(super) literal: fn(i64) -> String,
    /// The method of a context that does a verb to a name.
    pub(super) setter: fn(&str, &str) -> String,
    /// The case of parameters and of outcomes' values.
    pub(super) member: fn(&str) -> String,
    /// Words that no type may be called: keywords, and what the file names without a path.
    pub(super) not_types: &'static [&'static str],
    /// The same for parameters.
    pub(super) not_params: &'static [&'static str],
    /// The same for outcomes' values.
    pub(super) not_values: &'static [&'static str],
    /// Whether no member may be called like its type.
    pub(super) members_hide_type: bool,
    /// The text of each part, in the order of the file. What stands beside a type takes its name from the
    /// scope of types.
    pub(super) head: fn(&Head) -> String,
    /// Also returns the identifier of the array that lists the values.
    pub(super) enumeration: fn(&Enum, &mut Scope) -> (String, String),
    pub(super) context: fn(&Context, &mut Scope) -> String,
    pub(super) params: fn(&[Value]) -> String,
    pub(super) outcome: fn(&Outcome, &mut Scope) -> String,
    pub(super) content: ContentSpelling,
    pub(super) foot: &'static str,
}

/// The kind of a field, a parameter or a payload value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Flag,
    /// A whole number, a decimal times 10⁶, milliseconds, the index of a symbol.
    Number,
    /// With so many values.
    Enum(usize),
}

pub(super) struct Head {
    /// The comment that every file begins with.
    pub(super) banner: String,
    /// As in the rules.
    pub(super) ruleset: String,
    /// The context schema, quoted.
    pub(super) context: String,
    pub(super) hash: String,
    /// Whether the file has row types or text or list parameters, which need the SDK.
    pub(super) has_content: bool,
    /// Java's package and enclosing class; empty in other languages.
    pub(super) package: String,
    pub(super) class: String,
}

pub(super) struct Enum<'a> {
    pub(super) name: String,
    pub(super) ident: String,
    /// As in the rules.
    pub(super) values: &'a [String],
}

pub(super) struct Context {
    pub(super) name: String,
    pub(super) quoted: String,
    pub(super) ident: String,
    pub(super) index: usize,
    pub(super) fields: Vec<Field>,
    pub(super) counters: Vec<Counter>,
    pub(super) timers: Vec<Timer>,
    pub(super) bytes: usize,
    /// What the bytes say of the code that writes them, at [`crate::layout::MADE_FOR_AT`].
    pub(super) made_for: u64,
    /// The offset and value of each word of the layout guard.
    pub(super) guard: Vec<(usize, u64)>,
    /// One bit per field.
    pub(super) all_set: u64,
}

pub(super) struct Field {
    /// Its `ident` is the setter, its `index` the bit that says that it is set.
    pub(super) value: Value,
    /// As literals.
    pub(super) min: String,
    pub(super) max: String,
    pub(super) range: (i64, i64),
    /// Bytes from the context's start.
    pub(super) offset: usize,
}

pub(super) struct Counter {
    pub(super) name: String,
    pub(super) ident: String,
    pub(super) offset: usize,
    pub(super) max: i64,
}

pub(super) struct Timer {
    pub(super) name: String,
    pub(super) ident: String,
    pub(super) offset: usize,
    /// Byte and bit that say that the game sets it; none for those past the last bit.
    pub(super) set: Option<(usize, u8)>,
}

/// A field, a parameter or a value of an outcome.
pub(super) struct Value {
    pub(super) name: String,
    pub(super) quoted: String,
    pub(super) ident: String,
    pub(super) index: usize,
    pub(super) kind: Kind,
    pub(super) ty: String,
    /// What its number means: `int(1, 100)`, `decimal(0, 1), in millionths`.
    pub(super) doc: String,
    /// The typed name, as a string literal.
    pub(super) typed: String,
    /// Some outcomes of the label lack it.
    pub(super) optional: bool,
}

pub(super) struct Outcome {
    pub(super) name: String,
    pub(super) quoted: String,
    pub(super) ident: String,
    pub(super) values: Vec<Value>,
}
