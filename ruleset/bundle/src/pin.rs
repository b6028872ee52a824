//! Pins a fragment's addresses to constants before it is compiled to machine code.

use wasm_encoder::{CodeSection, InstructionSink, Module, RawSection};
use wasmparser::{BinaryReaderError, FunctionBody, Parser, Payload};

use crate::layout::{CTX_OFFSET, OUT_OFFSET};

/// Rewrites a module so that `eval` first sets its arguments to the fixed offsets that every host passes. The
/// code generator can then elide bounds checks, which are a quarter of the instructions.
///
/// The module must have passed [`crate::whitelist`], which ensures that only the host calls `eval`.
///
/// # Errors
/// The bytes are not a WebAssembly module.
pub fn pinned(wasm: &[u8]) -> Result<Vec<u8>, BinaryReaderError> {
    let (mut module, mut code) = (Module::new(), CodeSection::new());
    let (mut eval, mut functions) = (None, 0);
    for payload in Parser::new(0).parse_all(wasm) {
        match payload? {
            Payload::CodeSectionStart { count, .. } => functions = count,
            Payload::CodeSectionEntry(body) => {
                match eval == Some(code.len()) {
                    true => code.raw(&with_arguments_set(&body)?),
                    false => code.raw(body.as_bytes()),
                };
                if code.len() == functions {
                    module.section(&code);
                }
            }
            other => {
                if let Payload::ExportSection(exports) = &other {
                    let mut exports = exports.clone().into_iter().flatten();
                    eval = exports.find(|export| export.name == "eval").map(|export| export.index);
                }
                if let Some((id, range)) = other.as_section() {
                    let data =
                        wasm.get(range.start as usize..range.end as usize).unwrap_or_default();
                    module.section(&RawSection { id, data });
                }
            }
        }
    }
    Ok(module.finish())
}

fn with_arguments_set(body: &FunctionBody<'_>) -> Result<Vec<u8>, BinaryReaderError> {
    let locals = body.get_operators_reader()?.original_position() - body.range().start;
    let (locals, operators) = body.as_bytes().split_at(locals as usize);
    let mut bytes = locals.to_vec();
    for (argument, address) in [(0, CTX_OFFSET), (1, OUT_OFFSET)] {
        InstructionSink::new(&mut bytes).i32_const(address.cast_signed()).local_set(argument);
    }
    bytes.extend_from_slice(operators);
    Ok(bytes)
}
