//! The import report: the outcome for each part of a document.

use std::cmp::Reverse;
use std::collections::BTreeSet;

pub(super) use cairn_template::document::Position;
use serde::Serialize;

use super::document::{Document, Node, Value};

/// The import status of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Fate {
    /// Imported with the same meaning.
    Carried,
    /// Imported in another form, or dependent on input from the game.
    Adapted,
    /// Omitted.
    LeftOut,
}

/// The impact of an omission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// No impact on drops.
    Nothing,
    /// Changes an item's properties, but not its chance or count.
    Item,
    /// Changes drops only with luck, an enchantment or an explosion. Without them, the odds are exact.
    Bonus,
    /// Changes which items drop, their chances or their counts.
    Odds,
}

impl Effect {
    /// Returns the lowercase name shown in reports.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Effect::Nothing => "nothing",
            Effect::Item => "item",
            Effect::Bonus => "bonus",
            Effect::Odds => "odds",
        }
    }

    /// Returns the effect of rounding a weight or chance to about this many whole `units`. It changes the odds
    /// if the error can exceed 0.1% of the value.
    pub(super) fn of_rounding(units: f64) -> Effect {
        if units < 500.0 { Effect::Odds } else { Effect::Nothing }
    }
}

/// Whether a key or a heading names text that only describes its record.
pub(super) fn is_note(key: &str) -> bool {
    const NOTES: &str =
        "note comment remark description desc doc schema title label displayname icon image";
    let word = key.to_lowercase().replace(|c: char| !c.is_alphabetic(), "");
    let word = word.strip_suffix('s').unwrap_or(&word);
    key == "//" || NOTES.split(' ').any(|note| note == word)
}

/// The report entry for a leaf, or for a whole list or map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Item {
    /// The document's path.
    pub path: String,
    /// The 1-based line.
    pub line: u32,
    /// The 1-based column, in characters.
    pub column: u32,
    /// The value's JSON pointer (RFC 6901).
    pub pointer: String,
    /// The value on one line, truncated to 200 characters.
    pub value: String,
    /// The import status.
    pub fate: Fate,
    /// The value's counterpart in the rules, unless it was omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// The reason for omitting or adapting the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The suggested manual follow-up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
    /// The impact, if the value was omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub effect: Option<Effect>,
}

/// The outcome of an import for every input value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    /// The entries, sorted by severity and then by document and position.
    pub items: Vec<Item>,
    /// Documents that define drops but were omitted entirely.
    pub missing: Vec<String>,
    /// Number of generated loot tables.
    pub table_count: usize,
    /// Number of generated rules.
    pub rule_count: usize,
    /// Number of generated parameters.
    pub param_count: usize,
    /// Number of generated named conditions.
    pub condition_count: usize,
}

impl Report {
    /// Sorts by severity: omitted before adapted, odds before item properties, and tables before single
    /// values.
    pub(super) fn sort(&mut self) {
        self.items.sort_by_cached_key(|item| {
            let depth = item.pointer.matches('/').count();
            let location = (item.path.clone(), item.line, item.column);
            (Reverse(item.fate), Reverse(item.effect), depth, location)
        });
    }

    /// Whether an omission changes the odds.
    #[must_use]
    pub fn changes_odds(&self) -> bool {
        self.items.iter().any(|item| item.effect == Some(Effect::Odds))
    }

    /// Returns the items with the given status.
    pub fn with(&self, fate: Fate) -> impl Iterator<Item = &Item> {
        self.items.iter().filter(move |item| item.fate == fate)
    }
}

/// The recorded import status of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Mark {
    pub(super) fate: Fate,
    pub(super) to: Option<String>,
    pub(super) reason: Option<String>,
    pub(super) hint: Option<String>,
    pub(super) effect: Option<Effect>,
}

/// The marks of one document, by node id. A mark on a list or map covers its contents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Marks {
    marks: Vec<Option<Mark>>,
    /// The ids of the nodes that define loot. An unmarked value inside one changes the odds, unless it is a note.
    loot: BTreeSet<usize>,
}

impl Marks {
    /// Marks for a document that defines only loot.
    pub(super) fn of(document: &Document) -> Marks {
        let mut marks = Marks::of_mixed(document);
        marks.defines_loot(&document.root);
        marks
    }

    /// Marks for a document in which [`Marks::defines_loot`] tells loot from other values.
    pub(super) fn of_mixed(document: &Document) -> Marks {
        Marks { marks: vec![None; document.node_count], loot: BTreeSet::new() }
    }

    pub(super) fn defines_loot(&mut self, node: &Node) {
        self.loot.insert(node.id);
    }

    /// Keeps the more severe mark, or the earlier mark on a tie.
    fn set(&mut self, node: &Node, mark: Mark) {
        if let Some(slot) = self.marks.get_mut(node.id)
            && slot
                .as_ref()
                .is_none_or(|known| (known.fate, known.effect) < (mark.fate, mark.effect))
        {
            *slot = Some(mark);
        }
    }

