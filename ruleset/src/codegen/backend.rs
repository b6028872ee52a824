//! The interface of a language back end, and the data that its templates receive.
//!
//! In the template data, `name` and `doc` are safe to put in a comment, `quoted` is the name as a string
//! literal, and `ident` is unique in its scope.

use super::content::ContentBackend;
use super::names::Scope;

/// The end of the comment on a context's constructor.
pub(super) const OMITTED_INPUTS: &str = "The seed is then fresh for each evaluation, the time is the clock's, and \
    timers follow their schedules. A rule that reads an unset player or counter is an error.";

/// The naming conventions and templates of a target language, used by [`super::walk`].
pub(super) struct Backend {
    pub(super) indent: &'static str,
    pub(super) bool_type: &'static str,
    pub(super) int_type: &'static str,
    pub(super) literal: fn(i64) -> String,
    /// Builds a context setter's identifier from a verb and a name.
    pub(super) setter: fn(&str, &str) -> String,
    /// Case conversion for parameters and payload values.
    pub(super) member: fn(&str) -> String,
    /// Keywords, and names that the file uses unqualified.
    pub(super) reserved_types: &'static [&'static str],
    pub(super) reserved_params: &'static [&'static str],
    /// Words that cannot name a payload value.
    pub(super) reserved_values: &'static [&'static str],
    /// Whether a member must not share the name of its enclosing type.
    pub(super) members_hide_type: bool,
    /// The templates, in file order. They allocate any further top-level names from the scope of types.
    pub(super) head: fn(&Head) -> String,
    /// Also returns the identifier of the array that lists the values.
    pub(super) enumeration: fn(&Enum, &mut Scope) -> (String, String),
    pub(super) context: fn(&Context, &mut Scope) -> String,
    pub(super) params: fn(&[Value]) -> String,
    pub(super) outcome: fn(&Outcome, &mut Scope) -> String,
    pub(super) content: ContentBackend,
    pub(super) foot: &'static str,
}

/// The kind of a field, a parameter or a payload value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Flag,
    /// An integer, a decimal times 10⁶, milliseconds, or a symbol index.
    Number,
    /// Holds the number of values.
    Enum(usize),
}

pub(super) struct Head {
    /// The comment that every file begins with.
    pub(super) banner: String,
    /// The unescaped name.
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
    /// The unescaped value names.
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
    /// Identifies the layout that the code was generated for. Stored at [`crate::layout::MADE_FOR_AT`].
    pub(super) layout_id: u64,
    /// The offset and value of each word of the slot names and the layout guard.
    pub(super) guard: Vec<(usize, u64)>,
    /// One bit per field.
    pub(super) fields_mask: u64,
    pub(super) seed_mark: Mark,
    pub(super) time_mark: Mark,
    pub(super) player_mark: Mark,
}

/// The bit of the guard that says that an input is omitted. The input's setter clears it.
#[derive(Clone, Copy)]
pub(super) struct Mark {
    /// Byte offset in the context.
    pub(super) at: usize,
    pub(super) mask: u8,
}

pub(super) struct Field {
    /// `ident` names the setter, and `index` is the field's bit in the mask of set fields.
    pub(super) value: Value,
    /// The bounds, as literals of the target language.
    pub(super) min: String,
    pub(super) max: String,
    pub(super) range: (i64, i64),
    /// Byte offset in the context.
    pub(super) offset: usize,
}

pub(super) struct Counter {
    pub(super) name: String,
    pub(super) ident: String,
    pub(super) offset: usize,
    pub(super) max: i64,
    pub(super) mark: Mark,
}

pub(super) struct Timer {
    pub(super) name: String,
    pub(super) ident: String,
    pub(super) offset: usize,
    /// Byte offset and mask of the flag that overrides the schedule; `None` if no flag is left.
    pub(super) override_flag: Option<(usize, u8)>,
}

/// A trigger field, a parameter or a payload value.
pub(super) struct Value {
    pub(super) name: String,
    pub(super) quoted: String,
    pub(super) ident: String,
    pub(super) index: usize,
    pub(super) kind: Kind,
    pub(super) ty: String,
    /// The type and unit: `int(1, 100)`, `decimal(0, 1), in millionths`.
    pub(super) doc: String,
    /// The name with its type, as a string literal.
    pub(super) typed_name: String,
    /// Whether some outcomes with this label omit the value.
    pub(super) optional: bool,
}

pub(super) struct Outcome {
    pub(super) name: String,
    pub(super) quoted: String,
    pub(super) ident: String,
    pub(super) values: Vec<Value>,
}
