//! The hash of the schema that generated code relies on: names, indices, types, ranges and units. It excludes
//! values, weights, schedules and conditions, so most releases do not change it.
//!
//! `cairn codegen` writes it into every file as a constant. A game compares that with the hash of the
//! version it loads, and rejects the version or regenerates its code when they differ.

use std::collections::BTreeMap;

use cairn_merkle::Digest;

use crate::content::targeting::is_synthetic;
use crate::ir::{Audience, Slot, Type};
use crate::meta::FragmentMeta;
use crate::typed_name::type_name;

const DOMAIN: &str = "cairn 2026 generated schema v1";

const SHAPE_DOMAIN: &str = "cairn 2026 trigger shape v1";

/// Hashes the layout of a generated context: the trigger's name and its fields' names and types, with enums
/// identified by name. Ranges are excluded, since the host checks them on input, and appending to a rule set
/// does not change the hash. Never 0.
#[must_use]
pub fn shape<'a>(trigger: &str, fields: impl IntoIterator<Item = (&'a str, Type, &'a str)>) -> u32 {
    let mut parts = vec![trigger.as_bytes()];
    for (name, ty, enum_name) in fields {
        parts.extend([name.as_bytes(), type_name(ty).as_bytes(), enum_name.as_bytes()]);
    }
    let digest = Digest::derive(SHAPE_DOMAIN, &parts);
    digest.0.first_chunk().map_or(1, |first| u32::from_le_bytes(*first).max(1))
}

/// The merged schema of all outcomes with the same label and audience, across rules.
pub struct Label<'a> {
    /// The outcome label.
    pub name: &'a str,
    /// Whether the outcomes are broadcast to the cluster instead of returned to the caller.
    pub cluster: bool,
    /// The union of the outcomes' payload values, by name.
    pub values: BTreeMap<&'a str, Given>,
}

/// A payload value of a label.
pub struct Given {
    /// The value's type, or `None` if it differs between rules.
    pub ty: Option<Type>,
    /// Whether some outcomes with this label omit the value.
    pub optional: bool,
}

/// Returns all labels: emitted before broadcast, then sorted by name.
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
        let describe = |(seen, ty)| Given { ty, optional: seen < count };
        Label { name, cluster, values: values.into_iter().map(|(n, v)| (n, describe(v))).collect() }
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
    let params: Vec<_> = params.into_iter().filter(|(name, ..)| !is_synthetic(name)).collect();
    let labels = labels(fragments).into_iter().map(|label| {
        let values = label.values.into_iter().map(|(name, value)| (name, value.ty, value.optional));
        (label.name, label.cluster, values.collect::<Vec<_>>())
    });
    // Serialising into a growing vector fails only for types without a known length.
    let bytes = postcard::to_vec(&(context_hash, params, labels.collect::<Vec<_>>()));
    Digest::derive(DOMAIN, &[&bytes.unwrap_or_default()])
}
