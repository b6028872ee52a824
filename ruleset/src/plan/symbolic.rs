//! Recovers the expression of each rule and loot condition from a compiled fragment.
//!
//! Fragments are straight-line code, so one pass yields the expression of every output. Inputs are named, and
//! equal expressions share an id. Equal ids in two versions therefore mean equal behavior under equal parameters,
//! wherever a declaration has moved the slots.

pub(super) mod formula;
pub(super) mod words;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use cairn_merkle::Digest;
use wasmparser::{FunctionBody, Operator, Parser, Payload};

use super::compiled::value_slots;
use crate::contents::{Code, Contents};
use crate::ir::{On, Type};
use crate::layout::{HEADER_BYTES, NOW_AT, OutShape, PARAMS_OFFSET, PLAYER_AT, SEED_AT};
use crate::meta::FragmentMeta;
use crate::value::Value;

/// Opcodes that have a meaning here.
const SELECT: u8 = 0x1b;
const I64_OR: u8 = 0x84;
const I64_SHL: u8 = 0x86;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Id(u32);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Node {
    Const(i64),
    /// An input, or a constant that stands for a name.
    Named(String),
    /// An opcode and its operands.
    Apply(u8, [Option<Id>; 3]),
}

/// The place from which a fragment reads an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    /// A field or a counter, by its slot in the context.
    Slot(usize),
    Timer(u16),
    Param(u16),
    Now,
    Seed,
    Player,
}

impl Source {
    fn of_context(meta: &FragmentMeta, word: usize) -> Option<Source> {
        let Some(slot) = word.checked_sub(HEADER_BYTES as usize / 8) else {
            let header =
                [(NOW_AT, Source::Now), (SEED_AT, Source::Seed), (PLAYER_AT, Source::Player)];
            return header
                .into_iter()
                .find(|(at, _)| *at as usize / 8 == word)
                .map(|(_, source)| source);
        };
        Some(match slot.checked_sub(meta.timer_slot(0)) {
            Some(timer) => Source::Timer(timer.try_into().ok()?),
            None => Source::Slot(slot),
        })
    }
}

/// The expressions of two versions.
pub(super) struct Expressions<'a> {
    versions: [&'a Contents; 2],
    nodes: Vec<Node>,
    ids: BTreeMap<Node, Id>,
    /// By version and fragment. `None` for code that Cairn's compiler would not emit.
    fragments: BTreeMap<(usize, usize), Option<Outputs>>,
}

/// The expressions of one fragment.
struct Outputs {
    /// Each rule's condition, followed by the values of its outcomes.
    rules: Vec<Vec<Id>>,
    /// Each rule's values, by label.
    values: Vec<Vec<(String, Id, Type)>>,
    /// The conditions of each mask's entries.
    masks: Vec<[Id; 64]>,
    sources: BTreeMap<Id, Source>,
}

/// A rule or a loot entry's condition, by its position in a fragment.
#[derive(Clone, Copy)]
pub(super) enum Place {
    Rule(usize),
    Entry { mask: usize, entry: usize },
}

impl Place {
    /// The output bit that says whether the rule fires, or the condition holds.
    pub(super) fn bit(self, shape: &OutShape) -> usize {
        match self {
            Place::Rule(rule) => rule,
            Place::Entry { mask, entry } => 64 * shape.mask_slot(mask) + entry,
        }
    }
}

