//! C++17: one header, no dependency but the standard library.

use super::backend::{Backend, Context, Counter, Enum, Field, Head, Kind, Outcome, Timer, Value};
use super::content;
use super::names::{Scope, pascal, snake, snake_setter};
use super::text::{each, only_if, strings};
use crate::ir::INSTANT_MAX;
use crate::layout::{ABI, MADE_FOR_AT, NOW_AT, PLAYER_AT, SEED_AT};

/// Keywords, names used by the generated code, and the lowercase macros of common compilers and platforms.
pub(super) const KEYWORDS: &str = "\
    alignas alignof and and_eq asm auto bitand bitor bool break case catch char char8_t char16_t \
    char32_t class compl concept const consteval constexpr constinit const_cast continue \
    co_await co_return co_yield decltype default delete do double dynamic_cast else enum \
    explicit export extern false float for friend goto if inline int long mutable namespace new \
    noexcept not not_eq nullptr operator or or_eq private protected public register \
    reinterpret_cast requires return short signed sizeof static static_assert static_cast struct \
    switch template this thread_local throw true try typedef typeid typename typeof union \
    unsigned using virtual void volatile wchar_t while xor xor_eq std decode assert errno far \
    huge i386 interface linux major makedev max min minor near small stderr stdin stdout unix";

pub(super) const BACKEND: Backend = Backend {
    indent: "    ",
    flag: "bool",
    number: "std::int64_t",
    // The minimum value cannot be written as a literal.
    literal: |value| {
        if value == i64::MIN { "INT64_MIN".to_owned() } else { format!("INT64_C({value})") }
    },
    setter: snake_setter,
    member: snake,
    // Generated names, and template parameters that would shadow a type.
    reserved_types: &[KEYWORDS, "Params Read ValuesByName param_names typed_params"],
    // Generated parameters and locals would shadow a method.
    reserved_params: &[KEYWORDS, "read read_ raw"],
    reserved_values: &[KEYWORDS, "label"],
    members_hide_type: false,
    head,
    enumeration,
    context,
    params,
    outcome,
    content: content::cpp::BACKEND,
    foot: "\n\n}",
};

