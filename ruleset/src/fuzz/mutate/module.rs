//! Mutates a module's sections, functions and instructions, and recomputes all lengths.

use wasm_encoder::{Encode, Instruction};
use wasmparser::{BinaryReader, FunctionBody};

use super::Plain;
use super::rng::Rng;

/// The magic number and the version.
const HEAD_BYTES: usize = 8;
const FUNCTION_SECTION: u8 = 3;
const CODE_SECTION: u8 = 10;

/// Mutates a module structurally. Uses the engine's mutator for input that does not parse, and occasionally
/// otherwise, so that invalid lengths are covered too.
pub fn module(data: &[u8], max: usize, seed: u32, fallback: Plain<'_>) -> Vec<u8> {
    let mut rng = Rng::new(seed);
    if rng.below(4) > 0
        && let Some(mut module) = Module::read(data)
    {
        module.mutate(max, &mut rng, fallback);
        let bytes = module.write();
        if bytes.len() <= max {
            return bytes;
        }
    }
    let mut bytes = data.to_vec();
    fallback(&mut bytes, max);
    bytes
}

/// A module split at its length prefixes. The parts need not be valid.
struct Module {
    head: Vec<u8>,
    sections: Vec<Section>,
}

enum Section {
    /// The type of each function.
    Functions(Vec<u32>),
    /// The body of each function, locals included.
    Code(Vec<Vec<u8>>),
    Other(u8, Vec<u8>),
}

impl Module {
    fn read(data: &[u8]) -> Option<Module> {
        let (head, rest) = data.split_at_checked(HEAD_BYTES)?;
        let mut reader = BinaryReader::new(rest, 0);
        let mut sections = Vec::new();
        while !reader.eof() {
            let id = reader.read_u8().ok()?;
            let length = reader.read_var_u32().ok()?;
            let bytes = reader.read_bytes(length as usize).ok()?;
            sections.push(Section::read(id, bytes));
        }
        Some(Module { head: head.to_vec(), sections })
    }

    fn write(&self) -> Vec<u8> {
        let mut bytes = self.head.clone();
        for section in &self.sections {
            let (id, body) = section.write();
            bytes.push(id);
            body.encode(&mut bytes);
        }
        bytes
    }

    fn bodies(&mut self) -> Option<&mut Vec<Vec<u8>>> {
        self.sections.iter_mut().find_map(|section| match section {
            Section::Code(bodies) if !bodies.is_empty() => Some(bodies),
            _ => None,
        })
    }

    fn mutate(&mut self, max: usize, rng: &mut Rng, fallback: Plain<'_>) {
        match rng.below(7) {
            0 => self.section(max, rng, fallback),
            1 | 2 => {
                let Some(bodies) = self.bodies() else { return };
                let at = rng.below(bodies.len());
                fallback(&mut bodies[at], max);
            }
            3 | 4 => self.insert_call(rng),
            5 => self.splice(rng),
            _ => self.functions(rng),
        }
    }

    /// Mutates, moves, duplicates or removes a section.
    fn section(&mut self, max: usize, rng: &mut Rng, fallback: Plain<'_>) {
        if self.sections.is_empty() {
            return;
        }
        let at = rng.below(self.sections.len());
        let (id, mut body) = self.sections[at].write();
        match rng.below(6) {
            0 => {
                self.sections.remove(at);
            }
            1 => {
                let to = rng.below(self.sections.len());
                self.sections.swap(at, to);
            }
            2 => self.sections.insert(at, Section::Other(id, body)),
            _ => {
                fallback(&mut body, max);
                self.sections[at] = Section::Other(id, body);
            }
        }
    }

    /// Inserts a call, which may be recursive or target a missing function.
    fn insert_call(&mut self, rng: &mut Rng) {
        let Some(bodies) = self.bodies() else { return };
        let callee = rng.below(bodies.len() + 1) as u32;
        let function = rng.below(bodies.len());
        let mut code = Vec::new();
        for instruction in [
            Instruction::LocalGet(rng.below(2) as u32),
            Instruction::LocalGet(rng.below(2) as u32),
            Instruction::Call(callee),
        ] {
            instruction.encode(&mut code);
        }
        let body = &mut bodies[function];
        let starts = op_offsets(body);
        let Some(at) = starts.get(rng.below(starts.len())) else { return };
        body.splice(at..at, code);
    }

    /// Replaces a range of instructions with a range from a random function.
    fn splice(&mut self, rng: &mut Rng) {
        let Some(bodies) = self.bodies() else { return };
        let (from, to) = (rng.below(bodies.len()), rng.below(bodies.len()));
        let cut = |body: &[u8], rng: &mut Rng| {
            let starts = op_offsets(body);
            let range = rng.range(starts.len().checked_sub(1)?);
            Some(starts[range.start]..starts[range.end])
        };
        let Some(taken) = cut(&bodies[from], rng) else { return };
        let taken = bodies[from][taken].to_vec();
        let Some(target) = cut(&bodies[to], rng) else { return };
        bodies[to].splice(target, taken);
    }

