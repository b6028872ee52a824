//! A test oracle that computes a document's odds directly from its JSON, by enumerating every draw of every
//! roll, for comparison with the imported rules.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::context::{self, ContextView};
use crate::interp;
use crate::ir::{Expr, FragmentDef, Loot, On, Program};
use crate::meta::FragmentMeta;
use crate::sim::{Plan, odds};

/// The values of game predicates. A missing predicate is false.
pub(super) type World<'w> = &'w BTreeMap<String, bool>;

/// The mean count of one item per table roll, and the probability of getting none.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Yield {
    pub(super) mean: f64,
    pub(super) none: f64,
}

pub(super) type Yields = BTreeMap<String, Yield>;

const NO_DROP: Yield = Yield { mean: 0.0, none: 1.0 };

/// Adds the independent yields `b` to `a`.
fn combine(a: &mut Yields, b: &Yields) {
    for (item, stats) in b {
        let sum = a.entry(item.clone()).or_insert(NO_DROP);
        *sum = Yield { mean: sum.mean + stats.mean, none: sum.none * stats.none };
    }
}

/// Mixes exclusive cases by their probabilities. The remaining probability drops nothing.
fn one_of(cases: &[(f64, Yields)]) -> Yields {
    let mut all = Yields::new();
    for (_, yields) in cases {
        for item in yields.keys() {
            all.entry(item.clone()).or_insert(Yield { mean: 0.0, none: 1.0 });
        }
    }
    for (item, stats) in &mut all {
        let at = |yields: &Yields| yields.get(item).copied().unwrap_or(NO_DROP);
        stats.mean = cases.iter().map(|(chance, yields)| chance * at(yields).mean).sum();
        stats.none = 1.0 - cases.iter().map(|(p, yields)| p * (1.0 - at(yields).none)).sum::<f64>();
    }
    all
}

/// The reference model, which evaluates Minecraft JSON.
pub(super) struct Document<'d> {
    pub(super) tables: &'d BTreeMap<String, Value>,
    pub(super) world: World<'d>,
    /// The looting enchantment level.
    pub(super) looting: f64,
}

fn bare(value: &Value) -> &str {
    let text = value.as_str().unwrap_or("");
    text.strip_prefix("minecraft:").unwrap_or(text)
}

fn list<'v>(value: &'v Value, key: &str) -> &'v [Value] {
    value[key].as_array().map_or(&[], Vec::as_slice)
}

/// Returns the values of a number provider with their probabilities.
fn numbers(value: &Value) -> Vec<(i64, f64)> {
    let round = |value: &Value| (value.as_f64().unwrap() + 0.5).floor() as i64;
    if value.is_number() {
        return vec![(round(value), 1.0)];
    }
    if let (Some(tries), Some(chance)) = (value["n"].as_i64(), value["p"].as_f64()) {
        let mut all = vec![(0, 1.0)];
        for _ in 0..tries {
            let mut next: BTreeMap<i64, f64> = BTreeMap::new();
            for (count, p) in all {
                *next.entry(count).or_default() += p * (1.0 - chance);
                *next.entry(count + 1).or_default() += p * chance;
            }
            all = next.into_iter().collect();
        }
        return all;
    }
    let (low, high) = (round(&value["min"]), round(&value["max"]));
    let high = high.max(low);
    (low..=high).map(|n| (n, 1.0 / (high - low + 1) as f64)).collect()
}

/// The result of each random condition, keyed by its address.
type Draws = BTreeMap<*const Value, bool>;

