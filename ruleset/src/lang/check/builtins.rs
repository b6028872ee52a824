//! Type checking and lowering of built-in functions.

use super::index::Symbol;
use super::infer::{Checker, RecordMode, Ty, Val};
use super::interval::{self, Interval};
use crate::ir::{BinaryOp, DECIMAL_ONE, Expr, INSTANT_MAX, On, Type};
use crate::lang::Code;
use crate::lang::declare::constant::{pluralize, shorten};
use crate::lang::declare::timers;
use crate::lang::diagnostics::names::Names;
use crate::lang::session::At;
use crate::lang::syntax::literal;
use crate::lang::syntax::tree::NodeKind;

/// Name, minimum and maximum argument count, and usage of each built-in.
pub(crate) const BUILTINS: [(&str, usize, usize, &str); 13] = [
    ("min", 2, 16, "min(a, b, …)"),
    ("max", 2, 16, "max(a, b, …)"),
    ("clamp", 3, 3, "clamp(value, low, high)"),
    ("abs", 1, 1, "abs(value)"),
    ("one_of", 2, 65, "one_of(value, a, b, …)"),
    ("between", 3, 3, "between(value, low, high)"),
    ("rate", 1, 1, "rate(counter)"),
    ("since", 1, 1, "since(instant)"),
    ("active", 1, 1, "active(timer)"),
    ("chance", 1, 1, "chance(probability)"),
    ("pick", 1, 1, "pick(n)"),
    ("bucket", 1, 1, "bucket(n)"),
    ("lookup", 2, 3, "lookup(data.table.column, key, default)"),
];

/// Maximum argument of `pick` and `bucket`, because draws have 32 bits.
const OUTCOME_COUNT_MAX: i64 = 1 << 31;

/// Help for attempts to read the current time.
pub(crate) const NOW_HELP: &str = "write `since(instant)` for how long ago something was, or `active(timer)` for whether it is on";

/// Returns help for a function name from another language.
fn foreign_function(name: &str) -> Option<&'static str> {
    Some(match name.to_ascii_lowercase().as_str() {
        "now" | "time" | "today" | "date" | "timestamp" | "current_time" => NOW_HELP,
        "floor" | "round" | "ceil" | "trunc" | "to_int" => {
            "decimals never become whole numbers: compute with whole numbers, as in `level * 3 / 2`"
        }
        "random" | "rand" | "rnd" | "roll" | "dice" => {
            "write `chance(0.25)` for a 25 % probability, or `pick(6)` for a number from 0 to 5"
        }
        "in" | "contains" | "any_of" | "is_one_of" => "write `one_of(value, \"a\", \"b\")`",
        "if" | "iif" | "select" => "write `(condition ? value : other value)`",
        "and" => "write `(a && b)`",
        "or" => "write `(a || b)`",
        "not" => "write `!value`",
        _ => return None,
    })
}

