//! The hash of what generated code relies on: names, indices, types, ranges and units. Values,
//! weights, schedules and conditions are no part of it, so most releases leave it as it is.
//!
//! `cairn codegen` writes it into every file as a constant. A game compares that with the hash of the
//! version it loads, and rejects the version or regenerates its code when they differ.

use std::collections::BTreeMap;

use cairn_merkle::Digest;

use crate::ir::{Audience, Slot, Type};
use crate::meta::FragmentMeta;
use crate::typed_name::type_word;

const DOMAIN: &str = "cairn 2026 generated schema v1";

const SHAPE_DOMAIN: &str = "cairn 2026 trigger shape v1";

/// What the bytes of a generated context mean: the trigger's name, and names and types of its fields, an
/// enum by its name. Ranges are checked where the bytes are taken over, and what is appended to a rule
/// set changes nothing. Never 0.
#[must_use]
pub fn shape<'a>(trigger: &str, fields: impl IntoIterator<Item = (&'a str, Type, &'a str)>) -> u32 {
    let mut parts = vec![trigger.as_bytes()];
    for (name, ty, of) in fields {
        parts.extend([name.as_bytes(), type_word(ty).as_bytes(), of.as_bytes()]);
    }
    let digest = Digest::derive(SHAPE_DOMAIN, &parts);
    digest.0.first_chunk().map_or(1, |first| u32::from_le_bytes(*first).max(1))
}

/// All outcomes of one label and audience, whichever rules they are of.
pub struct Label<'a> {
    /// Its name.
    pub name: &'a str,
    /// Whether consumers of the cluster get them, not the caller.
    pub cluster: bool,
    /// What at least one of them gives, by name.
    pub values: BTreeMap<&'a str, Given>,
}

/// A payload value of a label.
pub struct Given {
    /// Its type; `None` when it has another one in each rule.
    pub ty: Option<Type>,
    /// Whether some outcomes of the label lack it.
    pub optional: bool,
}

/// Every label, those for the caller first, each group by name.
pub fn labels<'a>(fragments: impl IntoIterator<Item = &'a FragmentMeta>) -> Vec<Label<'a>> {
    type Seen<'a> = BTreeMap<&'a str, (usize, Option<Type>)>;
    let mut labels: BTreeMap<(bool, &str), (usize, Seen)> = BTreeMap::new();
    let rules = fragments.into_iter().flat_map(|meta| &meta.rules);
    for outcome in rules.flat_map(|rule| &rule.outcomes) {
        let key = (outcome.audience == Audience::Cluster, outcome.name.as_str());
        let (count, values) = labels.entry(key).or_default();
        *count += 1;
        for value in &outcome.payload {
            let (seen, ty) = values.entry(&value.name).or_insert((0, Some(value.ty)));
            *seen += 1;
            *ty = ty.filter(|known| *known == value.ty);
        }
    }
    let labels = labels.into_iter().map(|((cluster, name), (count, values))| {
        let given = |(seen, ty)| Given { ty, optional: seen < count };
        Label { name, cluster, values: values.into_iter().map(|(n, v)| (n, given(v))).collect() }
    });
    labels.collect()
}

/// The hash of a version with this context, these parameters (name, type and range, unit) in slot
/// order, and these fragments in any order. Linear in all of them.
pub fn schema_hash<'a>(
    context_hash: Digest,
    params: impl IntoIterator<Item = (&'a str, Slot, Option<&'a str>)>,
    fragments: impl IntoIterator<Item = &'a FragmentMeta>,
) -> Digest {
    let params: Vec<_> = params.into_iter().collect();
    let labels = labels(fragments).into_iter().map(|label| {
        let values = label.values.into_iter().map(|(name, of)| (name, of.ty, of.optional));
        (label.name, label.cluster, values.collect::<Vec<_>>())
    });
    // Serialising into a growing vector fails only for types without a known length.
    let bytes = postcard::to_stdvec(&(context_hash, params, labels.collect::<Vec<_>>()));
    Digest::derive(DOMAIN, &[&bytes.unwrap_or_default()])
}
