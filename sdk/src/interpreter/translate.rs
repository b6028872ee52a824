//! Translates a validated module to compact code, once per fragment.
//!
//! The whitelist allows only straight-line code, so one pass over the stack machine names every
//! value: local reads and writes, `i32` widening and constants cost nothing at run time. A second,
//! backward pass over each function removes dead values, and a third allocates registers, reusing
//! each after its last read. Calls only go forward, so no function is active twice: each has its
//! own registers, and a call copies the arguments and jumps.
//!
//! Linear in the module's size, except for the ordered map of constants.

mod allocation;

use std::collections::BTreeMap;

use cairn_bundle::layout::{CTX_OFFSET, MEMORY_BYTES, OUT_OFFSET};
use cairn_bundle::whitelist::{self, WhitelistError};
use wasmparser::{BinaryReaderError, FunctionBody, Operator, Parser, Payload, ValType};

use super::op::{Op, Opcode, REGISTERS};
use allocation::{Allocation, Frame};

/// Maximum number of operations that cost less than entering the sandbox. A three-clause rule has four, and
/// takes 20 ns against 25 ns as machine code (`cargo xtask bench rivals decide`).
const SHORT_OPS_MAX: usize = 5;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TranslateError {
    /// The module violates the whitelist.
    #[error(transparent)]
    Refused(#[from] WhitelistError),
    /// More values are live than there are registers. Compiler output stays far below this limit.
    #[error("the module needs {actual} registers, limit {REGISTERS}")]
    Registers { actual: usize },
    /// A validated module has an unbalanced stack: a bug in the whitelist or in the translator.
    #[error("function {function} of a validated module cannot be translated")]
    Inconsistent { function: u32 },
}

impl From<BinaryReaderError> for TranslateError {
    fn from(error: BinaryReaderError) -> TranslateError {
        let reason = error.message().to_owned();
        TranslateError::Refused(WhitelistError::Invalid { offset: error.offset() as usize, reason })
    }
}

/// A fragment as compact code.
#[derive(Debug)]
pub(crate) struct Module {
    pub(super) ops: Box<[Op]>,
    /// Index of the first operation of `eval`.
    pub(super) entry: u32,
    /// The values of the first registers, which are never written.
    pub(super) constants: Box<[u64]>,
    /// Maximum call depth.
    pub(super) depth: usize,
}

impl Module {
    /// Whether interpreting is cheaper than entering the sandbox; see [`SHORT_OPS_MAX`].
    pub(crate) fn is_short(&self) -> bool {
        self.ops.len() <= SHORT_OPS_MAX
    }
}

/// An operand during translation: an index into the constant pool, or a value number in the function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Id {
    Constant(u32),
    Value(u32),
}

/// An operation before register allocation.
#[derive(Clone, Copy, Debug)]
enum Step {
    Plain {
        opcode: Opcode,
        to: Option<u32>,
        uses: [Option<Id>; 3],
    },
    /// Argument number `index` of a function about to be called.
    Argument {
        function: u32,
        index: u32,
        from: Id,
    },
    Call {
        function: u32,
    },
    /// Receives a callee's result.
    Returned {
        function: u32,
        to: u32,
    },
    /// The result of the function itself.
    Result {
        from: Id,
    },
}

impl Step {
    fn uses(&self) -> [Option<Id>; 3] {
        match self {
            Step::Plain { uses, .. } => *uses,
            Step::Argument { from, .. } | Step::Result { from } => [Some(*from), None, None],
            Step::Call { .. } | Step::Returned { .. } => [None; 3],
        }
    }
}

#[derive(Clone, Debug, Default)]
struct Signature {
    /// Per parameter, whether it is an `i32`.
    params: Vec<bool>,
    result: Option<bool>,
}

#[derive(Default)]
struct Function {
    signature: Signature,
    steps: Vec<Step>,
    /// Number of values. Parameters are numbered first.
    values: u32,
}

#[derive(Default)]
struct Translator {
    types: Vec<Signature>,
    type_of: Vec<u32>,
    eval: u32,
    /// Index of each constant in `pool`.
    constants: BTreeMap<u64, u32>,
    pool: Vec<u64>,
    reachable: Vec<bool>,
    functions: Vec<Option<Function>>,
}