impl Checker<'_, '_> {
    pub(crate) fn call(&mut self, at: At, hint: Option<Type>) -> Val {
        let mut args = self.session.children(at);
        if args.is_empty() {
            return self.error_val(at);
        }
        let name_at = args.remove(0);
        let name = self.session.text(name_at);
        let Some((_, min, max, usage)) = BUILTINS.iter().find(|known| known.0 == name) else {
            let foreign = foreign_function(name);
            let suggestion = match foreign {
                Some(_) => None,
                None => self.session.similar(name, BUILTINS.iter().map(|known| known.0)),
            };
            let all: Vec<&str> = BUILTINS.iter().map(|known| known.0).collect();
            self.error(
                Code::UnknownFunction,
                name_at,
                format!("there is no function `{}`", shorten(name)),
                format!("the functions are {}", crate::lang::declare::shape::list(&all)),
                suggestion
                    .as_ref()
                    .map_or(foreign.unwrap_or("use one of them").to_owned(), |suggestion| {
                        format!("did you mean `{suggestion}`?")
                    }),
            );
            // Check the arguments anyway, unless the intended function takes a bare name.
            if !matches!(suggestion.as_deref(), Some("rate" | "active" | "lookup")) {
                for arg in args {
                    self.infer(arg, None);
                }
            }
            self.session.fix(name_at, suggestion);
            return self.error_val(at);
        };
        if args.len() < *min || args.len() > *max {
            let expected = match (min, max) {
                (1, 1) => "one".to_owned(),
                (min, max) if min == max => min.to_string(),
                (min, max) => format!("{min} to {max}"),
            };
            self.error(
                Code::WrongArguments,
                at,
                format!(
                    "`{name}` has {}, but {expected} {} required",
                    pluralize(args.len(), "argument"),
                    if *max == 1 { "is" } else { "are" }
                ),
                "each argument has its own meaning",
                match self.decimal_comma(&args).filter(|_| *max == 1) {
                    Some(decimal) => format!("a decimal has a point: write `{decimal}`"),
                    None => format!("write `{usage}`"),
                },
            );
            return self.error_val(at);
        }
        match (name, &args[..]) {
            ("rate", [arg]) => self.rate(at, *arg),
            ("active", [arg]) => self.active(at, *arg),
            ("chance", [arg]) => self.chance(at, *arg),
            ("pick", [arg]) => self.pick(at, *arg),
            ("bucket", [arg]) => self.bucket(at, *arg),
            ("since", [arg]) => self.since(at, *arg),
            ("lookup", [column, key, default @ ..]) => {
                self.lookup(at, *column, *key, default.first().copied())
            }
            ("abs", [arg]) => self.abs(at, *arg, hint),
            ("one_of", args) => self.one_of(at, args),
            ("between", args) => self.between(at, args),
            ("clamp", args) => {
                let args = self.unify_args(at, args, hint, name);
                let Some([value, low, high]) =
                    args.and_then(|args| <[Val; 3]>::try_from(args).ok())
                else {
                    return self.error_val(at);
                };
                let Ty::Known(ty) = value.ty else { return self.error_val(at) };
                let value = self.lower_binary(at, BinaryOp::Max, ty, value, low);
                self.lower_binary(at, BinaryOp::Min, ty, value, high)
            }
            (_, args) => {
                let op = if name == "min" { BinaryOp::Min } else { BinaryOp::Max };
                let Some(args) = self.unify_args(at, args, hint, name) else {
                    return self.error_val(at);
                };
                let mut args = args.into_iter();
                let Some(mut value) = args.next() else { return self.error_val(at) };
                for arg in args {
                    let Ty::Known(ty) = value.ty else { return self.error_val(at) };
                    value = self.lower_binary(at, op, ty, value, arg);
                }
                value
            }
        }
    }

    /// Infers `args` as one ordered type. Reports an error and returns `None` if they have none.
    fn unify_args(
        &mut self,
        at: At,
        args: &[At],
        hint: Option<Type>,
        name: &str,
    ) -> Option<Vec<Val>> {
        let hint = hint.filter(|ty| matches!(ty, Type::Duration | Type::Instant));
        // String literals take the type of the other arguments, and fall back to the hint.
        let mut values: Vec<(usize, Val)> = Vec::with_capacity(args.len());
        let (texts, others): (Vec<_>, Vec<_>) =
            args.iter().enumerate().partition(|(_, arg)| self.is_only_text(**arg));
        for (number, arg) in others {
            values.push((number, self.infer(*arg, hint)));
        }
        let sibling_ty = values.iter().find_map(|(_, value)| match value.ty {
            Ty::Known(ty) if !value.literal => Some(ty),
            _ => None,
        });
        for (number, arg) in texts {
            values.push((number, self.infer(*arg, sibling_ty.or(hint))));
        }
        values.sort_by_key(|(number, _)| *number);
        let mut values: Vec<Val> = values.into_iter().map(|(_, value)| value).collect();
        if values.iter().any(|value| value.ty == Ty::Error) {
            return None;
        }
        let known = values.iter().find_map(|value| match value.ty {
            Ty::Known(ty) if !value.literal => Some(ty),
            _ => None,
        });
        // If all arguments are strings and there is no hint, assume durations.
        let ty = known.or(hint).unwrap_or(Type::Duration);
        for (value, arg) in values.iter_mut().zip(args) {
            if value.literal && value.ty != Ty::Known(ty) {
                *value = self.infer(*arg, Some(ty));
            }
        }
        let decimal = values.iter().any(|value| value.ty == Ty::Known(Type::Decimal));
        let mut result = Vec::with_capacity(values.len());
        for value in values {
            let value = match value.ty {
                Ty::Known(Type::Int) if decimal => self.widen(value),
                _ => value,
            };
            result.push(value);
        }
        if result.iter().any(|value| value.ty == Ty::Error) {
            return None;
        }
        let first = result.first()?;
        if let Some(other) = result.iter().find(|value| value.ty != first.ty) {
            self.mismatch(at, name, first, other);
            return None;
        }
        if !matches!(
            first.ty,
            Ty::Known(Type::Int | Type::Decimal | Type::Duration | Type::Instant)
        ) {
            let found = self.type_text(first);
            self.error(
                Code::OperandType,
                at,
                format!("`{name}` of {found}"),
                "only numbers, durations and instants have an order",
                "use `one_of` or `?:`",
            );
            return None;
        }
        Some(result)
    }

