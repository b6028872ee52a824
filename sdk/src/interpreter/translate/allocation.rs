//! Register allocation: each value of a function holds a register until its last read.

use super::{Function, Id, Step};
use crate::interpreter::op::{Op, Opcode, Register};

/// The registers for a function's arguments and result.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Frame {
    /// Register of the first parameter; the others follow.
    pub(super) first: usize,
    pub(super) result: usize,
}

/// Per step, whether it must run; per value, the last step that reads it.
fn liveness(function: &Function) -> (Vec<bool>, Vec<Option<usize>>) {
    let mut needed = vec![true; function.steps.len()];
    let mut last_use = vec![None; function.values as usize];
    for (at, step) in function.steps.iter().enumerate().rev() {
        if let Step::Plain { opcode, to: Some(to), .. } = step
            && !opcode.has_effect()
            && last_use.get(*to as usize) == Some(&None)
        {
            if let Some(slot) = needed.get_mut(at) {
                *slot = false;
            }
            continue;
        }
        for id in step.uses().into_iter().flatten() {
            let Id::Value(number) = id else { continue };
            if let Some(slot) = last_use.get_mut(number as usize) {
                slot.get_or_insert(at);
            }
        }
    }
    (needed, last_use)
}

/// Registers for one function's values.
pub(super) struct Allocation<'a> {
    pub(super) frames: &'a [Frame],
    pub(super) starts: &'a [u32],
    pub(super) ops: &'a mut Vec<Op>,
}

impl Allocation<'_> {
    /// Appends the function's operations, and returns the first free register.
    pub(super) fn run(self, function: &Function, index: usize, first_free: usize) -> usize {
        let (needed, last_use) = liveness(function);
        let params = function.signature.params.len();
        let frame = |function: usize| self.frames.get(function).copied().unwrap_or_default();
        let own = frame(index);
        let mut registers = vec![0usize; function.values as usize];
        for (param, register) in registers.iter_mut().take(params).enumerate() {
            *register = own.first + param;
        }
        let mut free: Vec<usize> = Vec::new();
        let mut next = first_free;
        for (at, step) in function.steps.iter().enumerate() {
            if needed.get(at) != Some(&true) {
                continue;
            }
            let uses = step.uses();
            let read = uses.map(|id| match id {
                Some(Id::Value(number)) => registers.get(number as usize).copied().unwrap_or(0),
                Some(Id::Constant(constant)) => constant as usize,
                None => 0,
            });
            // Operands are read first, so the result may reuse the register of an operand that dies here.
            for (position, id) in uses.iter().enumerate() {
                let Some(Id::Value(number)) = id else { continue };
                let is_repeat = uses.iter().take(position).any(|earlier| earlier == id);
                let is_last_use = last_use.get(*number as usize) == Some(&Some(at));
                if is_last_use && !is_repeat && *number as usize >= params {
                    free.extend(registers.get(*number as usize));
                }
            }
            let mut take = |number: u32| {
                let register = free.pop().unwrap_or_else(|| {
                    next += 1;
                    next - 1
                });
                if let Some(slot) = registers.get_mut(number as usize) {
                    *slot = register;
                }
                if last_use.get(number as usize) == Some(&None) {
                    free.push(register);
                }
                register
            };
            let (opcode, to, [a, b, c]) = match step {
                Step::Plain { opcode, to, .. } => (*opcode, to.map_or(0, take), read),
                Step::Argument { function, index, .. } => {
                    (Opcode::Copy, frame(*function as usize).first + *index as usize, read)
                }
                Step::Call { function } => {
                    let start = self.starts.get(*function as usize).copied().unwrap_or(0) as usize;
                    (Opcode::Call, 0, [start & 0xFFFF, start >> 16, 0])
                }
                Step::Returned { function, to } => {
                    (Opcode::Copy, take(*to), [frame(*function as usize).result, 0, 0])
                }
                Step::Result { .. } => (Opcode::Copy, own.result, read),
            };
            // The caller rejects a module whose indices exceed the register file.
            let [to, a, b, c] = [to, a, b, c].map(|register| register as Register);
            self.ops.push(Op { opcode, to, a, b, c });
        }
        next
    }
}
