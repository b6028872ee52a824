//! Compiles expressions to the straight-line code of one function.
//!
//! A value that is read more than once (a slot, a rule's random state) is loaded at its first use
//! and kept in a local. There is no control flow, so the first use in program order comes before
//! every later one.

use std::collections::BTreeMap;

use wasm_encoder::{Function, Instruction, MemArg, MemArgTarget, ValType};

use crate::ir::{BinaryOp, DECIMAL_ONE, Expr};
use crate::layout::{NOW_AT, PARAMS_OFFSET, PLAYER_AT, SEED_AT, slot_at};
use crate::meta::FragmentMeta;
use crate::rng;

/// Local 0: the context's address.
const CTX: u32 = 0;
/// Local 1: the output's address.
const OUT: u32 = 1;

/// A value that can be cached in a local.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cached {
    Slot(usize),
    Param(u16),
    Now,
    /// RNG state derived from the seed.
    Seed,
    /// RNG state derived from the player.
    Player,
    /// RNG state derived from the seed and a rule's hash.
    Rule(u64),
}

/// Builds one function `(ctx: i32, out: i32)`.
pub(super) struct Emitter<'a> {
    meta: &'a FragmentMeta,
    ops: Vec<Instruction<'static>>,
    cache: BTreeMap<Cached, u32>,
    free: Vec<u32>,
    locals: u32,
}

impl<'a> Emitter<'a> {
    pub(super) fn new(meta: &'a FragmentMeta) -> Emitter<'a> {
        Emitter { meta, ops: Vec::new(), cache: BTreeMap::new(), free: Vec::new(), locals: 0 }
    }

    pub(super) fn finish(mut self) -> Function {
        self.ops.push(Instruction::End);
        let mut function = Function::new([(self.locals, ValType::I64)]);
        for op in &self.ops {
            function.instruction(op);
        }
        function
    }

    /// Calls another function with the same arguments.
    pub(super) fn call(&mut self, function: u32) {
        self.ops.extend([
            Instruction::LocalGet(CTX),
            Instruction::LocalGet(OUT),
            Instruction::Call(function),
        ]);
    }

    /// Stores the value that `value` pushes into an output slot.
    pub(super) fn store(&mut self, slot: usize, value: impl FnOnce(&mut Self)) {
        self.ops.push(Instruction::LocalGet(OUT));
        value(self);
        self.ops.push(Instruction::I64Store(mem_arg(slot as u64 * 8)));
    }

    /// Pushes an output slot that was stored before.
    pub(super) fn load_out(&mut self, slot: usize) {
        self.ops
            .extend([Instruction::LocalGet(OUT), Instruction::I64Load(mem_arg(slot as u64 * 8))]);
    }

    pub(super) fn constant(&mut self, value: i64) {
        self.ops.push(Instruction::I64Const(value));
    }

    /// Pushes up to 64 boolean expressions as the bits of one word, least significant first.
    pub(super) fn bits<'e>(&mut self, bits: impl Iterator<Item = &'e Expr>) {
        let mut constant = 0i64;
        let mut pushed = false;
        for (index, expr) in bits.enumerate() {
            if let Expr::Const(value) = expr {
                constant |= value << index;
                continue;
            }
            self.value(expr);
            if index > 0 {
                self.ops.extend([Instruction::I64Const(index as i64), Instruction::I64Shl]);
            }
            if pushed {
                self.ops.push(Instruction::I64Or);
            }
            pushed = true;
        }
        if !pushed || constant != 0 {
            self.constant(constant);
            if pushed {
                self.ops.push(Instruction::I64Or);
            }
        }
    }

