//! The mapping file, which assigns a document's paths to parameters, drop lists, tables and conditions.

use super::path::Path;
use crate::data::number::Exact;
use crate::import::document::{Document, Node};
use crate::import::ratio::Ratio;
use crate::import::{DocumentError, Effect};
use crate::lang::is_name;

/// Maximum number of lines in a mapping.
pub const LINE_COUNT_MAX: usize = 1_000;

/// The conversion that a mapping line applies to matching values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Param {
        name: String,
        ty: Ty,
        is_list: bool,
        range: Option<(Exact, Exact)>,
        duration_range: Option<(String, String)>,
        unit: Option<String>,
        doc: Option<String>,
    },
    /// `table.entry`.
    Weight {
        table: String,
        entry: String,
    },
    Condition {
        name: String,
    },
    Ignore {
        note: String,
        effect: Option<Effect>,
    },
    Drops(Box<DropFields>),
    Data {
        name: String,
    },
}

/// The fields that hold the values of a drop list's records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DropFields {
    /// The template of the table's id.
    pub(super) name: String,
    /// `None` if the items are the keys of a map.
    pub(super) item: Option<String>,
    /// The field with the weight or chance.
    pub(super) odds: String,
    /// The value for records without that field.
    pub(super) default: Option<String>,
    /// The number that means 100%.
    pub(super) per: Option<Ratio>,
    pub(super) draw: Draw,
    /// The fields with the range, its minimum and its maximum.
    pub(super) count: [Option<String>; 3],
    /// Like `count`. These fields and `unique` are next to the list.
    pub(super) rolls: [Option<String>; 3],
    pub(super) unique: Option<String>,
}

/// The way a roll selects entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Draw {
    Weighted,
    /// Every entry has its own trial.
    Each,
    /// The chances exclude each other, and the remainder drops nothing.
    One,
    /// Trials in order, until one succeeds.
    First,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ty {
    Bool,
    Int,
    Decimal,
    Duration,
    Text,
}

/// One entry of the mapping's list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Line {
    pub(super) path: Path,
    pub(super) action: Action,
    /// The 0-based index in the list.
    pub(super) index: usize,
    pub(super) node: Node,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Mapping {
    pub(super) path: String,
    /// The trigger's name, and its fields with their types.
    pub(super) trigger: Option<(String, Vec<(String, String)>)>,
    pub(super) enums: Vec<(String, Vec<String>)>,
    pub(super) lines: Vec<Line>,
}

/// Parses a mapping, or returns all of its errors.
pub(super) fn read(path: &str, text: &str) -> Result<Mapping, Vec<DocumentError>> {
    let document = Document::by_extension(path, text).map_err(|error| vec![error])?;
    let mut reader = Reader { path, errors: Vec::new() };
    let mapping = reader.mapping(&document.root);
    match reader.errors.is_empty() {
        true => Ok(mapping),
        false => Err(reader.errors),
    }
}

struct Reader<'p> {
    path: &'p str,
    errors: Vec<DocumentError>,
}

