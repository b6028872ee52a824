//! Fragment execution backends: wasmtime's sandbox and the SDK's interpreter.
//!
//! Both allocate 16 pages of memory per fragment and call `eval` with the same two addresses, so an
//! evaluator sees only bytes and errors from either.

use cairn_bundle::layout::{ABI, CTX_OFFSET, MEMORY_BYTES, OUT_OFFSET, PARAMS_OFFSET};
#[cfg(feature = "wasmtime")]
use cairn_bundle::whitelist::COST_MAX;
#[cfg(feature = "wasmtime")]
use wasmtime::{Extern, Instance, Store, TypedFunc};

use crate::code::Loaded;
use crate::interpreter::{Machine, Trap};
use crate::{Code, Error, Result};
#[cfg(feature = "wasmtime")]
use crate::{Engine, chain};

/// Fuel per evaluation. The whitelist bounds the instruction count, and each instruction costs one unit.
#[cfg(feature = "wasmtime")]
const FUEL: u64 = 2 * COST_MAX;
/// The wasmtime epoch deadline for one evaluation, in ticks.
#[cfg(feature = "wasmtime")]
const EPOCHS: u64 = 2;

#[derive(Debug)]
pub(crate) enum Failure {
    /// The context is too short, or of another layout.
    Context {
        actual_bytes: usize,
        needed_bytes: usize,
    },
    #[cfg(feature = "wasmtime")]
    Sandbox(wasmtime::Error),
    Interpreter(Trap),
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Failure::Context { actual_bytes, needed_bytes } => {
                write!(f, "a context of {actual_bytes} bytes, {needed_bytes} are needed")
            }
            #[cfg(feature = "wasmtime")]
            Failure::Sandbox(error) => write!(f, "{error:#}"),
            Failure::Interpreter(trap) => trap.fmt(f),
        }
    }
}

/// The sizes of a fragment's context and output, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Extent {
    pub(crate) context: usize,
    pub(crate) out: usize,
}

impl Extent {
    /// Whether the context and the output fit their regions in [`cairn_bundle::layout`].
    fn fits(self) -> bool {
        self.context <= (OUT_OFFSET - CTX_OFFSET) as usize
            && self.out <= (MEMORY_BYTES - OUT_OFFSET) as usize
    }
}

/// A cached pointer to an instance's memory, [`MEMORY_BYTES`] long. Looking it up in the store would cost 2
/// ns, twice per evaluation.
#[cfg(feature = "wasmtime")]
struct Pages(std::ptr::NonNull<u8>);

// SAFETY: The bytes belong to a store, which is `Send`, and [`Sandbox`] moves with its runners and
// chains: all are private parts of one `Instances`. Nothing else ever holds the pointer.
#[cfg(feature = "wasmtime")]
unsafe impl Send for Pages {}
// SAFETY: Through a shared reference the bytes are only read.
#[cfg(feature = "wasmtime")]
unsafe impl Sync for Pages {}

#[cfg(feature = "wasmtime")]
impl Pages {
    /// Returns a mutable range of the memory.
    ///
    /// # Safety
    /// `start + bytes` is at most [`MEMORY_BYTES`]. The sandbox whose store the pages belong to is
    /// borrowed exclusively for as long as the slice lives, so that no instance runs and no other
    /// slice exists.
    ///
    /// `instantiate` checked the memory's length. A memory never shrinks, and only `memory.grow` can move it;
    /// the whitelist rejects that instruction and the engine forbids moves (`memory_may_move`). Instances
    /// live as long as their store.
    #[inline]
    unsafe fn slice_mut(&mut self, start: usize, bytes: usize) -> &mut [u8] {
        // SAFETY: As above.
        unsafe { std::slice::from_raw_parts_mut(self.0.as_ptr().add(start), bytes) }
    }

    /// Returns a read-only range of the memory.
    ///
    /// # Safety
    /// As for [`Pages::slice_mut`], but a shared borrow of the sandbox suffices, since no instance can run.
    #[inline]
    unsafe fn slice(&self, start: usize, bytes: usize) -> &[u8] {
        // SAFETY: As above.
        unsafe { std::slice::from_raw_parts(self.0.as_ptr().add(start), bytes) }
    }
}

/// One fragment, instantiated.
pub(crate) struct Runner {
    /// Validated by [`Sandbox::instantiate`], the only constructor.
    extent: Extent,
    code: Executable,
}