    /// Pushes an expression as an `i64`.
    pub(super) fn value(&mut self, expr: &Expr) {
        match expr {
            Expr::Const(value) => self.constant(*value),
            Expr::Field(index) => self.slot(usize::from(*index)),
            Expr::Rate(index) => self.slot(self.meta.counter_slot(*index)),
            Expr::Active(index) => self.slot(self.meta.timer_slot(*index)),
            Expr::Param(index) => {
                let offset = u64::from(PARAMS_OFFSET) + u64::from(*index) * 8;
                self.cached(Cached::Param(*index), |emitter| {
                    // A constant address lets the compiler drop the bounds check.
                    emitter
                        .ops
                        .extend([Instruction::I32Const(0), Instruction::I64Load(mem_arg(offset))]);
                });
            }
            Expr::Now => self.cached(Cached::Now, |emitter| emitter.context(NOW_AT.into())),
            Expr::Neg(inner) => {
                self.constant(0);
                self.value(inner);
                self.ops.push(Instruction::I64Sub);
            }
            Expr::Abs(inner) => {
                self.value(inner);
                let x = self.alloc_local();
                self.ops.extend([
                    Instruction::LocalTee(x),
                    Instruction::I64Const(0),
                    Instruction::LocalGet(x),
                    Instruction::I64Sub,
                    Instruction::LocalGet(x),
                    Instruction::I64Const(0),
                    Instruction::I64GeS,
                    Instruction::Select,
                ]);
                self.free.push(x);
            }
            Expr::Binary(op, left, right) => self.binary(*op, left, right, expr),
            Expr::Select(condition, then, otherwise) => {
                self.value(then);
                self.value(otherwise);
                self.bit(condition);
                self.ops.push(Instruction::Select);
            }
            Expr::Not(_) | Expr::Chance { .. } => {
                self.bit(expr);
                self.ops.push(Instruction::I64ExtendI32U);
            }
            Expr::Pick { n, rule_hash, draw } => {
                self.draw(*rule_hash, *draw);
                self.scale(|emitter| emitter.value(n));
            }
            Expr::Bucket { n, salt } => {
                self.cached(Cached::Player, |emitter| {
                    emitter.context(PLAYER_AT.into());
                    emitter.constant(rng::GAMMA as i64);
                    emitter.ops.push(Instruction::I64Add);
                    emitter.mix();
                });
                self.constant(*salt as i64);
                self.ops.push(Instruction::I64Xor);
                self.mix();
                self.step(0);
                self.scale(|emitter| emitter.value(n));
            }
        }
    }

    /// Pushes an expression of type bool as an `i32`.
    fn bit(&mut self, expr: &Expr) {
        match expr {
            Expr::Const(value) => self.ops.push(Instruction::I32Const(i32::from(*value != 0))),
            Expr::Not(inner) => {
                self.bit(inner);
                self.ops.push(Instruction::I32Eqz);
            }
            Expr::Binary(op @ (BinaryOp::And | BinaryOp::Or), left, right) => {
                self.bit(left);
                self.bit(right);
                self.ops.push(match op {
                    BinaryOp::And => Instruction::I32And,
                    _ => Instruction::I32Or,
                });
            }
            Expr::Binary(op, left, right) => {
                let compare = match op {
                    BinaryOp::Eq => Instruction::I64Eq,
                    BinaryOp::Ne => Instruction::I64Ne,
                    BinaryOp::Lt => Instruction::I64LtS,
                    BinaryOp::Le => Instruction::I64LeS,
                    BinaryOp::Gt => Instruction::I64GtS,
                    BinaryOp::Ge => Instruction::I64GeS,
                    _ => {
                        self.value(expr);
                        self.ops.push(Instruction::I32WrapI64);
                        return;
                    }
                };
                self.value(left);
                self.value(right);
                self.ops.push(compare);
            }
            Expr::Chance { p, rule_hash, draw } => {
                self.draw(*rule_hash, *draw);
                self.scale(|emitter| emitter.constant(DECIMAL_ONE));
                self.value(p);
                self.ops.push(Instruction::I64LtS);
            }
            _ => {
                self.value(expr);
                self.ops.push(Instruction::I32WrapI64);
            }
        }
    }