impl Reader<'_> {
    fn report(&mut self, node: &Node, reason: impl Into<String>) {
        let (path, position) = (self.path.to_owned(), node.position);
        let (line, column, reason) = (position.line, position.column, reason.into());
        self.errors.push(DocumentError { path, line, column, reason });
    }

    fn check_keys(&mut self, node: &Node, known: &[&str]) {
        if !node.is_map() {
            self.report(node, format!("expected a map with {}", known.join(", ")));
        }
        for (key, value) in node.entries() {
            if !known.contains(&key.as_str()) {
                let key: String = key.chars().take(40).collect();
                self.report(value, format!("`{key}` is not one of {}", known.join(", ")));
            }
        }
    }

    fn text(&mut self, node: &Node, key: &str) -> Option<String> {
        let value = node.get(key)?;
        match value.text() {
            Some(text) if text.len() <= 200 => Some(text.to_owned()),
            _ => {
                self.report(value, format!("`{key}` must be text of at most 200 bytes"));
                None
            }
        }
    }

    fn mapping(&mut self, root: &Node) -> Mapping {
        self.check_keys(root, &["trigger", "enums", "map"]);
        let mut mapping = Mapping {
            path: self.path.to_owned(),
            trigger: None,
            enums: Vec::new(),
            lines: Vec::new(),
        };
        if let Some(trigger) = root.get("trigger") {
            self.check_keys(trigger, &["name", "fields"]);
            let name = self.text(trigger, "name").unwrap_or_default();
            if !is_name(&name) {
                self.report(trigger, "a trigger needs a `name` of a-z, 0-9 and `_`");
            }
            let mut fields = Vec::new();
            for (field, ty) in trigger.get("fields").map_or(&[][..], Node::entries) {
                match ty.text().filter(|_| is_name(field)) {
                    Some(ty) if is_safe_type(ty) => fields.push((field.clone(), ty.to_owned())),
                    _ => {
                        self.report(ty, "a field needs a name and type, such as level: int(1, 100)")
                    }
                }
            }
            mapping.trigger = Some((name, fields));
        }
        for (name, values) in root.get("enums").map_or(&[][..], Node::entries) {
            let all: Option<Vec<String>> =
                values.list().iter().map(|value| value.text().map(str::to_owned)).collect();
            match all
                .filter(|all| is_name(name) && !all.is_empty() && all.iter().all(|v| is_name(v)))
            {
                Some(all) => mapping.enums.push((name.clone(), all)),
                None => self.report(values, "an enum needs a name and a list of names"),
            }
        }
        match root.get("map") {
            Some(list) if list.is_list() && list.list().len() <= LINE_COUNT_MAX => {
                for (index, node) in list.list().iter().enumerate() {
                    mapping.lines.extend(self.line(index, node));
                }
            }
            Some(list) => {
                self.report(list, format!("`map` must be a list of at most {LINE_COUNT_MAX} lines"))
            }
            None => self.report(root, "a mapping needs a `map` list"),
        }
        mapping
    }

    fn line(&mut self, index: usize, node: &Node) -> Option<Line> {
        let text = self.text(node, "path").unwrap_or_default();
        let Some(path) = Path::parse(&text).filter(|path| path.globstar_count() <= 1) else {
            let form = "a line needs a `path` such as spawn.*.rate, with at most one `**`";
            self.report(node, form);
            return None;
        };
        // In a `drops` line, `weight` names a field.
        let loot = if node.get("drops").is_some() { "drops" } else { "weight" };
        let kinds = ["param", loot, "data", "condition", "ignore"];
        let present: Vec<&str> =
            kinds.into_iter().filter(|kind| node.get(kind).is_some()).collect();
        let [kind] = present[..] else {
            self.report(node, "a line needs one of param, weight, drops, data, condition, ignore");
            return None;
        };
        let name = self.text(node, kind)?;
        if kind != "ignore" {
            self.check_placeholders(
                node,
                &name,
                path.wildcard_count(),
                matches!(kind, "condition" | "drops"),
            );
        }
        let action = match kind {
            "param" => {
                self.check_keys(node, &["path", "param", "type", "range", "unit", "doc"]);
                self.param(node, name)?
            }
            "weight" => {
                self.check_keys(node, &["path", "weight"]);
                let Some((table, entry)) = name.split_once('.') else {
                    self.report(node, "`weight` needs a table and an entry, such as \"{1}.{2}\"");
                    return None;
                };
                Action::Weight { table: table.to_owned(), entry: entry.to_owned() }
            }
            "condition" => {
                self.check_keys(node, &["path", "condition"]);
                Action::Condition { name }
            }
            "drops" => Action::Drops(Box::new(self.drops(node, name)?)),
            "data" => {
                self.check_keys(node, &["path", "data"]);
                Action::Data { name }
            }
            _ => {
                self.check_keys(node, &["path", "ignore", "effect"]);
                let word = self.text(node, "effect");
                let mut effects = [Effect::Nothing, Effect::Item, Effect::Odds].into_iter();
                let effect = effects.find(|effect| Some(effect.word()) == word.as_deref());
                if word.is_some() && effect.is_none() {
                    self.report(node, "`effect` must be nothing, item or odds");
                }
                Action::Ignore { note: name, effect }
            }
        };
        Some(Line { path, action, index, node: node.clone() })
    }

    fn drops(&mut self, node: &Node, name: String) -> Option<DropFields> {
        let (count, rolls) = (["count", "min", "max"], ["rolls", "min_rolls", "max_rolls"]);
        let is_weighted = node.get("weight").is_some();
        let odds: &[&str] = if is_weighted { &["weight"] } else { &["chance", "per", "draw"] };
        self.check_keys(
            node,
            &[&["path", "drops", "item", "default", "unique"], odds, &count, &rolls].concat(),
        );
        let per = node.get("per").and_then(|value| {
            let per = value.scalar().and_then(Ratio::parse).filter(|per| *per != Ratio::ZERO);
            if per.is_none() {
                self.report(
                    value,
                    "set `per` to the number that means 100%, such as 1, 100 or 10000",
                );
            }
            per
        });
        let draw = match self.text(node, "draw").as_deref() {
            Some("each") => Some(Draw::Each),
            Some("one") => Some(Draw::One),
            Some("first") => Some(Draw::First),
            _ => is_weighted.then_some(Draw::Weighted),
        };
        let (Some(odds), Some(draw)) = (self.text(node, odds[0]), draw) else {
            self.report(
                node,
                "`drops` needs `weight`, or `chance` and `draw` (each, one or first)",
            );
            return None;
        };
        Some(DropFields {
            name,
            item: self.text(node, "item"),
            odds,
            default: node.get("default").and_then(Node::scalar).map(str::to_owned),
            per,
            draw,
            count: count.map(|key| self.text(node, key)),
            rolls: rolls.map(|key| self.text(node, key)),
            unique: self.text(node, "unique"),
        })
    }

    /// Reports every placeholder in `name` that cannot be expanded.
    fn check_placeholders(
        &mut self,
        node: &Node,
        name: &str,
        wildcard_count: usize,
        has_keys: bool,
    ) {
        for part in name.split('{').skip(1) {
            let key = part.split('}').next().unwrap_or("");
            let is_filled = match key.parse::<usize>() {
                Ok(number) => (1..=wildcard_count).contains(&number),
                Err(_) => has_keys,
            };
            if !is_filled {
                let key: String = key.chars().take(40).collect();
                let reason = format!(
                    "unknown placeholder `{{{key}}}`: the path has {wildcard_count} wildcards, from `{{1}}` on"
                );
                self.report(node, reason);
            }
        }
    }

    fn param(&mut self, node: &Node, name: String) -> Option<Action> {
        let ty = self.text(node, "type").unwrap_or_default();
        let item = ty.strip_circumfix("list(", ')');
        let is_list = item.is_some();
        let ty = match item.unwrap_or(&ty) {
            "bool" => Ty::Bool,
            "int" => Ty::Int,
            "decimal" => Ty::Decimal,
            "duration" => Ty::Duration,
            "text" => Ty::Text,
            _ => {
                self.report(
                    node,
                    "a param needs a `type`: bool, int, decimal, duration, text or list(…) of one",
                );
                return None;
            }
        };
        let bounds: Option<Vec<&Node>> =
            node.get("range").map(|range| range.list().iter().collect());
        let (mut range, mut durations) = (None, None);
        match (ty, bounds.as_deref()) {
            (Ty::Bool | Ty::Text, None) => {}
            (_, None) if is_list => {}
            (Ty::Int | Ty::Decimal, Some([low, high])) => {
                let exact = |node: &Node| Exact::parse(node.number()?).ok();
                match (exact(low), exact(high)) {
                    (Some(low), Some(high)) => range = Some((low, high)),
                    _ => self.report(node, "the bounds of a range must be numbers"),
                }
            }
            (Ty::Duration, Some([low, high])) => match (low.text(), high.text()) {
                (Some(low), Some(high)) => durations = Some((low.to_owned(), high.to_owned())),
                _ => self.report(node, "the bounds must be durations such as \"90s\""),
            },
            (Ty::Bool | Ty::Text, Some(_)) => self.report(node, "a bool or a text has no range"),
            _ => self.report(node, "an int, decimal or duration needs `range: [min, max]`"),
        }
        let (unit, doc) = (self.text(node, "unit"), self.text(node, "doc"));
        Some(Action::Param { name, ty, is_list, range, duration_range: durations, unit, doc })
    }
}

/// Returns whether `text` has only the characters of a type, so that it cannot escape its generated line.
fn is_safe_type(text: &str) -> bool {
    (1..=100).contains(&text.len())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || " _(),.-\"".contains(c))
}
