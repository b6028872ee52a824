//! The layout guard of a generated context: the types of its trigger's outcome values, and the order of
//! the enums in those values and in its fields.
//!
//! Each word of a guard is a *claim*: the hash of a subject, such as one outcome value, and the hash of its
//! layout. A version rejects a claim if it has that subject with another layout. A single hash would not do,
//! because generated code must keep working when values are added, and after a rollback.
//!
//! The guard follows the timers' slots, and the header counts its words as timers that the game has not set. Its
//! last claims state the context's [omitted inputs](crate::inputs).

pub(crate) mod omitted;

use std::collections::BTreeSet;

use cairn_merkle::Digest;

use crate::image::Image;
use crate::ir::{Audience, On, Type};
use crate::meta::{FragmentMeta, OutcomeMeta, PayloadMeta};
use crate::schema_hash::labels;
use crate::typed_name::type_name;

const DOMAIN: &str = "cairn 2026 layout guard v1";
/// The low half-word of a guard's last word. A timer's slot holds 0 or 1.
const MARKER: [u8; 2] = *b"LG";
/// The low bits of a claim, which hash the layout.
const LAYOUT_BITS: u32 = 24;
/// Maximum number of claims per context. Excess claims are omitted, starting with enum value positions.
const CLAIMS_MAX: usize = 255;
/// Maximum number of position claims per enum. They matter only for a version with fewer values than the
/// generated code, which cannot check the hash of all values.
const POSITIONS_MAX: usize = 8;

/// The guard at the end of a context.
#[derive(Clone, Copy, Debug)]
pub struct Guard<'a> {
    claims: &'a [[u8; 8]],
    id: u64,
}

impl<'a> Guard<'a> {
    /// Finds the guard in the bytes of a context's timer slots.
    #[must_use]
    #[inline]
    pub fn find(timer_slots: &'a [u8]) -> Option<Guard<'a>> {
        let (words, _) = timer_slots.as_chunks::<8>();
        let (last, before) = words.split_last().filter(|(last, _)| last.starts_with(&MARKER))?;
        let claims = before.get(before.len().checked_sub(usize::from(last[2]))?..)?;
        Some(Guard { claims, id: u64::from_le_bytes(*last) })
    }

    #[inline]
    pub(crate) fn bytes_count(self) -> usize {
        (self.claims.len() + 1) * 8
    }

    #[inline]
    pub(crate) fn claims(self) -> &'a [[u8; 8]] {
        self.claims
    }

    /// A hash of the claims, so that a reader checks them only once. Never 0.
    #[must_use]
    #[inline]
    pub fn id(self) -> u64 {
        self.id
    }
}

/// Encodes the guard of a trigger's new context as 64-bit words.
#[must_use]
pub fn words<B: AsRef<[u8]>>(
    image: &Image<B>,
    fragments: &[&FragmentMeta],
    trigger: u16,
) -> Vec<u64> {
    let labels = labels(fragments.iter().copied());
    // Generated code leaves a value untyped if its type differs between rules.
    let is_typed = |outcome: &OutcomeMeta, value: &PayloadMeta| {
        let key = (outcome.audience == Audience::Cluster, outcome.name.as_str());
        let label = labels.iter().find(|label| (label.cluster, label.name) == key);
        label.and_then(|label| label.values.get(value.name.as_str())?.ty).is_some()
    };
    let mut types: Vec<Type> = image.fields(trigger).map(|field| field.slot.ty).collect();
    let (mut claims, mut positions) = (BTreeSet::new(), BTreeSet::new());
    for meta in fragments.iter().filter(|meta| meta.on == On::Trigger(trigger)) {
        for (outcome, value) in values(meta).filter(|(outcome, value)| is_typed(outcome, value)) {
            claims.insert(value_claim(image, trigger, outcome, value));
            types.push(value.ty);
        }
    }
    for enum_id in
        (0..image.enum_count() as u16).filter(|enum_id| types.contains(&Type::Enum(*enum_id)))
    {
        let all = enum_claims(image, enum_id);
        claims.extend(all.last().map(|[prefix, _]| *prefix));
        let spaced = all.iter().rev().step_by(all.len().div_ceil(POSITIONS_MAX).max(1));
        positions.extend(spaced.map(|[_, position]| *position));
    }
    let omitted = omitted::claims(image.counter_count());
    let layout = claims.into_iter().chain(positions).take(CLAIMS_MAX - omitted.len());
    let mut words: Vec<u64> = layout.chain(omitted).collect();
    let bytes: Vec<u8> = words.iter().flat_map(|word| word.to_le_bytes()).collect();
    let head = u32::from_le_bytes([MARKER[0], MARKER[1], words.len() as u8, 0]);
    words.push(hash(&[&bytes]) << 24 | u64::from(head));
    words
}