enum Executable {
    /// Lives in the store of the [`Sandbox`] that created it, and is never used with another sandbox.
    #[cfg(feature = "wasmtime")]
    Sandboxed {
        pages: Pages,
        eval: TypedFunc<(u32, u32), ()>,
    },
    Interpreted(Box<Machine>),
}

/// The fragments of one trigger or timer behind instances of [`crate::chain`].
#[cfg(feature = "wasmtime")]
pub(crate) struct Chain {
    /// Each chain instance, with the number of fragments that it calls.
    parts: Vec<(ChainEval, u32)>,
    /// Each fragment's memory and context size.
    contexts: Vec<(Pages, usize)>,
}

#[cfg(feature = "wasmtime")]
type ChainEval = TypedFunc<(u32, u32, u32), ()>;

/// Uninhabited, because chains need wasmtime.
#[cfg(not(feature = "wasmtime"))]
pub(crate) enum Chain {}

/// The wasmtime store, if any, that all fragments of one evaluator share.
pub(crate) struct Sandbox {
    #[cfg(feature = "wasmtime")]
    store: Option<Store<()>>,
}

impl Sandbox {
    #[cfg(feature = "wasmtime")]
    pub(crate) fn new(engine: &Engine) -> Sandbox {
        let mut store = Store::new(&engine.inner, ());
        store.epoch_deadline_trap();
        Sandbox { store: Some(store) }
    }

    /// For interpreted fragments only.
    pub(crate) fn none() -> Sandbox {
        Sandbox {
            #[cfg(feature = "wasmtime")]
            store: None,
        }
    }

    /// Creates an instance with zeroed memory.
    pub(crate) fn instantiate(
        &mut self,
        name: &str,
        loaded: &Loaded,
        extent: Extent,
    ) -> Result<Runner> {
        let fail = |part: &str, reason: String| Error::Sandbox {
            what: format!("{part} of `{name}`"),
            reason,
        };
        if !extent.fits() {
            let Extent { context, out } = extent;
            let reason = format!("{context} bytes of context and {out} of output do not fit it");
            return Err(fail("the memory", reason));
        }
        let code = match loaded {
            Loaded::Interpreted(module) => Machine::new(module.clone())
                .map(|machine| Executable::Interpreted(Box::new(machine)))
                .map_err(|error| fail("the memory", format!("cannot map it: {error}")))?,
            #[cfg(feature = "wasmtime")]
            Loaded::Machine(module) => {
                let Some(store) = &mut self.store else {
                    return Err(fail("the machine code", "there is no engine".to_owned()));
                };
                let instance = Instance::new(&mut *store, module, &[])
                    .map_err(|error| fail("an instance", format!("{error:#}")))?;
                let memory = instance
                    .get_memory(&mut *store, "memory")
                    .filter(|memory| memory.data_size(&*store) == MEMORY_BYTES as usize)
                    .ok_or_else(|| fail("the memory", "it is not 16 pages".to_owned()))?;
                let eval = instance
                    .get_typed_func::<(u32, u32), ()>(&mut *store, "eval")
                    .map_err(|error| fail("the function", format!("{error:#}")))?;
                let pages = std::ptr::NonNull::new(memory.data_ptr(&*store))
                    .ok_or_else(|| fail("the memory", "it has no address".to_owned()))?;
                Executable::Sandboxed { pages: Pages(pages), eval }
            }
        };
        Ok(Runner { extent, code })
    }