fn head(Head { banner, ruleset, context, hash, has_content, .. }: &Head) -> String {
    let sdk = only_if(*has_content, "\n#include \"cairn.hpp\"\n");
    // Nested in `cairn`, because a rule set may share its name with a C library function.
    let namespace = Scope::new(KEYWORDS).take(snake(ruleset));
    format!(
        r#"{banner}
        #pragma once

        #include <array>
        #include <cstddef>
        #include <cstdint>
        #include <map>
        #include <optional>
        #include <string_view>{sdk}
        namespace cairn::{namespace} {{

            /// Compare with the hash of the version that is loaded, and generate again when they differ.
            inline constexpr std::string_view schema = "{hash}";
            /// The context schema.
            inline constexpr std::string_view context = {context};"#
    )
}

fn enumeration(Enum { name, ident, values }: &Enum, types: &mut Scope) -> (String, String) {
    let mut scope = Scope::new(KEYWORDS);
    let members = each(values.iter().enumerate(), |(index, value)| {
        format!("{} = {index},", scope.take(pascal(value)))
    });
    let names = types.take(format!("{}_names", snake(name)));
    let (count, values) = (values.len(), strings(values));
    let text = format!(
        "/// `{name}`.
        enum class {ident} : std::uint16_t {{{members}
        }};

        inline constexpr std::array<std::string_view, {count}> {names} = {{{values}
        }};"
    );
    (text, names)
}

fn context(def: &Context, _: &mut Scope) -> String {
    let Context { name, quoted, ident, index, bytes, made_for, all_set, .. } = def;
    let guard = each(&def.guard, |(at, word)| format!("put({at}, UINT64_C({word:#x}));"));
    let setters =
        [each(&def.fields, field), each(&def.counters, counter), each(&def.timers, timer)];
    let setters = setters.concat();
    format!(
        "/// What a game supplies for `{name}`: the bytes that fragments read.
        class {ident} {{
            public:
            static constexpr std::string_view name = {quoted};
            static constexpr std::uint32_t trigger = {index};
            static constexpr std::size_t size = {bytes};
            /// Nothing set; the seed, the player, the time and counters are 0, timers follow their schedule.
            {ident}() {{
                put(0, UINT64_C({ABI}) | std::uint64_t{{trigger}} << 32);
                put({MADE_FOR_AT}, UINT64_C({made_for:#x}));{guard}
            }}
            /// What chance is drawn from.
            void seed(std::uint64_t value) {{ put({SEED_AT}, value); }}
            /// Whose evaluation it is.
            void player(std::uint64_t value) {{ put({PLAYER_AT}, value); }}
            /// Milliseconds since 1970. False, and nothing set, before that and after the year 9999.
            [[nodiscard]] bool now_ms(std::int64_t value) {{
                if (value < 0 || value > INT64_C({INSTANT_MAX})) return false;
                put({NOW_AT}, static_cast<std::uint64_t>(value));
                return true;
            }}{setters}
            /// The bytes, once every field is set; else null.
            const std::array<std::uint8_t, size>* bytes() const {{ return set_ == UINT64_C({all_set}) ? &bytes_ : nullptr; }}

            private:
            void put(std::size_t at, std::uint64_t value) {{
                for (std::size_t byte = 0; byte < 8; ++byte) {{
                    bytes_[at + byte] = static_cast<std::uint8_t>(value >> (8 * byte));
                }}
            }}
            std::array<std::uint8_t, size> bytes_{{}};
            std::uint64_t set_ = 0;
        }};"
    )
}

fn field(Field { value, min, max, range, offset }: &Field) -> String {
    let Value { name, ident, index, kind, ty, doc, .. } = value;
    let outside = match kind {
        Kind::Number if *range != (i64::MIN, i64::MAX) => {
            Some(format!("value < {min} || value > {max}"))
        }
        Kind::Number | Kind::Flag => None,
        Kind::Enum(_) => Some(format!("static_cast<std::uint16_t>(value) > {}", range.1)),
    };
    let check = each(outside, |outside| format!("if ({outside}) return false;"));
    format!(
        "/// `{name}`: {doc}. False, and nothing set, outside that.
        [[nodiscard]] bool {ident}({ty} value) {{{check}
            put({offset}, static_cast<std::uint64_t>(value));
            set_ |= UINT64_C(1) << {index};
            return true;
        }}"
    )
}

fn counter(Counter { name, ident, offset, max }: &Counter) -> String {
    format!(
        "/// Hits in the window of `{name}`; more than {max} count as {max}.
        void {ident}(std::uint64_t count) {{ put({offset}, count < {max} ? count : {max}); }}"
    )
}

fn timer(Timer { name, ident, offset, set }: &Timer) -> String {
    let set = each(set, |(at, bit)| {
        format!("bytes_[{at}] = static_cast<std::uint8_t>(bytes_[{at}] | {bit});")
    });
    format!(
        "/// Whether `{name}` is active, whatever its schedule says.
        void {ident}(bool active) {{
            put({offset}, active ? 1 : 0);{set}
        }}"
    )
}

/// Returns a statement that converts a raw value to its type.
fn decoded(Value { kind, ty, .. }: &Value, raw: &str) -> String {
    match kind {
        Kind::Flag => format!("return {raw} != 0;"),
        Kind::Number => format!("return {raw};"),
        Kind::Enum(count) => format!(
            "return {raw} >= 0 && {raw} < {count} ? std::optional<{ty}>(static_cast<{ty}>({raw})) : std::nullopt;"
        ),
    }
}

fn params(params: &[Value]) -> String {
    let typed = each(params, |param| format!("{},", param.typed));
    let (count, names) = (params.len(), each(params, |param| format!("{},", param.quoted)));
    let methods = each(params, |param| {
        let (Value { name, ident, index, ty, doc, .. }, decoded) = (param, decoded(param, "*raw"));
        format!(
            "/// `{name}`: {doc}.
            std::optional<{ty}> {ident}() const {{
                const std::optional<std::int64_t> raw = read_({index});
                if (!raw) return std::nullopt;
                {decoded}
            }}"
        )
    });
    format!(
        "/// Names of the parameters, by index.
        inline constexpr std::array<std::string_view, {count}> param_names = {{{names}
        }};
        /// The same with their types: the SDK then rejects a value that this code would misread.
        inline constexpr std::array<std::string_view, {count}> typed_params = {{{typed}
        }};

        /// Parameters by index, through whatever reads them raw: `std::optional<std::int64_t>(std::uint16_t)`.
        template <typename Read>
        class Params {{
            public:
            explicit Params(Read read) : read_(read) {{}}{methods}

            private:
            Read read_;
        }};"
    )
}

fn outcome(Outcome { name, quoted, ident, values }: &Outcome, _: &mut Scope) -> String {
    let members = each(values, |Value { name, ident, ty, doc, .. }| {
        format!("/// `{name}`: {doc}.\nstd::optional<{ty}> {ident};")
    });
    let unused = only_if(values.is_empty(), "static_cast<void>(values);");
    let reads = each(values, |value| {
        let (Value { quoted, ident, ty, optional, .. }, decoded) = (value, decoded(value, "raw"));
        let check = only_if(!optional, &format!("if (!decoded.{ident}) return std::nullopt;"));
        format!(
            "if (const auto found = values.find({quoted}); found != values.end()) {{
                decoded.{ident} = [](std::int64_t raw) -> std::optional<{ty}> {{ {decoded} }}(found->second);
            }}{check}"
        )
    });
    format!(
        "/// `{name}`.
        struct {ident} {{
            static constexpr std::string_view label = {quoted};{members}
            /// From names and raw values, as a map has them or an outcome of cairn.hpp; nothing when one that
            /// always comes is missing or unknown.
            template <typename ValuesByName = std::map<std::string_view, std::int64_t>>
            static std::optional<{ident}> decode(const ValuesByName& values) {{
                {ident} decoded;{unused}{reads}
                return decoded;
            }}
        }};"
    )
}
