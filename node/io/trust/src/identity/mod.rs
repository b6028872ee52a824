//! This node's identity and the keys that it trusts: ed25519 for the cores' [`Sign`] and
//! [`cairn_gossip::Verify`].
//!
//! Each kind of record that is signed outside a bundle's manifest has its own signature domain, so a
//! signature for one kind is invalid for any other. The node's key signs event batches and link handshakes.
//! A publisher signs bundle heads. An operator signs directives, kill switches and policies. A controller
//! signs epochs, timer checkpoints and the steps of a rollout that an operator planned. A bridge signs the
//! directives that a policy allows.

mod offer;
mod package;
mod signature_cache;
mod verifier;

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use cairn_bundle::envelope::Envelope;
use cairn_bundle::key::{PublicKey, SecretKey};
use cairn_bundle::manifest::Manifest;
use cairn_gossip::{
    BlobRef, BundleHead, BundleRef, Directive, Epoch, Fault, NodeId, Notice, Policy, Sign,
    Signature, SignedDirective, notice,
};
use cairn_merkle::{Digest, decode};

pub use cairn_control::EPOCHS_KEPT;
pub use offer::{OFFER_BYTES_MAX, OFFER_FORMAT, Offer};
pub use package::{PACKAGE_FORMAT, Package};
pub(crate) use verifier::Signed;
pub use verifier::Verifier;

const BATCH_DOMAIN_1: &str = "cairn 2026 event batch signature v1";
const BATCH_DOMAIN: &str = "cairn 2026 event batch signature v2";
const LINK_DOMAIN: &str = "cairn 2026 link signature v1";
const EPOCH_DOMAIN: &str = "cairn 2026 epoch signature v1";
const HEAD_DOMAIN: &str = "cairn 2026 bundle head signature v1";
const DIRECTIVE_DOMAIN: &str = "cairn 2026 directive signature v1";
pub(crate) const KILL_DOMAIN: &str = "cairn 2026 kill signature v1";
pub(crate) const RECEIPT_DOMAIN: &str = "cairn 2026 receipt signature v1";
const POLICY_DOMAIN: &str = "cairn 2026 policy signature v1";

/// The key that identifies this node, stored in `STATE/origin.key`. Clones share it.
#[derive(Clone)]
pub struct Identity {
    secret: Arc<SecretKey>,
    public: [u8; 32],
}

impl Identity {
    pub fn new(secret: SecretKey) -> Identity {
        Identity { public: secret.public().to_bytes(), secret: Arc::new(secret) }
    }

    /// Derives an identity from a fixed seed, for tests.
    pub fn from_seed(seed: [u8; 32]) -> Identity {
        Identity::new(SecretKey::from_seed(seed))
    }

    /// Returns the node id derived from the public key.
    pub fn node(&self) -> NodeId {
        NodeId::of_key(&self.public)
    }

    /// Signs a connection's TLS channel binding, to prove possession of this key. See [`proves_link`].
    pub fn prove_link(&self, side: LinkSide, binding: &[u8; 32]) -> Signature {
        Signature(self.secret.sign(LINK_DOMAIN, &side.signed_bytes(binding)).bytes)
    }
}

/// A side of a connection. It is part of the signed data, which prevents reflection attacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkSide {
    /// The side that opened the connection.
    Dialler,
    /// The side that accepted the connection.
    Dialled,
}

impl LinkSide {
    pub fn other(self) -> LinkSide {
        match self {
            LinkSide::Dialler => LinkSide::Dialled,
            LinkSide::Dialled => LinkSide::Dialler,
        }
    }

    fn signed_bytes(self, binding: &[u8; 32]) -> [u8; 33] {
        let mut bytes = [self as u8; 33];
        bytes[1..].copy_from_slice(binding);
        bytes
    }
}

/// Returns whether `proof` shows that the owner of `key` is on `side` of the connection with this binding.
pub fn proves_link(key: &[u8; 32], side: LinkSide, binding: &[u8; 32], proof: &Signature) -> bool {
    PublicKey::from_bytes(key)
        .is_ok_and(|key| key.verify(LINK_DOMAIN, &side.signed_bytes(binding), &proof.0))
}

