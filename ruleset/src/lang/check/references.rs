//! Dotted references in expressions: fields, parameters, conditions.

use std::collections::BTreeSet;

use super::index::Symbol;
use super::infer::{Checker, RecordMode, Ty, Val};
use super::interval::Interval;
use super::truth::Constancy;
use crate::ir::{EnumDef, Expr, On, Type};
use crate::lang::declare::constant::shorten;
use crate::lang::declare::scope::Trigger;
use crate::lang::declare::shape;
use crate::lang::diagnostics::constant_conditions::{self, ConstantCondition};
use crate::lang::diagnostics::names;
use crate::lang::session::At;
use crate::lang::{Code, Diagnostic};
use crate::rng;

/// Maximum number of trigger fields listed in an error.
const FIELDS_SHOWN_MAX: usize = 12;

impl Checker<'_, '_> {
    pub(crate) fn path(&mut self, at: At) -> Val {
        let text = self.session.text(at);
        if !text.is_ascii() || text.contains(['-', '$', '@']) {
            // The lexer has reported the name.
            return self.error_val(at);
        }
        let mut parts = text.split('.');
        match (parts.next(), parts.next(), parts.next()) {
            (Some("trigger"), Some(name), None) => self.field(at, name),
            (Some("param"), Some(name), None) => self.param(at, name),
            (Some("condition"), Some(name), None) => self.condition(at, name),
            (Some("audience" | "experiment"), Some(_), _) => self.membership(at),
            (Some(kind @ ("timer" | "counter")), Some(name), None) => {
                let scope = self.scope;
                if self.session.may_have_failed(kind, name) {
                    return self.error_val(at);
                }
                let in_timer = matches!(self.on, Some(On::Timer(_)));
                let known = if scope.timer_names.find(name).is_some() {
                    Some(("timer", "active", "a timer is either running or not"))
                } else if scope.counter_names.find(name).is_some() && !in_timer {
                    Some(("counter", "rate", "it counts a player's hits in its window"))
                } else {
                    None
                };
                match known {
                    Some((actual, function, cause)) => self.error(
                        Code::WrongShape,
                        at,
                        format!("the {actual} {} is not a value", shorten(name)),
                        cause,
                        format!("write `{function}({})`", shorten(name)),
                    ),
                    None => self.unresolved_path(at, kind),
                }
                self.error_val(at)
            }
            (Some("data"), Some(table), column) if !self.scope.content.tables.is_empty() => {
                let column = column.unwrap_or("COLUMN");
                self.error(
                    Code::WrongShape,
                    at,
                    format!("`{}` is not a single value", shorten(text)),
                    "a rule reads one cell of a data table, by its row's key",
                    format!("write `lookup(data.{table}.{column}, key)`"),
                );
                self.error_val(at)
            }
            (Some(name), None, _) => self.bare_name(at, name),
            (Some(first), ..) => {
                let scope = self.scope;
                if let Some(value) = (scope.enum_names.find(first))
                    .and_then(|index| scope.enums.get(index))
                    .and_then(|def| def.values.iter().find(|value| text.ends_with(value.as_str())))
                {
                    self.error(
                        Code::UnknownName,
                        at,
                        format!("`{}` refers to nothing", shorten(text)),
                        "a value of an enum is a string, whose type is inferred from its context",
                        format!("write \"{value}\""),
                    );
                    return self.error_val(at);
                }
                self.unresolved_path(at, first);
                self.error_val(at)
            }
            (None, ..) => self.error_val(at),
        }
    }

    /// Reports an unresolved path whose first segment is `first`.
    fn unresolved_path(&mut self, at: At, first: &str) {
        let suggestion = self.session.similar(
            first,
            ["trigger", "param", "condition", "audience", "experiment"].into_iter(),
        );
        self.error(
            Code::UnknownName,
            at,
            format!("`{}` refers to nothing", shorten(self.session.text(at))),
            "references are `trigger.field`, `param.name` and `condition.name`",
            match suggestion {
                Some(suggestion) if suggestion != first => {
                    format!("did you mean `{suggestion}.…`?")
                }
                _ if self.scope.targeting.experiment_names.find(first).is_some() => {
                    format!("write `experiment.{}`", shorten(self.session.text(at)))
                }
                _ => "use one of these forms".to_owned(),
            },
        );
    }

