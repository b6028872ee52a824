//! Runs compact code: one loop over three-address operations.

use std::io;
use std::sync::Arc;

use cairn_bundle::layout::{CTX_OFFSET, MEMORY_BYTES, OUT_OFFSET};
use memmap2::MmapMut;

use super::op::{Opcode, REGISTERS, Register};
use super::translate::Module;

/// A WebAssembly trap. The messages follow the specification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Trap {
    #[error("integer divide by zero")]
    DivideByZero,
    /// `i64::MIN / -1`.
    #[error("integer overflow")]
    Overflow,
    /// An address outside the 16 pages.
    #[error("out of bounds memory access at {address}, memory is {MEMORY_BYTES} bytes")]
    OutOfBounds { address: u64 },
}

type Registers = [[u8; 8]; REGISTERS];

const REGISTERS_BYTES: usize = size_of::<Registers>();

/// One fragment, ready to run on one thread: 1 MiB of memory and half a MiB of registers, of which
/// the system hands out only the pages that are touched.
#[derive(Debug)]
pub(crate) struct Machine {
    module: Arc<Module>,
    /// The registers, then the memory. It is a mapping of its own, because an allocator that reuses freed
    /// memory has to zero it, which makes all of it resident.
    pages: MmapMut,
    /// The return address stack. Its capacity is the module's maximum call depth.
    returns: Vec<u32>,
}

impl Machine {
    /// Fails if the memory cannot be mapped.
    pub(crate) fn new(module: Arc<Module>) -> io::Result<Machine> {
        let mut pages = MmapMut::map_anon(REGISTERS_BYTES + MEMORY_BYTES as usize)?;
        // Adjacent mappings would otherwise be backed by huge pages. A kernel without those refuses the advice.
        #[cfg(target_os = "linux")]
        let _ = pages.advise(memmap2::Advice::NoHugePage);
        let (registers, _) = pages[..REGISTERS_BYTES].as_chunks_mut();
        // Translation rejects a module whose constants do not fit in the registers.
        for (register, constant) in registers.iter_mut().zip(&module.constants) {
            *register = constant.to_ne_bytes();
        }
        let returns = Vec::with_capacity(module.depth);
        Ok(Machine { module, pages, returns })
    }

    #[cfg(test)]
    pub(super) fn op_count(&self) -> usize {
        self.module.ops.len()
    }

    #[inline]
    pub(crate) fn memory(&self) -> &[u8] {
        &self.pages[REGISTERS_BYTES..]
    }

    pub(crate) fn memory_mut(&mut self) -> &mut [u8] {
        &mut self.pages[REGISTERS_BYTES..]
    }

    /// Copies a context into memory, calls [`Machine::eval`] and returns `out_bytes` of output. An oversized
    /// context is not copied, and an oversized output is returned empty.
    pub(crate) fn eval_on(&mut self, context: &[u8], out_bytes: usize) -> Result<&mut [u8], Trap> {
        let (start, out) = (CTX_OFFSET as usize, OUT_OFFSET as usize);
        if let Some(target) = self.memory_mut().get_mut(start..start + context.len()) {
            target.copy_from_slice(context);
        }
        self.eval()?;
        Ok(self.memory_mut().get_mut(out..out + out_bytes).unwrap_or_default())
    }