impl Sign for Identity {
    fn key(&self) -> [u8; 32] {
        self.public
    }

    fn batch(&self, body: &[u8]) -> Signature {
        Signature(self.secret.sign(BATCH_DOMAIN, body).bytes)
    }
}

/// Signs an epoch that begins now. `revoked` is [`Verifier::revoked_controllers`].
pub fn sign_epoch(epoch: Epoch, revoked: usize, controller: &SecretKey, now: SystemTime) -> Notice {
    let began_s = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    // Serializing into memory cannot fail.
    let body = Bytes::from(postcard::to_vec(&(epoch, began_s, revoked)).unwrap_or_default());
    let signature = Signature(controller.sign(EPOCH_DOMAIN, &body).bytes);
    let signed = notice::Signed { body, key: controller.public().to_bytes(), signature };
    let body = Bytes::from(postcard::to_vec(&signed).unwrap_or_default());
    Notice { kind: Notice::EPOCH, body }
}

/// Returns the time since an epoch began, including any clock skew between its signer and this host.
pub fn epoch_age(notice: &Notice, now: SystemTime) -> Option<Duration> {
    let signed: notice::Signed = decode::from_bytes(&notice.body).ok()?;
    let ((_, began_s), _) = decode::take_from_bytes::<(Epoch, u64)>(&signed.body).ok()?;
    now.duration_since(UNIX_EPOCH + Duration::from_secs(began_s)).ok()
}

/// Returns the number of revoked controller keys when an epoch was signed; 0 for epochs from before 0.3.
pub fn epoch_revocations(notice: &Notice) -> usize {
    let signed = decode::from_bytes::<notice::Signed>(&notice.body).ok();
    let fields = signed.and_then(|signed| {
        Some(decode::take_from_bytes::<(Epoch, u64, usize)>(&signed.body).ok()?.0)
    });
    fields.map_or(0, |(.., revoked)| revoked)
}

/// Returns the digest and the fragments of an envelope, without verifying its signatures.
pub fn read_envelope(bytes: &[u8]) -> Result<(Digest, Vec<BlobRef>), String> {
    let envelope = Envelope::decode(bytes).map_err(|error| error.to_string())?;
    let manifest = Manifest::decode(&envelope.manifest).map_err(|error| error.to_string())?;
    Ok((envelope.digest(), blobs_of(&manifest)))
}

/// Returns the blobs that the replica must fetch for a bundle: its fragments, sorted and deduplicated.
pub fn blobs_of(manifest: &Manifest) -> Vec<BlobRef> {
    let mut blobs: Vec<_> = manifest
        .fragments
        .iter()
        .map(|entry| BlobRef { digest: entry.digest, length_bytes: entry.length_bytes })
        .collect();
    blobs.sort_unstable();
    blobs.dedup();
    blobs
}

/// Builds and signs the head with which a publisher announces a bundle.
pub fn seal_head(
    envelope: &Envelope,
    manifest: &Manifest,
    published_ms: u64,
    publisher: &SecretKey,
) -> BundleHead {
    let length = envelope.encode().len();
    let bundle = BundleRef {
        digest: envelope.digest(),
        version: manifest.version.clone(),
        // The envelope's own limits cap it at a little over 1 MiB.
        envelope_bytes: u32::try_from(length).unwrap_or(u32::MAX),
    };
    let mut head = BundleHead {
        bundle,
        ruleset: manifest.ruleset.clone(),
        published_ms,
        key: publisher.public().to_bytes(),
        signature: Signature::default(),
    };
    head.signature = Signature(publisher.sign(HEAD_DOMAIN, &head.signed_bytes()).bytes);
    head
}

/// Signs a directive, as an operator or as a controller that follows an operator's plan. Fails if the
/// directive exceeds its limits.
pub fn sign_directive(directive: &Directive, key: &SecretKey) -> Result<SignedDirective, Fault> {
    Ok(sign_directive_body(directive.encode()?, key))
}

