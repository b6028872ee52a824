//! Conditions of loot tables.
//!
//! Random and combining conditions are translated directly. A condition on the game world becomes a
//! field of the trigger: the game supplies its value when it requests loot, and the rules keep
//! their structure.

use super::cond::{Cond, LEVEL_MAX};
use super::provider::Odds;
use super::{Chance, Converter};
use crate::data::number::{Exact, decimal};
use crate::import::document::Node;
use crate::import::naming::bare;
use crate::import::report::Effect;

/// The type of enchantment level fields, with the game's range.
pub(super) const LEVEL_TYPE: &str = "int(0, 255)";
/// Maximum coefficient of a level-dependent chance, in millionths.
const MILLIONTHS_MAX: i128 = 1_000_000_000_000;

impl<'a> Converter<'a> {
    /// Returns the conjunction of the conditions on a table, pool, entry or function. Reads the `conditions`
    /// list and, since Minecraft 26.3, `condition`, which is a single value or a list.
    pub(super) fn conditions(&mut self, parent: &'a Node) -> Cond {
        let older = match parent.get("conditions") {
            None => Cond::Always,
            Some(node) if node.is_list() => self.condition(node),
            Some(node) => {
                self.malformed(node, "expected a list of conditions");
                Cond::Never
            }
        };
        let newer = parent.get("condition").map_or(Cond::Always, |node| self.condition(node));
        Cond::all([older, newer])
    }

    fn malformed(&mut self, node: &'a Node, reason: &str) {
        let hint = "fix the condition; until then it is treated as false";
        self.marks().omitted(node, Effect::Odds, reason, hint);
    }

    /// Converts a condition, or a list as a conjunction. Recursion is bounded by the document's depth.
    fn condition(&mut self, node: &'a Node) -> Cond {
        if node.is_list() {
            if node.list().is_empty() {
                self.marks().imported(node, "no condition");
            }
            let terms: Vec<Cond> = node.list().iter().map(|node| self.condition(node)).collect();
            return Cond::all(terms);
        }
        if node.text().is_some() {
            // A reference to a predicate file.
            return self.external(node, "reference");
        }
        let named = ["condition", "type"].into_iter().find_map(|key| {
            let kind = node.get(key)?;
            Some((kind, kind.text()?))
        });
        let Some((kind, name)) = named else {
            self.malformed(node, "the condition has no type");
            return Cond::Never;
        };
        let converted = match bare(name) {
            "random_chance" => self.chance(node),
            "random_chance_with_looting" => self.with_looting(node),
            "random_chance_with_enchanted_bonus" => self.with_enchantment(node),
            "inverted" => node.get("term").map(|term| self.condition(term).negate()),
            "all_of" => self.terms(node).map(Cond::all),
            "any_of" | "alternative" => self.terms(node).map(Cond::any),
            "killed_by_player" => return self.killed_by_player(node, kind),
            _ => None,
        };
        match converted {
            Some(cond) => {
                self.marks().imported(kind, bare(name));
                cond
            }
            None => self.external(node, bare(name)),
        }
    }

    fn terms(&mut self, node: &'a Node) -> Option<Vec<Cond>> {
        let terms = node.get("terms").filter(|terms| terms.is_list())?;
        if terms.list().is_empty() {
            self.marks().imported(terms, "no condition");
        }
        Some(terms.list().iter().map(|term| self.condition(term)).collect())
    }

    fn chance(&mut self, node: &'a Node) -> Option<Cond> {
        let mut value = node.get("chance")?;
        if value.is_map() {
            let kind =
                value.get("type").filter(|kind| kind.text().map(bare) == Some("constant"))?;
            self.marks().imported(kind, "a chance");
            value = value.get("value")?;
        }
        let (odds, exact) = Odds::of(Self::exact_number(value)?)?;
        let cond = self.draw_of(odds);
        let to = match odds {
            Odds::Share(share) => format!("{} of {}", share.part, share.whole),
            Odds::Always => "always".to_owned(),
            Odds::Never => "never".to_owned(),
        };
        match exact {
            true => self.marks().imported(value, to),
            false => self.report_rounded(value, &to),
        }
        Some(cond)
    }

    pub(super) fn draw_of(&mut self, odds: Odds) -> Cond {
        match odds {
            Odds::Never => Cond::Never,
            Odds::Always => Cond::Always,
            Odds::Share(share) => self.draw(Chance::Share(share)),
        }
    }

    /// Allocates a random draw.
    pub(super) fn draw(&mut self, chance: Chance) -> Cond {
        self.draws.push(chance);
        Cond::Draw(self.draws.len() - 1)
    }

    /// Returns the number in millionths, if that is exact and within the limit.
    fn millionths(node: &Node) -> Option<i128> {
        let number = Self::exact_number(node).filter(|number| number.scale() <= 6)?;
        number.units(6).filter(|units| units.abs() <= MILLIONTHS_MAX)
    }