/// Validates a module against the whitelist and translates it.
pub(crate) fn translate(wasm: &[u8]) -> Result<Module, TranslateError> {
    whitelist::examine(wasm)?;
    let mut translator = Translator::default();
    for payload in Parser::new(0).parse_all(wasm) {
        match payload? {
            Payload::TypeSection(section) => {
                for ty in section.into_iter_err_on_gc_types() {
                    let ty = ty?;
                    let narrow = |ty: &ValType| *ty == ValType::I32;
                    let params = ty.params().iter().map(narrow).collect();
                    let result = ty.results().first().map(narrow);
                    translator.types.push(Signature { params, result });
                }
            }
            Payload::FunctionSection(section) => {
                for ty in section {
                    translator.type_of.push(ty?);
                }
                translator.reachable = vec![false; translator.type_of.len()];
            }
            Payload::ExportSection(section) => {
                for export in section {
                    let export = export?;
                    if export.name == "eval" {
                        translator.eval = export.index;
                        translator.mark_reachable(export.index);
                    }
                }
            }
            Payload::CodeSectionEntry(body) => {
                let function = translator.functions.len() as u32;
                // Calls only go forward, so all callers have already been translated.
                let reached = translator.reachable.get(function as usize) == Some(&true);
                let code = if reached { Some(translator.function(function, &body)?) } else { None };
                translator.functions.push(code);
            }
            _ => {}
        }
    }
    translator.assemble()
}

impl Translator {
    fn mark_reachable(&mut self, function: u32) {
        if let Some(reachable) = self.reachable.get_mut(function as usize) {
            *reachable = true;
        }
    }

    fn signature(&self, function: u32) -> Option<&Signature> {
        let ty = self.type_of.get(function as usize)?;
        self.types.get(*ty as usize)
    }

    fn constant(&mut self, value: u64) -> Id {
        let next = self.pool.len() as u32;
        let index = *self.constants.entry(value).or_insert(next);
        if index == next {
            self.pool.push(value);
        }
        Id::Constant(index)
    }

    fn function(
        &mut self,
        index: u32,
        body: &FunctionBody<'_>,
    ) -> Result<Function, TranslateError> {
        let inconsistent = TranslateError::Inconsistent { function: index };
        let signature = self.signature(index).cloned().ok_or(inconsistent.clone())?;
        let (zero, one) = (self.constant(0), self.constant(1));
        let mut coder = Coder::new(signature, one);
        if index == self.eval {
            // Only the host calls `eval`, and always with these arguments, so they are constants.
            coder.locals = [CTX_OFFSET, OUT_OFFSET].map(|at| self.constant(at.into())).to_vec();
        }
        for group in body.get_locals_reader()? {
            let (count, _) = group?;
            coder.locals.extend((0..count).map(|_| zero));
        }
        for operator in body.get_operators_reader()? {
            self.step(&mut coder, &operator?).ok_or(inconsistent.clone())?;
        }
        Ok(coder.function)
    }

    /// Translates one instruction; `None` on stack underflow.
    fn step(&mut self, coder: &mut Coder, operator: &Operator<'_>) -> Option<()> {
        use Operator as O;
        let opcode = match operator {
            O::LocalGet { local_index } => {
                let value = *coder.locals.get(*local_index as usize)?;
                coder.stack.push(value);
                return Some(());
            }
            O::LocalSet { local_index } => {
                let value = coder.stack.pop()?;
                *coder.locals.get_mut(*local_index as usize)? = value;
                return Some(());
            }
            O::LocalTee { local_index } => {
                let value = *coder.stack.last()?;
                *coder.locals.get_mut(*local_index as usize)? = value;
                return Some(());
            }
            O::I32Const { value } => {
                let constant = self.constant(u64::from(*value as u32));
                coder.stack.push(constant);
                return Some(());
            }
            O::I64Const { value } => {
                let constant = self.constant(*value as u64);
                coder.stack.push(constant);
                return Some(());
            }
            O::I64ExtendI32U => return Some(()),
            O::I32WrapI64 => {
                let value = coder.stack.pop()?;
                if let Some(narrow) = self.fold_wrap(coder, value) {
                    coder.stack.push(narrow);
                } else {
                    coder.push(Opcode::Wrap, [Some(value), None, None]);
                }
                return Some(());
            }
            O::I64Load { memarg } => {
                let base = coder.stack.pop()?;
                match self.static_address(base, memarg.offset) {
                    Some(address) => coder.push(Opcode::Peek, [Some(address), None, None]),
                    None => {
                        let offset = self.constant(memarg.offset);
                        coder.push(Opcode::Load, [Some(base), Some(offset), None]);
                    }
                }
                return Some(());
            }
            O::I64Store { memarg } => {
                let offset = self.constant(memarg.offset);
                let (value, base) = (coder.stack.pop()?, coder.stack.pop()?);
                let uses = [Some(base), Some(offset), Some(value)];
                coder.function.steps.push(Step::Plain { opcode: Opcode::Store, to: None, uses });
                coder.after_write = coder.function.steps.len();
                return Some(());
            }
            O::Select => {
                let (test, otherwise) = (coder.stack.pop()?, coder.stack.pop()?);
                let then = coder.stack.pop()?;
                coder.push(Opcode::Select, [Some(test), Some(then), Some(otherwise)]);
                return Some(());
            }
            O::I32Eqz | O::I64Eqz => {
                let value = coder.stack.pop()?;
                coder.push(Opcode::Eqz, [Some(value), None, None]);
                return Some(());
            }
            O::Call { function_index } => return self.call(coder, *function_index),
            O::End => return coder.end(),
            O::I64Add => Opcode::Add,
            O::I64Sub => Opcode::Sub,
            O::I64Mul => Opcode::Mul,
            O::I64DivS => Opcode::Div,
            O::I64RemS => Opcode::Rem,
            O::I32And | O::I64And => Opcode::And,
            O::I32Or | O::I64Or => Opcode::Or,
            O::I32Xor | O::I64Xor => Opcode::Xor,
            O::I64Shl => Opcode::Shl,
            O::I64ShrU => Opcode::ShrU,
            O::I64Eq => Opcode::Eq,
            O::I64Ne => Opcode::Ne,
            O::I64LtS => Opcode::LtS,
            O::I64LtU => Opcode::LtU,
            O::I64LeS => Opcode::LeS,
            O::I64GtS => Opcode::GtS,
            O::I64GeS => Opcode::GeS,
            // The whitelist allows nothing else.
            _ => return None,
        };
        let (b, a) = (coder.stack.pop()?, coder.stack.pop()?);
        coder.binary(opcode, a, b);
        Some(())
    }