impl<'a> Expressions<'a> {
    pub(super) fn new(old: &'a Contents, new: &'a Contents) -> Expressions<'a> {
        let (ids, fragments) = (BTreeMap::new(), BTreeMap::new());
        Expressions { versions: [old, new], nodes: Vec::new(), ids, fragments }
    }

    /// Returns the expressions of a place in the old (0) or new (1) version, if they can be recovered.
    pub(super) fn of(&mut self, side: usize, fragment: usize, place: Place) -> Option<Vec<Id>> {
        if !self.fragments.contains_key(&(side, fragment)) {
            let outputs = self.outputs(side, self.versions[side].fragments.get(fragment)?);
            self.fragments.insert((side, fragment), outputs);
        }
        let outputs = self.fragments.get(&(side, fragment))?.as_ref()?;
        match place {
            Place::Rule(rule) => outputs.rules.get(rule).cloned(),
            Place::Entry { mask, entry } => Some(vec![*outputs.masks.get(mask)?.get(entry)?]),
        }
    }

    /// Returns the constants in these expressions.
    pub(super) fn constants(&self, mut pending: Vec<Id>) -> BTreeSet<i64> {
        let (mut seen, mut found) = (BTreeSet::new(), BTreeSet::new());
        while let Some(id) = pending.pop() {
            match self.node(id) {
                Node::Const(value) => drop(found.insert(*value)),
                Node::Apply(_, operands) if seen.insert(id) => {
                    pending.extend(operands.iter().flatten());
                }
                Node::Apply(..) | Node::Named(_) => {}
            }
        }
        found
    }

    /// Hashes expressions, so that they can be compared with those of any version. `known` caches each id's digest.
    pub(super) fn digest(&self, ids: &[Id], known: &mut Vec<Digest>) -> Digest {
        fn joined<'i>(ids: impl Iterator<Item = &'i Id>, known: &[Digest]) -> Vec<u8> {
            ids.flat_map(|id| known[id.0 as usize].0).collect()
        }
        // Operands have lower ids.
        for node in &self.nodes[known.len()..] {
            let bytes = match node {
                Node::Apply(opcode, operands) => {
                    [vec![0, *opcode], joined(operands.iter().flatten(), known)].concat()
                }
                leaf => format!("{leaf:?}").into_bytes(),
            };
            known.push(Digest::of(&bytes));
        }
        Digest::of(&joined(ids.iter(), known))
    }

    fn node(&self, id: Id) -> &Node {
        &self.nodes[id.0 as usize]
    }

    fn id(&mut self, node: Node) -> Id {
        *self.ids.entry(node).or_insert_with_key(|node| {
            self.nodes.push(node.clone());
            Id(self.nodes.len() as u32 - 1)
        })
    }

    fn outputs(&mut self, side: usize, code: &Code) -> Option<Outputs> {
        let (contents, meta, shape) = (self.versions[side], &code.meta, OutShape::of(&code.meta));
        let mut sources = BTreeMap::new();
        let slots = self.execute(side, code, &mut sources)?;
        let slot = |at: usize| slots.get(&at).copied();
        let words = (0..shape.words + shape.masks).map(|at| self.bits(slot(at)?));
        let mut words = words.collect::<Option<Vec<_>>>()?;
        let masks = words.split_off(shape.words);
        let conditions = words.iter().flatten().take(meta.rules.len());
        let mut rules: Vec<Vec<Id>> = conditions.map(|when| vec![*when]).collect();
        for record in &shape.records {
            let (rule, at) = (usize::from(record.rule), record.slot as usize);
            let outcome = meta.rules.get(rule)?.outcomes.get(usize::from(record.outcome))?;
            let values = rules.get_mut(rule)?;
            values.push(self.id(Node::Named(format!("{:?} {}", outcome.audience, outcome.name))));
            if let Some(loot) = &outcome.loot {
                let table = contents.tables.get(usize::from(loot.table))?.name.clone();
                // The count and the first draw number. The mask is compared by entry.
                values.extend([self.id(Node::Named(table)), slot(at + 2)?, slot(at + 4)?]);
            }
            for (index, value) in outcome.payload.iter().enumerate() {
                values.push(self.id(Node::Named(value.name.clone())));
                values.push(self.typed(slot(record.payload_slot() + index)?, value.ty, side, 0));
            }
        }
        let values = (0..meta.rules.len()).map(|rule| {
            let slots = value_slots(meta, &shape, rule).into_iter();
            slots.map(|(label, at, ty)| Some((label, slot(at)?, ty))).collect()
        });
        Some(Outputs { values: values.collect::<Option<_>>()?, rules, masks, sources })
    }

    /// Returns the expression that the code stores in each output slot, and fills in the `sources`.
    fn execute(
        &mut self,
        side: usize,
        code: &Code,
        sources: &mut BTreeMap<Id, Source>,
    ) -> Option<BTreeMap<usize, Id>> {
        let payloads = Parser::new(0).parse_all(&code.wasm).flatten();
        let bodies = payloads.filter_map(|payload| match payload {
            Payload::CodeSectionEntry(body) => Some(body),
            _ => None,
        });
        let bodies: Vec<FunctionBody<'_>> = bodies.collect();
        let [context, out, zero] =
            [Node::Named("ctx".into()), Node::Named("out".into()), Node::Const(0)]
                .map(|node| self.id(node));
        let mut slots = BTreeMap::new();
        // The entry function either does all the work, or calls each of the others once, in order.
        let mut called = 0;
        for (function, body) in bodies.iter().enumerate() {
            let (mut stack, mut locals) = (Vec::new(), BTreeMap::from([(0, context), (1, out)]));
            for operator in body.get_operators_reader().ok()?.into_iter_with_offsets() {
                let (operator, offset) = operator.ok()?;
                let opcode = *code.wasm.get(offset as usize)?;
                let mut pop = || stack.pop();
                let node = match operator {
                    Operator::End => continue,
                    Operator::Call { function_index } => {
                        called += 1;
                        let is_next = function == 0 && function_index as usize == called;
                        (is_next && slots.is_empty() && [pop()?, pop()?] == [out, context])
                            .then_some(())?;
                        continue;
                    }
                    Operator::LocalGet { local_index } => {
                        stack.push(*locals.get(&local_index)?);
                        continue;
                    }
                    Operator::LocalTee { local_index } => {
                        locals.insert(local_index, *stack.last()?);
                        continue;
                    }
                    Operator::I64Store { memarg } if memarg.offset % 8 == 0 => {
                        let value = pop()?;
                        (pop()? == out && (function > 0 || called == 0)).then_some(())?;
                        slots.insert(memarg.offset as usize / 8, value);
                        continue;
                    }
                    Operator::I64Load { memarg } if memarg.offset % 8 == 0 => {
                        let word = memarg.offset as usize / 8;
                        let (node, source) = match pop()? {
                            base if base == out => (self.node(*slots.get(&word)?).clone(), None),
                            base if base == context => (
                                self.input(side, &code.meta, word)?,
                                Source::of_context(&code.meta, word),
                            ),
                            base if base == zero => {
                                let slot = word.checked_sub(PARAMS_OFFSET as usize / 8)?;
                                (
                                    self.param(side, slot)?,
                                    Some(Source::Param(slot.try_into().ok()?)),
                                )
                            }
                            _ => return None,
                        };
                        let id = self.id(node);
                        sources.extend(source.map(|source| (id, source)));
                        stack.push(id);
                        continue;
                    }
                    Operator::I32Const { value } => Node::Const(value.into()),
                    Operator::I64Const { value } => Node::Const(value),
                    Operator::I32Eqz | Operator::I32WrapI64 | Operator::I64ExtendI32U => {
                        Node::Apply(opcode, [Some(pop()?), None, None])
                    }
                    Operator::Select => {
                        let (test, otherwise) = (pop()?, pop()?);
                        Node::Apply(SELECT, [Some(pop()?), Some(otherwise), Some(test)])
                    }
                    // The comparisons and the arithmetic of `i64`, and `i32.and` and `i32.or`.
                    _ if matches!(opcode, 0x51..=0x5a | 0x71 | 0x72 | 0x7c..=0x8a) => {
                        let right = pop()?;
                        Node::Apply(opcode, [Some(pop()?), Some(right), None])
                    }
                    _ => return None,
                };
                stack.push(self.id(node));
            }
        }
        (called + 1 == bodies.len()).then_some(slots)
    }

    /// Names a word of the context.
    fn input(&self, side: usize, meta: &FragmentMeta, word: usize) -> Option<Node> {
        let contents = self.versions[side];
        let Some(slot) = word.checked_sub(HEADER_BYTES as usize / 8) else {
            return Some(Node::Named(format!("header {word}")));
        };
        let (fields, counters) = (usize::from(meta.fields), usize::from(meta.counters));
        Some(Node::Named(match meta.on {
            On::Trigger(at) if slot < fields => {
                let field = contents.schema.triggers.get(usize::from(at))?.fields.get(slot)?;
                format!("trigger.{} {}", field.name, self.encoding(side, field.slot.ty))
            }
            _ if slot < fields + counters => {
                format!("rate({})", contents.schema.counters.get(slot.checked_sub(fields)?)?.name)
            }
            _ => format!("active({})", contents.timers.get(slot - fields - counters)?.name),
        }))
    }

    /// Names a slot of the parameter page.
    fn param(&self, side: usize, index: usize) -> Option<Node> {
        let param = self.versions[side].schema.params.get(index)?;
        Some(Node::Named(format!("param.{} {}", param.name, self.encoding(side, param.slot.ty))))
    }

    /// Describes the meaning of an input's numbers. Appending values to an enum does not change it.
    fn encoding(&self, side: usize, ty: Type) -> String {
        let Type::Enum(at) = ty else { return format!("{:?}", discriminant(&ty)) };
        let Some(own) = self.versions[side].schema.enums.get(usize::from(at)) else {
            return String::new();
        };
        let other = self.versions[1 - side].schema.enums.iter().find(|def| def.name == own.name);
        match other.is_some_and(|other| same_prefix(&own.values, &other.values, String::as_str)) {
            true => own.name.clone(),
            false => own.values.join(","),
        }
    }

    /// Replaces the constants that an enum or symbol value chooses from by their names.
    fn typed(&mut self, id: Id, ty: Type, side: usize, depth: usize) -> Id {
        /// Deeper than any expression of the language.
        const DEPTH_MAX: usize = 1_024;
        if !matches!(ty, Type::Enum(_) | Type::Symbol) {
            return id;
        }
        let node = match *self.node(id) {
            Node::Const(raw) => {
                Node::Named(Value::from_raw(ty, raw, self.versions[side]).to_string())
            }
            Node::Apply(..) if depth == DEPTH_MAX => Node::Named(format!("unknown {side}")),
            Node::Apply(SELECT, [Some(then), Some(otherwise), test]) => {
                let arms = [then, otherwise].map(|arm| self.typed(arm, ty, side, depth + 1));
                Node::Apply(SELECT, [Some(arms[0]), Some(arms[1]), test])
            }
            _ => return id,
        };
        self.id(node)
    }

    /// Splits a word into the expressions of its bits. No other code uses `i64.or` or `i64.shl`.
    fn bits(&mut self, word: Id) -> Option<[Id; 64]> {
        let [no, yes] = [0, 1].map(|bit| self.id(Node::Const(bit)));
        let (mut bits, mut pending) = ([no; 64], vec![word]);
        let mut set = |at: i64, bit: Id| {
            let known = bits.get_mut(usize::try_from(at).ok()?)?;
            (std::mem::replace(known, bit) == no).then_some(())
        };
        // Each bit is set at most once, which also bounds the loop.
        for _ in 0..=2 * 64 {
            let Some(id) = pending.pop() else { break };
            match *self.node(id) {
                Node::Apply(I64_OR, [Some(left), Some(right), _]) => pending.extend([left, right]),
                Node::Apply(I64_SHL, [Some(bit), Some(at), _]) => match self.node(at) {
                    Node::Const(at) => set(*at, bit)?,
                    _ => return None,
                },
                Node::Const(mask) => {
                    (0..64).filter(|at| mask >> at & 1 == 1).try_for_each(|at| set(at, yes))?;
                }
                _ => set(0, id)?,
            }
        }
        pending.is_empty().then_some(bits)
    }
}

