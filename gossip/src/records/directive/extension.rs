//! Extension fields, which follow a directive of format 4 and a policy of format 2.
//!
//! Each field is a tag and a length-prefixed value, so a new field needs no new format. A reader skips an
//! unknown field with an even tag. It rejects the record for an unknown field with an odd tag, because
//! ignoring that field would change what the record means.

use bytes::Bytes;
use cairn_merkle::decode;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::records::directive::lineage::Lineage;
use crate::records::directive::policy::DelegationProof;
use crate::records::directive::rollout::{FULL_SHARE, Limits, metric_gates};
use crate::types::fault::Fault;

const DELEGATION: u16 = 1;
const PROGRESS_DEADLINE: u16 = 2;
const FAILING_SHARE: u16 = 3;
const WIDENED: u16 = 5;
const DELETED: u16 = 7;
const EVALUATIONS_MIN: u16 = 9;
const IGNORES_GAMES: u16 = 11;
const LINE: u16 = 12;
const METRIC_GATES: u16 = 13;
const OPERATOR_ROLLBACK: u16 = 14;
const ROLLS_BACK_ON_STALL: u16 = 15;
const ROLLBACKS: u16 = 16;
const REVISION: u16 = 18;
const SPARES_FIRST: u16 = 20;
const OPTIONAL_ON_STALL: u16 = 22;
const REQUESTS_MIN: u16 = 24;
const SLOWDOWN_MAX: u16 = 26;
const STRICT: u16 = 28;

/// The encoded fields, in ascending order of their tags.
pub(super) type Fields = Vec<(u16, Bytes)>;

/// The fields that this release knows.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Extensions {
    pub(super) delegation: Option<Box<DelegationProof>>,
    pub(super) limits: Limits,
    pub(super) widened: u16,
    pub(super) deleted: bool,
    pub(super) lineage: Lineage,
    /// The first entry of the quarantine list is [`Lineage::spared`].
    pub(super) spares_first: bool,
    pub(super) is_on_stall_optional: bool,
}

impl Extensions {
    pub(super) fn encode(&self) -> Fields {
        let on_stall = |is_optional| {
            (self.limits.rolls_back_on_stall && self.is_on_stall_optional == is_optional)
                .then_some(())
        };
        [
            field(DELEGATION, self.delegation.as_ref()),
            field(PROGRESS_DEADLINE, self.limits.progress_deadline_ms),
            field(FAILING_SHARE, self.limits.failing_share),
            field(WIDENED, (self.widened > 0).then_some(self.widened)),
            field(DELETED, self.deleted.then_some(())),
            field(EVALUATIONS_MIN, self.limits.evaluations_min),
            field(IGNORES_GAMES, self.limits.ignores_games.then_some(())),
            field(LINE, self.lineage.line.as_ref()),
            field(METRIC_GATES, Some(&self.limits.metric_gates).filter(|all| !all.is_empty())),
            field(OPERATOR_ROLLBACK, self.lineage.is_operator_rollback.then_some(())),
            field(ROLLS_BACK_ON_STALL, on_stall(false)),
            field(ROLLBACKS, Some(&self.lineage.rollbacks).filter(|all| !all.is_empty())),
            field(REVISION, self.lineage.revision.as_ref()),
            field(SPARES_FIRST, self.spares_first.then_some(())),
            field(OPTIONAL_ON_STALL, on_stall(true)),
            field(REQUESTS_MIN, self.limits.requests_min),
            field(SLOWDOWN_MAX, self.limits.slowdown_max),
            field(STRICT, Some(&self.lineage.strict).filter(|all| !all.is_empty())),
        ]
        .into_iter()
        .flatten()
        .collect()
    }