    fn field(&mut self, at: At, name: &str) -> Val {
        let On::Trigger(index) = (match self.on {
            Some(on) => on,
            None => return self.unknown_field(at, name),
        }) else {
            self.error(
                Code::NotInTimer,
                at,
                format!("`trigger.{}` is not available when a timer fires", shorten(name)),
                "a timer has no fields, player or counters",
                "use parameters, or put the rule on a trigger",
            );
            return self.error_val(at);
        };
        let scope = self.scope;
        let Some(trigger) = scope.triggers.get(usize::from(index)) else {
            return self.error_val(at);
        };
        let Some(field) = trigger.names.find(name) else {
            if trigger.invalid {
                return self.error_val(at);
            }
            if !scope.may_have_field(name) {
                // No trigger has this field, so it is probably a typo.
                return self.unknown_field(at, name);
            }
            if let Some(first) = self.uses.first().copied() {
                let span = self.session.span(first);
                let mut diagnostic = Diagnostic::error(
                    Code::FieldNotInTrigger,
                    span,
                    format!(
                        "this reads `trigger.{}`, which {} does not have",
                        shorten(name),
                        trigger.name
                    ),
                )
                .label(self.session.span(at), "the field is read here");
                if let Some(span) = scope.trigger_names.span(&trigger.name) {
                    diagnostic = diagnostic.label(span, "the trigger is declared here");
                }
                self.session.report(
                    diagnostic
                        .cause("a condition is checked for the trigger of each rule that uses it")
                        .help(format!(
                            "add the field to `trigger \"{}\"`, or use another condition",
                            trigger.name
                        )),
                );
                return self.error_val(at);
            }
            let suggestion = self.session.similar(name, trigger.names.iter());
            self.error(
                Code::UnknownField,
                at,
                format!("the trigger {} has no field `{}`", trigger.name, shorten(name)),
                "a rule reads the fields of its own trigger",
                match &suggestion {
                    Some(suggestion) => format!("did you mean `trigger.{suggestion}`?"),
                    None if name == "now" => super::builtins::NOW_HELP.to_owned(),
                    None => field_help(trigger),
                },
            );
            self.session.fix(at, suggestion.map(|suggestion| format!("trigger.{suggestion}")));
            return self.error_val(at);
        };
        self.session.record_use(at, Symbol::Field(index.into(), field));
        match (trigger.fields.get(field).and_then(|(_, slot)| *slot), u16::try_from(field)) {
            (Some(slot), Ok(field)) => {
                let range = Interval::new(slot.min, slot.max);
                self.typed_val(at, slot.ty, range, Expr::Field(field), 1)
            }
            _ => self.error_val(at),
        }
    }

    fn unknown_field(&mut self, at: At, name: &str) -> Val {
        let scope = self.scope;
        if !scope.may_have_field(name) {
            let fields = scope.fields.keys().map(String::as_str);
            let suggestion = self.qualify(at, name).or_else(|| {
                let field = self.session.similar(name, fields)?;
                Some(format!("trigger.{field}"))
            });
            // An unused condition is not tied to the trigger that it happens to be checked with.
            let on = self.on.filter(|_| self.record_mode == RecordMode::All);
            self.error(
                Code::UnknownField,
                at,
                format!("no trigger has a field `{}`", shorten(name)),
                match self.uses.is_empty() && on.is_some() {
                    true => "a rule reads the fields of its own trigger",
                    false => "a condition reads the fields of the trigger that it is used for",
                },
                match (&suggestion, on) {
                    (Some(suggestion), _) => format!("did you mean `{suggestion}`?"),
                    (None, _) if name == "now" => super::builtins::NOW_HELP.to_owned(),
                    (None, Some(On::Trigger(index))) => {
                        let trigger = scope.triggers.get(usize::from(index));
                        trigger.map_or_else(String::new, field_help)
                    }
                    (None, _) => "correct the name, or add the field to a trigger".to_owned(),
                },
            );
            self.session.fix(at, suggestion);
        }
        self.error_val(at)
    }