pub fn sign_directive_body(body: Bytes, key: &SecretKey) -> SignedDirective {
    let signature = Signature(key.sign(DIRECTIVE_DOMAIN, &body).bytes);
    SignedDirective { body, key: key.public().to_bytes(), signature }
}

/// Signs a policy as an operator. Fails if the policy exceeds its limits.
pub fn sign_policy(policy: &Policy, operator: &SecretKey) -> Result<notice::Signed, Fault> {
    let body = policy.encode()?;
    let signature = Signature(operator.sign(POLICY_DOMAIN, &body).bytes);
    Ok(notice::Signed { body, key: operator.public().to_bytes(), signature })
}

/// Hashes a caller's idempotency key into the 16 bytes that an event carries.
pub fn hash_idempotency_key(key: &str) -> [u8; 16] {
    let digest = Digest::derive("cairn 2026 idempotency key v1", &[key.as_bytes()]);
    let mut short = [0; 16];
    short.copy_from_slice(&digest.0[..16]);
    short
}

#[cfg(test)]
mod tests {
    use cairn_bundle::trust::{Draft, KeyEntry, KeyList, Keyring, Refusal, Role, SignedKeyList};
    use cairn_gossip::directive::DIRECTIVE_FORMAT;
    use cairn_gossip::event::BATCH_FORMAT;
    use cairn_gossip::rollout::{FULL_SHARE, RolloutAction};
    use cairn_gossip::{
        Batch, DelegationProof, Event, Gates, Incarnation, Rollout, SignedBatch, Step, Stream,
        Verify, VersionVector,
    };
    use cairn_types::keys::KeyListOutcome;

    use super::*;

    fn controller() -> SecretKey {
        SecretKey::from_seed([9; 32])
    }

    fn verifier(publisher: &SecretKey, operator: &SecretKey) -> Verifier {
        let root = SecretKey::from_seed([1; 32]);
        let entry = |key: &SecretKey, name: &str, role| KeyEntry {
            key: key.public(),
            name: name.to_owned(),
            roles: vec![role],
        };
        let entries = vec![
            entry(publisher, "publisher", Role::Publisher),
            entry(operator, "operator", Role::Operator),
            entry(&controller(), "controller", Role::Controller),
        ];
        let list = SignedKeyList::sign(&root, &KeyList::new(1, entries)).unwrap();
        Verifier::new(Keyring::open(&root.public(), &list).unwrap())
    }

    fn head(publisher: &SecretKey) -> BundleHead {
        let (digest, version) = (Digest([7; 32]), "1.0.0".to_owned());
        let bundle = BundleRef { digest, version, envelope_bytes: 9 };
        let mut head = BundleHead {
            bundle,
            ruleset: "hunt".to_owned(),
            published_ms: 1,
            key: publisher.public().to_bytes(),
            signature: Signature::default(),
        };
        head.signature = Signature(publisher.sign(HEAD_DOMAIN, &head.signed_bytes()).bytes);
        head
    }

    #[test]
    fn bundle_head_requires_a_publisher_signature() {
        let (publisher, operator) = (SecretKey::from_seed([2; 32]), SecretKey::from_seed([3; 32]));
        let verifier = verifier(&publisher, &operator);
        assert_eq!(verifier.head(&head(&publisher)), Ok(()));
        assert!(matches!(verifier.head(&head(&operator)), Err(Fault::KeyNotAllowed { .. })));
        let unlisted = SecretKey::from_seed([4; 32]);
        assert!(matches!(verifier.head(&head(&unlisted)), Err(Fault::KeyNotAllowed { .. })));
        let tampered = BundleHead { published_ms: 2, ..head(&publisher) };
        assert!(matches!(verifier.head(&tampered), Err(Fault::BadSignature { .. })));
        let weak = BundleHead { key: [0; 32], ..head(&publisher) };
        assert!(matches!(verifier.head(&weak), Err(Fault::KeyNotAllowed { .. })));
    }