    fn abs(&mut self, at: At, arg: At, hint: Option<Type>) -> Val {
        let Some(values) = self.unify_args(at, &[arg], hint, "abs") else {
            return self.error_val(at);
        };
        let Some(value) = values.into_iter().next() else { return self.error_val(at) };
        let Ty::Known(ty) = value.ty else { return self.error_val(at) };
        let (range, quotient) = (value.range.abs(), value.quotient);
        let ir = Expr::Abs(Box::new(value.ir));
        Val { quotient, ..self.typed_val(at, ty, range, ir, value.size + 1) }
    }

    fn one_of(&mut self, at: At, args: &[At]) -> Val {
        let Some((&subject, options)) = args.split_first() else { return self.error_val(at) };
        let mut tests = Vec::new();
        for &option in options {
            let (value, other) = self.infer_pair(subject, option, None);
            let test = self.compare(option, BinaryOp::Eq, value, other);
            if test.ty == Ty::Error {
                return self.error_val(at);
            }
            tests.push(test);
        }
        // A balanced tree, so that many options stay shallow.
        while tests.len() > 1 {
            let mut joined = Vec::with_capacity(tests.len().div_ceil(2));
            let mut rest = tests.into_iter();
            while let Some(left) = rest.next() {
                joined.push(match rest.next() {
                    Some(right) => self.logic(at, BinaryOp::Or, left, right),
                    None => left,
                });
            }
            tests = joined;
        }
        match tests.pop() {
            Some(value) => Val { at, ..value },
            None => self.error_val(at),
        }
    }

    fn between(&mut self, at: At, args: &[At]) -> Val {
        let Some([value, low, high]) = self
            .unify_args(at, args, None, "between")
            .and_then(|args| <[Val; 3]>::try_from(args).ok())
        else {
            return self.error_val(at);
        };
        if low.range.min > high.range.max {
            // An artificially narrowed input range may be the only reason that the bounds are reversed.
            let fixed = args.iter().skip(1).all(|bound| self.is_input_free(*bound));
            if self.record_mode == RecordMode::Nothing && !fixed {
                return self.error_val(at);
            }
            self.error(
                Code::NeverTrue,
                at,
                "no value is between these bounds",
                "the low bound is always above the high one",
                "swap the bounds",
            );
            return self.error_val(at);
        }
        let above = self.lower_binary(at, BinaryOp::Ge, Type::Bool, value.clone(), low);
        let below = self.lower_binary(at, BinaryOp::Le, Type::Bool, value, high);
        self.logic(at, BinaryOp::And, above, below)
    }

    /// Whether the expression at `at` references no inputs. Recursion is bounded by its height.
    fn is_input_free(&self, at: At) -> bool {
        let kind = self.session.kind(at);
        // The first child of a call is the function name.
        let parts = self.session.children(at).into_iter().skip(usize::from(kind == NodeKind::Call));
        kind != NodeKind::Path && parts.into_iter().all(|part| self.is_input_free(part))
    }

    /// Resolves an argument that names a declaration, with or without its prefix, to an index.
    fn resolve_arg(&mut self, arg: At, kind: &str, names: &Names) -> Option<u16> {
        let text = self.session.text(arg);
        let name = text.strip_prefix(kind).and_then(|rest| rest.strip_prefix('.')).unwrap_or(text);
        if self.session.kind(arg) != NodeKind::Path {
            self.error(
                Code::WrongShape,
                arg,
                format!("`{}` does not name a `{kind}`", shorten(text)),
                "references are bare names; strings are values",
                format!("write the name of a `{kind}` without quotes"),
            );
            return None;
        }
        let Some(index) = names.find(name) else {
            self.unknown_name(arg, kind, name, names);
            return None;
        };
        self.session.record_use(arg, Symbol::block(kind, index));
        u16::try_from(index).ok()
    }

    fn rate(&mut self, at: At, arg: At) -> Val {
        let scope = self.scope;
        let Some(index) = self.resolve_arg(arg, "counter", &scope.counter_names) else {
            return self.error_val(at);
        };
        if self.reject_in_timer(at, "rate", "a player's counter") {
            return self.error_val(at);
        }
        let max = scope.counters.get(usize::from(index)).map_or(0, |counter| counter.max);
        self.typed_val(at, Type::Int, Interval::new(0, max), Expr::Rate(index), 1)
    }

