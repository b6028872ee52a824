//! Finds the inputs on which each rule and eligibility mask depends, in a fragment's WebAssembly.
//!
//! A bundle does not list them, and a list would change every digest. The code is straight-line, so one pass can carry
//! each value's inputs from its loads to its store. The compiler shifts left only to place a bit in a word.

use wasmparser::{BinaryReaderError, FunctionBody, Operator, Parser, Payload};

use super::{Input, InputSet};
use crate::layout::{NOW_AT, OutShape, PLAYER_AT, SEED_AT, slot_at};
use crate::meta::FragmentMeta;

/// The inputs of one fragment's outputs.
pub(super) struct Reads {
    pub(super) rules: Vec<InputSet>,
    /// In the order of [`FragmentMeta::masks`].
    pub(super) masks: Vec<InputSet>,
}

#[derive(Clone, Copy, Default)]
struct Value {
    inputs: InputSet,
    constant: i64,
    is_context_address: bool,
}

impl Value {
    fn of(inputs: InputSet) -> Value {
        Value { inputs, ..Value::default() }
    }
}

struct Scan<'a> {
    meta: &'a FragmentMeta,
    shape: OutShape,
    reads: Reads,
}

/// Scans a module. The result ends at invalid code, which no evaluator loads.
pub(super) fn reads(wasm: &[u8], meta: &FragmentMeta) -> Reads {
    let [rules, masks] = [meta.rules.len(), meta.masks.len()].map(|n| vec![InputSet::NONE; n]);
    let mut scan = Scan { meta, shape: OutShape::of(meta), reads: Reads { rules, masks } };
    let _ = Parser::new(0).parse_all(wasm).try_for_each(|payload| match payload? {
        Payload::CodeSectionEntry(body) => scan.function(&body),
        _ => Ok(()),
    });
    scan.reads
}

impl Scan<'_> {
    fn function(&mut self, body: &FunctionBody<'_>) -> Result<(), BinaryReaderError> {
        let mut locals = vec![Value { is_context_address: true, ..Value::default() }];
        let mut stack: Vec<Value> = Vec::new();
        // The bits of the word that the next store writes, except the lowest.
        let mut bits: Vec<(usize, InputSet)> = Vec::new();
        for operator in body.get_operators_reader()? {
            let operator = operator?;
            let mut pop = || stack.pop().unwrap_or_default();
            let result = match operator {
                Operator::LocalGet { local_index } => {
                    locals.get(local_index as usize).copied().unwrap_or_default()
                }
                Operator::LocalSet { local_index } | Operator::LocalTee { local_index } => {
                    let (at, value) = (usize::from(local_index as u16), pop());
                    locals.resize(locals.len().max(at + 1), Value::default());
                    locals[at] = value;
                    if matches!(operator, Operator::LocalSet { .. }) {
                        continue;
                    }
                    value
                }
                Operator::I32Const { .. } => Value::default(),
                Operator::I64Const { value } => Value { constant: value, ..Value::default() },
                Operator::I64Load { memarg } => {
                    let input = pop().is_context_address.then(|| self.input_at(memarg.offset));
                    Value::of(input.flatten().into_iter().collect())
                }
                Operator::I64Store { memarg } => {
                    bits.push((0, pop().inputs));
                    pop();
                    for (bit, inputs) in bits.drain(..) {
                        self.store(memarg.offset as usize / 8, bit, inputs);
                    }
                    continue;
                }
                Operator::I64Shl => {
                    bits.push((pop().constant as usize % 64, pop().inputs));
                    Value::default()
                }
                Operator::Call { .. } | Operator::End => {
                    stack.clear();
                    continue;
                }
                Operator::I32Eqz
                | Operator::I64Eqz
                | Operator::I64ExtendI32U
                | Operator::I32WrapI64 => continue,
                Operator::Select => Value::of(pop().inputs | pop().inputs | pop().inputs),
                _ => Value::of(pop().inputs | pop().inputs),
            };
            stack.push(result);
        }
        Ok(())
    }

    fn input_at(&self, offset: u64) -> Option<Input> {
        let counters = slot_at(self.meta.counter_slot(0))..slot_at(self.meta.timer_slot(0));
        match u32::try_from(offset).ok()? {
            SEED_AT => Some(Input::Seed),
            NOW_AT => Some(Input::Time),
            PLAYER_AT => Some(Input::Player),
            at if at as usize >= counters.end => Some(Input::Time),
            at => Some(Input::Counter(((at as usize).checked_sub(counters.start)? / 8) as u16)),
        }
    }

    fn store(&mut self, slot: usize, bit: usize, inputs: InputSet) {
        let OutShape { words, masks, records, .. } = &self.shape;
        let target = if slot < *words {
            self.reads.rules.get_mut(slot * 64 + bit)
        } else if slot < words + masks {
            self.reads.masks.get_mut(slot - words)
        } else {
            let begun = &records[..records.partition_point(|one| one.slot as usize <= slot)];
            begun.last().and_then(|record| self.reads.rules.get_mut(usize::from(record.rule)))
        };
        if let Some(known) = target {
            *known |= inputs;
        }
    }
}
