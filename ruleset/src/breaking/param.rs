//! Breaking changes to the parameters that the SDK and the API read by name.

use super::context::narrowed;
use super::{Finding, Subject};
use crate::contents::Contents;
use crate::kind::Kind;

pub(super) fn compare(old: &Contents, new: &Contents, found: &mut Vec<Finding>) {
    for was in &old.schema.params {
        let mut subject = Subject { kind: Kind::Parameter, name: was.name.clone(), found };
        let Some(is) = new.schema.params.iter().find(|known| known.name == was.name) else {
            removed(&mut subject);
            continue;
        };
        let (a, b) = (old.slot_text(&was.slot), new.slot_text(&is.slot));
        // Types of enums are told apart by name, and so are their texts.
        if std::mem::discriminant(&was.slot.ty) != std::mem::discriminant(&is.slot.ty)
            || (matches!(was.slot.ty, crate::ir::Type::Enum(_)) && a != b)
        {
            retyped(&mut subject, &a, &b);
        } else if let Some(lost) = narrowed(&was.slot, &is.slot, new) {
            subject.breaks(
                "param-range-narrowed",
                format!("it was {a} and is {b}"),
                &format!("an override or a tool that sets {lost} is refused"),
                "keep the range, and clamp the parameter where it is used",
            );
        }
        compare_units(&mut subject, was.unit.as_deref(), is.unit.as_deref());
    }
}

pub(super) fn removed(subject: &mut Subject<'_, impl Copy>) {
    subject.breaks(
        "param-removed",
        format!("the parameter {} is gone", subject.name),
        "services that read it get an error",
        "keep it, unread, until no service asks for it",
    );
}

pub(super) fn retyped(subject: &mut Subject<'_, impl Copy>, was: &str, is: &str) {
    subject.breaks(
        "param-type-changed",
        format!("it was {was} and is {is}"),
        "services that read it take its value for something else",
        "add a parameter of the new type",
    );
}

pub(super) fn compare_units(
    subject: &mut Subject<'_, impl Copy>,
    was: Option<&str>,
    is: Option<&str>,
) {
    if let Some(unit) = was.filter(|_| was != is) {
        subject.breaks(
            "param-unit-changed",
            format!("it was in {unit} and is in {}", is.unwrap_or("no unit")),
            "services that read it go on reckoning in the old unit",
            "add a parameter in the new unit",
        );
    }
}
