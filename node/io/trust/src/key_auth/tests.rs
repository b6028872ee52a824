//! Tests of the controller's proof and of the messages.

use cairn_bundle::key::SecretKey;
use cairn_bundle::trust::{Draft, KeyEntry, KeyList, Keyring, Role, SignedKeyList, digest_of};

use super::client::KeyClient;
use super::message::{self, CLIENT_DOMAIN, CONTROLLER_DOMAIN, Greeting, Proof};
use crate::golden::golden;

const BINDING: [u8; 32] = [7; 32];

// Seeds of the keys.
const ROOT: u8 = 1;
const NEXT_ROOT: u8 = 2;
const CONTROLLER: u8 = 3;
const NEXT_CONTROLLER: u8 = 4;
const OPERATOR: u8 = 5;
const UNLISTED: u8 = 6;

fn key(seed: u8) -> SecretKey {
    SecretKey::from_seed([seed; 32])
}

/// Returns a cluster's first list, in format 1.
fn first(root: u8) -> Keyring {
    let entry = |seed: u8, role| KeyEntry {
        key: key(seed).public(),
        name: seed.to_string(),
        roles: vec![role],
    };
    let entries = vec![
        entry(CONTROLLER, Role::Controller),
        entry(NEXT_CONTROLLER, Role::Controller),
        entry(OPERATOR, Role::Operator),
    ];
    let list = SignedKeyList::sign(&key(root), &KeyList::new(1, entries)).unwrap();
    Keyring::open(&key(root).public(), &list).unwrap()
}

/// Returns a list that replaces the root and revokes the first controller key.
fn rotated(root: u8) -> Keyring {
    let mut draft: Draft = first(ROOT).draft();
    draft.announce(&key(ROOT), None, digest_of(&key(root).public())).unwrap();
    draft.succeed(&key(root), digest_of(&key(99).public())).unwrap();
    draft.revoke(key(CONTROLLER).public().id(), &[]).unwrap();
    Keyring::open(&key(ROOT).public(), &draft.sign(&key(root)).unwrap()).unwrap()
}

fn greeting(keyring: &Keyring, signer: u8) -> Greeting {
    Greeting::new(keyring, true, Some(Proof::sign(&key(signer), CONTROLLER_DOMAIN, &BINDING)))
}

#[track_caller]
fn check(client: &KeyClient, greeting: &Greeting, expected: &str) {
    let result = client.verify(greeting, &first(ROOT).cluster(), &BINDING);
    let actual = result.map_or_else(|error| error.to_string(), |()| "accepted".to_owned());
    assert!(actual.contains(expected), "expected `{expected}`: {actual}");
}

#[test]
fn only_a_listed_controller_on_this_connection_is_accepted() {
    let own = first(ROOT);
    let signed = |domain: &'static str, binding: [u8; 32]| {
        Greeting::new(&own, true, Some(Proof::sign(&key(CONTROLLER), domain, &binding)))
    };
    for (greeting, expected) in [
        (greeting(&own, CONTROLLER), "accepted"),
        (greeting(&rotated(NEXT_ROOT), NEXT_CONTROLLER), "accepted"),
        (greeting(&rotated(NEXT_ROOT), CONTROLLER), "not a controller's in key list 2"),
        (greeting(&own, OPERATOR), "not a controller's"),
        (greeting(&own, UNLISTED), "not a controller's"),
        (greeting(&first(UNLISTED), CONTROLLER), "it belongs to cluster"),
        (
            Greeting { root: own.root(), ..greeting(&first(UNLISTED), CONTROLLER) },
            "does not verify",
        ),
        (signed(CONTROLLER_DOMAIN, [8; 32]), "not for this connection"),
        (signed(CLIENT_DOMAIN, BINDING), "not for this connection"),
        (Greeting::new(&own, true, None), "controller.key is missing"),
        (Greeting::new(&own, false, None), "it is not a controller"),
    ] {
        check(&KeyClient::new(Vec::new(), None), &greeting, expected);
    }
}

#[test]
fn revoked_controller_cannot_return_with_an_old_list() {
    let home = tempfile::tempdir().unwrap();
    let on_disk = || KeyClient::new(Vec::new(), Some(home.path().to_owned()));
    std::fs::write(home.path().join(format!("{}.list", first(ROOT).cluster())), "damaged").unwrap();
    let in_memory = KeyClient::new(Vec::new(), None);
    for (keyring, signer, expected) in [
        (first(ROOT), CONTROLLER, "accepted"),
        (rotated(NEXT_ROOT), NEXT_CONTROLLER, "accepted"),
        (first(ROOT), NEXT_CONTROLLER, "accepted"),
        (first(ROOT), CONTROLLER, "not a controller's in key list 2"),
        (rotated(UNLISTED), NEXT_CONTROLLER, "contradict"),
    ] {
        check(&on_disk(), &greeting(&keyring, signer), expected);
        check(&in_memory, &greeting(&keyring, signer), expected);
    }
}

#[tokio::test]
async fn messages_match_golden_file() {
    let mut bytes: Vec<u8> = Vec::new();
    let proofs = vec![Proof::sign(&key(OPERATOR), CLIENT_DOMAIN, &BINDING)];
    message::write(&mut bytes, &greeting(&first(ROOT), CONTROLLER)).await.unwrap();
    message::write(&mut bytes, &proofs).await.unwrap();
    let bytes = golden("key-auth-1.bin", &bytes);
    let mut rest = &bytes[..];
    let greeting: Greeting = message::read(&mut rest).await.unwrap();
    check(&KeyClient::new(Vec::new(), None), &greeting, "accepted");
    let proofs: Vec<Proof> = message::read(&mut rest).await.unwrap();
    assert_eq!(proofs[0].verify(CLIENT_DOMAIN, &BINDING), Some(key(OPERATOR).public()));
    assert_eq!(proofs[0].verify(CLIENT_DOMAIN, &[8; 32]), None);
}
