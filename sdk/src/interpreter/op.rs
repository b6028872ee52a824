//! The compact code: three-address operations on one file of 64-bit registers.

/// Index of a register. The file has one for every index, so no access needs a bounds check.
pub(super) type Register = u16;

pub(super) const REGISTERS: usize = 1 << 16;

/// The instruction set. `i32` values are stored zero-extended, so most operations serve both widths and
/// widening is free.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Opcode {
    /// `to = a`.
    Copy,
    /// `to = memory[a + b]`, eight bytes; traps outside memory.
    Load,
    /// `to = memory[a]`, for an address that is statically known to be in bounds.
    Peek,
    /// `to = c & (memory[a] == b)`, with an address as for `Peek`; the next five are analogous. Most
    /// conditions are chains of these fused operations, each comparing a field with a number.
    TestEq,
    TestNe,
    TestLtS,
    TestLeS,
    TestGtS,
    TestGeS,
    /// `memory[a + b] = c`, eight bytes; traps outside memory.
    Store,
    /// `to = if a != 0 { b } else { c }`.
    Select,
    /// `to = a + b`, and so on for the next nine.
    Add,
    Sub,
    Mul,
    /// Traps on a zero divisor and on `i64::MIN / -1`.
    Div,
    /// Traps on zero.
    Rem,
    And,
    Or,
    Xor,
    Shl,
    ShrU,
    /// `to = 1` if the comparison is true, else 0.
    Eq,
    Ne,
    LtS,
    LtU,
    LeS,
    GtS,
    GeS,
    /// `to = 1` when `a` is 0, else 0.
    Eqz,
    /// `to` = the lower half of `a`.
    Wrap,
    /// `to = a ^ (a >> b)`, which makes up two thirds of a random draw.
    XorShr,
    /// `to = a | (b << c)`, which sets a rule's bit in the fired-rule bit set.
    OrShl,
    /// Runs the function that starts at operation `a | b << 16`.
    Call,
    Return,
}

impl Opcode {
    /// Whether the operation must run even if its result is unused.
    pub(super) fn has_effect(self) -> bool {
        use Opcode as O;
        matches!(self, O::Load | O::Store | O::Div | O::Rem | O::Call | O::Return)
    }

    /// Whether the result is below 2³² for any operands.
    pub(super) fn is_narrow(self) -> bool {
        use Opcode as O;
        let compares = matches!(self, O::Eq | O::Ne | O::LtS | O::LtU | O::LeS | O::GtS | O::GeS);
        compares || self.is_test() || matches!(self, O::Eqz | O::Wrap)
    }

    /// Returns the fused load-and-compare form of a comparison.
    pub(super) fn test(self) -> Option<Opcode> {
        Some(match self {
            Opcode::Eq => Opcode::TestEq,
            Opcode::Ne => Opcode::TestNe,
            Opcode::LtS => Opcode::TestLtS,
            Opcode::LeS => Opcode::TestLeS,
            Opcode::GtS => Opcode::TestGtS,
            Opcode::GeS => Opcode::TestGeS,
            _ => return None,
        })
    }

    pub(super) fn is_test(self) -> bool {
        use Opcode as O;
        matches!(self, O::TestEq | O::TestNe | O::TestLtS | O::TestLeS | O::TestGtS | O::TestGeS)
    }
}

/// One operation, ten bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Op {
    pub(super) opcode: Opcode,
    pub(super) to: Register,
    pub(super) a: Register,
    pub(super) b: Register,
    pub(super) c: Register,
}
