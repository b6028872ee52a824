//! A parameter's name with the type that generated code expects: `coins:int`, `tier:enum:common,rare`.

use crate::ir::Type;

/// Maximum number of enum values in a typed name, because compilers limit string literals. Later values are
/// not compared. The Go and Node SDKs have the same constant.
const VALUES_MAX: usize = 200;

/// A parsed parameter name. A name without a type accepts every value.
#[derive(Clone, Copy, Debug)]
pub struct TypedName<'a> {
    name: &'a str,
    expected: Option<&'a str>,
}

impl<'a> TypedName<'a> {
    /// Formats a typed name. `values` are the enum's values if `ty` is an enum.
    #[must_use]
    pub fn spell(name: &str, ty: Type, values: &[String]) -> String {
        match values.get(..VALUES_MAX).unwrap_or(values) {
            [] => format!("{name}:{}", type_name(ty)),
            values => format!("{name}:{}:{}", type_name(ty), values.join(",")),
        }
    }

    /// Splits a name from its type.
    #[must_use]
    pub fn parse(text: &'a str) -> TypedName<'a> {
        match text.split_once(':') {
            Some((name, expected)) => TypedName { name, expected: Some(expected) },
            None => TypedName { name: text, expected: None },
        }
    }

    /// The parameter's name.
    #[must_use]
    pub fn name(self) -> &'a str {
        self.name
    }

    /// Whether a raw value has the type and enum position that the generated code expects. `text` is the name
    /// of an enum value.
    #[must_use]
    pub fn accepts(self, ty: Type, raw: i64, text: &str) -> bool {
        let Some(expected) = self.expected else { return true };
        let Some((kind, values)) = expected.split_once(':') else {
            return expected == type_name(ty);
        };
        let is_same = |at| at >= VALUES_MAX || values.split(',').nth(at) == Some(text);
        kind == type_name(ty) && usize::try_from(raw).is_ok_and(is_same)
    }
}

pub(crate) fn type_name(ty: Type) -> &'static str {
    match ty {
        Type::Bool => "bool",
        Type::Int => "int",
        Type::Decimal => "decimal",
        Type::Duration => "duration",
        Type::Instant => "instant",
        Type::Symbol => "symbol",
        Type::Enum(_) => "enum",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_matching_type_and_enum_position() {
        for (name, ty, raw, text, is_accepted) in [
            ("a", Type::Decimal, 1, "", true),
            ("a:int", Type::Int, 1, "", true),
            ("a:int", Type::Decimal, 1, "", false),
            ("a:enum:common,rare", Type::Enum(3), 1, "rare", true),
            ("a:enum:common,rare", Type::Enum(3), 1, "uncommon", false),
            ("a:enum:common,rare", Type::Enum(3), 2, "rare", false),
            ("a:enum:common,rare", Type::Symbol, 1, "rare", false),
        ] {
            let typed = TypedName::parse(name);
            assert_eq!((typed.name(), typed.accepts(ty, raw, text)), ("a", is_accepted), "{name}");
        }
    }

    #[test]
    fn every_value_of_a_large_enum_is_accepted() {
        let values: Vec<String> = (0..300).map(|at| format!("v{at}")).collect();
        let name = TypedName::spell("a", Type::Enum(0), &values);
        for (text, raw) in values.iter().zip(0..) {
            assert!(TypedName::parse(&name).accepts(Type::Enum(0), raw, text));
        }
    }
}
