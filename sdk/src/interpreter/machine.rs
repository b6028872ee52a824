//! Runs compact code: one loop over three-address operations.

use std::sync::Arc;

use cairn_bundle::layout::{CTX_OFFSET, MEMORY_BYTES, OUT_OFFSET};
use memmap2::MmapMut;

use super::op::{REGISTERS, Register, What};
use super::translate::Module;

/// Why an evaluation has no result. The words are those of WebAssembly's specification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Trap {
    /// A divisor was zero.
    #[error("integer divide by zero")]
    DivideByZero,
    /// The one quotient that does not fit.
    #[error("integer overflow")]
    Overflow,
    /// An address outside the 16 pages.
    #[error("out of bounds memory access at {address}, memory is {MEMORY_BYTES} bytes")]
    OutOfBounds {
        /// Where.
        address: u64,
    },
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
    /// Where open calls go on; its capacity is the module's depth.
    returns: Vec<u32>,
}

impl Machine {
    /// `None` when the system refuses the mapping.
    pub(crate) fn new(module: Arc<Module>) -> Option<Machine> {
        let mut pages = MmapMut::map_anon(REGISTERS_BYTES + MEMORY_BYTES as usize).ok()?;
        // Adjacent mappings would otherwise be backed by huge pages. A kernel without those refuses the advice.
        #[cfg(target_os = "linux")]
        let _ = pages.advise(memmap2::Advice::NoHugePage);
        let (registers, _) = pages[..REGISTERS_BYTES].as_chunks_mut();
        for (register, constant) in
            registers.get_mut(..module.constants.len())?.iter_mut().zip(&module.constants)
        {
            *register = constant.to_ne_bytes();
        }
        let returns = Vec::with_capacity(module.depth);
        Some(Machine { module, pages, returns })
    }

    /// How many operations the module has.
    #[cfg(test)]
    pub(super) fn operations(&self) -> usize {
        self.module.ops.len()
    }

    #[inline]
    pub(crate) fn memory(&self) -> &[u8] {
        &self.pages[REGISTERS_BYTES..]
    }

    pub(crate) fn memory_mut(&mut self) -> &mut [u8] {
        &mut self.pages[REGISTERS_BYTES..]
    }

    /// Copies a context to its place, calls [`Machine::eval`] and hands out so many bytes of the
    /// output; nothing of what does not fit there.
    ///
    /// # Errors
    /// See [`Trap`].
    pub(crate) fn eval_on(&mut self, context: &[u8], out_bytes: usize) -> Result<&mut [u8], Trap> {
        let (start, out) = (CTX_OFFSET as usize, OUT_OFFSET as usize);
        if let Some(target) = self.memory_mut().get_mut(start..start + context.len()) {
            target.copy_from_slice(context);
        }
        self.eval()?;
        Ok(self.memory_mut().get_mut(out..out + out_bytes).unwrap_or_default())
    }

    /// Calls `eval` on the context and the output at their usual places. Does not allocate; ends
    /// after as many operations as the whitelist proved, or fewer.
    ///
    /// # Errors
    /// See [`Trap`]; memory holds what was written until then.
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
            let value = match op.what {
                What::Copy => a,
                What::Load => load(memory, a.wrapping_add(b))?,
                What::Peek => load(memory, a)?,
                What::TestEq => c & u64::from(load(memory, a)? == b),
                What::TestNe => c & u64::from(load(memory, a)? != b),
                What::TestLtS => c & u64::from((load(memory, a)? as i64) < b as i64),
                What::TestLeS => c & u64::from(load(memory, a)? as i64 <= b as i64),
                What::TestGtS => c & u64::from(load(memory, a)? as i64 > b as i64),
                What::TestGeS => c & u64::from(load(memory, a)? as i64 >= b as i64),
                What::Store => {
                    store(memory, a.wrapping_add(b), c)?;
                    continue;
                }
                What::Select => {
                    if a != 0 {
                        b
                    } else {
                        c
                    }
                }
                What::Add => a.wrapping_add(b),
                What::Sub => a.wrapping_sub(b),
                What::Mul => a.wrapping_mul(b),
                What::Div => divide(a as i64, b as i64)? as u64,
                What::Rem if b == 0 => return Err(Trap::DivideByZero),
                What::Rem => (a as i64).wrapping_rem(b as i64) as u64,
                What::And => a & b,
                What::Or => a | b,
                What::Xor => a ^ b,
                What::Shl => a.wrapping_shl(b as u32),
                What::ShrU => a.wrapping_shr(b as u32),
                What::Eq => u64::from(a == b),
                What::Ne => u64::from(a != b),
                What::LtS => u64::from((a as i64) < b as i64),
                What::LtU => u64::from(a < b),
                What::LeS => u64::from(a as i64 <= b as i64),
                What::GtS => u64::from(a as i64 > b as i64),
                What::GeS => u64::from(a as i64 >= b as i64),
                What::Eqz => u64::from(a == 0),
                What::Wrap => a & u64::from(u32::MAX),
                What::XorShr => a ^ a.wrapping_shr(b as u32),
                What::OrShl => a | b.wrapping_shl(c as u32),
                What::Call => {
                    returns.push(at as u32);
                    at = usize::from(op.a) | usize::from(op.b) << 16;
                    continue;
                }
                What::Return => {
                    let Some(back) = returns.pop() else { break };
                    at = back as usize;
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

/// Addresses are below 2³³: two halves that are 32 bits wide.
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
