//! Entries of a pool, with the conditions under which each is eligible.

use super::cond::Cond;
use super::function::{Action, Op};
use super::provider::Dist;
use super::{CONDITION_PARTS_MAX, Converter};
use crate::import::document::{Document, Node, Value};
use crate::import::naming::{bare, id_error, word};
use crate::import::report::Effect;
use crate::import::source::Payout;
use crate::lang::limits::{TABLE_DEPTH_MAX, WEIGHT_SUM_MAX};

/// The placeholder item for an empty drop.
pub(super) const NOTHING: &str = "nothing";

/// An entry that can be drawn.
#[derive(Clone, Debug)]
pub(super) struct Leaf<'a> {
    pub(super) payout: Payout,
    pub(super) weight: u64,
    pub(super) count: Dist,
    pub(super) cond: Cond,
    pub(super) node: &'a Node,
}

/// Collects the entries of one pool.
pub(super) struct PoolBuilder<'a, 'p> {
    /// Name of the pool's table.
    pub(super) base: &'p str,
    /// Functions of the pool, then of the table.
    pub(super) ops: &'p [Op<'a>],
    pub(super) leaves: Vec<Leaf<'a>>,
    pub(super) condition_nodes: usize,
}

impl<'a> Converter<'a> {
    /// Adds an entry's leaves, guarded by `path`. Returns the condition under which the entry succeeds, for
    /// `alternatives` and `sequence`.
    pub(super) fn entry(
        &mut self,
        node: &'a Node,
        path: Cond,
        pool: &mut PoolBuilder<'a, '_>,
    ) -> Result<Cond, String> {
        pool.condition_nodes += path.size();
        if pool.condition_nodes > CONDITION_PARTS_MAX {
            return Err(format!(
                "its conditions have more than {CONDITION_PARTS_MAX} parts together"
            ));
        }
        let kind = node.get("type").and_then(|kind| Some((kind, bare(kind.text()?))));
        let Some((kind, type_name)) = kind else {
            self.skip_entry(node, "the entry has no `type`");
            return Ok(Cond::Never);
        };
        let own_cond = match type_name {
            "group" | "alternatives" | "sequence" | "item" | "empty" | "loot_table" | "tag"
            | "dynamic" => self.conditions(node),
            _ => {
                self.skip_entry(node, "this entry type is not supported");
                return Ok(Cond::Never);
            }
        };
        self.marks().imported(kind, type_name);
        let path = Cond::all([path, own_cond.clone()]);
        let children = node.get("children");
        if let ("group" | "alternatives" | "sequence", Some(list)) = (type_name, children)
            && list.is_list()
            && list.list().is_empty()
        {
            self.marks().imported(list, "no entry");
        }
        let children = children.map_or(&[][..], Node::list);
        match type_name {
            "group" => {
                for child in children {
                    self.entry(child, path.clone(), pool)?;
                }
                Ok(own_cond)
            }
            "alternatives" | "sequence" => {
                // The condition under which the next child is evaluated.
                let mut reached = Cond::Always;
                for child in children {
                    let guard = Cond::all([path.clone(), reached.clone()]);
                    let taken = self.entry(child, guard, pool)?;
                    let continues = if type_name == "sequence" { taken } else { taken.negate() };
                    reached = Cond::all([reached, continues]);
                }
                let all = if type_name == "sequence" { reached } else { reached.negate() };
                Ok(Cond::all([own_cond, all]))
            }
            _ => {
                self.leaf(node, type_name, path, pool);
                Ok(own_cond)
            }
        }
    }

    fn skip_entry(&mut self, node: &'a Node, reason: &str) {
        let hint = "write an entry for it by hand; until then the others drop more often";
        self.marks().omitted(node, Effect::Odds, reason, hint);
    }

