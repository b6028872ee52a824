//! Converts rule set names to identifiers of a target language.

use std::collections::BTreeSet;

/// Splits a name into words: `dragon.spawn` and `dragon_spawn` each have two.
fn words(name: &str) -> Vec<String> {
    let parts = name.split(|c: char| !c.is_ascii_alphanumeric()).filter(|part| !part.is_empty());
    parts.map(str::to_owned).collect()
}

/// Adds a prefix if the name is empty or starts with a digit.
fn valid_ident(name: String) -> String {
    match name.chars().next() {
        Some(first) if !first.is_ascii_digit() => name,
        _ => format!("n{name}"),
    }
}

fn capitalize(word: &str) -> String {
    let mut chars = word.chars();
    chars.next().map_or_else(String::new, |c| c.to_ascii_uppercase().to_string() + chars.as_str())
}

/// `BossKill`.
pub(super) fn pascal(name: &str) -> String {
    valid_ident(words(name).iter().map(|word| capitalize(word)).collect())
}

/// `boss_kill`.
pub(super) fn snake(name: &str) -> String {
    valid_ident(words(name).join("_").to_ascii_lowercase())
}

/// `bossKill`.
pub(super) fn camel(name: &str) -> String {
    let pascal = pascal(name);
    let mut chars = pascal.chars();
    chars.next().map_or_else(String::new, |c| c.to_ascii_lowercase().to_string() + chars.as_str())
}

/// `BOSS_KILL`.
pub(super) fn upper(name: &str) -> String {
    snake(name).to_ascii_uppercase()
}

/// `set_boss_kill`.
pub(super) fn snake_setter(verb: &str, name: &str) -> String {
    format!("{verb}_{}", snake(name))
}

/// `SetBossKill`.
pub(super) fn pascal_setter(verb: &str, name: &str) -> String {
    capitalize(verb) + &pascal(name)
}

/// Allocates unique identifiers within one scope.
pub(super) struct Scope {
    taken: BTreeSet<String>,
}

impl Scope {
    /// Creates a scope in which the whitespace-separated words of `reserved` are unavailable.
    pub(super) fn new(reserved: &str) -> Scope {
        Scope { taken: reserved.split_whitespace().map(str::to_owned).collect() }
    }

    /// Like [`Scope::new`], for several lists of words.
    pub(super) fn of(reserved: &[&str]) -> Scope {
        Scope::new(&reserved.join(" "))
    }

    /// Reserves more words.
    pub(super) fn with(mut self, reserved: &str) -> Scope {
        self.taken.extend(reserved.split_whitespace().map(str::to_owned));
        self
    }

    /// Allocates `base`, adding the first free suffix of `_`, `_2`, `_3`… if it is taken.
    pub(super) fn allocate(&mut self, base: String) -> String {
        let mut name = base.clone();
        let mut number = 1;
        while !self.taken.insert(name.clone()) {
            name = match number {
                1 => format!("{base}_"),
                n => format!("{base}_{n}"),
            };
            number += 1;
        }
        name
    }

    /// Allocates an identifier for each name, in order.
    pub(super) fn allocate_all<'n>(
        &mut self,
        names: impl IntoIterator<Item = &'n str>,
        case: fn(&str) -> String,
    ) -> Vec<String> {
        names.into_iter().map(|name| self.allocate(case(name))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_become_unique_identifiers() {
        assert_eq!(pascal("dragon.spawn"), "DragonSpawn");
        assert_eq!(snake("dragon.spawn"), "dragon_spawn");
        assert_eq!(camel("boss_kill"), "bossKill");
        assert_eq!(upper("boss_kill"), "BOSS_KILL");
        assert_eq!(pascal("2x"), "n2x");
        let mut scope = Scope::new("type");
        let names = scope.allocate_all(["type", "a.b", "a_b", "a-b"], snake);
        assert_eq!(names, ["type_", "a_b", "a_b_", "a_b_2"]);
    }
}
