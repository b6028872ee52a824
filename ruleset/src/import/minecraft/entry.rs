//! Entries of a pool, with the conditions under which each is eligible.

use super::cond::Cond;
use super::function::{Act, Op};
use super::provider::Dist;
use super::{CONDITION_PARTS_MAX, Carry};
use crate::import::document::{Document, Node, Value};
use crate::import::naming::{bare, no_id, word};
use crate::import::report::Effect;
use crate::import::source::Gives;
use crate::lang::limits::{TABLE_DEPTH_MAX, WEIGHT_SUM_MAX};

/// What an item is called that stands for nothing.
pub(super) const NOTHING: &str = "nothing";

/// An entry that can be drawn.
#[derive(Clone, Debug)]
pub(super) struct Leaf<'a> {
    pub(super) gives: Gives,
    pub(super) weight: u64,
    pub(super) count: Dist,
    pub(super) cond: Cond,
    pub(super) node: &'a Node,
}

/// Where entries of one pool go.
pub(super) struct Pooled<'a, 'p> {
    /// Name of the pool's table.
    pub(super) base: &'p str,
    /// Functions of the pool, then of the table.
    pub(super) ops: &'p [Op<'a>],
    pub(super) leaves: Vec<Leaf<'a>>,
    /// Parts of the conditions made so far.
    pub(super) parts: usize,
}

impl<'a> Carry<'a> {
    /// Adds what an entry gives while `path` holds. Returns when the entry counts as taken, which
    /// `alternatives` and `sequence` ask.
    pub(super) fn entry(
        &mut self,
        node: &'a Node,
        path: Cond,
        pooled: &mut Pooled<'a, '_>,
    ) -> Result<Cond, String> {
        pooled.parts += path.size();
        if pooled.parts > CONDITION_PARTS_MAX {
            return Err(format!(
                "its conditions have more than {CONDITION_PARTS_MAX} parts together"
            ));
        }
        let kind = node.get("type").and_then(|kind| Some((kind, bare(kind.text()?))));
        let Some((kind, word)) = kind else {
            self.no_entry(node, "an entry without its kind in `type`");
            return Ok(Cond::Never);
        };
        let own = match word {
            "group" | "alternatives" | "sequence" | "item" | "empty" | "loot_table" | "tag"
            | "dynamic" => self.conditions(node),
            _ => {
                self.no_entry(node, "entries of this kind have no counterpart");
                return Ok(Cond::Never);
            }
        };
        self.marks().carried(kind, word);
        let path = Cond::all([path, own.clone()]);
        let children = node.get("children");
        if let ("group" | "alternatives" | "sequence", Some(list)) = (word, children)
            && list.is_list()
            && list.list().is_empty()
        {
            self.marks().carried(list, "no entry");
        }
        let children = children.map_or(&[][..], Node::list);
        match word {
            "group" => {
                for child in children {
                    self.entry(child, path.clone(), pooled)?;
                }
                Ok(own)
            }
            "alternatives" | "sequence" => {
                // Whether it goes on to the next child.
                let mut open = Cond::Always;
                for child in children {
                    let here = Cond::all([path.clone(), open.clone()]);
                    let taken = self.entry(child, here, pooled)?;
                    let goes_on = if word == "sequence" { taken } else { taken.negate() };
                    open = Cond::all([open, goes_on]);
                }
                let all = if word == "sequence" { open } else { open.negate() };
                Ok(Cond::all([own, all]))
            }
            _ => {
                self.leaf(node, word, path, pooled);
                Ok(own)
            }
        }
    }

    fn no_entry(&mut self, node: &'a Node, reason: &str) {
        let hint = "write an entry for it by hand; until then the others share its place";
        self.marks().left_out(node, Effect::Odds, reason, hint);
    }