    fn binary(&mut self, op: BinaryOp, left: &Expr, right: &Expr, expr: &Expr) {
        let simple = match op {
            BinaryOp::Add => Instruction::I64Add,
            BinaryOp::Sub => Instruction::I64Sub,
            BinaryOp::Mul => Instruction::I64Mul,
            BinaryOp::Div => Instruction::I64DivS,
            BinaryOp::Rem => Instruction::I64RemS,
            BinaryOp::MulDecimal => {
                self.value(left);
                self.value(right);
                self.ops.push(Instruction::I64Mul);
                self.constant(DECIMAL_ONE);
                self.ops.push(Instruction::I64DivS);
                return;
            }
            BinaryOp::DivDecimal => {
                self.value(left);
                self.constant(DECIMAL_ONE);
                self.ops.push(Instruction::I64Mul);
                self.value(right);
                self.ops.push(Instruction::I64DivS);
                return;
            }
            BinaryOp::Min | BinaryOp::Max => {
                let compare = match op {
                    BinaryOp::Min => Instruction::I64LtS,
                    _ => Instruction::I64GtS,
                };
                self.value(left);
                let a = self.alloc_local();
                self.ops.push(Instruction::LocalTee(a));
                self.value(right);
                let b = self.alloc_local();
                self.ops.extend([
                    Instruction::LocalTee(b),
                    Instruction::LocalGet(a),
                    Instruction::LocalGet(b),
                    compare,
                    Instruction::Select,
                ]);
                self.free.extend([a, b]);
                return;
            }
            BinaryOp::Eq
            | BinaryOp::Ne
            | BinaryOp::Lt
            | BinaryOp::Le
            | BinaryOp::Gt
            | BinaryOp::Ge
            | BinaryOp::And
            | BinaryOp::Or => {
                self.bit(expr);
                self.ops.push(Instruction::I64ExtendI32U);
                return;
            }
        };
        self.value(left);
        self.value(right);
        self.ops.push(simple);
    }

    fn slot(&mut self, slot: usize) {
        self.cached(Cached::Slot(slot), |emitter| emitter.context(slot_at(slot) as u64));
    }

    fn context(&mut self, offset: u64) {
        self.ops.extend([Instruction::LocalGet(CTX), Instruction::I64Load(mem_arg(offset))]);
    }

    /// Pushes draw number `draw` of a rule, as [`rng::draw`].
    fn draw(&mut self, rule_hash: u64, draw: u32) {
        self.cached(Cached::Rule(rule_hash), |emitter| {
            emitter.cached(Cached::Seed, |emitter| {
                emitter.context(SEED_AT.into());
                emitter.constant(rng::GAMMA as i64);
                emitter.ops.push(Instruction::I64Add);
                emitter.mix();
            });
            emitter.constant(rule_hash as i64);
            emitter.ops.push(Instruction::I64Xor);
            emitter.mix();
        });
        self.step(draw);
    }

    /// Replaces the RNG state on top of the stack with draw number `draw`.
    fn step(&mut self, draw: u32) {
        self.constant(rng::draw_step(draw) as i64);
        self.ops.push(Instruction::I64Add);
        self.mix();
    }

    /// Applies [`rng::mix`] to the top of the stack.
    fn mix(&mut self) {
        let z = self.alloc_local();
        for (shift, multiplier) in [(30, Some(rng::MIX_1)), (27, Some(rng::MIX_2)), (31, None)] {
            self.ops.extend([
                Instruction::LocalTee(z),
                Instruction::LocalGet(z),
                Instruction::I64Const(shift),
                Instruction::I64ShrU,
                Instruction::I64Xor,
            ]);
            if let Some(multiplier) = multiplier {
                self.constant(multiplier as i64);
                self.ops.push(Instruction::I64Mul);
            }
        }
        self.free.push(z);
    }

    /// Applies [`rng::scale`] to the top of the stack, with the bound that `n` pushes.
    fn scale(&mut self, n: impl FnOnce(&mut Self)) {
        self.ops.extend([Instruction::I64Const(32), Instruction::I64ShrU]);
        n(self);
        self.ops.extend([Instruction::I64Mul, Instruction::I64Const(32), Instruction::I64ShrU]);
    }

    /// Pushes a cached value, computing it on first use.
    fn cached(&mut self, key: Cached, make: impl FnOnce(&mut Self)) {
        if let Some(local) = self.cache.get(&key) {
            self.ops.push(Instruction::LocalGet(*local));
            return;
        }
        make(self);
        // This local is never freed, so it stays valid to the end of the function.
        let local = self.alloc_local();
        self.ops.push(Instruction::LocalTee(local));
        self.cache.insert(key, local);
    }

    fn alloc_local(&mut self) -> u32 {
        self.free.pop().unwrap_or_else(|| {
            self.locals += 1;
            OUT + self.locals
        })
    }
}

fn mem_arg(offset: u64) -> MemArg {
    MemArg { offset, align: 3, target: MemArgTarget::Memory(0), ordering: None }
}