    fn param(&mut self, at: At, name: &str) -> Val {
        let scope = self.scope;
        let Some(index) = scope.param_names.find(name) else {
            return self.unknown_name(at, "param", name, &scope.param_names);
        };
        self.session.record_use(at, Symbol::Param(index));
        if let Some(param) = scope.content_param(index) {
            param.report_use(self.session, scope, at);
        }
        match (scope.params.get(index), u16::try_from(index)) {
            // Placeholder for a parameter with an invalid type.
            (Some(param), _) if param.slot.ty == Type::Symbol => self.error_val(at),
            (Some(param), Ok(index)) => {
                // Use the range, because the value can change without recompiling the fragment.
                let range = Interval::new(param.slot.min, param.slot.max);
                self.typed_val(at, param.slot.ty, range, Expr::Param(index), 1)
            }
            _ => self.error_val(at),
        }
    }

    fn condition(&mut self, at: At, name: &str) -> Val {
        let scope = self.scope;
        let Some(index) = scope.condition_names.find(name) else {
            return self.unknown_name(at, "condition", name, &scope.condition_names);
        };
        self.session.record_use(at, Symbol::Condition(index));
        let Some(condition) = scope.conditions.get(index) else { return self.error_val(at) };
        let Some(when) = condition.when.filter(|_| !condition.cyclic) else {
            return self.error_val(at);
        };
        let salt = std::mem::replace(&mut self.salt, rng::name_hash(&condition.name));
        let outer = std::mem::take(&mut self.constant_deps);
        self.uses.push(at);
        let value = self.check_when(when);
        self.uses.pop();
        self.salt = salt;
        let inner = std::mem::replace(&mut self.constant_deps, outer);
        if value.ty == Ty::Error {
            if self.record_mode == RecordMode::All {
                // The condition has an error, so do not report it as constant.
                self.shared.constancy.insert(index, Constancy::default());
            }
        } else {
            let truth = self.condition_constancy(index, &value, inner);
            if truth.is_constant() {
                self.constant_deps.insert(index);
            }
            if self.record_mode == RecordMode::All {
                truth.merge_into(index, &mut self.shared.constancy);
            }
            if self.record_mode != RecordMode::Nothing {
                let text = self.session.text(when);
                self.session.outline.record_condition(&condition.name, text, self.on, &value.ir);
            }
        }
        Val { at, ..value }
    }

    /// Determines whether condition `index` is constant in this use. Skips the search, and may report it as
    /// variable, if another use is already known to vary.
    pub(crate) fn condition_constancy(
        &mut self,
        index: usize,
        value: &Val,
        constant_deps: BTreeSet<usize>,
    ) -> Constancy {
        let single = value.range.single();
        let undecided = self.shared.constancy.get(&index).is_none_or(Constancy::is_constant);
        let constant = match undecided && single.is_none() && !self.reads_data {
            true => {
                // Cache only uses by rules, where the inputs have the trigger's declared ranges.
                let key = (self.record_mode == RecordMode::All).then_some((index, self.on));
                self.shared.constant_condition(self.scope, self.on, key, value)
            }
            false => None,
        };
        Constancy { constant_deps, ..self.build_constancy(value, constant) }
    }

    /// Determines whether the entry condition that was just checked is constant in this use.
    pub(crate) fn entry_constancy(&mut self, value: &Val) -> Constancy {
        let known = value.ty != Ty::Error;
        let undecided = known && value.range.single().is_none() && !self.reads_data;
        let constant =
            undecided.then(|| constant_conditions::find(self.scope, self.on, &value.ir)).flatten();
        let constant_deps = std::mem::take(&mut self.constant_deps);
        match known {
            true => Constancy { constant_deps, ..self.build_constancy(value, constant) },
            false => Constancy { constant_deps, ..Constancy::default() },
        }
    }