    fn active(&mut self, at: At, arg: At) -> Val {
        let scope = self.scope;
        let Some(index) = self.resolve_arg(arg, "timer", &scope.timer_names) else {
            return self.error_val(at);
        };
        let Some(timer) = scope.timers.get(usize::from(index)) else { return self.error_val(at) };
        if timer.duration_ms == 0 {
            let message = format!("`active({})` is never true", timer.name);
            timers::report_never_active(self.session, scope, at, timer, message);
            return self.error_val(at);
        }
        self.typed_val(at, Type::Bool, interval::BOOL, Expr::Active(index), 1)
    }

    pub(super) fn reject_in_timer(&mut self, at: At, name: &str, subject: &str) -> bool {
        let timer = matches!(self.on, Some(On::Timer(_)));
        if timer {
            self.error(
                Code::NotInTimer,
                at,
                format!("`{name}` is not available when a timer fires"),
                format!(
                    "{subject} is not available: a timer's outcome depends only on when it fires"
                ),
                "use parameters and draws, or put the rule on a trigger",
            );
        }
        timer
    }

    fn since(&mut self, at: At, arg: At) -> Val {
        let instant = self.infer(arg, Some(Type::Instant));
        match instant.ty {
            Ty::Error => self.error_val(at),
            Ty::Known(Type::Instant) => {
                let range = Interval::new(0, INSTANT_MAX);
                let now = self.typed_val(at, Type::Instant, range, Expr::Now, 1);
                self.lower_binary(at, BinaryOp::Sub, Type::Duration, now, instant)
            }
            _ => self.argument_mismatch(at, "since", &instant, "an instant"),
        }
    }

    fn argument_mismatch(&mut self, at: At, name: &str, found: &Val, expected: &str) -> Val {
        let actual = self.type_text(found);
        self.error(
            Code::TypeMismatch,
            found.at,
            format!("`{name}` of {actual}"),
            format!("`{name}` takes {expected}"),
            format!("pass {expected}"),
        );
        self.error_val(at)
    }

    /// Returns the hash that seeds this rule's draws. Reports an error where draws are not allowed.
    fn draw_hash(&mut self, at: At, name: &str) -> Option<u64> {
        if self.rule_hash.is_none() {
            self.error(
                Code::RandomEligibility,
                at,
                format!("`{name}` in the `when` of a loot entry"),
                "eligibility cannot be random; an entry's weight sets its probability",
                "change the weight, or move the chance to the rule",
            );
        }
        self.rule_hash
    }

    /// Detects a decimal comma: returns `0.2` for the arguments `0,2`.
    fn decimal_comma(&self, args: &[At]) -> Option<String> {
        let [whole, fraction] = args else { return None };
        let (first, second) = (self.session.span(*whole), self.session.span(*fraction));
        let (whole, fraction) = (self.session.text(*whole), self.session.text(*fraction));
        let digits = fraction.find(|c: char| !c.is_ascii_digit()).unwrap_or(fraction.len());
        let number = whole.bytes().all(|byte| byte.is_ascii_digit()) && digits > 0;
        let joined = first.end + 1 == second.start;
        (number && joined).then(|| format!("{whole}.{}", fraction.get(..digits).unwrap_or("")))
    }

    fn chance(&mut self, at: At, arg: At) -> Val {
        let mut p = self.infer(arg, None);
        if p.ty == Ty::Known(Type::Int) {
            p = self.widen(p);
        }
        match p.ty {
            Ty::Error => return self.error_val(at),
            Ty::Known(Type::Decimal) => {}
            Ty::Text if self.report_percentage(&p) => return self.error_val(at),
            _ => return self.argument_mismatch(at, "chance", &p, "a decimal from 0 to 1"),
        }
        if !p.range.within(0, DECIMAL_ONE) {
            if !self.report_percentage(&p) {
                let one = i128::from(DECIMAL_ONE);
                let bounds = ("0.0", "1.0");
                self.report_out_of_range(Code::ChanceRange, &p, "0 to 1", bounds, |value| {
                    !(0..=one).contains(&value)
                });
            }
            return self.error_val(at);
        }
        let draw = self.draw(at);
        let Some(rule_hash) = self.draw_hash(at, "chance") else { return self.error_val(at) };
        let range = match p.range.single() {
            Some(0) => Interval::point(0),
            Some(DECIMAL_ONE) => Interval::point(1),
            _ => interval::BOOL,
        };
        let (ir, size) = (Expr::Chance { p: Box::new(p.ir), rule_hash, draw }, p.size + 4);
        self.typed_val(at, Type::Bool, range, ir, size)
    }