fn same_prefix<'a, T>(old: &'a [T], new: &'a [T], name: impl Fn(&'a T) -> &'a str) -> bool {
    old.iter().zip(new).all(|(a, b)| name(a) == name(b))
}

/// Whether two fragments have the same bytes, and their indexes name the same items. It is a quick sufficient
/// test for equal expressions.
pub(super) fn is_identical(
    (old, prev): (&Contents, &Code),
    (new, curr): (&Contents, &Code),
) -> bool {
    let (a, b, meta) = (&old.schema, &new.schema, &prev.meta);
    let params = usize::from(meta.params).min(a.params.len());
    let has_same_entries = |at: &u16| {
        let both = old.tables.get(usize::from(*at)).zip(new.tables.get(usize::from(*at)));
        both.is_some_and(|(a, b)| same_prefix(&a.entries, &b.entries, |entry| &entry.name))
    };
    let mut enums = a.enums.iter().zip(&b.enums);
    prev.digest == curr.digest
        && same_prefix(&a.params[..params], &b.params, |param| &param.name)
        && same_prefix(&a.symbols, &b.symbols, String::as_str)
        && enums.all(|(a, b)| a.name == b.name && same_prefix(&a.values, &b.values, String::as_str))
        && same_prefix(&a.counters, &b.counters, |def| &def.name)
        && same_prefix(&old.timers, &new.timers, |timer| &timer.name)
        && same_prefix(&old.tables, &new.tables, |table| &table.name)
        && meta.masks.iter().all(has_same_entries)
        && old.on_name(meta.on) == new.on_name(meta.on)
        && match meta.on {
            On::Timer(_) => true,
            On::Trigger(at) => {
                let both = a.triggers.get(usize::from(at)).zip(b.triggers.get(usize::from(at)));
                both.is_some_and(|(a, b)| same_prefix(&a.fields, &b.fields, |field| &field.name))
            }
        }
}
