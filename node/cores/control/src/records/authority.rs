//! Authorization of the keys that sign directives and kill switches.
//!
//! The rules depend on the key list and the record alone, so all nodes reach the same result. The
//! cryptography is behind [`Keys`].
//!
//! Generations stay below `(key list serial + 1) << 32`, so the list that revokes a key allows generations
//! above everything that the key signed.

use bytes::Bytes;
use cairn_bundle::trust::Role;
use cairn_gossip::notice::Signed;
use cairn_gossip::policy::covers;
use cairn_gossip::{
    BundleHead, ChannelRecord, DelegationProof, Directive, Fault, Notice, NoticeInfo, Policy,
    SignedDirective,
};
use cairn_merkle::Digest;

use super::kill::{Record, Register};
use super::receipt::Receipt;

/// Each key list raises the highest allowed generation by 2^32. A stolen key therefore cannot use up a
/// channel's generations: the list that revokes it allows generations above everything that it signed.
const GENERATION_BITS_PER_LIST: u32 = 32;

/// The kinds of signed documents. Each has its own signature domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Document {
    Directive,
    /// A bridge's [`Policy`].
    Policy,
    Kill,
    Receipt,
}

impl Document {
    /// Returns the name used in messages.
    pub fn name(self) -> &'static str {
        match self {
            Document::Directive => "directive",
            Document::Policy => "policy",
            Document::Kill => "kill",
            Document::Receipt => "receipt",
        }
    }

    fn denied(self, reason: String) -> Fault {
        Fault::KeyNotAllowed { subject: self.name(), reason }
    }
}

/// A key list and its signature checks.
pub trait Keys {
    /// Verifies that a key with `role` signed a document. `digest` identifies the document in the list of
    /// those that stay valid after a revocation.
    ///
    /// # Errors
    /// [`Fault::KeyNotAllowed`] or [`Fault::BadSignature`].
    fn verify(
        &self,
        document: Document,
        role: Role,
        signed: &Signed,
        digest: &Digest,
    ) -> Result<(), Fault>;

    /// Verifies that a publisher signed a bundle's head. Fails like [`Keys::verify`], but accepts a revoked one,
    /// so that a bridge can roll back. [Admission](crate::admission) refuses the releases of its versions.
    fn publisher(&self, head: &BundleHead) -> Result<(), Fault>;

    /// Returns the channel patterns to which a key is limited; `None` if it is not limited.
    fn scope(&self, key: &[u8; 32]) -> Option<Vec<String>>;

    /// Returns the serial number of the key list.
    fn serial(&self) -> u64;
}

/// Decodes a directive and verifies that its signer is authorized.
pub fn directive(keys: &impl Keys, signed: &SignedDirective) -> Result<Directive, Fault> {
    let decoded = Directive::decode(&signed.body);
    let directive = match decoded.as_ref().ok().and_then(|directive| directive.plan.as_deref()) {
        None => verify_decision(keys, signed, decoded)?,
        Some(plan) => {
            // The leader may only execute a plan that an operator or a bridge signed.
            check_signer(keys, Role::Controller, signed)?;
            let plan = verify_decision(keys, plan, Directive::decode(&plan.body))?;
            let directive = decoded?;
            directive.check_plan(&plan).map_err(|reason| Document::Directive.denied(reason))?;
            directive
        }
    };
    let (generation, serial) = (directive.generation, keys.serial());
    if generation >> GENERATION_BITS_PER_LIST > serial {
        let reason = format!("generation {generation} is too high for key list {serial}");
        return Err(Document::Directive.denied(reason));
    }
    Ok(directive)
}

/// Verifies a directive of an operator, or of a bridge under an operator's policy.
fn verify_decision(
    keys: &impl Keys,
    signed: &SignedDirective,
    decoded: Result<Directive, Fault>,
) -> Result<Directive, Fault> {
    let is_delegated = decoded.as_ref().is_ok_and(|directive| directive.delegation.is_some());
    check_signer(keys, if is_delegated { Role::Bridge } else { Role::Operator }, signed)?;
    let directive = decoded?;
    check_scope(keys, Document::Directive, &signed.key, &directive.channel)?;
    if let Some(DelegationProof { policy, head }) = directive.delegation.as_deref() {
        keys.verify(Document::Policy, Role::Operator, policy, &Digest::of(&policy.body))?;
        check_scope(keys, Document::Policy, &policy.key, &directive.channel)?;
        keys.publisher(head)?;
        let allowed = Policy::decode(&policy.body)?.allows(&signed.key, &directive, head);
        allowed.map_err(|reason| Document::Directive.denied(reason))?;
    }
    Ok(directive)
}

