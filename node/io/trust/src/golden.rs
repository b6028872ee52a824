//! Golden files of release 0.5.1 for uploads and signed records. Ed25519 is deterministic, so the
//! records also pin their signature domains.

use std::time::{Duration, UNIX_EPOCH};

use cairn_bundle::key::SecretKey;
use cairn_gossip::{BundleHead, BundleRef, Epoch, Notice, Sign as _, Signature};
use cairn_merkle::Digest;

use crate::identity::{
    Identity, LinkSide, Package, epoch_age, epoch_revocations, proves_link, sign_epoch,
};
use crate::timer_checkpoint::TimerCheckpoint;

/// Reads a golden file, which must equal `actual`.
#[track_caller]
pub(crate) fn golden(name: &str, actual: &[u8]) -> Vec<u8> {
    let bytes = std::fs::read(format!("{}/src/golden/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    assert_eq!(actual, bytes, "{name}");
    bytes
}

fn key() -> SecretKey {
    SecretKey::from_seed([1; 32])
}

#[test]
fn upload_of_format_1() {
    let head = BundleHead {
        bundle: BundleRef { digest: Digest([1; 32]), version: "1.0.0".into(), envelope_bytes: 300 },
        ruleset: "hunt".into(),
        published_ms: 1_800_000_000_000,
        key: [2; 32],
        signature: Signature([3; 64]),
    };
    let package = Package { head, upload: "bundle".into() };
    assert_eq!(Package::decode(&golden("package-1.bin", &package.encode())), Ok(package));
}

#[test]
fn handshake_proof() {
    let (node, binding) = (Identity::new(key()), [2; 32]);
    let bytes = golden("link-proof.bin", &node.prove_link(LinkSide::Dialled, &binding).0);
    let proof = Signature(bytes.try_into().unwrap());
    assert!(proves_link(&node.key(), LinkSide::Dialled, &binding, &proof));
}

#[test]
fn epoch_with_start_time_and_revocations() {
    let (start, age) = (UNIX_EPOCH + Duration::from_secs(1_800_000_000), Duration::from_secs(60));
    let actual = sign_epoch(Epoch { number: 12, horizon: 8 }, 2, &key(), start);
    let notice = Notice { kind: 1, body: golden("epoch.bin", &actual.body).into() };
    assert_eq!(notice, actual);
    assert_eq!((epoch_age(&notice, start + age), epoch_revocations(&notice)), (Some(age), 2));
}

#[test]
fn signed_timer_checkpoint() {
    let checkpoint = TimerCheckpoint { channel: "hunt/prod".into(), until_ms: 1_800_000_000_000 };
    let actual = checkpoint.sign(&key());
    let notice = Notice { kind: 4, body: golden("timer-checkpoint.bin", &actual.body).into() };
    assert_eq!(notice, actual);
    assert_eq!(TimerCheckpoint::from_verified(&notice), Some(checkpoint));
}

#[test]
fn signed_timer_progress() {
    use cairn_timers::ledger::{FiredEvent, Progress};

    let dot = "abababababababababababababababab-3.9-42".parse().unwrap();
    let last = Some(FiredEvent { instant_ms: 1_800_000_000_000, dot });
    let progress = Progress {
        completed_ms: Some(1_800_000_000_500),
        claimed_ms: Some(1_800_000_005_000),
        last,
    };
    golden(
        "timer-progress.bin",
        &crate::timer_checkpoint::sign_progress("hunt/prod", &progress, &key()),
    );
}
