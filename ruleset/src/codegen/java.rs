//! Java 22: one public class with nested types, on top of the Java SDK.

use super::backend::{
    Backend, Context, Counter, Enum, Field, Head, Kind, Mark, OMITTED_INPUTS, Outcome, Timer, Value,
};
use super::names::{Scope, camel, pascal, upper};
use super::text::{each, quoted};
use super::{content, walk};
use crate::contents::Contents;
use crate::ir::INSTANT_MAX;
use crate::layout::{ABI, MADE_FOR_AT, NOW_AT, PLAYER_AT, SEED_AT};

pub(super) const KEYWORDS: &str = "\
    _ abstract assert boolean break byte case catch char class const continue default do double \
    else enum extends false final finally float for goto if implements import instanceof int \
    interface long native new null package private protected public return short static strictfp \
    super switch synchronized this throw throws transient true try void volatile while";

/// The methods of `Object`.
pub(super) const INHERITED: &str =
    "clone equals finalize getClass hashCode notify notifyAll toString wait";

/// Names that the file uses unqualified, and contextual keywords that cannot name a type.
const TYPES: &str = "\
    Schema Params Boolean Long String List Optional OptionalLong cairn java permits record sealed \
    var yield";

const BACKEND: Backend = Backend {
    indent: "    ",
    bool_type: "boolean",
    int_type: "long",
    literal: |value| format!("{value}L"),
    setter: |verb, name| format!("{verb}{}", pascal(name)),
    member: camel,
    reserved_types: &[TYPES],
    reserved_params: &[KEYWORDS, INHERITED],
    reserved_values: &[KEYWORDS, INHERITED],
    members_hide_type: false,
    head,
    enumeration,
    context,
    params,
    outcome,
    content: content::java::BACKEND,
    foot: "\n}",
};

/// A package or class name that would not compile.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name:?} cannot be the name of the generated Java {kind}")]
pub struct JavaNameError {
    kind: &'static str,
    name: String,
}

/// Generates one source file for Java 22 or later, which needs the Java SDK. `package` defaults to
/// `cairn.generated`. `class` must match the file's name, and defaults to the rule set's: `MyGame`.
///
/// # Errors
/// If a name is reserved, or does not consist of ASCII identifiers.
pub fn java(
    contents: &Contents,
    package: Option<&str>,
    class: Option<&str>,
) -> Result<String, JavaNameError> {
    let package = package.unwrap_or("cairn.generated");
    if !package.split('.').all(|part| is_identifier(part, &[KEYWORDS])) {
        return Err(JavaNameError { kind: "package", name: package.to_owned() });
    }
    let default = || Scope::new(TYPES).allocate(pascal(&contents.schema.ruleset));
    let class = class.map_or_else(default, str::to_owned);
    if !is_identifier(&class, &[KEYWORDS, TYPES]) {
        return Err(JavaNameError { kind: "class", name: class });
    }
    Ok(walk::file(contents, &BACKEND, (package, &class)))
}

fn is_identifier(name: &str, reserved: &[&str]) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
        && !reserved.iter().flat_map(|words| words.split_whitespace()).any(|word| word == name)
}

/// Escapes the tags in a line that is already safe in a plain comment.
pub(super) fn javadoc(line: &str) -> String {
    line.replace('@', "&#64;")
}