    #[test]
    fn bundle_head_must_be_within_the_publishers_scope() {
        let [root, publisher, operator] = [1, 2, 3].map(|seed| SecretKey::from_seed([seed; 32]));
        let verifier = verifier(&publisher, &operator);
        for (ruleset, is_allowed) in [("hunt", true), ("hun", false), ("hunter", false)] {
            let mut draft = verifier.keyring().draft();
            draft.limit_publisher(publisher.public().id(), vec![ruleset.to_owned()]).unwrap();
            verifier.install_list(&draft.sign(&root).unwrap().encode()).unwrap();
            // The second call finds the signature in the cache.
            for _ in 0..2 {
                assert_eq!(verifier.head(&head(&publisher)).is_ok(), is_allowed, "{ruleset}");
            }
        }
    }

    #[test]
    fn controller_may_sign_only_steps_of_an_operator_plan() {
        let (publisher, operator) = (SecretKey::from_seed([2; 32]), SecretKey::from_seed([3; 32]));
        let verifier = verifier(&publisher, &operator);
        let bundle = |n: u8| BundleRef {
            digest: Digest([n; 32]),
            version: format!("{n}.0.0"),
            envelope_bytes: 9,
        };
        let gates = Gates { failing_max: 0, error_rate_max: 0, p99_us_max: None };
        let steps = vec![Step::BasisPoints(100), Step::BasisPoints(FULL_SHARE)];
        let plan = Directive {
            format: DIRECTIVE_FORMAT,
            channel: "hunt/prod".to_owned(),
            generation: 2,
            target: bundle(2),
            rollout: Some(Rollout {
                baseline: bundle(1),
                steps,
                step: 0,
                salt: 0,
                bake_ms: 0,
                gates,
                paused: false,
                limits: cairn_gossip::Limits::default(),
                widened: 0,
            }),
            freeze: false,
            previous: None,
            break_glass: false,
            actor: String::new(),
            writer: String::new(),
            reason: String::new(),
            time_ms: 0,
            prior: vec![bundle(1)],
            quarantined: Vec::new(),
            plan: None,
            delegation: None,
            deleted: false,
            lineage: Default::default(),
            is_on_stall_optional: false,
        };
        let signed = sign_directive(&plan, &operator).unwrap();
        assert_eq!(verifier.directive(&signed), Ok(plan.clone()));
        let rejected = |directive: &Directive, key: &SecretKey| {
            let verified = verifier.directive(&sign_directive(directive, key).unwrap());
            assert!(matches!(verified, Err(Fault::KeyNotAllowed { .. })), "{verified:?}");
        };
        rejected(&plan, &controller());
        for direction in [RolloutAction::Advance, RolloutAction::RollBack] {
            let next = plan.successor(&signed, direction, "because".to_owned(), 1).unwrap();
            let by_leader = sign_directive(&next, &controller()).unwrap();
            assert_eq!(verifier.directive(&by_leader), Ok(next.clone()));
            rejected(&next, &publisher);
            rejected(&Directive { target: bundle(3), ..next.clone() }, &controller());
            rejected(&Directive { plan: None, ..next.clone() }, &controller());
            // A plan that the controller signed itself.
            let own = Box::new(sign_directive(&plan, &controller()).unwrap());
            rejected(&Directive { plan: Some(own), ..next }, &controller());
        }
    }

