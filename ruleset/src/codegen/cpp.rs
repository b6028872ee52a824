//! C++17: one header, no dependency but the standard library.

use super::backend::{
    Backend, Context, Counter, Enum, Field, Head, Kind, Mark, OMITTED_INPUTS, Outcome, Timer, Value,
};
use super::content;
use super::names::{Scope, pascal, snake, snake_setter};
use super::text::{each, only_if, string_list};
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
    bool_type: "bool",
    int_type: "std::int64_t",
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
    let namespace = Scope::new(KEYWORDS).allocate(snake(ruleset));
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

            /// The schema hash. Regenerate this file if the loaded version's hash differs.
            inline constexpr std::string_view schema = "{hash}";
            /// The context schema.
            inline constexpr std::string_view context = {context};"#
    )
}

fn enumeration(Enum { name, ident, values }: &Enum, types: &mut Scope) -> (String, String) {
    let mut scope = Scope::new(KEYWORDS);
    let members = each(values.iter().enumerate(), |(index, value)| {
        format!("{} = {index},", scope.allocate(pascal(value)))
    });
    let names = types.allocate(format!("{}_names", snake(name)));
    let (count, values) = (values.len(), string_list(values));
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
    let Context { name, quoted, ident, index, bytes, layout_id, fields_mask, .. } = def;
    let [seed, time, player] = [def.seed_mark, def.time_mark, def.player_mark].map(clear);
    let guard = each(&def.guard, |(at, word)| format!("put({at}, UINT64_C({word:#x}));"));
    let setters =
        [each(&def.fields, field), each(&def.counters, counter), each(&def.timers, timer)];
    let setters = setters.concat();
    format!(
        "/// The encoded input of the trigger `{name}`.
        class {ident} {{
            public:
            static constexpr std::string_view name = {quoted};
            static constexpr std::uint32_t trigger = {index};
            static constexpr std::size_t size = {bytes};
            /// Starts with nothing set. {OMITTED_INPUTS}
            {ident}() {{
                put(0, UINT64_C({ABI}) | std::uint64_t{{trigger}} << 32);
                put({MADE_FOR_AT}, UINT64_C({layout_id:#x}));{guard}
            }}
            /// Sets the random seed, until it is changed.
            void seed(std::uint64_t value) {{ put({SEED_AT}, value); {seed} }}
            /// Sets the player id.
            void player(std::uint64_t value) {{ put({PLAYER_AT}, value); {player} }}
            /// Sets the Unix time in milliseconds. Returns false and sets nothing outside the years 1970 to 9999.
            [[nodiscard]] bool now_ms(std::int64_t value) {{
                if (value < 0 || value > INT64_C({INSTANT_MAX})) return false;
                put({NOW_AT}, static_cast<std::uint64_t>(value));
                {time}
                return true;
            }}{setters}
            /// Returns the encoded context, or null until every field is set.
            const std::array<std::uint8_t, size>* bytes() const {{ return set_ == UINT64_C({fields_mask}) ? &bytes_ : nullptr; }}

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

/// Returns the statement that clears a mark.
fn clear(Mark { at, mask }: Mark) -> String {
    format!("bytes_[{at}] = static_cast<std::uint8_t>(bytes_[{at}] & {});", !mask)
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
        "/// `{name}`: {doc}. Returns false and sets nothing if out of range.
        [[nodiscard]] bool {ident}({ty} value) {{{check}
            put({offset}, static_cast<std::uint64_t>(value));
            set_ |= UINT64_C(1) << {index};
            return true;
        }}"
    )
}

fn counter(Counter { name, ident, offset, max, mark }: &Counter) -> String {
    let mark = clear(*mark);
    format!(
        "/// Sets the count in the window of `{name}`, capped at {max}.
        void {ident}(std::uint64_t count) {{ put({offset}, count < {max} ? count : {max}); {mark} }}"
    )
}

fn timer(Timer { name, ident, offset, override_flag }: &Timer) -> String {
    let override_flag = each(override_flag, |(at, bit)| {
        format!("bytes_[{at}] = static_cast<std::uint8_t>(bytes_[{at}] | {bit});")
    });
    format!(
        "/// Sets whether `{name}` is active, overriding its schedule.
        void {ident}(bool active) {{
            put({offset}, active ? 1 : 0);{override_flag}
        }}"
    )
}

/// Returns a statement that converts a raw value to its type.
fn conversion(Value { kind, ty, .. }: &Value, raw: &str) -> String {
    match kind {
        Kind::Flag => format!("return {raw} != 0;"),
        Kind::Number => format!("return {raw};"),
        Kind::Enum(count) => format!(
            "return {raw} >= 0 && {raw} < {count} ? std::optional<{ty}>(static_cast<{ty}>({raw})) : std::nullopt;"
        ),
    }
}

fn params(params: &[Value]) -> String {
    let typed = each(params, |param| format!("{},", param.typed_name));
    let (count, names) = (params.len(), each(params, |param| format!("{},", param.quoted)));
    let methods = each(params, |param| {
        let (Value { name, ident, index, ty, doc, .. }, decoded) =
            (param, conversion(param, "*raw"));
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
        /// Parameter names with their types, so that the SDK rejects a value that this code would misread.
        inline constexpr std::array<std::string_view, {count}> typed_params = {{{typed}
        }};

        /// Typed parameters, over a function that reads raw values by index: `std::optional<std::int64_t>(std::uint16_t)`.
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
        let (Value { quoted, ident, ty, optional, .. }, decoded) =
            (value, conversion(value, "raw"));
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
            /// Decodes a map from name to raw value, or an outcome of cairn.hpp. Returns `nullopt` if a
            /// required value is missing or unknown.
            template <typename ValuesByName = std::map<std::string_view, std::int64_t>>
            static std::optional<{ident}> decode(const ValuesByName& values) {{
                {ident} decoded;{unused}{reads}
                return decoded;
            }}
        }};"
    )
}