    /// Folds the address of an eight-byte access, if it is constant and in bounds.
    fn static_address(&mut self, base: Id, offset: u64) -> Option<Id> {
        let Id::Constant(at) = base else { return None };
        let address = self.pool.get(at as usize)?.checked_add(offset)?;
        let fits = address.checked_add(8)? <= MEMORY_BYTES.into();
        fits.then(|| self.constant(address))
    }

    /// Folds `i32.wrap_i64` if the value is constant or already fits in 32 bits.
    fn fold_wrap(&mut self, coder: &Coder, value: Id) -> Option<Id> {
        match value {
            Id::Value(number) => coder.narrow.get(number as usize)?.then_some(value),
            Id::Constant(at) => {
                let narrow = self.pool.get(at as usize)? & u64::from(u32::MAX);
                Some(self.constant(narrow))
            }
        }
    }

    fn call(&mut self, coder: &mut Coder, function: u32) -> Option<()> {
        self.mark_reachable(function);
        let signature = self.signature(function)?.clone();
        let first = coder.stack.len().checked_sub(signature.params.len())?;
        for (from, index) in coder.stack.drain(first..).zip(0u32..) {
            coder.function.steps.push(Step::Argument { function, index, from });
        }
        coder.function.steps.push(Step::Call { function });
        coder.after_write = coder.function.steps.len();
        if let Some(narrow) = signature.result {
            let to = coder.value(narrow);
            coder.function.steps.push(Step::Returned { function, to });
            coder.stack.push(Id::Value(to));
        }
        Some(())
    }

    /// Allocates registers and concatenates the functions.
    fn assemble(self) -> Result<Module, TranslateError> {
        // Parameters and results first: callers need to know them.
        let mut next = self.pool.len();
        let mut frames = Vec::with_capacity(self.functions.len());
        for function in &self.functions {
            let params = function.as_ref().map_or(0, |function| function.signature.params.len());
            frames.push(Frame { first: next, result: next + params });
            next += params + usize::from(function.is_some());
        }
        let mut ops = Vec::new();
        let mut starts = vec![0u32; self.functions.len()];
        // Callees first, so that each call's target address and depth are known.
        let mut depths = vec![0usize; self.functions.len()];
        for (index, function) in self.functions.iter().enumerate().rev() {
            let Some(function) = function else { continue };
            let start = ops.len() as u32;
            let callees = function.steps.iter().filter_map(|step| match step {
                Step::Call { function } => depths.get(*function as usize).copied(),
                _ => None,
            });
            let depth = callees.max().map_or(0, |deepest| deepest + 1);
            let allocation = Allocation { frames: &frames, starts: &starts, ops: &mut ops };
            next = allocation.run(function, index, next);
            if let (Some(at), Some(of)) = (starts.get_mut(index), depths.get_mut(index)) {
                (*at, *of) = (start, depth);
            }
        }
        if next > REGISTERS {
            return Err(TranslateError::Registers { actual: next });
        }
        // `eval` is the root of the call graph, so it is emitted last and needs no final `Return`.
        ops.pop_if(|op| op.opcode == Opcode::Return);
        let eval = self.eval as usize;
        let inconsistent = || TranslateError::Inconsistent { function: self.eval };
        Ok(Module {
            entry: *starts.get(eval).ok_or_else(inconsistent)?,
            depth: *depths.get(eval).ok_or_else(inconsistent)?,
            ops: ops.into(),
            constants: self.pool.into(),
        })
    }
}