    /// Calls `eval` with the standard context and output offsets. Does not allocate, and runs at most the
    /// number of operations that the whitelist proved. After a trap, memory keeps all earlier writes.
    pub(crate) fn eval(&mut self) -> Result<(), Trap> {
        let Machine { module, pages, returns } = self;
        let (registers, memory) = pages.split_at_mut(REGISTERS_BYTES);
        let Some(registers) = registers.as_chunks_mut().0.first_chunk_mut::<REGISTERS>() else {
            return Err(Trap::OutOfBounds { address: 0 });
        };
        let ops = &*module.ops;
        returns.clear();
        let mut at = module.entry as usize;
        // An index is 16 bits wide and the file has 2¹⁶ registers: these are never out of bounds.
        let get = |registers: &Registers, index: Register| {
            u64::from_ne_bytes(registers[usize::from(index)])
        };
        while let Some(op) = ops.get(at) {
            at += 1;
            let (a, b, c) = (get(registers, op.a), get(registers, op.b), get(registers, op.c));
            let value = match op.opcode {
                Opcode::Copy => a,
                Opcode::Load => load(memory, a.wrapping_add(b))?,
                Opcode::Peek => load(memory, a)?,
                Opcode::TestEq => c & u64::from(load(memory, a)? == b),
                Opcode::TestNe => c & u64::from(load(memory, a)? != b),
                Opcode::TestLtS => c & u64::from((load(memory, a)? as i64) < b as i64),
                Opcode::TestLeS => c & u64::from(load(memory, a)? as i64 <= b as i64),
                Opcode::TestGtS => c & u64::from(load(memory, a)? as i64 > b as i64),
                Opcode::TestGeS => c & u64::from(load(memory, a)? as i64 >= b as i64),
                Opcode::Store => {
                    store(memory, a.wrapping_add(b), c)?;
                    continue;
                }
                Opcode::Select => {
                    if a != 0 {
                        b
                    } else {
                        c
                    }
                }
                Opcode::Add => a.wrapping_add(b),
                Opcode::Sub => a.wrapping_sub(b),
                Opcode::Mul => a.wrapping_mul(b),
                Opcode::Div => divide(a as i64, b as i64)? as u64,
                Opcode::Rem if b == 0 => return Err(Trap::DivideByZero),
                Opcode::Rem => (a as i64).wrapping_rem(b as i64) as u64,
                Opcode::And => a & b,
                Opcode::Or => a | b,
                Opcode::Xor => a ^ b,
                Opcode::Shl => a.wrapping_shl(b as u32),
                Opcode::ShrU => a.wrapping_shr(b as u32),
                Opcode::Eq => u64::from(a == b),
                Opcode::Ne => u64::from(a != b),
                Opcode::LtS => u64::from((a as i64) < b as i64),
                Opcode::LtU => u64::from(a < b),
                Opcode::LeS => u64::from(a as i64 <= b as i64),
                Opcode::GtS => u64::from(a as i64 > b as i64),
                Opcode::GeS => u64::from(a as i64 >= b as i64),
                Opcode::Eqz => u64::from(a == 0),
                Opcode::Wrap => a & u64::from(u32::MAX),
                Opcode::XorShr => a ^ a.wrapping_shr(b as u32),
                Opcode::OrShl => a | b.wrapping_shl(c as u32),
                Opcode::Call => {
                    returns.push(at as u32);
                    at = usize::from(op.a) | usize::from(op.b) << 16;
                    continue;
                }
                Opcode::Return => {
                    let Some(address) = returns.pop() else { break };
                    at = address as usize;
                    continue;
                }
            };
            registers[usize::from(op.to)] = value.to_ne_bytes();
        }
        Ok(())
    }
}

fn divide(a: i64, b: i64) -> Result<i64, Trap> {
    match a.checked_div(b) {
        Some(quotient) => Ok(quotient),
        None if b == 0 => Err(Trap::DivideByZero),
        None => Err(Trap::Overflow),
    }
}

/// An address is the sum of two 32-bit values, so it is below 2³³.
fn load(memory: &[u8], address: u64) -> Result<u64, Trap> {
    let at = usize::try_from(address).unwrap_or(usize::MAX);
    match memory.get(at..at.wrapping_add(8)).and_then(|bytes| bytes.try_into().ok()) {
        Some(bytes) => Ok(u64::from_le_bytes(bytes)),
        None => Err(Trap::OutOfBounds { address }),
    }
}

fn store(memory: &mut [u8], address: u64, value: u64) -> Result<(), Trap> {
    let at = usize::try_from(address).unwrap_or(usize::MAX);
    match memory.get_mut(at..at.wrapping_add(8)) {
        Some(target) => {
            target.copy_from_slice(&value.to_le_bytes());
            Ok(())
        }
        None => Err(Trap::OutOfBounds { address }),
    }
}
