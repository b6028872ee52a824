//! Breaking changes to the parameters that the SDK and the API read by name.

use super::context::excluded_value;
use super::{Finding, Subject};
use crate::contents::Contents;
use crate::kind::Kind;

pub(super) fn compare(old: &Contents, new: &Contents, found: &mut Vec<Finding>) {
    for before in &old.schema.params {
        let mut subject = Subject { kind: Kind::Parameter, name: before.name.clone(), found };
        let Some(after) = new.schema.params.iter().find(|known| known.name == before.name) else {
            report_removed(&mut subject);
            continue;
        };
        let (a, b) = (old.slot_text(&before.slot), new.slot_text(&after.slot));
        // Enum types are identified by name, so compare their text.
        if std::mem::discriminant(&before.slot.ty) != std::mem::discriminant(&after.slot.ty)
            || (matches!(before.slot.ty, crate::ir::Type::Enum(_)) && a != b)
        {
            report_type_change(&mut subject, &a, &b);
        } else if let Some(lost) = excluded_value(&before.slot, &after.slot, new) {
            subject.report(
                "param-range-narrowed",
                format!("it was {a} and is {b}"),
                &format!("an override or a tool that sets {lost} is refused"),
                "keep the range, and clamp the parameter where it is used",
            );
        }
        compare_units(&mut subject, before.unit.as_deref(), after.unit.as_deref());
    }
}

pub(super) fn report_removed(subject: &mut Subject<'_, impl Copy>) {
    subject.report(
        "param-removed",
        format!("the parameter {} is gone", subject.name),
        "services that read it get an error",
        "keep it, unread, until no service asks for it",
    );
}

pub(super) fn report_type_change(subject: &mut Subject<'_, impl Copy>, before: &str, after: &str) {
    subject.report(
        "param-type-changed",
        format!("it was {before} and is {after}"),
        "services that read it misinterpret its value",
        "add a parameter of the new type",
    );
}

pub(super) fn compare_units(
    subject: &mut Subject<'_, impl Copy>,
    before: Option<&str>,
    after: Option<&str>,
) {
    if let Some(unit) = before.filter(|_| before != after) {
        subject.report(
            "param-unit-changed",
            format!("it was in {unit} and is in {}", after.unwrap_or("no unit")),
            "services that read it still assume the old unit",
            "add a parameter in the new unit",
        );
    }
}