    pub(super) fn decode(subject: &'static str, fields: &Fields) -> Result<Extensions, Fault> {
        if !fields.is_sorted_by(|(a, _), (b, _)| a < b) {
            return Err(Fault::malformed(subject, &"its fields are repeated or out of order"));
        }
        let mut found = Extensions::default();
        for (tag, bytes) in fields {
            match *tag {
                DELEGATION => found.delegation = Some(value(subject, bytes)?),
                PROGRESS_DEADLINE => {
                    found.limits.progress_deadline_ms = Some(value(subject, bytes)?)
                }
                FAILING_SHARE => found.limits.failing_share = Some(share(subject, bytes)?),
                WIDENED => found.widened = share(subject, bytes)?,
                DELETED => found.deleted = true,
                EVALUATIONS_MIN => found.limits.evaluations_min = Some(value(subject, bytes)?),
                IGNORES_GAMES => found.limits.ignores_games = true,
                LINE => found.lineage.line = Some(value(subject, bytes)?),
                METRIC_GATES => {
                    let names: Vec<String> = value(subject, bytes)?;
                    found.limits.metric_gates = metric_gates(&names)
                        .map_err(|reason| Fault::Malformed { subject, reason })?;
                }
                OPERATOR_ROLLBACK => found.lineage.is_operator_rollback = true,
                ROLLS_BACK_ON_STALL => found.limits.rolls_back_on_stall = true,
                ROLLBACKS => found.lineage.rollbacks = value(subject, bytes)?,
                REVISION => found.lineage.revision = Some(value(subject, bytes)?),
                SPARES_FIRST => found.spares_first = true,
                OPTIONAL_ON_STALL => {
                    found.limits.rolls_back_on_stall = true;
                    found.is_on_stall_optional = true;
                }
                REQUESTS_MIN => found.limits.requests_min = Some(value(subject, bytes)?),
                SLOWDOWN_MAX => found.limits.slowdown_max = Some(value(subject, bytes)?),
                STRICT => found.lineage.strict = value(subject, bytes)?,
                optional if optional.is_multiple_of(2) => {}
                required => {
                    let reason = format!("it has field {required} of a later release; upgrade");
                    return Err(Fault::Malformed { subject, reason });
                }
            }
        }
        Ok(found)
    }
}

fn field(tag: u16, value: Option<impl Serialize>) -> Option<(u16, Bytes)> {
    // Serialising these types into memory cannot fail.
    Some((tag, postcard::to_vec(&value?).unwrap_or_default().into()))
}

fn value<T: DeserializeOwned>(subject: &'static str, bytes: &[u8]) -> Result<T, Fault> {
    decode::from_bytes(bytes).map_err(|error| Fault::malformed(subject, &error))
}

fn share(subject: &'static str, bytes: &[u8]) -> Result<u16, Fault> {
    match value(subject, bytes)? {
        share @ ..=FULL_SHARE => Ok(share),
        share => {
            Err(Fault::OverLimit { subject: "share", actual: share.into(), max: FULL_SHARE.into() })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_fields_are_skipped_unless_they_are_required() {
        let known = Extensions { widened: 250, deleted: true, ..Extensions::default() };
        let with = |tag| {
            let fields = [known.encode(), vec![(tag, Bytes::from_static(b"later"))]].concat();
            Extensions::decode("directive", &fields)
        };
        assert_eq!(with(100).as_ref(), Ok(&known));
        assert!(with(101).unwrap_err().to_string().contains("field 101"));
        assert!(with(WIDENED).unwrap_err().to_string().contains("out of order"));
    }

    #[test]
    fn the_limits_on_requests_keep_their_tags_and_encodings() {
        let slowdown_max = Some(crate::rollout::Slowdown(300));
        let limits = Limits { requests_min: Some(500), slowdown_max, ..Limits::default() };
        let known = Extensions { limits, ..Extensions::default() };
        let golden =
            vec![(24, Bytes::from_static(&[0xf4, 3])), (26, Bytes::from_static(&[0xac, 2]))];
        assert_eq!(known.encode(), golden);
        assert_eq!(Extensions::decode("directive", &golden), Ok(known));
    }

    #[test]
    fn metric_gates_are_bounded_names() {
        let is_valid = |names: &str| {
            let names: Vec<_> = names.split(',').collect();
            Extensions::decode("directive", &vec![field(METRIC_GATES, Some(names)).unwrap()])
                .is_ok()
        };
        assert!(is_valid("a,b,c,d,e,f,g,Crash-rate_5") && is_valid(&"a".repeat(32)));
        for names in ["", "a b", "a,b,c,d,e,f,g,h,i", &"a".repeat(33)] {
            assert!(!is_valid(names), "{names}");
        }
    }

    #[test]
    fn share_above_100_percent_is_rejected() {
        let fields = Extensions { widened: FULL_SHARE + 1, ..Extensions::default() }.encode();
        assert!(matches!(Extensions::decode("directive", &fields), Err(Fault::OverLimit { .. })));
    }
}