fn check_signer(keys: &impl Keys, role: Role, directive: &SignedDirective) -> Result<(), Fault> {
    let SignedDirective { body, key, signature } = directive.clone();
    keys.verify(Document::Directive, role, &Signed { body, key, signature }, &directive.digest())
}

fn check_scope(
    keys: &impl Keys,
    document: Document,
    key: &[u8; 32],
    channel: &str,
) -> Result<(), Fault> {
    match keys.scope(key) {
        Some(scope) if !covers(&scope, channel) => Err(document.denied(format!(
            "the key is limited to {}, which does not include {channel}",
            scope.join(", ")
        ))),
        _ => Ok(()),
    }
}

/// Returns a record in which the directives of a revoked `controller.key` are signed again with `sign`;
/// `None` if that does not make it valid. Digests do not cover signatures, so it is the same record to every
/// node.
///
/// Use only for a record that this node applied before the revocation: those decisions remain valid.
pub fn countersign(
    keys: &impl Keys,
    record: &ChannelRecord,
    sign: impl Fn(Bytes) -> SignedDirective,
) -> Option<ChannelRecord> {
    let valid = |signed: &SignedDirective| {
        if directive(keys, signed).is_ok() {
            return Some(signed.clone());
        }
        Directive::decode(&signed.body).ok()?.plan?;
        Some(sign(signed.body.clone())).filter(|signed| directive(keys, signed).is_ok())
    };
    Some(ChannelRecord { chain: record.chain.iter().map(valid).collect::<Option<_>>()? })
}

/// Verifies that a key authorized to roll back signed a receipt, and returns the receipt's register.
pub fn receipt(keys: &impl Keys, notice: &Notice) -> Result<NoticeInfo, Fault> {
    let (receipt, signed) = Receipt::decode(notice)?;
    let verify = |role| keys.verify(Document::Receipt, role, &signed, &Digest::of(&signed.body));
    verify(Role::Operator).or_else(|fault| verify(Role::Bridge).map_err(|_| fault))?;
    check_scope(keys, Document::Receipt, &signed.key, &receipt.channel)?;
    Ok(receipt.notice_info(&signed.key))
}

/// Decodes a kill-switch notice and verifies that the signers of all its records are authorized.
pub fn kill(keys: &impl Keys, notice: &Notice) -> Result<Register, Fault> {
    let register = Register::decode(notice)?;
    register.records().try_for_each(|record| verify_kill_record(keys, record))?;
    Ok(register)
}

/// Returns a kill-switch notice without the records that the key list does not authorize, for
/// [`cairn_gossip::Verify::valid_part`]. Revoking one key must not undo a concurrent kill by another. `None`
/// if no record is left, and for other kinds of notices.
pub fn valid_kills(keys: &impl Keys, notice: &Notice) -> Option<Notice> {
    (notice.kind == Notice::KILL).then_some(())?;
    let register = Register::decode(notice).ok()?;
    let valid = register.records().filter(|record| verify_kill_record(keys, record).is_ok());
    let valid = valid.map(|record| Register::from(record.clone()));
    valid.reduce(|merged, next| merged.merge(&next)).map(|merged| merged.notice())
}

fn verify_kill_record(keys: &impl Keys, record: &Record) -> Result<(), Fault> {
    let verify = |role, signed: &Signed| {
        keys.verify(Document::Kill, role, signed, &Digest::of(&signed.body))
    };
    let by_operator = |record: &Record| {
        verify(Role::Operator, &record.signed)?;
        check_scope(keys, Document::Kill, &record.signed.key, &record.kill.channel)
    };
    let Some(expired) = record.expired_kill()? else { return by_operator(record) };
    verify(Role::Controller, &record.signed)?;
    by_operator(&expired)?;
    match record.kill.is_expiry_of(&expired.kill) {
        true => Ok(()),
        false => Err(Document::Kill
            .denied("a controller may only expire a kill switch that has a duration".to_owned())),
    }
}
