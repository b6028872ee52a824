//! Seeded miscompilations are detected in every back end, shrunk, and reported reproducibly.

use cairn_agree::{Backend, Case, compare, shrink};
use cairn_ruleset::ir::{BinaryOp as B, Expr, Program};
use cairn_ruleset::whitelist;

/// Visits every expression of a program, operands first.
fn visit_exprs(program: &mut Program, visit: &dyn Fn(&mut Expr)) {
    fn walk(expr: &mut Expr, visit: &dyn Fn(&mut Expr)) {
        match expr {
            Expr::Not(a) | Expr::Neg(a) | Expr::Abs(a) => walk(a, visit),
            Expr::Chance { p: a, .. } | Expr::Pick { n: a, .. } | Expr::Bucket { n: a, .. } => {
                walk(a, visit);
            }
            Expr::Binary(_, a, b) => {
                walk(a, visit);
                walk(b, visit);
            }
            Expr::Select(c, a, b) => {
                walk(c, visit);
                walk(a, visit);
                walk(b, visit);
            }
            _ => {}
        }
        visit(expr);
    }
    for fragment in &mut program.fragments {
        for rule in &mut fragment.rules {
            walk(&mut rule.when, visit);
            for outcome in &mut rule.outcomes {
                outcome.loot.iter_mut().for_each(|loot| walk(&mut loot.count, visit));
                outcome.payload.iter_mut().for_each(|value| walk(&mut value.value, visit));
            }
        }
        for mask in &mut fragment.masks {
            mask.entries.iter_mut().for_each(|entry| walk(entry, visit));
        }
    }
}

/// A mutation that compiles the operator `correct` as `wrong`.
fn replace_op(wrong: B, correct: B) -> impl Fn(&mut Program) {
    move |program| {
        visit_exprs(program, &|expr| {
            if let Expr::Binary(op, ..) = expr
                && *op == correct
            {
                *op = wrong;
            }
        });
    }
}

fn rewrite(change: impl Fn(&mut Expr)) -> impl Fn(&mut Program) {
    move |program| visit_exprs(program, &change)
}

type Mutation = Box<dyn Fn(&mut Program)>;