impl Document<'_> {
    pub(super) fn table(&self, id: &str) -> Yields {
        let mut all = Yields::new();
        for pool in list(&self.tables[id], "pools") {
            combine(&mut all, &self.pool(pool));
        }
        all
    }

    fn pool(&self, pool: &Value) -> Yields {
        let roll = self.roll(pool);
        let mut cases = Vec::new();
        for (rolls, chance) in numbers(&pool["rolls"]) {
            let mut yields = Yields::new();
            for _ in 0..rolls {
                combine(&mut yields, &roll);
            }
            cases.push((chance, yields));
        }
        let rolled = one_of(&cases);
        let mut cases = Vec::new();
        self.each_draw(list(pool, "conditions"), &mut |chance, draws| {
            if list(pool, "conditions").iter().all(|cond| self.holds(cond, draws)) {
                cases.push((chance, rolled.clone()));
            }
        });
        one_of(&cases)
    }

    fn roll(&self, pool: &Value) -> Yields {
        let mut cases = Vec::new();
        self.each_draw(list(pool, "entries"), &mut |chance, draws| {
            let mut eligible = Vec::new();
            for entry in list(pool, "entries") {
                self.expand(entry, draws, &mut eligible);
            }
            let weight = |entry: &Value| entry["weight"].as_f64().unwrap_or(1.0);
            let sum: f64 = eligible.iter().map(|entry| weight(entry)).sum();
            for entry in eligible.into_iter().filter(|entry| weight(entry) > 0.0) {
                cases.push((chance * weight(entry) / sum, self.entry_yields(entry)));
            }
        });
        one_of(&cases)
    }

    fn expand<'v>(&self, entry: &'v Value, draws: &Draws, eligible: &mut Vec<&'v Value>) -> bool {
        if !list(entry, "conditions").iter().all(|cond| self.holds(cond, draws)) {
            return false;
        }
        match bare(&entry["type"]) {
            "group" => {
                for child in list(entry, "children") {
                    self.expand(child, draws, eligible);
                }
                true
            }
            "alternatives" => {
                list(entry, "children").iter().any(|child| self.expand(child, draws, eligible))
            }
            "sequence" => {
                list(entry, "children").iter().all(|child| self.expand(child, draws, eligible))
            }
            _ => {
                eligible.push(entry);
                true
            }
        }
    }

    fn entry_yields(&self, entry: &Value) -> Yields {
        let name = entry.get("name").or(entry.get("value")).map_or("", bare);
        match bare(&entry["type"]) {
            "loot_table" => self.table(name),
            "item" => {
                let mut counts = vec![(1, 1.0)];
                for function in list(entry, "functions") {
                    if bare(&function["function"]) == "set_count" {
                        counts = numbers(&function["count"]);
                    }
                }
                let some = |n: i64| if n > 0 { n as f64 } else { 0.0 };
                let mean = counts.iter().map(|(n, p)| p * some(*n)).sum();
                let none = counts.iter().filter(|(n, _)| *n <= 0).map(|(_, p)| p).sum();
                Yields::from([(name.to_owned(), Yield { mean, none })])
            }
            _ => Yields::new(),
        }
    }

    /// Visits every combination of results of the random conditions in `values`, with its probability.
    fn each_draw(&self, values: &[Value], visit: &mut dyn FnMut(f64, &Draws)) {
        fn find<'v>(value: &'v Value, found: &mut Vec<&'v Value>) {
            if bare(&value["condition"]).starts_with("random_chance") {
                found.push(value);
            }
            for key in ["conditions", "children", "terms"] {
                list(value, key).iter().for_each(|inner| find(inner, found));
            }
            if let Some(term) = value.get("term") {
                find(term, found);
            }
        }
        let mut found = Vec::new();
        values.iter().for_each(|value| find(value, &mut found));
        for bits in 0..1_usize << found.len() {
            let mut chance = 1.0;
            let mut draws = Draws::new();
            for (at, condition) in found.iter().enumerate() {
                let yes = bits >> at & 1 == 1;
                let level = condition["looting_multiplier"].as_f64().unwrap_or(0.0) * self.looting;
                let p = (condition["chance"].as_f64().unwrap() + level).clamp(0.0, 1.0);
                chance *= if yes { p } else { 1.0 - p };
                draws.insert(std::ptr::from_ref(*condition), yes);
            }
            visit(chance, &draws);
        }
    }

    fn holds(&self, cond: &Value, draws: &Draws) -> bool {
        match bare(&cond["condition"]) {
            "inverted" => !self.holds(&cond["term"], draws),
            "all_of" => list(cond, "terms").iter().all(|term| self.holds(term, draws)),
            "any_of" => list(cond, "terms").iter().any(|term| self.holds(term, draws)),
            name if name.starts_with("random_chance") => draws[&std::ptr::from_ref(cond)],
            name => self.world.get(name).copied().unwrap_or(false),
        }
    }
}