    fn leaf(&mut self, node: &'a Node, kind: &str, cond: Cond, pool: &mut PoolBuilder<'a, '_>) {
        let mut ops = self.functions(node);
        ops.extend(pool.ops.iter().cloned());
        let payout = match kind {
            "item" => self.item_entry(node),
            "loot_table" => self.table_entry(node, pool.base, &ops),
            "tag" => self.tag_entry(node),
            "dynamic" => self.dynamic_entry(node),
            _ => Some(Payout::Item(NOTHING.to_owned())),
        };
        let Some(payout) = payout else { return };
        let counts = match kind {
            "item" | "tag" | "dynamic" => self.count(&ops),
            _ => vec![(Cond::Always, Dist::Range(1, 1))],
        };
        let name = match &payout {
            Payout::Item(name) | Payout::Table(name) => name.clone(),
            Payout::Document(index) => self.names.get(*index).cloned().unwrap_or_default(),
        };
        let to = format!("loot_table {}: entry {name}", pool.base);
        let Some(weight) = self.weight(node, &to) else { return };
        self.quality(node);
        for (when, count) in counts.into_iter().filter(|_| weight > 0) {
            let (payout, cond) = (payout.clone(), Cond::all([cond.clone(), when]));
            pool.condition_nodes += cond.size();
            pool.leaves.push(Leaf { payout, weight, count, cond, node });
        }
    }

    fn weight(&mut self, node: &'a Node, to: &str) -> Option<u64> {
        let Some(weight) = node.get("weight") else { return Some(1) };
        match Self::exact_number(weight).and_then(|number| number.to_i64()) {
            Some(number) if number <= 0 => {
                let hint = "give it a positive weight if it should drop";
                let reason = "without luck an entry of this weight is never drawn";
                self.marks().omitted(weight, Effect::Bonus, reason, hint);
                Some(0)
            }
            Some(number) if number.unsigned_abs() <= WEIGHT_SUM_MAX => {
                self.marks().imported(weight, format!("{to}, weight"));
                Some(number.unsigned_abs())
            }
            _ => {
                let reason = format!("a weight must be a whole number from 1 to {WEIGHT_SUM_MAX}");
                self.skip_entry(node, &reason);
                None
            }
        }
    }

    fn quality(&mut self, node: &'a Node) {
        let Some(quality) = node.get("quality") else { return };
        match Self::exact_number(quality).and_then(|number| number.to_i64()) {
            Some(0) => self.marks().imported(quality, "no luck bonus"),
            _ => self.marks().omitted(
                quality,
                Effect::Bonus,
                "it changes the weight with the player's luck, which is not supported",
                "add an entry with a `when` if your game has luck; without luck the weight is exact",
            ),
        }
    }

    fn item_entry(&mut self, node: &'a Node) -> Option<Payout> {
        let named = node.get("name").and_then(|name| Some((name, name.text()?)));
        let Some((name, id)) = named else {
            self.skip_entry(node, "an entry without the item's `name`");
            return None;
        };
        let id = namespaced(id);
        if let Some(reason) = id_error(&id) {
            self.skip_entry(node, reason);
            return None;
        }
        self.marks().imported(name, format!("item {id}"));
        Some(Payout::Item(id))
    }