    /// Reports a chance that is written as a percentage: `15`, `"15%"`.
    fn report_percentage(&mut self, value: &Val) -> bool {
        let at = value.at;
        let text = match self.session.kind(at) {
            NodeKind::Text => self.session.string(at),
            NodeKind::Number => self.session.text(at).to_owned(),
            _ => return false,
        };
        let number = text.strip_suffix('%').unwrap_or(&text).trim();
        let Some(fraction) = literal::percent(number) else { return false };
        self.error(
            Code::ChanceRange,
            at,
            format!("`{}` is not a chance from 0 to 1", shorten(self.session.text(at))),
            "a chance is a probability from 0.0 (never) to 1.0 (always)",
            format!("{number} % is {fraction}: write {fraction}"),
        );
        self.session.fix(at, Some(fraction));
        true
    }

    /// Checks the argument of `pick` or `bucket`, which is the number of outcomes.
    fn outcome_count(&mut self, at: At, arg: At, name: &str) -> Option<Val> {
        let n = self.infer(arg, None);
        match n.ty {
            Ty::Error => return None,
            Ty::Known(Type::Int) => {}
            _ => {
                self.argument_mismatch(at, name, &n, "a whole number from 1 to 2147483648");
                return None;
            }
        }
        if !n.range.within(1, OUTCOME_COUNT_MAX) {
            let bounds = ("1", "2147483648");
            self.report_out_of_range(Code::PickRange, &n, "1 to 2147483648", bounds, |value| {
                !(1..=i128::from(OUTCOME_COUNT_MAX)).contains(&value)
            });
            return None;
        }
        Some(n)
    }

    fn pick(&mut self, at: At, arg: At) -> Val {
        let Some(n) = self.outcome_count(at, arg, "pick") else { return self.error_val(at) };
        let draw = self.draw(at);
        let Some(rule_hash) = self.draw_hash(at, "pick") else { return self.error_val(at) };
        let range = Interval::new(0, n.range.max - 1);
        let size = n.size + 4;
        self.typed_val(
            at,
            Type::Int,
            range,
            Expr::Pick { n: Box::new(n.ir), rule_hash, draw },
            size,
        )
    }

    fn bucket(&mut self, at: At, arg: At) -> Val {
        let Some(n) = self.outcome_count(at, arg, "bucket") else { return self.error_val(at) };
        if self.reject_in_timer(at, "bucket", "a player") {
            return self.error_val(at);
        }
        let range = Interval::new(0, n.range.max - 1);
        let (salt, size) = (self.salt, n.size + 4);
        self.typed_val(at, Type::Int, range, Expr::Bucket { n: Box::new(n.ir), salt }, size)
    }

    /// Reports a value that can be out of bounds, with a counterexample.
    pub(crate) fn report_out_of_range(
        &mut self,
        code: Code,
        value: &Val,
        bounds: &str,
        (min, max): (&str, &str),
        outside: impl Fn(i128) -> bool,
    ) {
        let scope = self.scope;
        let ty = match value.ty {
            Ty::Known(ty) => ty,
            _ => Type::Int,
        };
        let when = self
            .witness(&[&value.ir], |values| values.first().is_some_and(|value| outside(*value)));
        let when = if when.is_empty() { when } else { format!(", when {when}") };
        let snippet = shorten(self.session.text(value.at));
        let (low, high) = (value.range.min, value.range.max);
        let (low, high) = (scope.value_text(ty, low.into()), scope.value_text(ty, high.into()));
        let range = if low == high { low } else { format!("{low} to {high}") };
        let source = self.session.text(value.at);
        let bounded = format!("clamp({source}, {min}, {max})");
        let (help, fix) = match value.range.single() {
            Some(_) => (format!("write a value from {bounds}"), None),
            // A chance above 1 may have been intended as a percentage.
            None if code == Code::ChanceRange && source == snippet => (
                format!(
                    "20 % is 0.2 of 1: if it is a percentage, divide by 100.0; else write `{bounded}`, or narrow the ranges of its inputs"
                ),
                Some(bounded),
            ),
            None if source == snippet => {
                (format!("write `{bounded}`, or narrow the ranges of its inputs"), Some(bounded))
            }
            None => (
                format!("put it into `clamp(…, {min}, {max})`, or narrow the ranges of its inputs"),
                None,
            ),
        };
        self.error(
            code,
            value.at,
            format!("`{snippet}` is {range}, expected {bounds}{when}"),
            "a rule must be valid for every input that hosts may supply",
            help,
        );
        self.session.fix(value.at, fix);
    }
}
