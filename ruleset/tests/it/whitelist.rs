//! The loader accepts only the subset of WebAssembly that the emitter produces.

use cairn_ruleset::ir::{Audience, On, OnFault, Type};
use cairn_ruleset::layout::{CTX_SLOTS_MAX, OUT_SLOTS_MAX, PARAMS_MAX};
use cairn_ruleset::limits::CODE_BYTES_MAX;
use cairn_ruleset::meta::{FragmentMeta, OutcomeMeta, PayloadMeta, RuleMeta, SECTION, Segment};
use cairn_ruleset::whitelist::{
    COST_MAX, FUNCTIONS_MAX, LOCALS_MAX, OUTCOMES_MAX, RULES_MAX, WhitelistError, examine, prove,
};
use proptest::prelude::*;
use wasm_encoder::{
    BlockType, CodeSection, ConstExpr, CustomSection, DataSection, ElementSection, Elements,
    EntityType, ExportKind, ExportSection, Function, FunctionSection, GlobalSection, GlobalType,
    ImportSection, Instruction as I, MemArg, MemArgTarget, MemorySection, MemoryType, Module,
    RefType, StartSection, TableSection, TableType, TypeSection, ValType,
};

fn meta() -> FragmentMeta {
    FragmentMeta {
        name: "f/kill".into(),
        on: On::Trigger(0),
        fields: 1,
        counters: 0,
        timers: 0,
        params: 0,
        rules: Vec::new(),
        masks: Vec::new(),
    }
}