    fn leaf(&mut self, node: &'a Node, kind: &str, cond: Cond, pooled: &mut Pooled<'a, '_>) {
        let mut ops = self.functions(node);
        ops.extend(pooled.ops.iter().cloned());
        let gives = match kind {
            "item" => self.item_entry(node),
            "loot_table" => self.table_entry(node, pooled.base, &ops),
            "tag" => self.tag_entry(node),
            "dynamic" => self.dynamic_entry(node),
            _ => Some(Gives::Item(NOTHING.to_owned())),
        };
        let Some(gives) = gives else { return };
        let counts = match kind {
            "item" | "tag" | "dynamic" => self.count(&ops),
            _ => vec![(Cond::Always, Dist::Range(1, 1))],
        };
        let name = match &gives {
            Gives::Item(name) | Gives::Table(name) => name.clone(),
            Gives::Document(index) => self.names.get(*index).cloned().unwrap_or_default(),
        };
        let to = format!("loot_table {}: entry {name}", pooled.base);
        let Some(weight) = self.weight(node, &to) else { return };
        self.quality(node);
        for (when, count) in counts.into_iter().filter(|_| weight > 0) {
            let (gives, cond) = (gives.clone(), Cond::all([cond.clone(), when]));
            pooled.parts += cond.size();
            pooled.leaves.push(Leaf { gives, weight, count, cond, node });
        }
    }

    fn weight(&mut self, node: &'a Node, to: &str) -> Option<u64> {
        let Some(weight) = node.get("weight") else { return Some(1) };
        match Self::exact(weight).and_then(|number| number.whole()) {
            Some(number) if number <= 0 => {
                let hint = "nothing; give it a weight if it should fall";
                let reason = "without luck an entry of this weight is never drawn";
                self.marks().left_out(weight, Effect::Odds, reason, hint);
                Some(0)
            }
            Some(number) if number.unsigned_abs() <= WEIGHT_SUM_MAX => {
                self.marks().carried(weight, format!("{to}, weight"));
                Some(number.unsigned_abs())
            }
            _ => {
                let reason = format!("a weight is a whole number from 1 to {WEIGHT_SUM_MAX}");
                self.no_entry(node, &reason);
                None
            }
        }
    }

    fn quality(&mut self, node: &'a Node) {
        let Some(quality) = node.get("quality") else { return };
        match Self::exact(quality).and_then(|number| number.whole()) {
            Some(0) => self.marks().carried(quality, "no luck, as here"),
            _ => self.marks().left_out(
                quality,
                Effect::Odds,
                "it changes the weight with the player's luck, which does not exist here",
                "add an entry with a `when` if your game has luck; without luck the weight is as here",
            ),
        }
    }

    fn item_entry(&mut self, node: &'a Node) -> Option<Gives> {
        let named = node.get("name").and_then(|name| Some((name, name.text()?)));
        let Some((name, id)) = named else {
            self.no_entry(node, "an entry without the item's `name`");
            return None;
        };
        let id = whole(id);
        if let Some(reason) = no_id(&id) {
            self.no_entry(node, reason);
            return None;
        }
        self.marks().carried(name, format!("item {id}"));
        Some(Gives::Item(id))
    }

