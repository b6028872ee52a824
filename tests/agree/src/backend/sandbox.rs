//! WebAssembly inside this process: wasmtime's machine code, and the SDK's interpreter.

use std::sync::Arc;

use cairn_ruleset::layout::{CTX_OFFSET, OUT_OFFSET, PARAMS_OFFSET};
use cairn_sdk::{Error, Evaluator};
use wasmtime::{Engine, Instance, Module, Store};

use crate::case::{Case, Output};

fn slots(bytes: &[u8]) -> Vec<i64> {
    let words = bytes.as_chunks().0.iter().copied();
    words.map(i64::from_le_bytes).collect()
}

pub(super) fn wasmtime(cases: &[Case]) -> Result<Vec<Output>, String> {
    let engine = Engine::new(&cairn_sdk::engine::config()).map_err(|error| format!("{error:#}"))?;
    let mut outputs = Vec::new();
    for case in cases {
        for unit in &case.units {
            let failed = |error: wasmtime::Error| format!("{}: {error:#}", unit.name);
            let missing = |item| format!("{} has no {item}", unit.name);
            let module = Module::new(&engine, &unit.wasm).map_err(failed)?;
            let mut store = Store::new(&engine, ());
            store.set_epoch_deadline(1);
            let instance = Instance::new(&mut store, &module, &[]).map_err(failed)?;
            let memory =
                instance.get_memory(&mut store, "memory").ok_or_else(|| missing("memory"))?;
            let eval =
                instance.get_typed_func::<(u32, u32), ()>(&mut store, "eval").map_err(failed)?;
            let mut out = vec![0; unit.slots * 8];
            for input in &unit.inputs {
                let params: Vec<u8> =
                    case.params(input).iter().flat_map(|value| value.to_le_bytes()).collect();
                memory
                    .write(&mut store, PARAMS_OFFSET as usize, &params)
                    .map_err(|_| missing("space for parameters"))?;
                let context = input.context(unit.on);
                memory
                    .write(&mut store, CTX_OFFSET as usize, &context)
                    .map_err(|_| missing("space for the context"))?;
                store.set_fuel(u64::MAX).map_err(failed)?;
                if eval.call(&mut store, (CTX_OFFSET, OUT_OFFSET)).is_err() {
                    outputs.push(None);
                    continue;
                }
                memory
                    .read(&store, OUT_OFFSET as usize, &mut out)
                    .map_err(|_| missing("space for the output"))?;
                outputs.push(Some(slots(&out)));
            }
        }
    }
    Ok(outputs)
}

pub(super) fn opcodes(cases: &[Case]) -> Result<Vec<Output>, String> {
    let mut outputs = Vec::new();
    for case in cases {
        let version = Arc::new(case.version().map_err(|error| error.to_string())?);
        let mut evaluator = Evaluator::interpreted(&version).map_err(|error| error.to_string())?;
        for (fragment, unit) in (0u16..).zip(&case.units) {
            for input in &unit.inputs {
                match evaluator.eval_raw(fragment, &input.context(unit.on)) {
                    Ok(out) => outputs.push(Some(slots(out))),
                    Err(Error::Trap { .. }) => outputs.push(None),
                    Err(error) => return Err(error.to_string()),
                }
            }
        }
    }
    Ok(outputs)
}