    /// `chance + level × looting_multiplier`.
    fn with_looting(&mut self, node: &'a Node) -> Option<Cond> {
        let (base, step) = (node.get("chance")?, node.get("looting_multiplier")?);
        let (from, by) = (Self::millionths(base)?, Self::millionths(step)?);
        let field = self.level_field("looting");
        let text = format!("{} + {} * trigger.{field}", decimal(from), decimal(by));
        self.level_draw(&[base, step], field, &text, |level| from + by * level)
    }

    /// Converts a chance that is fixed without the enchantment and linear in its level otherwise.
    fn with_enchantment(&mut self, node: &'a Node) -> Option<Cond> {
        let (without, with) = (node.get("unenchanted_chance")?, node.get("enchanted_chance")?);
        let enchantment = node.get("enchantment")?;
        let plain = Self::millionths(without)?;
        let name = bare(enchantment.text()?).to_owned();
        let mut nodes = vec![without, enchantment];
        let (base, step) = match with.is_map() {
            false => {
                nodes.push(with);
                (Self::millionths(with)?, 0)
            }
            true => {
                let kind =
                    with.get("type").filter(|kind| kind.text().map(bare) == Some("linear"))?;
                let (base, step) = (with.get("base")?, with.get("per_level_above_first")?);
                nodes.extend([kind, base, step]);
                (Self::millionths(base)?, Self::millionths(step)?)
            }
        };
        let field = self.level_field(&name);
        let enchanted = match step {
            0 => decimal(base),
            step => format!("{} + {} * (trigger.{field} - 1)", decimal(base), decimal(step)),
        };
        let text = format!("trigger.{field} > 0 ? {enchanted} : {}", decimal(plain));
        self.level_draw(&nodes, field, &text, |level| match level {
            0 => plain,
            level => base + step * (level - 1),
        })
    }

    /// Allocates a level-dependent draw. `at` maps a level to its chance in millionths.
    fn level_draw(
        &mut self,
        nodes: &[&'a Node],
        field: String,
        text: &str,
        at: impl Fn(i128) -> i128,
    ) -> Option<Cond> {
        let levels = (0..=LEVEL_MAX).map(|level| {
            let chance = Exact::parse(&decimal(at(level.into()))).ok()?;
            Odds::of(chance).map(|(odds, _)| odds)
        });
        let levels = levels.collect::<Option<Vec<Odds>>>()?;
        let text = format!("chance(clamp({text}, 0.0, 1.0))");
        for node in nodes {
            let reason = format!(
                "the chance depends on the {field} level in the game; a table that is nested or \
                 rolled by id treats levels above {LEVEL_MAX} as {LEVEL_MAX}"
            );
            let hint = format!("have the game pass the level in the trigger field `{field}`");
            self.marks().adapted(node, text.clone(), reason, hint);
        }
        Some(self.draw(Chance::ByLevel { text, field, levels }))
    }

    /// The trigger's field for the level of an enchantment.
    fn level_field(&mut self, enchantment: &str) -> String {
        let known = self.predicates.get(&format!("level {enchantment}")).cloned();
        known.unwrap_or_else(|| {
            let field = self.fields.fresh(enchantment);
            self.predicates.insert(format!("level {enchantment}"), field.clone());
            self.types.insert(field.clone(), (LEVEL_TYPE.to_owned(), None));
            field
        })
    }

    fn killed_by_player(&mut self, node: &'a Node, kind: &'a Node) -> Cond {
        let field = self.predicate_field("killed_by_player", "killed_by_player", None);
        let reason = "it depends on game state that rules cannot read";
        let hint = format!("have the game pass the result in the trigger field `{field}`");
        self.marks().adapted(kind, format!("trigger.{field}"), reason, hint);
        let cond = Cond::Field(field);
        match node.get("inverse").map(|inverse| (inverse, &inverse.value)) {
            Some((inverse, crate::import::document::Value::Bool(yes))) => {
                self.marks().imported(inverse, if *yes { "`!`" } else { "as it is" });
                if *yes { cond.negate() } else { cond }
            }
            _ => cond,
        }
    }

    /// Returns the boolean trigger field for a predicate. Equal predicates share a field.
    fn predicate_field(&mut self, predicate: &str, base: &str, comment: Option<String>) -> String {
        if let Some(known) = self.predicates.get(predicate) {
            return known.clone();
        }
        let field = self.fields.fresh(base);
        self.predicates.insert(predicate.to_owned(), field.clone());
        self.types.insert(field.clone(), ("bool".to_owned(), comment));
        field
    }

    /// Converts a condition that only the game can evaluate to a trigger field.
    fn external(&mut self, node: &'a Node, name: &str) -> Cond {
        let predicate = node.canonical();
        let field = self.predicate_field(&predicate, name, Some(predicate.clone()));
        let reason = match name {
            "survives_explosion" | "table_bonus" | "random_chance" => {
                "its chance depends on game state, so one result applies to the whole event"
            }
            _ => "it depends on game state that rules cannot read",
        };
        let hint = format!("have the game pass the result in the trigger field `{field}`");
        self.marks().adapted(node, format!("trigger.{field}"), reason, hint);
        Cond::Field(field)
    }
}