    fn build_constancy(&self, value: &Val, constant: Option<ConstantCondition>) -> Constancy {
        let single = value.range.single();
        Constancy {
            always: single == Some(1) || constant.is_some_and(|constant| constant.always),
            never: single == Some(0) || constant.is_some_and(|constant| !constant.always),
            conflicting_input: constant.and_then(|it| it.conflicting_input(self.scope, self.on)),
            input_range: single.and_then(|single| self.deciding_clause(value.at, single == 1).1),
            ..Constancy::default()
        }
    }

    /// Returns a diagnostic label for the declaration of the reference at `at`.
    pub(crate) fn declaration(&self, at: At) -> Option<(crate::lang::Span, String)> {
        let scope = self.scope;
        match self.session.text(at).split_once('.')? {
            ("trigger", name) => {
                let Some(On::Trigger(index)) = self.on else { return None };
                let trigger = scope.triggers.get(usize::from(index))?;
                let (_, slot) = trigger.fields.get(trigger.names.find(name)?)?;
                let ty = scope.type_name((*slot)?.ty);
                Some((trigger.names.span(name)?, format!("`{name}` is declared here as {ty}")))
            }
            ("param", name) => {
                let param = scope.params.get(scope.param_names.find(name)?)?;
                let ty = scope.type_name(param.slot.ty);
                Some((scope.param_names.span(name)?, format!("`{name}` is declared here as {ty}")))
            }
            ("condition", name) => {
                let span = scope.condition_names.span(name)?;
                Some((span, format!("`{name}` is declared here")))
            }
            _ => None,
        }
    }

    /// Suggests the correct syntax for referring to `name` from the expression at `at`.
    fn qualify(&self, at: At, name: &str) -> Option<String> {
        let scope = self.scope;
        let from = self.session.span(at);
        let encloses = |when: At| {
            let span = self.session.span(when);
            span.file == from.file && span.start <= from.start && from.end <= span.end
        };
        // Never suggest that a condition refer to itself.
        let condition = scope.condition_names.find(name).and_then(|at| scope.conditions.get(at));
        let condition = condition.filter(|condition| !condition.when.is_some_and(encloses));
        // An unused condition is not tied to the trigger that it happens to be checked with.
        let field = match self.on.filter(|_| self.record_mode == RecordMode::All) {
            Some(On::Trigger(index)) => (scope.triggers.get(usize::from(index)))
                .is_some_and(|trigger| trigger.names.find(name).is_some()),
            _ => scope.has_field(name),
        };
        if field {
            Some(format!("trigger.{name}"))
        } else if scope.param_names.find(name).is_some() {
            Some(format!("param.{name}"))
        } else if condition.is_some() {
            Some(format!("condition.{name}"))
        } else if scope.timer_names.find(name).is_some() {
            Some(format!("active({name})"))
        } else if scope.counter_names.find(name).is_some() {
            Some(format!("rate({name})"))
        } else if scope.targeting.audience_names.find(name).is_some() {
            Some(format!("audience.{name}"))
        } else {
            None
        }
    }