/// Returns plausible miscompilations by name, including subtle ones.
fn mutations() -> Vec<(&'static str, Mutation)> {
    let mut mutations: Vec<(&'static str, Mutation)> = Vec::new();
    for (name, wrong, correct) in [
        ("< as <=", B::Le, B::Lt),
        ("<= as <", B::Lt, B::Le),
        ("> as >=", B::Ge, B::Gt),
        (">= as >", B::Gt, B::Ge),
        ("== as !=", B::Ne, B::Eq),
        ("!= as ==", B::Eq, B::Ne),
        ("&& as ||", B::Or, B::And),
        ("|| as &&", B::And, B::Or),
        ("+ as -", B::Sub, B::Add),
        ("- as +", B::Add, B::Sub),
        ("* as +", B::Add, B::Mul),
        ("/ as %", B::Rem, B::Div),
        ("% as /", B::Div, B::Rem),
        ("min as max", B::Max, B::Min),
        ("max as min", B::Min, B::Max),
        ("decimal * not rescaled", B::Mul, B::MulDecimal),
        ("decimal / not rescaled", B::Div, B::DivDecimal),
    ] {
        mutations.push((name, Box::new(replace_op(wrong, correct))));
    }
    mutations.push((
        "conditional arms swapped",
        Box::new(rewrite(|expr| {
            if let Expr::Select(_, then, otherwise) = expr {
                std::mem::swap(then, otherwise);
            }
        })),
    ));
    mutations.push((
        "abs omitted",
        Box::new(rewrite(|expr| {
            if let Expr::Abs(inner) = expr {
                *expr = (**inner).clone();
            }
        })),
    ));
    mutations.push((
        "! omitted",
        Box::new(rewrite(|expr| {
            if let Expr::Not(inner) = expr {
                *expr = (**inner).clone();
            }
        })),
    ));
    mutations.push((
        "draw index off by one",
        Box::new(rewrite(|expr| {
            if let Expr::Chance { draw, .. } | Expr::Pick { draw, .. } = expr {
                *draw += 1;
            }
        })),
    ));
    mutations.push((
        "a bucket with the wrong salt",
        Box::new(rewrite(|expr| {
            if let Expr::Bucket { salt, .. } = expr {
                *salt ^= 1;
            }
        })),
    ));
    mutations.push((
        "overrides ignored",
        Box::new(|program: &mut Program| {
            program.params.iter_mut().for_each(|param| param.overrides.clear());
        }),
    ));
    mutations.push((
        "zone and shard swapped",
        Box::new(|program: &mut Program| {
            for param in &mut program.params {
                for entry in &mut param.overrides {
                    let scope = &mut entry.scope;
                    std::mem::swap(&mut scope.zone, &mut scope.shard);
                }
                param.overrides.sort_by(|a, b| a.scope.cmp(&b.scope));
            }
        }),
    ));
    mutations.push((
        "another counter's or timer's slot",
        Box::new(rewrite(|expr| {
            if let Expr::Active(timer) = expr {
                *timer ^= 1;
            }
        })),
    ));
    mutations
}

#[test]
fn every_mutation_is_detected() {
    let mut missed = Vec::new();
    for (name, mutate) in mutations() {
        let found = |seed| {
            let case = Case::mutated(seed, 50, &mutate);
            !compare(Backend::Opcodes, &[case]).expect("the interpreter runs").is_empty()
        };
        if !(0..300).any(found) {
            missed.push(name);
        }
    }
    assert!(missed.is_empty(), "undetected: {missed:?}");
}

#[test]
#[ignore = "needs node"]
fn mutation_is_detected_in_every_back_end() {
    let mutate = replace_op(B::Le, B::Lt);
    let cases: Vec<_> = (0..60).map(|seed| Case::mutated(seed, 50, &mutate)).collect();
    let mut seeds = Vec::new();
    for backend in Backend::ALL {
        let found = compare(backend, &cases).unwrap_or_else(|error| panic!("{error}"));
        assert!(!found.is_empty(), "{} missed the mutation", backend.name());
        seeds.push(found.iter().map(|difference| difference.seed).collect::<Vec<_>>());
    }
    assert!(seeds.windows(2).all(|pair| pair[0] == pair[1]), "back ends disagree: {seeds:?}");
}

/// Mutates the module's bytes, as a bug in an emitter or code generator would.
#[test]
#[ignore = "slow: a search for each mutation"]
fn changed_opcode_is_detected() {
    for (name, opcode, wrong) in [
        ("i64.lt_s as i64.le_s", 0x53, 0x57),
        ("i64.gt_s as i64.ge_s", 0x55, 0x59),
        ("i64.add as i64.sub", 0x7C, 0x7D),
        ("i64.mul as i64.add", 0x7E, 0x7C),
        ("i64.shr_u as i64.shl", 0x88, 0x86),
        ("i32.and as i32.or", 0x71, 0x72),
    ] {
        let found = (0..100).any(|seed| {
            let mut case = Case::new(seed, 50);
            for unit in &mut case.units {
                let at = unit.wasm.iter().rposition(|byte| *byte == opcode);
                let Some(at) = at else { continue };
                unit.wasm[at] = wrong;
                if whitelist::prove(&unit.wasm).is_err() {
                    unit.wasm[at] = opcode;
                }
            }
            !compare(Backend::Wasmtime, &[case]).expect("wasmtime runs").is_empty()
        });
        assert!(found, "undetected: {name}");
    }
}

#[test]
fn difference_is_shrunk() {
    let mutate = replace_op(B::Sub, B::Add);
    let (case, difference) = (0..100)
        .find_map(|seed| {
            let case = Case::mutated(seed, 50, &mutate);
            let found = compare(Backend::Opcodes, std::slice::from_ref(&case)).expect("it runs");
            let large = found.into_iter().find(|difference| difference.size > 20)?;
            Some((case, large))
        })
        .expect("a large program with a sum");
    let before = difference.size;
    let small = shrink(difference, &case, &mutate).expect("the interpreter runs");
    assert!(small.size <= 8, "{before} became {}:\n{small}", small.size);
    let text = small.to_string();
    assert!(text.contains(" + "), "{text}");
    let command = format!("cargo xtask agree --seed {} --programs 1 --inputs 50", case.seed);
    assert!(text.contains(&command), "{text}");
}