/// Every claim that is true of one version.
#[derive(Debug)]
pub struct Claims {
    /// Sorted claims, each with an index into `descriptions`.
    sorted: Vec<(u64, usize)>,
    descriptions: Vec<String>,
}

impl Claims {
    /// Hashes all outcome values and enum values of a version.
    #[must_use]
    pub fn of<B: AsRef<[u8]>>(image: &Image<B>, fragments: &[FragmentMeta]) -> Claims {
        let (mut sorted, mut descriptions) = (Vec::new(), Vec::new());
        for meta in fragments {
            let On::Trigger(trigger) = meta.on else { continue };
            for (outcome, value) in values(meta) {
                sorted.push((value_claim(image, trigger, outcome, value), descriptions.len()));
                descriptions.push(format!("the type of `{}` in `{}`", value.name, outcome.name));
            }
        }
        for enum_id in 0..image.enum_count() as u16 {
            let claims = enum_claims(image, enum_id).into_iter().flatten();
            sorted.extend(claims.map(|claim| (claim, descriptions.len())));
            descriptions
                .push(format!("the enum `{}`", image.enum_name(enum_id).unwrap_or_default()));
        }
        sorted.sort_unstable();
        sorted.dedup_by_key(|(claim, _)| *claim);
        Claims { sorted, descriptions }
    }

    /// Describes a subject of the guard that has another layout in this version. Does not allocate.
    #[must_use]
    pub fn conflict(&self, guard: Guard<'_>) -> Option<&str> {
        guard.claims.iter().find_map(|claim| {
            let claim = u64::from_le_bytes(*claim);
            let subject = claim >> LAYOUT_BITS;
            let first = self.sorted.partition_point(|(own, _)| own >> LAYOUT_BITS < subject);
            let rest = self.sorted.get(first..)?.iter();
            let mut same = rest.take_while(|(own, _)| own >> LAYOUT_BITS == subject);
            let (_, description) = same.find(|(own, _)| *own != claim)?;
            self.descriptions.get(*description).map(String::as_str)
        })
    }
}

fn values(meta: &FragmentMeta) -> impl Iterator<Item = (&OutcomeMeta, &PayloadMeta)> {
    let outcomes = meta.rules.iter().flat_map(|rule| &rule.outcomes);
    outcomes.flat_map(|outcome| outcome.payload.iter().map(move |value| (outcome, value)))
}

fn value_claim<B: AsRef<[u8]>>(
    image: &Image<B>,
    trigger: u16,
    outcome: &OutcomeMeta,
    value: &PayloadMeta,
) -> u64 {
    let verb = if outcome.audience == Audience::Cluster { "broadcast" } else { "emit" };
    let on = image.trigger(trigger).map_or("", |trigger| trigger.name);
    let enum_name = match value.ty {
        Type::Enum(id) => image.enum_name(id).unwrap_or_default(),
        _ => "",
    };
    let subject = [verb, on, outcome.name.as_str(), value.name.as_str()].map(str::as_bytes);
    claim(&subject, hash(&[type_name(value.ty), enum_name].map(str::as_bytes)))
}

/// Returns two claims per enum value: one for the prefix that ends with the value, and one for its position.
fn enum_claims<B: AsRef<[u8]>>(image: &Image<B>, enum_id: u16) -> Vec<[u64; 2]> {
    let (name, mut prefix) = (image.enum_name(enum_id).unwrap_or_default().as_bytes(), 0_u64);
    let claims = image.enum_values(enum_id).zip(0_u64..).map(|(value, at)| {
        prefix = hash(&[&prefix.to_le_bytes(), value.as_bytes()]);
        [
            claim(&[b"prefix", name, &at.to_le_bytes()], prefix),
            claim(&[b"position", name, value.as_bytes()], at),
        ]
    });
    claims.collect()
}

fn claim(subject: &[&[u8]], layout: u64) -> u64 {
    (hash(subject) << LAYOUT_BITS) | (layout % (1 << LAYOUT_BITS))
}

fn hash(parts: &[&[u8]]) -> u64 {
    Digest::derive(DOMAIN, parts).0.first_chunk().map_or(0, |first| u64::from_le_bytes(*first))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timer_slots_and_truncated_guards_are_not_guards() {
        let last = *b"LG\x01\0\0\0\0\0";
        for slots in [&[][..], &[0; 8], &1_u64.to_le_bytes(), &[0xff; 4096], &last] {
            assert!(Guard::find(slots).is_none(), "{slots:?}");
        }
        assert_eq!(Guard::find(&[[0; 8], [7; 8], last].concat()).unwrap().claims, [[7; 8]]);
    }
}
