//! Builds evaluators with all their dependencies, on any thread.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
#[cfg(feature = "wasmtime")]
use std::{collections::BTreeSet, sync::OnceLock};

#[cfg(feature = "wasmtime")]
use crate::Engine;
use crate::{Code, Evaluator, Result, Version};

/// Builds a reader's evaluators from a shared code cache, since versions have most fragments in common.
pub(crate) struct EvaluatorFactory {
    state: PathBuf,
    code: Mutex<Code>,
    /// `None` if the host does not support wasmtime; all fragments are then interpreted.
    #[cfg(feature = "wasmtime")]
    engine: OnceLock<Option<Engine>>,
}

impl std::fmt::Debug for EvaluatorFactory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EvaluatorFactory").field("state", &self.state).finish_non_exhaustive()
    }
}

impl EvaluatorFactory {
    pub(crate) fn new(state: PathBuf) -> EvaluatorFactory {
        EvaluatorFactory {
            state,
            code: Mutex::default(),
            #[cfg(feature = "wasmtime")]
            engine: OnceLock::new(),
        }
    }

    /// Builds and warms an evaluator.
    pub(crate) fn evaluator(&self, version: &Arc<Version>) -> Result<Evaluator> {
        let mut evaluator = self.assemble(version)?;
        evaluator.warm(cairn_bundle::targeting::now_ms());
        Ok(evaluator)
    }

    fn assemble(&self, version: &Arc<Version>) -> Result<Evaluator> {
        // Fragments are inserted atomically, so a poisoned lock is still consistent.
        let mut code = self.code.lock().unwrap_or_else(PoisonError::into_inner);
        #[cfg(feature = "wasmtime")]
        if let Some(engine) = self.engine.get_or_init(|| Engine::new().ok()) {
            code.add(engine, &self.state, version)?;
            let own: BTreeSet<_> = version.image().fragments().map(|f| f.digest).collect();
            code.retain(|digest| own.contains(digest));
            return Evaluator::new(engine, version, &code);
        }
        for fragment in version.image().fragments() {
            code.interpret(fragment.digest, fragment.wasm)?;
        }
        Evaluator::without_engine(version, &code)
    }
}