/// Describes a test module. The default is valid, and each test changes one property.
struct Spec {
    imports: bool,
    table: bool,
    memories: Vec<(u64, Option<u64>)>,
    global: bool,
    exports: Vec<(&'static str, ExportKind, u32)>,
    start: bool,
    elements: bool,
    functions: Vec<(u32, Vec<I<'static>>)>,
    data: bool,
    custom: Vec<(&'static str, Vec<u8>)>,
    results: Vec<ValType>,
}

impl Default for Spec {
    fn default() -> Spec {
        Spec {
            imports: false,
            table: false,
            memories: vec![(16, Some(16))],
            global: false,
            exports: vec![("memory", ExportKind::Memory, 0), ("eval", ExportKind::Func, 0)],
            start: false,
            elements: false,
            functions: vec![(0, vec![I::End])],
            data: false,
            custom: vec![(SECTION, meta().encode())],
            results: Vec::new(),
        }
    }
}

impl Spec {
    fn body(instructions: &[I<'static>]) -> Spec {
        let mut body = instructions.to_vec();
        body.push(I::End);
        Spec { functions: vec![(0, body)], ..Spec::default() }
    }

    fn bytes(&self) -> Vec<u8> {
        let mut module = Module::new();
        let mut types = TypeSection::new();
        types.ty().function([ValType::I32, ValType::I32], self.results.iter().copied());
        types.ty().function([], []);
        module.section(&types);
        if self.imports {
            let mut imports = ImportSection::new();
            imports.import("env", "clock", EntityType::Function(0));
            module.section(&imports);
        }
        let mut declarations = FunctionSection::new();
        for _ in &self.functions {
            declarations.function(0);
        }
        module.section(&declarations);
        if self.table {
            let mut tables = TableSection::new();
            tables.table(TableType {
                element_type: RefType::FUNCREF,
                minimum: 1,
                maximum: None,
                table64: false,
                shared: false,
            });
            module.section(&tables);
        }
        let mut memories = MemorySection::new();
        for (minimum, maximum) in &self.memories {
            memories.memory(MemoryType {
                minimum: *minimum,
                maximum: *maximum,
                memory64: false,
                shared: false,
                page_size_log2: None,
            });
        }
        module.section(&memories);
        if self.global {
            let mut globals = GlobalSection::new();
            let ty = GlobalType { val_type: ValType::I64, mutable: true, shared: false };
            globals.global(ty, &ConstExpr::i64_const(0));
            module.section(&globals);
        }
        let mut exports = ExportSection::new();
        for (name, kind, index) in &self.exports {
            exports.export(name, *kind, *index);
        }
        module.section(&exports);
        if self.start {
            module.section(&StartSection { function_index: 0 });
        }
        if self.elements {
            let mut elements = ElementSection::new();
            elements.active(None, &ConstExpr::i32_const(0), Elements::Functions((&[0]).into()));
            module.section(&elements);
        }
        let mut code = CodeSection::new();
        for (locals, body) in &self.functions {
            let mut function = Function::new([(*locals, ValType::I64)]);
            for instruction in body {
                function.instruction(instruction);
            }
            code.function(&function);
        }
        module.section(&code);
        if self.data {
            let mut data = DataSection::new();
            data.active(0, &ConstExpr::i32_const(0), [1, 2, 3]);
            module.section(&data);
        }
        for (name, data) in &self.custom {
            module.section(&CustomSection { name: (*name).into(), data: data.into() });
        }
        module.finish()
    }
}

fn rejected(spec: Spec) -> WhitelistError {
    prove(&spec.bytes()).expect_err("the module should be rejected")
}

#[test]
fn the_smallest_module_passes() {
    let proof = examine(&Spec::default().bytes()).unwrap();
    assert_eq!(proof.meta, meta());
    assert_eq!(proof.cost, 1);
}

#[test]
fn forbidden_sections_are_named() {
    let specs = [
        ("import", Spec { imports: true, ..Spec::default() }),
        ("table", Spec { table: true, ..Spec::default() }),
        ("global", Spec { global: true, ..Spec::default() }),
        ("start", Spec { start: true, ..Spec::default() }),
        ("element", Spec { elements: true, ..Spec::default() }),
        ("data", Spec { data: true, ..Spec::default() }),
        ("custom", Spec { custom: vec![("name", vec![0])], ..Spec::default() }),
    ];
    for (word, spec) in specs {
        let error = rejected(spec);
        let WhitelistError::Section { section, offset } = &error else { panic!("{error}") };
        assert!(section.contains(word) && *offset > 0, "{error}");
    }
}

#[test]
fn memories_are_exactly_sixteen_pages() {
    for memory in [(17, Some(17)), (16, Some(17)), (15, Some(16)), (16, None), (0, Some(16))] {
        let error = rejected(Spec { memories: vec![memory], ..Spec::default() });
        assert!(matches!(error, WhitelistError::Memory { .. }), "{error}");
    }
    let two = rejected(Spec { memories: vec![(16, Some(16)); 2], ..Spec::default() });
    assert!(matches!(two, WhitelistError::Limit { what: "memories", actual: 2, max: 1 }), "{two}");
    assert!(prove(&Spec { memories: Vec::new(), ..Spec::default() }.bytes()).is_err());
}

#[test]
fn forbidden_instructions_are_named() {
    let bodies: Vec<(&str, Vec<I<'static>>)> = vec![
        ("Loop", vec![I::Loop(BlockType::Empty), I::End]),
        ("Block", vec![I::Block(BlockType::Empty), I::End]),
        ("Br", vec![I::Br(0)]),
        ("If", vec![I::LocalGet(0), I::If(BlockType::Empty), I::End]),
        ("MemoryGrow", vec![I::I32Const(1), I::MemoryGrow(0), I::Drop]),
        ("MemorySize", vec![I::MemorySize(0), I::Drop]),
        ("Unreachable", vec![I::Unreachable]),
        ("Return", vec![I::Return]),
        (
            "I32Load8U",
            vec![
                I::LocalGet(0),
                I::I32Load8U(MemArg {
                    offset: 0,
                    align: 0,
                    target: MemArgTarget::Memory(0),
                    ordering: None,
                }),
                I::Drop,
            ],
        ),
    ];
    for (name, body) in bodies {
        let error = rejected(Spec::body(&body));
        let WhitelistError::Opcode { opcode, offset, function: 0 } = &error else {
            panic!("{name}: {error}")
        };
        assert!(opcode.starts_with(name) && *offset > 0, "{error}");
    }
}

#[test]
fn floats_do_not_validate() {
    let float = Spec::body(&[I::F64Const(1.0f64.into()), I::Drop]);
    assert!(matches!(rejected(float), WhitelistError::Invalid { .. }));
    let convert = Spec::body(&[I::LocalGet(0), I::F32ConvertI32S, I::Drop]);
    assert!(matches!(rejected(convert), WhitelistError::Invalid { .. }));
}

#[test]
fn only_forward_calls_are_allowed() {
    let call = |callee| vec![I::LocalGet(0), I::LocalGet(1), I::Call(callee), I::End];
    let recursion = rejected(Spec { functions: vec![(0, call(0))], ..Spec::default() });
    assert!(
        matches!(recursion, WhitelistError::BackwardCall { function: 0, callee: 0, .. }),
        "{recursion}"
    );
    let functions = vec![(0, call(1)), (0, call(0))];
    let backward = rejected(Spec { functions, ..Spec::default() });
    assert!(
        matches!(backward, WhitelistError::BackwardCall { function: 1, callee: 0, .. }),
        "{backward}"
    );
    let functions = vec![(0, call(1)), (0, vec![I::End])];
    assert!(prove(&Spec { functions, ..Spec::default() }.bytes()).is_ok());
}

/// Even with only forward calls, n functions can execute 2ⁿ instructions.
#[test]
fn exponential_cost_is_refused() {
    let twice = |callee| {
        let call = [I::LocalGet(0), I::LocalGet(1), I::Call(callee)];
        let mut body = call.to_vec();
        body.extend(call);
        body.push(I::End);
        (0, body)
    };
    let mut functions: Vec<_> = (1..64).map(twice).collect();
    functions.push((0, vec![I::End]));
    let error = rejected(Spec { functions, ..Spec::default() });
    let WhitelistError::Limit { actual, max: COST_MAX, .. } = error else { panic!("{error}") };
    assert!(actual > COST_MAX);
}

#[test]
fn local_size_and_function_limits_are_enforced() {
    let locals = |count| Spec { functions: vec![(count, vec![I::End])], ..Spec::default() };
    assert!(prove(&locals(LOCALS_MAX).bytes()).is_ok());
    assert!(matches!(rejected(locals(LOCALS_MAX + 1)), WhitelistError::Limit { .. }));
    assert!(matches!(rejected(locals(u32::MAX)), WhitelistError::Limit { .. }));
    let huge = Spec { custom: vec![(SECTION, vec![1; 70_000])], ..Spec::default() };
    assert!(matches!(rejected(huge), WhitelistError::TooLong { .. }));
    let many = Spec { functions: vec![(0, vec![I::End]); 1_025], ..Spec::default() };
    assert!(matches!(rejected(many), WhitelistError::Limit { .. }));
}

/// Asserts that `spec(limit)` is accepted, and that `spec(limit + 1)` exceeds that limit.
fn assert_limit(limit: usize, spec: impl Fn(usize) -> Spec) {
    if let Err(error) = prove(&spec(limit).bytes()) {
        panic!("{error}");
    }
    let error = rejected(spec(limit + 1));
    let WhitelistError::Limit { max, .. } = error else { panic!("{error}") };
    assert_eq!(max, limit as u64, "{error}");
}

#[test]
fn metadata_and_code_limits_are_exact() {
    let with_meta =
        |meta: FragmentMeta| Spec { custom: vec![(SECTION, meta.encode())], ..Spec::default() };
    let outcome = |values: usize| OutcomeMeta {
        name: String::new(),
        audience: Audience::Caller,
        loot: None,
        payload: vec![PayloadMeta { name: String::new(), ty: Type::Int }; values],
    };
    let rule = |outcomes: Vec<OutcomeMeta>| RuleMeta {
        name: String::new(),
        hash: 0,
        on_fault: OnFault::Skip,
        outcomes,
    };
    let rules = |rules: Vec<RuleMeta>| with_meta(FragmentMeta { rules, ..meta() });
    assert_limit(FUNCTIONS_MAX as usize, |count| Spec {
        functions: vec![(0, vec![I::End]); count],
        ..Spec::default()
    });
    assert_limit(RULES_MAX, |count| rules(vec![rule(Vec::new()); count]));
    assert_limit(OUTCOMES_MAX, |count| rules(vec![rule(vec![outcome(0); count])]));
    assert_limit(PARAMS_MAX, |count| with_meta(FragmentMeta { params: count as u16, ..meta() }));
    assert_limit(CTX_SLOTS_MAX, |count| with_meta(FragmentMeta { fields: count as u16, ..meta() }));
    // The output slot limit is unreachable: 64 KiB of metadata holds only about 30,000 values.
    const { assert!(OUT_SLOTS_MAX > CODE_BYTES_MAX) };
    let masks = vec![0; 30_000];
    assert!(prove(&with_meta(FragmentMeta { masks, ..meta() }).bytes()).is_ok());
    // Cost: three instructions for each store, and one `end`.
    let store = [
        I::LocalGet(1),
        I::I64Const(0),
        I::I64Store(MemArg {
            offset: 0,
            align: 3,
            target: MemArgTarget::Memory(0),
            ordering: None,
        }),
    ];
    let body = |stores: usize| Spec::body(&vec![store.clone(); stores].concat());
    assert_eq!(examine(&body(9).bytes()).map(|proof| proof.cost), Ok(28));
}

#[test]
fn a_module_has_at_most_64_kibibytes() {
    let empty = Spec { custom: vec![(SECTION, vec![0; 65_000])], ..Spec::default() };
    let padding = CODE_BYTES_MAX - empty.bytes().len() + 65_000;
    let padded = |length| Spec { custom: vec![(SECTION, vec![0; length])], ..Spec::default() };
    assert_eq!(padded(padding).bytes().len(), CODE_BYTES_MAX);
    assert!(matches!(rejected(padded(padding)), WhitelistError::Meta(_)));
    let actual_bytes = CODE_BYTES_MAX + 1;
    assert_eq!(rejected(padded(padding + 1)), WhitelistError::TooLong { actual_bytes });
}

#[test]
fn exports_are_exact() {
    let memory = ("memory", ExportKind::Memory, 0);
    let eval = ("eval", ExportKind::Func, 0);
    let specs = [
        vec![memory],
        vec![eval],
        vec![memory, ("run", ExportKind::Func, 0)],
        vec![memory, eval, ("more", ExportKind::Func, 0)],
        vec![("memory", ExportKind::Func, 0), eval],
        vec![memory, ("eval", ExportKind::Func, 9)],
    ];
    for exports in specs {
        rejected(Spec { exports, ..Spec::default() });
    }
    let functions = vec![(0, vec![I::I32Const(1), I::End])];
    let typed = Spec { functions, results: vec![ValType::I32], ..Spec::default() };
    assert!(matches!(rejected(typed), WhitelistError::Export { .. }));
}

#[test]
fn metadata_section_is_validated() {
    let with = |custom| Spec { custom, ..Spec::default() };
    assert!(matches!(rejected(with(Vec::new())), WhitelistError::Missing { .. }));
    let twice = vec![(SECTION, meta().encode()), (SECTION, meta().encode())];
    assert!(matches!(rejected(with(twice)), WhitelistError::Section { .. }));
    let mut longer = meta().encode();
    longer.push(0);
    assert!(matches!(rejected(with(vec![(SECTION, longer)])), WhitelistError::Meta(_)));
    assert!(matches!(rejected(with(vec![(SECTION, Vec::new())])), WhitelistError::Meta(_)));
    let wide = FragmentMeta { fields: u16::MAX, ..meta() };
    assert!(matches!(rejected(with(vec![(SECTION, wide.encode())])), WhitelistError::Limit { .. }));
}

fn sample() -> Vec<u8> {
    let load = |offset| {
        I::I64Load(MemArg { offset, align: 3, target: MemArgTarget::Memory(0), ordering: None })
    };
    let mut spec = Spec::body(&[
        I::LocalGet(1),
        I::LocalGet(0),
        load(64),
        I::I64Const(5),
        I::I64Add,
        I::I64Store(MemArg {
            offset: 8,
            align: 3,
            target: MemArgTarget::Memory(0),
            ordering: None,
        }),
        I::LocalGet(0),
        I::LocalGet(1),
        I::Call(1),
    ]);
    spec.functions.push((2, vec![I::I64Const(1), I::LocalSet(2), I::End]));
    spec.bytes()
}

#[test]
fn truncation_and_trailing_bytes_are_rejected() {
    let bytes = sample();
    assert!(prove(&bytes).is_ok());
    for end in 0..bytes.len() {
        assert!(prove(&bytes[..end]).is_err(), "{end} of {} bytes", bytes.len());
    }
    for tail in [&[0u8][..], &[1], b"garbage", &bytes] {
        let longer = [&bytes, tail].concat();
        assert!(prove(&longer).is_err(), "{tail:?}");
    }
}

proptest! {
    #[test]
    fn flipped_bits_never_panic(flips in prop::collection::vec((any::<prop::sample::Index>(), 0u8..8), 1..6)) {
        let mut bytes = sample();
        for (at, bit) in flips {
            let at = at.index(bytes.len());
            bytes[at] ^= 1 << bit;
        }
        let _ = prove(&bytes);
    }

    #[test]
    fn random_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = prove(&bytes);
        let _ = prove(&[b"\0asm\x01\0\0\0", bytes.as_slice()].concat());
    }
}