fn head(Head { banner, ruleset, context, hash, package, class, .. }: &Head) -> String {
    format!(
        r#"{banner}
        package {package};

        import java.util.List;
        import java.util.Optional;
        import java.util.OptionalLong;

        /** The types of the rule set {ruleset}. */
        public final class {class} {{
            private {class}() {{}}

            /** The schema that this file was generated from. */
            public static final class Schema {{
                /** Equals the schema hash of every version with the same names, types and ranges. */
                public static final String HASH = "{hash}";
                /** The context schema. */
                public static final String CONTEXT = {context};

                private Schema() {{}}
            }}"#
    )
}

/// The lookup tables get a separate class, because the largest enum's constants already reach the JVM's size
/// limit for a static initializer.
fn enumeration(Enum { name, ident, values }: &Enum, types: &mut Scope) -> (String, String) {
    let mut scope = Scope::new("");
    let constants = each(*values, |value| format!("{},", scope.allocate(upper(value))));
    let names = types.allocate(format!("{ident}Names"));
    let texts = values.iter().map(|value| quoted(value)).collect::<Vec<_>>().join(",\n");
    let text = format!(
        "/** The enum {name}. */
        public enum {ident} {{{constants}
            ;

            /** Returns the value's name in the rules. */
            public String text() {{
                return {names}.texts.get(ordinal());
            }}

            private static Optional<{ident}> at(long index) {{
                {ident}[] all = {names}.constants;
                return index >= 0 && index < all.length ? Optional.of(all[(int) index]) : Optional.empty();
            }}
        }}

        private static final class {names} {{
            static final {ident}[] constants = {ident}.values();
            static final List<String> texts = List.<String>of(
                {texts}
            );
        }}"
    );
    (text, names)
}

fn context(def: &Context, _: &mut Scope) -> String {
    let Context { name, quoted, ident, index, bytes, layout_id, .. } = def;
    let guard = each(&def.guard, |(at, word)| format!("put({at}, {word:#x}L);"));
    let fields: String =
        def.fields.iter().flat_map(|field| [", ", field.value.quoted.as_str()]).collect();
    let header = u64::from(ABI) | (*index as u64) << 32;
    let last = def.counters.last().map_or(def.seed_mark, |counter| counter.mark);
    // The base class cannot read a word back, so the context keeps a copy of those with marks.
    let marked = def.guard.iter().filter(|(at, _)| (last.at - last.at % 8..bytes - 8).contains(at));
    let copies = each(marked, |(at, word)| format!("private long omitted{at} = {word:#x}L;"));
    let [seed, time, player] = [def.seed_mark, def.time_mark, def.player_mark].map(clear);
    let common = [
        Setter {
            doc: "Sets the seed of the random draws, until it is changed. Every long is valid"
                .to_owned(),
            signature: "seed(long value)".to_owned(),
            body: format!("put({SEED_AT}, value);\n{seed}"),
        },
        Setter {
            doc: "Sets the player. Every long is valid".to_owned(),
            signature: "player(long value)".to_owned(),
            body: format!("put({PLAYER_AT}, value);\n{player}"),
        },
        Setter {
            doc: "Sets the player to the id that the HTTP API derives from this UUID".to_owned(),
            signature: "player(java.util.UUID value)".to_owned(),
            body: format!("put({PLAYER_AT}, cairn.game.Rules.playerId(value));\n{player}"),
        },
        Setter {
            doc: "Sets the time, in milliseconds since 1970".to_owned(),
            signature: "nowMs(long value)".to_owned(),
            body: format!("put({NOW_AT}, checked(\"now\", value, 0L, {INSTANT_MAX}L));\n{time}"),
        },
    ];
    let setters = common.into_iter().chain(def.fields.iter().map(field));
    let setters = setters.chain(def.counters.iter().map(counter));
    let setters = each(setters.chain(def.timers.iter().map(timer)), |setter| {
        let Setter { doc, signature, body } = setter;
        format!("\n/** {doc}. */\npublic {ident} {signature} {{\n{body}\nreturn this;\n}}")
    });
    format!(
        "/** The input of the trigger {name}. A setter throws CairnException for a value that is out of range. */
        public static final class {ident} extends cairn.game.Context {{
            /** The trigger's name. */
            public static final String TRIGGER = {quoted};{copies}

            /** Starts with nothing set. {OMITTED_INPUTS} */
            public {ident}() {{
                super({bytes}{fields});
                put(0, {header:#x}L);
                put({MADE_FOR_AT}, {layout_id:#x}L);{guard}
            }}{setters}
        }}"
    )
}

/// A method of a context that returns the context.
struct Setter {
    doc: String,
    signature: String,
    body: String,
}

/// Returns the statement that clears a mark.
fn clear(Mark { at, mask }: Mark) -> String {
    let (word, bit) = (at - at % 8, u64::from(mask) << (at % 8 * 8));
    format!("put({word}, omitted{word} &= ~{bit:#x}L);")
}

fn field(Field { value, min, max, offset, .. }: &Field) -> Setter {
    let Value { name, quoted, ident, index, kind, ty, doc, .. } = value;
    let raw = match kind {
        Kind::Flag => "value ? 1 : 0",
        Kind::Enum(_) => "value.ordinal()",
        Kind::Number => &format!("checked({quoted}, value, {min}, {max})"),
    };
    Setter {
        doc: format!("Sets {name}: {doc}"),
        signature: format!("{ident}({ty} value)"),
        body: format!("putField({index}, {offset}, {raw});"),
    }
}

fn counter(Counter { name, ident, offset, max, mark }: &Counter) -> Setter {
    let (quoted, mark) = (quoted(name), clear(*mark));
    Setter {
        doc: format!("Sets the count in the window of {name}, capped at {max}"),
        signature: format!("{ident}(long count)"),
        body: format!(
            "put({offset}, checked({quoted}, Long.min(count, {max}L), 0L, {max}L));\n{mark}"
        ),
    }
}

fn timer(Timer { name, ident, offset, override_flag }: &Timer) -> Setter {
    let override_flag = each(override_flag, |(at, bit)| format!("putBits({at}, {bit});"));
    Setter {
        doc: format!("Sets whether {name} is active, overriding its schedule"),
        signature: format!("{ident}(boolean active)"),
        body: format!("put({offset}, active ? 1 : 0);{override_flag}"),
    }
}

/// A value's type, and the expression that reads it from an `OptionalLong` named `raw`.
fn conversion(Value { kind, ty, .. }: &Value, is_optional: bool) -> (String, String) {
    let value = match kind {
        Kind::Number => "raw.getAsLong()".to_owned(),
        Kind::Flag => "raw.getAsLong() != 0".to_owned(),
        Kind::Enum(_) => format!("{ty}.at(raw.getAsLong()).orElseThrow()"),
    };
    match kind {
        _ if !is_optional => (ty.clone(), value),
        Kind::Number => ("OptionalLong".to_owned(), "raw".to_owned()),
        Kind::Flag => (
            "Optional<Boolean>".to_owned(),
            format!("raw.isPresent() ? Optional.of({value}) : Optional.empty()"),
        ),
        Kind::Enum(_) => (format!("Optional<{ty}>"), format!("{ty}.at(raw.orElse(-1))")),
    }
}

fn accessor(value: &Value, is_optional: bool, read: &str) -> String {
    let Value { name, ident, doc, .. } = value;
    let ((ty, value), doc) = (conversion(value, is_optional), javadoc(doc));
    format!(
        "
        /** {name}: {doc}. */
        public {ty} {ident}() {{
            OptionalLong raw = {read};
            return {value};
        }}"
    )
}

fn params(params: &[Value]) -> String {
    let methods = each(params, |param| {
        accessor(
            param,
            true,
            &format!("read.apply(isTyped ? {} : {})", param.typed_name, param.quoted),
        )
    });
    format!(
        "/** The parameters. An accessor returns empty if the parameter is missing, or if its enum value is newer than this code. */
        public static final class Params {{
            private final java.util.function.Function<String, OptionalLong> read;
            private final boolean isTyped;

            /** Reads from whichever version is in effect. */
            public Params(cairn.game.Rules rules) {{
                this(rules::rawParam);
            }}

            /** Reads raw values by name from another source, for example in a test. */
            public Params(java.util.function.Function<String, OptionalLong> read) {{
                this(read, false);
            }}

            private Params(java.util.function.Function<String, OptionalLong> read, boolean isTyped) {{
                this.read = read;
                this.isTyped = isTyped;
            }}

            /** Reads from whichever version is in effect. The SDK rejects a value that this code would misread. */
            public static Params typed(cairn.game.Rules rules) {{
                return typed(rules::rawParam);
            }}

            /** The same for a player and a time: pass {{@code rules.paramsFor(player, nowMs)}}. */
            public static Params typed(java.util.function.Function<String, OptionalLong> read) {{
                return new Params(read, true);
            }}{methods}
        }}"
    )
}

/// A class and not a record: the rules of one label can emit more values than a constructor can take.
fn outcome(Outcome { name, quoted, ident, values }: &Outcome, _: &mut Scope) -> String {
    let checks = each(values.iter().filter(|value| !value.optional), |value| {
        let Value { quoted, kind, ty, .. } = value;
        match kind {
            Kind::Enum(_) => format!("&& {ty}.at(outcome.raw({quoted}).orElse(-1)).isPresent()"),
            _ => format!("&& outcome.raw({quoted}).isPresent()"),
        }
    });
    let methods = each(values, |value| {
        accessor(value, value.optional, &format!("outcome.raw({})", value.quoted))
    });
    format!(
        "/** The values of {name}. */
        public static final class {ident} {{
            /** The label. */
            public static final String LABEL = {quoted};
            private final cairn.game.Outcome outcome;

            private {ident}(cairn.game.Outcome outcome) {{
                this.outcome = outcome;
            }}

            /** Returns empty for another label, or if a required value is missing or newer than this code. */
            public static Optional<{ident}> decode(cairn.game.Outcome outcome) {{
                boolean matches = (
                    outcome.label().equals(LABEL){checks}
                );
                return matches ? Optional.of(new {ident}(outcome)) : Optional.empty();
            }}{methods}
        }}"
    )
}