    /// Returns a copy of a document's root table with the outer count functions `ops` applied to every item.
    /// Returns `None` if the node budget or depth limit is exceeded.
    fn specialize(&mut self, index: usize, ops: &[Op<'a>]) -> Option<Payout> {
        let document: &'a Document = self.documents.get(index)?;
        // An unconditional `set_count` overrides all earlier functions.
        let sets = |op: &Op<'a>| matches!(op.action, Action::Set(_)) && op.cond == Cond::Always;
        let ops = ops.get(ops.iter().rposition(sets).unwrap_or(0)..)?;
        let key = (index, ops.iter().map(|op| (op.action, op.cond.clone())).collect::<Vec<_>>());
        if let Some(known) = self.specialized.get(&key)
            && self.generated.iter().any(|(_, table)| Payout::Table(table.name.clone()) == *known)
        {
            return Some(known.clone());
        }
        self.node_budget = self.node_budget.checked_sub(document.node_count)?;
        if self.depth >= TABLE_DEPTH_MAX {
            return None;
        }
        self.depth += 1;
        let previous = std::mem::replace(&mut self.current, index);
        let name = self.tables.fresh(&format!("{}_counted", self.names[index]));
        let pools = self.table(&document.root, &name, ops);
        let payout = self.root_table(&pools, &name);
        (self.current, self.depth) = (previous, self.depth - 1);
        self.specialized.insert(key, payout.clone());
        Some(payout)
    }

    fn table_entry(&mut self, node: &'a Node, base: &str, ops: &[Op<'a>]) -> Option<Payout> {
        let value = node.get("value").or_else(|| node.get("name"));
        let Some(value) = value.filter(|value| value.is_map() || value.text().is_some()) else {
            self.skip_entry(node, "an entry without the table's name in `value`");
            return None;
        };
        let Some(id) = value.text() else {
            let name = self.tables.fresh(&format!("{base}_inner"));
            let pools = self.table(value, &name, ops);
            return Some(self.root_table(&pools, &name));
        };
        let to = |index: usize, names: &[String]| {
            format!("loot_table {}", names.get(index).map_or("", String::as_str))
        };
        let (reason, hint) = match self.ids.resolve(id) {
            Some((index, _)) if self.back_edges.contains(&(self.current, index)) => {
                ("tables would contain each other", "give items here instead")
            }
            Some((index, _)) if self.excluded.contains_key(&index) => {
                ("that table could not be imported", "see its entry in this report")
            }
            Some((index, exact)) => {
                let to = to(index, &self.names);
                match exact {
                    true => self.marks().imported(value, to),
                    false => self.marks().adapted(
                        value,
                        to,
                        "no document has this id; one with a matching path suffix was used",
                        "check that it is the intended table",
                    ),
                }
                if ops.is_empty() {
                    return Some(Payout::Document(index));
                }
                let specialized = self.specialize(index, ops);
                if specialized.is_none() {
                    self.skip_outer_functions(ops);
                }
                return specialized.or(Some(Payout::Document(index)));
            }
            None => ("no document has this id", "import that table as well"),
        };
        let item = word(&format!("table_{}", bare(id)));
        let hint = format!("{hint}; the item `{item}` is used as a placeholder");
        self.marks().omitted(value, Effect::Odds, reason, hint);
        Some(Payout::Item(item))
    }

    fn tag_entry(&mut self, node: &'a Node) -> Option<Payout> {
        // Minecraft 26.3 uses `items`, where a name without `#` is a single item.
        let named = ["name", "items"].into_iter().find_map(|key| {
            let name = node.get(key)?;
            Some((name, name.text()?, key == "items" && !name.text()?.starts_with('#')))
        });
        let Some((name, id, is_item)) = named else {
            self.skip_entry(node, "an entry without the tag's name");
            return None;
        };
        let id = namespaced(id.strip_prefix('#').unwrap_or(id));
        let item = if is_item { id } else { format!("#{id}") };
        if let Some(reason) = id_error(&item) {
            self.skip_entry(node, reason);
            return None;
        }
        if is_item {
            self.marks().imported(name, format!("item {item}"));
            if let Some(expand) = node.get("expand") {
                self.marks().imported(expand, "the same for one item");
            }
            return Some(Payout::Item(item));
        }
        let hint = format!("have the game expand `{item}` to its items, or write the entries");
        let to = format!("item {item}");
        self.marks().adapted(name, to, "a loot table does not list a tag's items", hint);
        match node.get("expand").map(|expand| (expand, &expand.value)) {
            Some((expand, Value::Bool(false))) => {
                self.marks().imported(expand, "all items of the tag at once");
            }
            Some((expand, _)) => self.marks().omitted(
                expand,
                Effect::Odds,
                "each item of the tag would have this weight; here the tag has it once",
                "multiply the weight by the number of the tag's items, or write the entries",
            ),
            None => {}
        }
        Some(Payout::Item(item))
    }

    fn dynamic_entry(&mut self, node: &'a Node) -> Option<Payout> {
        let id = node.get("name").and_then(Node::text).unwrap_or("contents");
        let item = word(&format!("dynamic_{}", bare(id)));
        if let Some(name) = node.get("name") {
            let hint = format!("have the game replace `{item}` with the contents");
            let reason = "only the game knows the contents of a block or entity";
            self.marks().adapted(name, format!("item {item}"), reason, hint);
        }
        Some(Payout::Item(item))
    }
}

/// Adds the default namespace to an id that has none.
pub(super) fn namespaced(id: &str) -> String {
    if id.contains(':') { id.to_owned() } else { format!("minecraft:{id}") }
}