    /// Returns up to `bytes` of a fragment's parameter page. `runner` must come from this sandbox.
    pub(crate) fn params_mut<'a>(
        &'a mut self,
        runner: &'a mut Runner,
        bytes: usize,
    ) -> &'a mut [u8] {
        let start = PARAMS_OFFSET as usize;
        let end = start + bytes.min((CTX_OFFSET - PARAMS_OFFSET) as usize);
        match &mut runner.code {
            Executable::Interpreted(machine) => machine.memory_mut().get_mut(start..end),
            #[cfg(feature = "wasmtime")]
            Executable::Sandboxed { pages, .. } => {
                // SAFETY: See `Pages::slice_mut`; the page lies within the memory.
                Some(unsafe { pages.slice_mut(start, end - start) })
            }
        }
        .unwrap_or_default()
    }

    /// Returns the output of a fragment's last evaluation.
    #[inline]
    pub(crate) fn output<'a>(&'a self, runner: &'a Runner) -> &'a [u8] {
        let (start, bytes) = (OUT_OFFSET as usize, runner.extent.out);
        match &runner.code {
            Executable::Interpreted(machine) => {
                machine.memory().get(start..start + bytes).unwrap_or_default()
            }
            // SAFETY: See `Pages::slice`; `instantiate` checked the extent.
            #[cfg(feature = "wasmtime")]
            Executable::Sandboxed { pages, .. } => unsafe { pages.slice(start, bytes) },
        }
    }

    /// Copies a context in, calls `eval` and returns the output. The context must be at least as long as the
    /// part that the fragment reads.
    #[inline(always)]
    pub(crate) fn eval<'a>(
        &'a mut self,
        runner: &'a mut Runner,
        context: &[u8],
    ) -> std::result::Result<&'a mut [u8], Failure> {
        let Extent { context: in_bytes, out: out_bytes } = runner.extent;
        let abi_matches = context.first_chunk() == Some(&ABI.to_le_bytes());
        let Some(source) = context.get(..in_bytes).filter(|_| abi_matches) else {
            let (actual_bytes, needed_bytes) = (context.len(), in_bytes);
            return Err(Failure::Context { actual_bytes, needed_bytes });
        };
        match &mut runner.code {
            Executable::Interpreted(machine) => {
                machine.eval_on(source, out_bytes).map_err(Failure::Interpreter)
            }
            #[cfg(feature = "wasmtime")]
            Executable::Sandboxed { pages, eval } => {
                let Some(store) = &mut self.store else { return Ok(&mut []) };
                // SAFETY: See `Pages::slice_mut`; `instantiate` checked the extent.
                unsafe { pages.slice_mut(CTX_OFFSET as usize, in_bytes) }.copy_from_slice(source);
                store.set_epoch_deadline(EPOCHS);
                store
                    .set_fuel(FUEL)
                    .and_then(|()| eval.call(store, (CTX_OFFSET, OUT_OFFSET)))
                    .map_err(Failure::Sandbox)?;
                // SAFETY: As above, and the instance has returned.
                Ok(unsafe { pages.slice_mut(OUT_OFFSET as usize, out_bytes) })
            }
        }
    }
}

#[cfg(feature = "wasmtime")]
impl Sandbox {
    /// Chains fragments of this sandbox. Returns `None` if that is impossible or saves nothing.
    pub(crate) fn chain<'a>(
        &mut self,
        code: &Code,
        runners: impl Iterator<Item = &'a Runner>,
    ) -> Option<Chain> {
        let Loaded::Machine(module) = code.loaded(&chain::digest())? else { return None };
        let store = self.store.as_mut()?;
        let (mut evals, mut contexts) = (Vec::new(), Vec::new());
        for runner in runners {
            let Executable::Sandboxed { pages, eval } = &runner.code else { return None };
            evals.push(Extern::from(*eval.func()));
            contexts.push((Pages(pages.0), runner.extent.context));
        }
        if evals.len() < 2 {
            return None;
        }
        let parts = evals.chunks(chain::LINKS).map(|evals| {
            // Links past the count are never called.
            let imports: Vec<Extern> = evals.iter().cycle().take(chain::LINKS).cloned().collect();
            let instance = Instance::new(&mut *store, module, &imports).ok()?;
            Some((instance.get_typed_func(&mut *store, "eval").ok()?, evals.len() as u32))
        });
        Some(Chain { parts: parts.collect::<Option<_>>()?, contexts })
    }

    /// Runs [`Sandbox::eval`] for every fragment of a chain, on the bytes of a [`crate::Context`]. Returns
    /// `false` if any fails; the caller then reruns them individually to find which.
    #[inline(always)]
    pub(crate) fn eval_all(&mut self, chain: &mut Chain, context: &[u8]) -> bool {
        let Some(store) = &mut self.store else { return false };
        for (pages, length) in &mut chain.contexts {
            let Some(source) = context.get(..*length) else { return false };
            // SAFETY: See `Pages::slice_mut`; `instantiate` checked the extent.
            unsafe { pages.slice_mut(CTX_OFFSET as usize, *length) }.copy_from_slice(source);
        }
        chain.parts.iter().all(|(eval, count)| {
            store.set_epoch_deadline(EPOCHS);
            store.set_fuel(FUEL * u64::from(*count)).is_ok()
                && eval.call(&mut *store, (CTX_OFFSET, OUT_OFFSET, *count)).is_ok()
        })
    }
}

#[cfg(not(feature = "wasmtime"))]
impl Sandbox {
    pub(crate) fn chain<'a>(&self, _: &Code, _: impl Iterator<Item = &'a Runner>) -> Option<Chain> {
        None
    }

    pub(crate) fn eval_all(&self, chain: &Chain, _: &[u8]) -> bool {
        match *chain {}
    }
}