/// The state for converting one function from stack code to numbered values.
struct Coder {
    function: Function,
    stack: Vec<Id>,
    locals: Vec<Id>,
    /// Per value, whether its upper half is known to be zero.
    narrow: Vec<bool>,
    /// Per value, the step that defines it.
    defined_by: Vec<Option<usize>>,
    /// Index of the first step after the last possible memory write.
    after_write: usize,
    /// The constant 1.
    one: Id,
}

impl Coder {
    fn new(signature: Signature, one: Id) -> Coder {
        let narrow = signature.params.clone();
        let locals: Vec<_> = (0..narrow.len() as u32).map(Id::Value).collect();
        let values = locals.len() as u32;
        let defined_by = vec![None; narrow.len()];
        let function = Function { signature, steps: Vec::new(), values };
        Coder { function, stack: Vec::new(), locals, narrow, defined_by, after_write: 0, one }
    }

    fn value(&mut self, narrow: bool) -> u32 {
        let number = self.function.values;
        self.function.values += 1;
        self.narrow.push(narrow);
        self.defined_by.push(Some(self.function.steps.len()));
        number
    }

    fn is_narrow(&self, id: Id) -> bool {
        // Constants count as wide. That could cost an extra `Wrap`, but never does in practice.
        matches!(id, Id::Value(number) if self.narrow.get(number as usize) == Some(&true))
    }

    fn push(&mut self, opcode: Opcode, uses: [Option<Id>; 3]) {
        let stays_narrow = match opcode {
            Opcode::And | Opcode::Or | Opcode::Xor => {
                uses.iter().flatten().all(|id| self.is_narrow(*id))
            }
            Opcode::Select => uses.iter().skip(1).flatten().all(|id| self.is_narrow(*id)),
            _ => false,
        };
        let to = self.value(stays_narrow || opcode.is_narrow());
        self.function.steps.push(Step::Plain { opcode, to: Some(to), uses });
        self.stack.push(Id::Value(to));
    }

    /// Returns the operation that defined a value, and whether memory is unchanged since then.
    fn definition(&self, id: Id) -> Option<(Opcode, [Option<Id>; 3], bool)> {
        let Id::Value(number) = id else { return None };
        let at = self.defined_by.get(number as usize).copied().flatten()?;
        match self.function.steps.get(at)? {
            Step::Plain { opcode, uses, .. } => Some((*opcode, *uses, at >= self.after_write)),
            _ => None,
        }
    }

    /// Pushes a binary operation, fused with an operand's definition where one opcode does both. The
    /// definition is kept for other uses, and eliminated later if there are none.
    fn binary(&mut self, opcode: Opcode, a: Id, b: Id) {
        let (left, right) = (self.definition(a), self.definition(b));
        let unchained = |uses: &[Option<Id>; 3]| uses[2] == Some(self.one);
        let (opcode, uses) = match (opcode, left, right) {
            (Opcode::Xor, _, Some((Opcode::ShrU, [value, shift, _], _))) if value == Some(a) => {
                (Opcode::XorShr, [value, shift, None])
            }
            (Opcode::Or, _, Some((Opcode::Shl, [value, shift, _], _))) => {
                (Opcode::OrShl, [Some(a), value, shift])
            }
            (Opcode::And, _, Some((test, uses, true))) if test.is_test() && unchained(&uses) => {
                (test, [uses[0], uses[1], Some(a)])
            }
            (Opcode::And, Some((test, uses, true)), _) if test.is_test() && unchained(&uses) => {
                (test, [uses[0], uses[1], Some(b)])
            }
            (_, Some((Opcode::Peek, [address, ..], true)), _) if opcode.test().is_some() => {
                (opcode.test().unwrap_or(opcode), [address, Some(b), Some(self.one)])
            }
            _ => (opcode, [Some(a), Some(b), None]),
        };
        self.push(opcode, uses);
    }

    fn end(&mut self) -> Option<()> {
        if self.function.signature.result.is_some() {
            let from = self.stack.pop()?;
            self.function.steps.push(Step::Result { from });
        }
        let uses = [None; 3];
        self.function.steps.push(Step::Plain { opcode: Opcode::Return, to: None, uses });
        Some(())
    }
}