    /// The table of a document with functions around it, which change the count of all that it gives. `None`
    /// when there would be too many of them.
    fn counted(&mut self, index: usize, ops: &[Op<'a>]) -> Option<Gives> {
        let document: &'a Document = self.documents.get(index)?;
        // What comes before a count that is set makes no difference.
        let sets = |op: &Op<'a>| matches!(op.act, Act::Set(_)) && op.cond == Cond::Always;
        let ops = ops.get(ops.iter().rposition(sets).unwrap_or(0)..)?;
        let key = (index, ops.iter().map(|op| (op.act, op.cond.clone())).collect::<Vec<_>>());
        if let Some(known) = self.counted.get(&key)
            && self.made.iter().any(|(_, table)| Gives::Table(table.name.clone()) == *known)
        {
            return Some(known.clone());
        }
        self.spare_nodes = self.spare_nodes.checked_sub(document.node_count)?;
        if self.depth >= TABLE_DEPTH_MAX {
            return None;
        }
        self.depth += 1;
        let at = std::mem::replace(&mut self.at, index);
        let name = self.tables.fresh(&format!("{}_counted", self.names[index]));
        let plan = self.table(&document.root, &name, ops);
        let gives = self.whole_table(&plan, &name);
        (self.at, self.depth) = (at, self.depth - 1);
        self.counted.insert(key, gives.clone());
        Some(gives)
    }

    fn table_entry(&mut self, node: &'a Node, base: &str, ops: &[Op<'a>]) -> Option<Gives> {
        let value = node.get("value").or_else(|| node.get("name"));
        let Some(value) = value.filter(|value| value.is_map() || value.text().is_some()) else {
            self.no_entry(node, "an entry without the table's name in `value`");
            return None;
        };
        let Some(id) = value.text() else {
            let name = self.tables.fresh(&format!("{base}_inner"));
            let plan = self.table(value, &name, ops);
            return Some(self.whole_table(&plan, &name));
        };
        let to = |index: usize, names: &[String]| {
            format!("loot_table {}", names.get(index).map_or("", String::as_str))
        };
        let (reason, hint) = match self.ids.resolve(id) {
            Some((index, _)) if self.apart.contains(&(self.at, index)) => {
                ("tables would contain each other", "give items here instead")
            }
            Some((index, _)) if self.excluded.contains_key(&index) => {
                ("that table could not be carried over", "see what is said of it")
            }
            Some((index, exact)) => {
                let to = to(index, &self.names);
                match exact {
                    true => self.marks().carried(value, to),
                    false => self.marks().adapted(
                        value,
                        to,
                        "no document has this id; one whose path ends like it was taken",
                        "check that it is the one that is meant",
                    ),
                }
                if ops.is_empty() {
                    return Some(Gives::Document(index));
                }
                let counted = self.counted(index, ops);
                if counted.is_none() {
                    self.no_functions(ops);
                }
                return counted.or(Some(Gives::Document(index)));
            }
            None => ("no document has this id", "import that table as well"),
        };
        let item = word(&format!("table_{}", bare(id)));
        let hint = format!("{hint}; the item `{item}` stands in its place");
        self.marks().left_out(value, Effect::Odds, reason, hint);
        Some(Gives::Item(item))
    }

    fn tag_entry(&mut self, node: &'a Node) -> Option<Gives> {
        // `items` since 26.3, where a name without `#` is that of one item.
        let named = ["name", "items"].into_iter().find_map(|key| {
            let name = node.get(key)?;
            Some((name, name.text()?, key == "items" && !name.text()?.starts_with('#')))
        });
        let Some((name, id, is_item)) = named else {
            self.no_entry(node, "an entry without the tag's name");
            return None;
        };
        let id = whole(id.strip_prefix('#').unwrap_or(id));
        let item = if is_item { id } else { format!("#{id}") };
        if let Some(reason) = no_id(&item) {
            self.no_entry(node, reason);
            return None;
        }
        if is_item {
            self.marks().carried(name, format!("item {item}"));
            if let Some(expand) = node.get("expand") {
                self.marks().carried(expand, "the same for one item");
            }
            return Some(Gives::Item(item));
        }
        let hint = format!("let the game give them for the item `{item}`, or write the entries");
        let to = format!("item {item}");
        self.marks().adapted(name, to, "which items a tag holds is not in a loot table", hint);
        match node.get("expand").map(|expand| (expand, &expand.value)) {
            Some((expand, Value::Bool(false))) => {
                self.marks().carried(expand, "all items of the tag at once");
            }
            Some((expand, _)) => self.marks().left_out(
                expand,
                Effect::Odds,
                "each item of the tag would have this weight; here the tag has it once",
                "multiply the weight by the number of the tag's items, or write the entries",
            ),
            None => {}
        }
        Some(Gives::Item(item))
    }

    fn dynamic_entry(&mut self, node: &'a Node) -> Option<Gives> {
        let id = node.get("name").and_then(Node::text).unwrap_or("contents");
        let item = word(&format!("dynamic_{}", bare(id)));
        if let Some(name) = node.get("name") {
            let hint = format!("let the game give them for the item `{item}`");
            let reason = "what a block or entity holds is known to the game alone";
            self.marks().adapted(name, format!("item {item}"), reason, hint);
        }
        Some(Gives::Item(item))
    }
}

/// An id with its namespace.
pub(super) fn whole(id: &str) -> String {
    if id.contains(':') { id.to_owned() } else { format!("minecraft:{id}") }
}
