//! The sandbox engine: its configuration, and the cache key of the machine code it accepts.

use wasmtime::{Inlining, WasmBacktraceDetails, WasmFeatures};

use crate::{Error, Result};

/// Version of [`config`]; a change here is a new cache directory.
const CONFIG_VERSION: u32 = 2;

/// Bytes of a fragment's memory, reserved and never moved.
const MEMORY_BYTES: u64 = 1 << 20;

/// Wasm features whose defaults depend on wasmtime's Cargo features.
const OPTIONAL: WasmFeatures = WasmFeatures::GC_TYPES
    .union(WasmFeatures::EXCEPTIONS)
    .union(WasmFeatures::THREADS)
    .union(WasmFeatures::COMPONENT_MODEL)
    .union(WasmFeatures::CM_ASYNC);

/// The one configuration that machine code is compiled for and run under.
///
/// The compiler process (`cairn __compile`, separate because a compiler costs 10 MB) adds only the
/// compiler to it. No signal handlers are installed, so a game's crash reporter is unaffected. An
/// instance reserves 1 MiB of address space instead of gigabytes. Fuel and epochs stay enabled as
/// defense in depth, although the whitelist already proves termination.
///
/// wasmtime rejects code compiled with different settings, and it derives some settings from the
/// environment or from its Cargo features, which may differ in a game. Each is therefore set explicitly.
#[must_use]
pub fn config() -> wasmtime::Config {
    let mut config = wasmtime::Config::new();
    config
        .signals_based_traps(false)
        .consume_fuel(true)
        .epoch_interruption(true)
        .memory_reservation(MEMORY_BYTES)
        .memory_reservation_for_growth(0)
        .memory_guard_size(0)
        .guard_before_linear_memory(false)
        .memory_may_move(false)
        .memory_init_cow(false)
        // The Windows ABI requires it.
        .native_unwind_info(cfg!(windows))
        .generate_address_map(false)
        .wasm_simd(false)
        .wasm_relaxed_simd(false)
        .wasm_bulk_memory(false)
        .wasm_multi_value(false)
        .wasm_multi_memory(false)
        .wasm_memory64(false)
        .wasm_tail_call(false)
        .wasm_extended_const(false)
        .max_wasm_stack(256 << 10)
        .concurrency_support(false)
        .wasm_features(OPTIONAL, false)
        .wasm_backtrace_details(WasmBacktraceDetails::Disable)
        .debug_info(false)
        .debug_symbols(true)
        .table_lazy_init(true)
        .relaxed_simd_deterministic(false)
        .compiler_inlining(Inlining::No)
        .gc_heap_reservation(MEMORY_BYTES)
        .gc_heap_reservation_for_growth(0)
        .gc_heap_guard_size(0)
        .gc_heap_may_move(false)
        .gc_heap_initial_size(0);
    config
}

/// Runs fragments. Cheap to clone; one per process is enough.
#[derive(Clone)]
pub struct Engine {
    pub(crate) inner: wasmtime::Engine,
}

impl std::fmt::Debug for Engine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Engine").field("key", &Engine::key()).finish()
    }
}

impl Engine {
    /// An engine with [`config`].
    ///
    /// # Errors
    /// The machine does not support the configuration.
    pub fn new() -> Result<Engine> {
        let inner = wasmtime::Engine::new(&config()).map_err(|error| Error::Sandbox {
            what: "its configuration".to_owned(),
            reason: format!("{error:#}"),
        })?;
        Ok(Engine { inner })
    }

    /// The cache key of the machine code that this engine accepts: a directory under `STATE/code`,
    /// specific to one wasmtime release.
    #[must_use]
    pub fn key() -> String {
        let (arch, os) = (std::env::consts::ARCH, std::env::consts::OS);
        format!("wasmtime-{}-{arch}-{os}-{CONFIG_VERSION}", wasmtime_environ::VERSION)
    }

    /// Interrupts evaluations that span two calls of this method. A host may call it from a timer
    /// every few milliseconds; otherwise only fuel bounds an evaluation.
    pub fn advance_epoch(&self) {
        self.inner.increment_epoch();
    }
}