    #[test]
    fn bridge_may_sign_only_directives_within_its_policy() {
        let keys = [1, 2, 3, 4, 5].map(|seed| SecretKey::from_seed([seed; 32]));
        let [root, publisher, operator, bridge, other] = &keys;
        let roles = [Role::Publisher, Role::Operator, Role::Bridge, Role::Publisher];
        let entries = keys[1..].iter().zip(roles).map(|(key, role)| KeyEntry {
            key: key.public(),
            name: format!("{role:?} {}", key.public().id()),
            roles: vec![role],
        });
        let list = KeyList::new(1, entries.collect());
        assert!(SignedKeyList::sign(root, &list).is_err(), "the old format has no bridge role");
        let list = Draft::of(root.public(), list).sign(root).unwrap();
        let verifier = Verifier::new(Keyring::open(&root.public(), &list).unwrap());

        let policy = Policy {
            format: cairn_gossip::policy::POLICY_FORMAT,
            key: bridge.public().to_bytes(),
            channels: vec!["hunt/*".to_owned()],
            publishers: vec![publisher.public().to_bytes()],
            strategy: None,
        };
        let directive = |policy: &Policy, signer: &SecretKey, head: BundleHead| Directive {
            format: cairn_gossip::directive::DELEGATED_FORMAT,
            channel: "hunt/prod".to_owned(),
            generation: 1,
            target: head.bundle.clone(),
            rollout: None,
            freeze: false,
            previous: None,
            break_glass: false,
            actor: String::new(),
            writer: String::new(),
            reason: String::new(),
            time_ms: 0,
            prior: Vec::new(),
            quarantined: Vec::new(),
            plan: None,
            delegation: Some(Box::new(DelegationProof {
                policy: sign_policy(policy, signer).unwrap(),
                head,
            })),
            deleted: false,
            lineage: Default::default(),
            is_on_stall_optional: false,
        };
        let allowed = directive(&policy, operator, head(publisher));
        let signed = sign_directive(&allowed, bridge).unwrap();
        assert_eq!(verifier.directive(&signed), Ok(allowed.clone()));
        let rejected = |directive: &Directive, signer: &SecretKey| {
            let verified = verifier.directive(&sign_directive(directive, signer).unwrap());
            assert!(matches!(verified, Err(Fault::KeyNotAllowed { .. })), "{verified:?}");
        };
        rejected(&allowed, operator);
        rejected(&Directive { channel: "hunters/prod".to_owned(), ..allowed.clone() }, bridge);
        rejected(&Directive { break_glass: true, ..allowed.clone() }, bridge);
        rejected(&directive(&policy, bridge, head(publisher)), bridge);
        rejected(&directive(&policy, operator, head(other)), bridge);
        let foreign = Policy { key: other.public().to_bytes(), ..policy };
        rejected(&directive(&foreign, operator, head(publisher)), bridge);
        let undelegated = Directive { format: DIRECTIVE_FORMAT, delegation: None, ..allowed };
        rejected(&undelegated, bridge);
    }

    #[test]
    fn key_list_update_applies_to_all_verifier_clones() {
        let (root, publisher) = (SecretKey::from_seed([1; 32]), SecretKey::from_seed([2; 32]));
        let operator = SecretKey::from_seed([3; 32]);
        let verifier = verifier(&publisher, &operator);
        let clone = verifier.clone();
        let live = head(&publisher);
        let mut other = BundleHead {
            bundle: BundleRef { digest: Digest([8; 32]), ..live.bundle.clone() },
            ..live.clone()
        };
        other.signature = Signature(publisher.sign(HEAD_DOMAIN, &other.signed_bytes()).bytes);
        assert_eq!((clone.head(&live), clone.head(&other)), (Ok(()), Ok(())));

        let mut draft = verifier.keyring().draft();
        draft.revoke(publisher.public().id(), &[live.bundle.digest]).unwrap();
        let (first, list) = (verifier.list_bytes(), draft.sign(&root).unwrap().encode());
        assert_eq!(verifier.install_list(&list), Ok(KeyListOutcome::Taken));
        assert_eq!(verifier.install_list(&list), Ok(KeyListOutcome::Known));
        assert_eq!(verifier.install_list(&first), Ok(KeyListOutcome::Older));
        assert_eq!(clone.list_bytes(), list);
        assert_eq!(clone.head(&live), Ok(()), "the list names it as valid");
        assert!(matches!(clone.head(&other), Err(Fault::KeyNotAllowed { .. })));

        let foreign = SignedKeyList::sign(&operator, &KeyList::new(9, Vec::new())).unwrap();
        assert!(matches!(verifier.install_list(&foreign.encode()), Err(Refusal::Untrusted(_))));
        assert!(verifier.install_list(b"torn").is_err());
        assert_eq!(clone.keyring().list().serial, 2);
    }

