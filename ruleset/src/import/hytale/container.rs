//! Converts Hytale's containers.
//!
//! `Weight` defaults to 100. It is a relative weight inside a `Choice`, and an independent chance in percent
//! inside a `Multiple`. All minimums and maximums default to 1.

use std::collections::BTreeSet;

use crate::import::document::{Node, Value};
use crate::import::drops::{self, Candidate, Count, Drops};
use crate::import::naming::id_error;
use crate::import::ratio::Ratio;
use crate::import::report::{Effect, Marks};
use crate::lang::limits::{ITEM_COUNT_MAX, TABLE_ROLLS_MAX};

const HUNDRED: Ratio = Ratio::whole(100);
/// Maximum number of lists tracked per container. Beyond that, a repeated visit is assumed and reported.
const VISIT_COUNT_MAX: usize = 256;

/// The ids of the other lists that a container can roll. The game skips a list that the same roll has already
/// visited. Loot tables have no such memory, so every possible second visit is reported.
pub(super) type Visits<'a> = BTreeSet<&'a str>;

type Converted<'a> = (Drops, Visits<'a>);
type Resolve<'r, 'a> = &'r mut dyn FnMut(&'a str) -> Result<(String, Visits<'a>), String>;

/// Reads one drop list.
pub(super) struct Reader<'r, 'a> {
    pub(super) marks: &'r mut Marks,
    /// The destination of the values, for the report.
    pub(super) destination: String,
    /// Finds the table of another list.
    pub(super) resolve: Resolve<'r, 'a>,
}

impl<'a> Reader<'_, 'a> {
    pub(super) fn list(&mut self, root: &'a Node) -> Converted<'a> {
        root.walk(&mut |node| {
            for (_, note) in node.entries().iter().filter(|(key, _)| key.starts_with('$')) {
                self.marks.omitted(note, Effect::Nothing, "it is an editor's note", "nothing");
            }
        });
        if root.entries().is_empty() {
            self.marks.imported(root, &self.destination);
        }
        match (self.field(root, "Container"), self.field(root, "Parent")) {
            (Some(container), _) => {
                // The outermost container is always rolled, whatever its weight.
                if let Some(weight) = container.get("Weight") {
                    let reason = "the game ignores the weight of the outermost container";
                    self.marks.omitted(weight, Effect::Nothing, reason, "nothing");
                }
                self.container(container)
            }
            (None, Some(parent)) => {
                self.reference(parent).unwrap_or_else(|error| self.omit(parent, &error))
            }
            (None, None) => (Drops::Nothing, Visits::new()),
        }
    }

    /// Returns the field unless it is null. Marks it as imported unless it has children.
    fn field(&mut self, node: &'a Node, key: &str) -> Option<&'a Node> {
        let field = node.get(key)?;
        if field.list().is_empty() && field.entries().is_empty() {
            self.marks.imported(field, &self.destination);
        }
        (field.value != Value::Null).then_some(field)
    }

    fn required(&mut self, node: &'a Node, key: &str) -> Result<&'a Node, String> {
        self.field(node, key).ok_or_else(|| format!("`{key}` is missing"))
    }

    fn omit(&mut self, node: &Node, reason: &str) -> Converted<'a> {
        let hint =
            "correct it or add the missing list, and import again; until then it drops nothing";
        self.marks.omitted(node, Effect::Odds, reason, hint);
        (Drops::Nothing, Visits::new())
    }

    fn container(&mut self, node: &'a Node) -> Converted<'a> {
        let converted = match self.field(node, "Type").and_then(Node::text) {
            Some("Single") => self.single(node),
            Some("Choice") => self.choice(node),
            Some("Multiple") => self.multiple(node),
            Some("Droplist") => self.required(node, "DroplistId").and_then(|id| self.reference(id)),
            Some("Empty") => Ok((Drops::Nothing, Visits::new())),
            _ => Err("`Type` is not Single, Choice, Multiple, Droplist or Empty".to_owned()),
        };
        converted.unwrap_or_else(|reason| self.omit(node, &reason))
    }

    fn single(&mut self, node: &'a Node) -> Result<Converted<'a>, String> {
        let item = self.required(node, "Item")?;
        let id = self.required(item, "ItemId")?.text().ok_or("`ItemId` is not a string")?;
        id_error(id).map_or(Ok(()), Err)?;
        if let Some(metadata) = self.field(item, "Metadata") {
            let reason = "a loot table gives only an item's id and count";
            self.marks.omitted(metadata, Effect::Item, reason, "set the metadata in the game");
        }
        let count = self.range(item, ["QuantityMin", "QuantityMax"], ITEM_COUNT_MAX)?;
        Ok((Drops::Item(id.to_owned(), count), Visits::new()))
    }

    fn reference(&mut self, id: &'a Node) -> Result<Converted<'a>, String> {
        let id = id.text().ok_or("the id of the list is not a string")?;
        let (table, mut visits) = (self.resolve)(id)?;
        visits.insert(id);
        Ok((Drops::Table(table), visits))
    }

    fn choice(&mut self, node: &'a Node) -> Result<Converted<'a>, String> {
        let rolls = self.range(node, ["RollsMin", "RollsMax"], TABLE_ROLLS_MAX)?;
        let (candidates, visits) = self.children(node, rolls, false)?;
        Ok((Drops::weighted(candidates, self.marks).repeated(rolls), visits))
    }

    fn multiple(&mut self, node: &'a Node) -> Result<Converted<'a>, String> {
        let (min, max) = self.range(node, ["MinCount", "MaxCount"], TABLE_ROLLS_MAX)?;
        let (candidates, visits) = self.children(node, (min, max), true)?;
        Ok((Drops::independent(candidates, self.marks).repeated_rounding((min, max)), visits))
    }

    fn children(
        &mut self,
        node: &'a Node,
        rounds: Count,
        are_independent: bool,
    ) -> Result<(Vec<Candidate<'a>>, Visits<'a>), String> {
        let children = self.required(node, "Containers")?;
        if !children.is_list() {
            return Err("`Containers` is not a list".to_owned());
        }
        let scale = if are_independent { HUNDRED } else { Ratio::ONE };
        let (mut candidates, mut all) = (Vec::new(), Visits::new());
        for child in children.list() {
            let weight = self.field(child, "Weight");
            let odds = weight.map_or(Some(HUNDRED), |weight| Ratio::parse(weight.scalar()?));
            let Some(odds) = odds.and_then(|odds| odds.divided_by(scale)) else {
                self.omit(child, "`Weight` is not a number of 0 or more");
                continue;
            };
            let (drops, visits) = self.container(child);
            let kind = child.get("Type").unwrap_or(child);
            let is_full = all.len() + visits.len() > VISIT_COUNT_MAX;
            let is_repeat =
                |id: &&&str| is_full || rounds.1 > 1 || (are_independent && all.contains(**id));
            if let Some(id) = visits.iter().find(is_repeat) {
                let reason = format!(
                    "one roll may reach `{id}` several times: the game rolls it once, the loot table each time"
                );
                self.marks.omitted(kind, Effect::Odds, reason, "refer to the list only once");
            }
            if !is_full {
                all.extend(visits);
            }
            candidates.push(Candidate { odds, drops, node: weight.unwrap_or(kind) });
        }
        Ok((candidates, all))
    }

    fn range(&mut self, node: &'a Node, keys: [&str; 2], limit: u32) -> Result<Count, String> {
        let [min, max] = keys.map(|key| match self.field(node, key) {
            None => Ok(1),
            Some(value) => drops::count(value.scalar().unwrap_or(""), key, limit),
        });
        match (min?, max?) {
            (min, max) if min <= max => Ok((min, max)),
            (min, max) => Err(format!("`{}` is {min}, but `{}` is {max}", keys[0], keys[1])),
        }
    }
}
