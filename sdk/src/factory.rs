//! Builds evaluators with all their dependencies, on any thread.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
#[cfg(feature = "wasmtime")]
use std::{collections::BTreeSet, sync::OnceLock};

#[cfg(feature = "wasmtime")]
use crate::Engine;
use crate::fork::lock;
use crate::pool::{Blueprint, Pool};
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
        let blueprint = self.load(version)?;
        let mut evaluator = Evaluator::assemble(blueprint.sandbox(), version, &blueprint.code)?;
        evaluator.warm(cairn_bundle::targeting::now_ms());
        Ok(evaluator)
    }

    /// Returns an evaluator for a pin. Only the first of a version is built and warmed. Call this in a section.
    pub(crate) fn shared_evaluator(&self, version: &Arc<Version>) -> Result<Evaluator> {
        let mut cell = lock(&version.pool.0);
        if let Some(pool) = cell.clone().and_then(|pool| pool.downcast().ok()) {
            return Evaluator::sharing(&pool, version);
        }
        let pool = Arc::new(Pool::new(version, self.load(version)?));
        *cell = Some(pool.clone());
        let mut evaluator = Evaluator::sharing(&pool, version)?;
        evaluator.warm(cairn_bundle::targeting::now_ms());
        Ok(evaluator)
    }

    fn load(&self, version: &Version) -> Result<Blueprint> {
        let mut code = lock(&self.code);
        #[cfg(feature = "wasmtime")]
        if let Some(engine) = self.engine.get_or_init(|| Engine::new().ok()) {
            code.add(engine, &self.state, version)?;
            let own: BTreeSet<_> = version.image().fragments().map(|f| f.digest).collect();
            code.retain(|digest| own.contains(digest));
            return Ok(Blueprint { code: code.clone(), engine: Some(engine.clone()) });
        }
        for fragment in version.image().fragments() {
            code.interpret(fragment.digest, fragment.wasm)?;
        }
        Ok(Blueprint {
            code: code.clone(),
            #[cfg(feature = "wasmtime")]
            engine: None,
        })
    }
}