    #[test]
    fn batch_must_be_signed_by_its_origin() {
        let (own, other) = (Identity::from_seed([5; 32]), Identity::from_seed([6; 32]));
        let verifier = verifier(&SecretKey::from_seed([2; 32]), &SecretKey::from_seed([3; 32]));
        let stream = Stream { origin: own.node(), incarnation: Incarnation::default() };
        let event = Event {
            topic: "t".to_owned(),
            payload: Bytes::new(),
            key: None,
            idempotency: None,
            time_ms: 0,
            routing: Default::default(),
        };
        let deps = VersionVector::new();
        let (first_seq, lamport, events) = (1, 1, vec![event]);
        let batch = Batch { stream, first_seq, continues: None, lamport, deps, events };
        let body = batch.encode().unwrap();
        let signed_by = |signer: &Identity| SignedBatch {
            format: BATCH_FORMAT,
            body: body.clone(),
            key: signer.key(),
            signature: signer.batch(&body),
        };
        assert_eq!(verifier.batch(&signed_by(&own)), Ok(batch));
        assert_eq!(verifier.batch(&signed_by(&other)), Err(Fault::WrongOrigin { stream }));
        let stolen = SignedBatch { key: own.key(), ..signed_by(&other) };
        assert!(matches!(verifier.batch(&stolen), Err(Fault::BadSignature { .. })));
    }

    #[test]
    fn link_proof_is_bound_to_side_and_connection() {
        let own = Identity::from_seed([5; 32]);
        let proof = own.prove_link(LinkSide::Dialler, &[1; 32]);
        let proves = |key: &[u8; 32], side, byte| proves_link(key, side, &[byte; 32], &proof);
        assert!(proves(&own.key(), LinkSide::Dialler, 1));
        assert!(!proves(&own.key(), LinkSide::Dialled, 1), "reflected");
        assert!(!proves(&own.key(), LinkSide::Dialler, 2), "relayed");
        assert!(!proves(&[7; 32], LinkSide::Dialler, 1));
    }

    #[test]
    fn epoch_requires_a_controller_signature() {
        let (publisher, operator) = (SecretKey::from_seed([2; 32]), SecretKey::from_seed([3; 32]));
        let verifier = verifier(&publisher, &operator);
        let epoch = Epoch { number: 7, horizon: 3 };
        let (began, day) = (UNIX_EPOCH + Duration::from_secs(99), Duration::from_secs(86_400));
        let notice = sign_epoch(epoch, 0, &controller(), began);
        assert_eq!(epoch_age(&notice, began + day), Some(day));
        let verified = verifier.notice(&sign_epoch(epoch, 0, &controller(), began)).unwrap();
        assert_eq!((verified.order, verified.epoch), (7, Some(epoch)));
        let expires_early = Epoch { horizon: 4, ..epoch };
        assert!(verifier.notice(&sign_epoch(expires_early, 0, &controller(), began)).is_err());
        let rejected = verifier.notice(&sign_epoch(epoch, 0, &operator, began));
        assert!(matches!(rejected, Err(Fault::KeyNotAllowed { .. })), "{rejected:?}");
    }

    #[test]
    fn truncated_or_malformed_package_is_rejected() {
        let head = head(&SecretKey::from_seed([2; 32]));
        let package = Package { head, upload: Bytes::from_static(b"upload") };
        let bytes = package.encode();
        assert_eq!(Package::decode(&bytes), Ok(package));
        for length in 0..bytes.len() {
            assert!(Package::decode(&bytes[..length]).is_err(), "{length}");
        }
        let mut longer = bytes.clone();
        longer.push(0);
        assert!(matches!(Package::decode(&longer), Err(Fault::Trailing { .. })));
        longer[0] = 9;
        assert!(matches!(Package::decode(&longer), Err(Fault::UnknownFormat { actual: 9, .. })));
    }
}