/// Returns the yields of the imported rules for one trigger.
pub(super) fn by_trigger(
    program: &Program,
    trigger: &str,
    world: World<'_>,
    looting: i64,
) -> Yields {
    let mut all = Yields::new();
    let Some(index) = program.triggers.iter().position(|def| def.name == trigger) else {
        return all;
    };
    let fields = fields(program, index, world, looting);
    for fragment in program.fragments.iter().filter(|def| def.on == On::Trigger(index as u16)) {
        let evaluator = Evaluator::new(program, fragment, index, &fields);
        for rule in &fragment.rules {
            let fires = evaluator.chance(&rule.when);
            for outcome in &rule.outcomes {
                let loot = outcome.loot.as_ref().unwrap();
                assert_eq!(evaluator.value(&loot.count), 1);
                combine(&mut all, &one_of(&[(fires, evaluator.yields(loot.table))]));
            }
        }
    }
    all.remove("nothing");
    all
}

/// Returns the yields of one direct roll of the imported table `id`, in a trigger's context.
pub(super) fn by_table_id(
    program: &Program,
    id: &str,
    trigger: &str,
    world: World<'_>,
    looting: i64,
) -> Yields {
    let Some(table) = program.tables.iter().position(|def| def.id.as_deref() == Some(id)) else {
        return Yields::new();
    };
    let trigger = program.triggers.iter().position(|def| def.name == trigger).unwrap();
    let fields = fields(program, trigger, world, looting);
    let on = On::Trigger(trigger as u16);
    let fragment = program.fragments.iter().find(|def| def.on == on).unwrap();
    let mut all = Evaluator::new(program, fragment, trigger, &fields).yields(table as u16);
    all.remove("nothing");
    all
}

/// Returns the value of each field of a trigger.
fn fields(program: &Program, trigger: usize, world: World<'_>, looting: i64) -> Vec<i64> {
    let fields = program.triggers[trigger].fields.iter();
    let values = fields.map(|field| match field.name.as_str() {
        "looting" => looting,
        name => i64::from(world.get(name).copied().unwrap_or(false)),
    });
    values.collect()
}

fn strip_namespace(item: &str) -> &str {
    item.strip_prefix("minecraft:").unwrap_or(item)
}

struct Evaluator<'p> {
    program: &'p Program,
    meta: FragmentMeta,
    context: Vec<u8>,
    masks: Vec<u64>,
}

impl<'p> Evaluator<'p> {
    fn new(
        program: &'p Program,
        fragment: &FragmentDef,
        trigger: usize,
        fields: &[i64],
    ) -> Evaluator<'p> {
        let mut context = Vec::new();
        context::write(&mut context, trigger as u32, 0, 0, 0, fields);
        let meta = FragmentMeta::of(program, fragment);
        let mut evaluator =
            Evaluator { program, meta, context, masks: vec![u64::MAX; program.tables.len()] };
        for mask in &fragment.masks {
            let bits = mask.entries.iter().enumerate();
            let bits =
                bits.fold(0, |bits, (at, entry)| bits | (evaluator.value(entry) as u64) << at);
            evaluator.masks[usize::from(mask.table)] = bits;
        }
        evaluator
    }

    fn value(&self, expr: &Expr) -> i64 {
        let view = ContextView::new(&self.context, self.meta.slots()).unwrap();
        interp::value(expr, &self.meta, &view, &[]).unwrap()
    }

    /// Returns the probability that an expression is true.
    fn chance(&self, expr: &Expr) -> f64 {
        let mut draws = Vec::new();
        chances(expr, &mut draws);
        let mut sum = 0.0;
        for bits in 0..1_usize << draws.len() {
            let mut p = 1.0;
            for (at, (_, chance)) in draws.iter().enumerate() {
                let one = self.value(chance) as f64 / 1e6;
                p *= if bits >> at & 1 == 1 { one } else { 1.0 - one };
            }
            let fixed = with_fixed_draws(expr, &|draw| {
                let at = draws.iter().position(|(of, _)| *of == draw).unwrap();
                bits >> at & 1 == 1
            });
            sum += p * self.value(&fixed) as f64;
        }
        sum
    }

    /// Returns the yields of one roll of a table. The means are those that `sim` reports as declared.
    fn yields(&self, table: u16) -> Yields {
        let plan = Plan {
            table,
            hash: 0,
            runs: 1,
            rolls_per_player: 1,
            seed: 0,
            masks: self.masks.clone(),
        };
        let tables = self.program.tables.as_slice();
        let rows = plan.rows(tables).unwrap();
        let declared = odds::declared(tables, &plan, &rows).unwrap().unwrap();
        let mut all = Yields::new();
        for ((of, entry), declared) in rows.iter().zip(declared) {
            let entry = &self.program.tables[usize::from(*of)].entries[usize::from(*entry)];
            let Loot::Item(item) = &entry.loot else { continue };
            let item = strip_namespace(item).to_owned();
            all.entry(item).or_insert(Yield { mean: 0.0, none: 1.0 }).mean += declared.items;
        }
        for (item, stats) in &mut all {
            stats.none = self.zero_chance(table, 1, item);
        }
        all
    }

    /// The chance that a request gives none of an item.
    fn zero_chance(&self, table: u16, rolls: u32, item: &str) -> f64 {
        let def = &self.program.tables[usize::from(table)];
        let eligible = |at: &usize| self.masks[usize::from(table)] >> at & 1 == 1;
        let entry = |at: usize| -> f64 {
            let entry = &def.entries[at];
            match &entry.loot {
                Loot::Item(name) => f64::from(u8::from(strip_namespace(name) != item)),
                Loot::Table(inner) => {
                    let (min, max) = entry.count;
                    let each = 1.0 / f64::from(max - min + 1);
                    (min..=max).map(|rolls| each * self.zero_chance(*inner, rolls, item)).sum()
                }
            }
        };
        let indices = || (0..def.entries.len()).filter(eligible);
        let guaranteed: f64 =
            indices().filter(|at| def.entries[*at].guaranteed).map(entry).product();
        let weight = |at: &usize| f64::from(def.entries[*at].weight);
        let sum: f64 = indices().map(|at| weight(&at)).sum();
        if sum == 0.0 {
            return guaranteed;
        }
        let draw: f64 = indices().map(|at| weight(&at) / sum * entry(at)).sum();
        let (min, max) = def.rolls;
        let each = 1.0 / f64::from(max - min + 1);
        let roll: f64 = (min..=max).map(|n| each * draw.powi(n as i32)).sum();
        guaranteed * roll.powi(rolls as i32)
    }
}

