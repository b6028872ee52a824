//! A module that the whitelist accepts must be valid, terminate, and have the computed cost.

use wasmparser::{Operator, Parser, Payload, Validator};

use crate::whitelist::{self, COST_MAX};

pub(super) fn run(wasm: &[u8]) {
    let Ok(proof) = whitelist::examine(wasm) else { return };
    Validator::new().validate_all(wasm).expect("an accepted module is valid");
    let functions = functions(wasm);
    let eval = eval_index(wasm).expect("every fragment exports `eval`");
    assert!(proof.cost <= COST_MAX);
    assert_eq!(proof.cost, cost(&functions, eval), "the proof's cost");
}

#[derive(Default)]
struct Function {
    instructions: u64,
    calls: Vec<u32>,
}

/// Parses the function bodies independently of the whitelist.
fn functions(wasm: &[u8]) -> Vec<Function> {
    let mut functions = Vec::new();
    for payload in Parser::new(0).parse_all(wasm) {
        let body = match payload.expect("already validated") {
            Payload::CodeSectionEntry(body) => body,
            Payload::ImportSection(_)
            | Payload::StartSection { .. }
            | Payload::TableSection(_)
            | Payload::GlobalSection(_)
            | Payload::DataSection(_)
            | Payload::ElementSection(_) => panic!("a section that no fragment may have"),
            _ => continue,
        };
        let mut function = Function::default();
        for operator in body.get_operators_reader().expect("already validated") {
            function.instructions += 1;
            match operator.expect("already validated") {
                Operator::Call { function_index } => function.calls.push(function_index),
                operator => assert!(!is_forbidden(&operator), "{operator:?} was accepted"),
            }
        }
        functions.push(function);
    }
    functions
}

/// Whether an operator uses control flow, traps, globals, memory growth or floats.
fn is_forbidden(operator: &Operator<'_>) -> bool {
    matches!(
        operator,
        Operator::Loop { .. }
            | Operator::Block { .. }
            | Operator::If { .. }
            | Operator::Else
            | Operator::Br { .. }
            | Operator::BrIf { .. }
            | Operator::BrTable { .. }
            | Operator::Return
            | Operator::CallIndirect { .. }
            | Operator::MemoryGrow { .. }
            | Operator::GlobalGet { .. }
            | Operator::GlobalSet { .. }
            | Operator::Unreachable
            | Operator::F32Const { .. }
            | Operator::F64Const { .. }
    )
}

fn eval_index(wasm: &[u8]) -> Option<u32> {
    let payloads = Parser::new(0).parse_all(wasm).filter_map(Result::ok);
    payloads
        .filter_map(|payload| match payload {
            Payload::ExportSection(section) => Some(section),
            _ => None,
        })
        .flatten()
        .filter_map(Result::ok)
        .find(|export| export.name == "eval")
        .map(|export| export.index)
}

/// Counts the instructions executed by a call to `eval`, and panics above the limit. The depth is bounded
/// because every call is asserted to target a later function.
fn cost(functions: &[Function], eval: u32) -> u64 {
    let mut total = 0;
    let mut stack = vec![eval];
    while let Some(index) = stack.pop() {
        let function = &functions[index as usize];
        total += function.instructions;
        assert!(total <= COST_MAX, "more instructions than the proof allows");
        for callee in &function.calls {
            assert!(*callee > index, "function {index} calls back to {callee}");
            stack.push(*callee);
        }
    }
    total
}