    fn bare_name(&mut self, at: At, name: &str) -> Val {
        let scope = self.scope;
        let qualified = self.qualify(at, name).or_else(|| {
            let value = |def: &EnumDef| def.values.iter().any(|value| value == name);
            match scope.enums.iter().any(value) {
                true => Some(format!("\"{name}\"")),
                false => names::suggest_bool(name).map(str::to_owned),
            }
        });
        if qualified.is_none() && self.session.has_failed(name) {
            return self.error_val(at);
        }
        let table = qualified.is_none() && scope.table_names.find(name).is_some();
        match qualified {
            _ if table => self.error(
                Code::UnknownName,
                at,
                format!("`{name}` is a loot table, and this is a value"),
                "an outcome rolls on a table that its attribute `table` names",
                format!("write `table = {name}`"),
            ),
            Some(qualified) => {
                self.error(
                    Code::MissingPrefix,
                    at,
                    format!("`{name}` alone is not a value"),
                    "a reference needs a prefix such as `trigger.`, `param.` or `condition.`",
                    format!("write `{qualified}`"),
                );
                self.session.fix(at, Some(qualified));
            }
            None => self.error(
                Code::UnknownName,
                at,
                format!("`{}` is not declared", shorten(name)),
                "references are `trigger.field`, `param.name` and `condition.name`; texts have quotes",
                match name {
                    "null" | "nil" | "None" | "undefined" => {
                        "values are never null: compare with an actual value instead"
                    }
                    "now" | "today" | "time" => super::builtins::NOW_HELP,
                    _ => "correct the name, or write quotes around a text",
                },
            ),
        }
        self.error_val(at)
    }

    pub(crate) fn unknown_name(
        &mut self,
        at: At,
        kind: &str,
        name: &str,
        names: &crate::lang::diagnostics::names::Names,
    ) -> Val {
        if self.session.may_have_failed(kind, name) {
            return self.error_val(at);
        }
        let scope = self.scope;
        // Ignore a prefix, as in `rate(counter.kills)`.
        let bare = name.rsplit('.').next().unwrap_or(name);
        let other = match kind {
            "counter" if scope.timer_names.find(bare).is_some() => Some(("timer", "active")),
            "timer" if scope.counter_names.find(bare).is_some() => Some(("counter", "rate")),
            _ => None,
        };
        if let Some((actual, function)) = other {
            self.error(
                Code::UnknownName,
                at,
                format!("`{bare}` is a {actual}, not a {kind}"),
                "`rate` reads a counter, `active` reads a timer",
                format!("write `{function}({bare})`"),
            );
            return self.error_val(at);
        }
        let qualified = self.qualify(at, bare).filter(|_| names.find(bare).is_none());
        if let Some(qualified) = qualified {
            let call = match kind {
                "counter" => "rate",
                "timer" => "active",
                _ => "",
            };
            self.error(
                Code::UnknownName,
                at,
                format!("there is no `{kind}` called `{bare}`"),
                "something else has this name, and each kind is referred to in its own way",
                match call {
                    "" => format!("write `{qualified}`"),
                    _ => format!("write `{qualified}` in place of `{call}(…)`"),
                },
            );
            self.session.fix(at, call.is_empty().then_some(qualified));
            return self.error_val(at);
        }
        let suggestion = self.session.similar(name, names.iter());
        let prefix = self.session.text(at).strip_suffix(name).unwrap_or("");
        self.error(
            Code::UnknownName,
            at,
            format!("there is no `{kind}` called `{}`", shorten(name)),
            "no file of the rule set declares it",
            match &suggestion {
                Some(suggestion) => format!("did you mean `{prefix}{suggestion}`?"),
                None if name.contains('.') => format!("write the bare name of a `{kind}`"),
                None => format!("declare `{kind} \"{}\"`, or correct the name", shorten(name)),
            },
        );
        self.session.fix(at, suggestion.map(|suggestion| format!("{prefix}{suggestion}")));
        self.error_val(at)
    }
}

/// Returns help for an unknown field of `trigger`.
fn field_help(trigger: &Trigger) -> String {
    let names: Vec<&str> = trigger.fields.iter().map(|(name, _)| name.as_str()).collect();
    let (listed, more) = names.split_at(names.len().min(FIELDS_SHOWN_MAX));
    let more = if more.is_empty() { "" } else { " and more" };
    let name = &trigger.name;
    match listed {
        [] => format!("add the field to `trigger \"{name}\"`"),
        _ => format!("{name} has {}{more}: use one of them, or add the field", shape::list(listed)),
    }
}