    pub(super) fn imported(&mut self, node: &Node, to: impl Into<String>) {
        let to = Some(to.into());
        self.set(node, Mark { fate: Fate::Carried, to, reason: None, hint: None, effect: None });
    }

    /// Marks a single value, or each item of a list.
    pub(super) fn imported_leaves(&mut self, node: &Node, to: &str) {
        match node.list() {
            [] if node.entries().is_empty() => self.imported(node, to),
            items => items.iter().for_each(|item| self.imported_leaves(item, to)),
        }
    }

    pub(super) fn has_lost_odds(&self) -> bool {
        self.marks.iter().flatten().any(|mark| mark.effect == Some(Effect::Odds))
    }

    pub(super) fn adapted(
        &mut self,
        node: &Node,
        to: impl Into<String>,
        reason: impl Into<String>,
        hint: impl Into<String>,
    ) {
        let (to, reason, hint) = (Some(to.into()), Some(reason.into()), Some(hint.into()));
        self.set(node, Mark { fate: Fate::Adapted, to, reason, hint, effect: None });
    }

    pub(super) fn omitted(
        &mut self,
        node: &Node,
        effect: Effect,
        reason: impl Into<String>,
        hint: impl Into<String>,
    ) {
        let (reason, hint) = (Some(reason.into()), Some(hint.into()));
        let mark = Mark { fate: Fate::LeftOut, to: None, reason, hint, effect: Some(effect) };
        self.set(node, mark);
    }

    pub(super) fn get(&self, node: &Node) -> Option<&Mark> {
        self.marks.get(node.id).and_then(Option::as_ref)
    }
}

/// Appends the report items for a document. Unmarked values are reported as omitted.
pub(super) fn items(
    document: &Document,
    marks: &Marks,
    unmarked_reason: &str,
    into: &mut Vec<Item>,
) {
    let mut walk = Walk { document, marks, unmarked_reason, into };
    walk.node(&document.root, String::new(), Effect::Nothing);
}

struct Walk<'a> {
    document: &'a Document,
    marks: &'a Marks,
    unmarked_reason: &'a str,
    into: &'a mut Vec<Item>,
}

impl Walk<'_> {
    /// `effect` is that of omitting an unmarked value of the enclosing node.
    fn node(&mut self, node: &Node, pointer: String, effect: Effect) {
        let effect = if self.marks.loot.contains(&node.id) { Effect::Odds } else { effect };
        if let Some(mark) = self.marks.get(node) {
            let mark = mark.clone();
            return self.item(node, pointer, mark);
        }
        match &node.value {
            Value::List(nodes) if !nodes.is_empty() => {
                for (index, inner) in nodes.iter().enumerate() {
                    self.node(inner, format!("{pointer}/{index}"), effect);
                }
            }
            Value::Map(entries) if !entries.is_empty() => {
                let last = node.last_positions();
                for (index, (key, inner)) in entries.iter().enumerate() {
                    let at = format!("{pointer}/{}", key.replace('~', "~0").replace('/', "~1"));
                    let is_text = |node: &Node| node.text().is_some();
                    let describes = (is_note(key) || key.eq_ignore_ascii_case("name"))
                        && (is_text(inner)
                            || (inner.is_list() && inner.list().iter().all(is_text)));
                    let effect = if describes { Effect::Nothing } else { effect };
                    if last[key.as_str()] != index {
                        // The value that replaces it tells whether it is loot.
                        let is_loot = self.marks.loot.contains(&entries[last[key.as_str()]].1.id);
                        let effect = if is_loot { Effect::Odds } else { effect };
                        let mark =
                            omitted_mark("duplicate key; only the last value is used", effect);
                        self.item(inner, at, mark);
                    } else {
                        self.node(inner, at, effect);
                    }
                }
            }
            _ => self.item(node, pointer, omitted_mark(self.unmarked_reason, effect)),
        }
    }

    fn item(&mut self, node: &Node, pointer: String, mark: Mark) {
        let mut value: String = node.canonical();
        if let Some((end, _)) = value.char_indices().nth(200) {
            value.truncate(end);
            value.push_str("...");
        }
        let Mark { fate, to, reason, hint, effect } = mark;
        let Position { line, column } = node.position;
        let path = self.document.path.clone();
        self.into.push(Item { path, line, column, pointer, value, fate, to, reason, hint, effect });
    }
}

fn omitted_mark(reason: &str, effect: Effect) -> Mark {
    Mark {
        fate: Fate::LeftOut,
        to: None,
        reason: Some(reason.to_owned()),
        hint: Some("check whether the rules need it".to_owned()),
        effect: Some(effect),
    }
}