fn chances<'e>(expr: &'e Expr, found: &mut Vec<(u32, &'e Expr)>) {
    match expr {
        Expr::Chance { p, draw, .. } => found.push((*draw, p)),
        Expr::Not(inner) => chances(inner, found),
        Expr::Binary(_, a, b) => {
            chances(a, found);
            chances(b, found);
        }
        _ => {}
    }
}

fn with_fixed_draws(expr: &Expr, result_of: &impl Fn(u32) -> bool) -> Expr {
    match expr {
        Expr::Chance { draw, .. } => Expr::Const(result_of(*draw).into()),
        Expr::Not(inner) => Expr::Not(Box::new(with_fixed_draws(inner, result_of))),
        Expr::Binary(op, a, b) => Expr::Binary(
            *op,
            Box::new(with_fixed_draws(a, result_of)),
            Box::new(with_fixed_draws(b, result_of)),
        ),
        other => other.clone(),
    }
}

/// Describes the first difference beyond floating-point tolerance, if any.
pub(super) fn first_difference(actual: &Yields, expected: &Yields) -> Option<String> {
    let names = actual.keys().chain(expected.keys());
    names.into_iter().find_map(|item| {
        let (a, b) = (actual.get(item).unwrap_or(&NO_DROP), expected.get(item).unwrap_or(&NO_DROP));
        let far = |a: f64, b: f64| (a - b).abs() > 1e-9 * (1.0 + a.abs());
        (far(a.mean, b.mean) || far(a.none, b.none))
            .then(|| format!("{item}: {a:?} instead of {b:?}"))
    })
}

/// Returns the mean count of each item in one roll of a table.
pub(super) fn mean_counts(program: &Program, table: u16) -> BTreeMap<String, f64> {
    let masks = vec![u64::MAX; program.tables.len()];
    let plan = Plan { table, hash: 0, runs: 1, rolls_per_player: 1, seed: 0, masks };
    let tables = program.tables.as_slice();
    let rows = plan.rows(tables).unwrap();
    let declared = odds::declared(tables, &plan, &rows).unwrap().unwrap();
    let mut all = BTreeMap::new();
    for ((of, entry), declared) in rows.iter().zip(declared) {
        if let Loot::Item(item) =
            &program.tables[usize::from(*of)].entries[usize::from(*entry)].loot
        {
            *all.entry(item.clone()).or_default() += declared.items;
        }
    }
    all
}