    /// Duplicates or removes a function, sometimes without updating the function section.
    fn functions(&mut self, rng: &mut Rng) {
        let Some(bodies) = self.bodies() else { return };
        let (at, drop, both) = (rng.below(bodies.len()), rng.below(2) == 0, rng.below(8) > 0);
        match drop {
            true => drop_at(bodies, at),
            false => bodies.insert(at, bodies[at].clone()),
        }
        let types = self.sections.iter_mut().find_map(|section| match section {
            Section::Functions(types) => Some(types),
            _ => None,
        });
        if let Some(types) = types.filter(|types| both && at < types.len()) {
            match drop {
                true => drop_at(types, at),
                false => types.insert(at, types[at]),
            }
        }
    }
}

fn drop_at<T>(list: &mut Vec<T>, at: usize) {
    list.remove(at);
}

impl Section {
    fn read(id: u8, bytes: &[u8]) -> Section {
        let known = match id {
            FUNCTION_SECTION => types(bytes).map(Section::Functions),
            CODE_SECTION => bodies(bytes).map(Section::Code),
            _ => None,
        };
        known.unwrap_or_else(|| Section::Other(id, bytes.to_vec()))
    }

    fn write(&self) -> (u8, Vec<u8>) {
        let mut bytes = Vec::new();
        match self {
            Section::Functions(types) => {
                types.as_slice().encode(&mut bytes);
                (FUNCTION_SECTION, bytes)
            }
            Section::Code(bodies) => {
                bodies.len().encode(&mut bytes);
                for body in bodies {
                    body.encode(&mut bytes);
                }
                (CODE_SECTION, bytes)
            }
            Section::Other(id, body) => (*id, body.clone()),
        }
    }
}

fn types(bytes: &[u8]) -> Option<Vec<u32>> {
    let mut reader = BinaryReader::new(bytes, 0);
    let count = reader.read_var_u32().ok()?;
    let types = (0..count).map_while(|_| reader.read_var_u32().ok()).collect::<Vec<_>>();
    (reader.eof() && types.len() == count as usize).then_some(types)
}

fn bodies(bytes: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut reader = BinaryReader::new(bytes, 0);
    let count = reader.read_var_u32().ok()?;
    let mut bodies = Vec::new();
    for _ in 0..count {
        let length = reader.read_var_u32().ok()?;
        bodies.push(reader.read_bytes(length as usize).ok()?.to_vec());
    }
    reader.eof().then_some(bodies)
}

/// Returns the offset of each instruction in a body, up to the first parse error.
fn op_offsets(body: &[u8]) -> Vec<usize> {
    let body = FunctionBody::new(BinaryReader::new(body, 0));
    let Ok(operators) = body.get_operators_reader() else { return Vec::new() };
    operators.into_iter_with_offsets().map_while(|found| Some(found.ok()?.1 as usize)).collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{Module, module};
    use crate::fuzz::mutate::rng::Rng;
    use crate::whitelist::{WhitelistError, examine};

    fn seed(name: &str) -> Vec<u8> {
        let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fuzz/corpus/loader");
        std::fs::read(corpus.join(name)).expect(name)
    }

    #[test]
    fn modules_round_trip() {
        for name in ["fixture-0", "functions-0", "game-2", "forward-call"] {
            let bytes = seed(name);
            assert_eq!(Module::read(&bytes).expect(name).write(), bytes, "{name}");
        }
    }

    /// A short run must produce accepted modules and each main kind of rejection.
    #[test]
    fn mutations_reach_the_whitelist_checks() {
        let start = seed("fixture-0");
        let (mut passed, mut backward, mut missing, mut invalid) = (0, 0, 0, 0);
        for seed in 0..2_000 {
            let mut rng = Rng::new(!seed);
            let mutant = module(&start, 1_024, seed, &mut |bytes, max| rng.flip(bytes, max));
            assert!(mutant.len() <= 1_024);
            match examine(&mutant) {
                Ok(_) if mutant != start => passed += 1,
                Err(WhitelistError::BackwardCall { .. }) => backward += 1,
                Err(WhitelistError::Missing { .. }) => missing += 1,
                Err(WhitelistError::Invalid { .. }) => invalid += 1,
                _ => {}
            }
        }
        for (label, count) in
            [("passed", passed), ("backward", backward), ("missing", missing), ("invalid", invalid)]
        {
            assert!(count >= 5, "{label}: {count} of 2000");
        }
    }
}
