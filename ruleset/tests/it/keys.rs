//! Key lists: every earlier format opens, a revoked key is valid only for its listed digests, and all nodes
//! converge on the same list.

use cairn_merkle::Digest;
use cairn_ruleset::key::{PublicKey, SecretKey};
use cairn_ruleset::trust::{
    Draft, KEY_LIST_BYTES_MAX, KeyEntry, KeyList, Keyring, REVOKED_MAX, ROOT_CHANGES_MAX, Refusal,
    Revoked, Role, RootError, SignedKeyList, Succession, Trust, TrustError, digest_of, succession,
};
use proptest::prelude::*;

const DOMAIN: &str = "cairn 2026 test v1";

fn key(n: u8) -> SecretKey {
    SecretKey::from_seed([n; 32])
}

fn key_digest(n: u8) -> Digest {
    digest_of(&key(n).public())
}

fn entry(n: u8, role: Role) -> KeyEntry {
    KeyEntry { key: key(n).public(), name: format!("key {n}"), roles: vec![role] }
}

/// Root 1, which announces root 2; publisher 101, operator 102.
fn initial() -> Keyring {
    let entries = vec![entry(101, Role::Publisher), entry(102, Role::Operator)];
    let mut draft = Draft::of(key(1).public(), KeyList::new(1, entries));
    draft.announce(&key(1), None, key_digest(2)).unwrap();
    open_list(&draft.sign(&key(1)).unwrap())
}

fn open_list(list: &SignedKeyList) -> Keyring {
    let read = SignedKeyList::decode(&list.encode()).unwrap();
    Keyring::open(&key(1).public(), &read).unwrap()
}

fn signed(keyring: &Keyring) -> &SignedKeyList {
    keyring.signed()
}

#[track_caller]
fn refusal(current: &Keyring, received: &SignedKeyList) -> Refusal {
    match succession(current, received) {
        Succession::Refused(refusal) => refusal,
        other => panic!("{other:?}"),
    }
}

#[test]
fn every_list_format_opens() {
    // Written by `cairn keys new` of release 0.1.
    let list = SignedKeyList::decode(include_bytes!("keys/format-1.list")).unwrap();
    let root = PublicKey::from_file(include_str!("keys/format-1.pub")).unwrap();
    let trust = Trust::open(root, &list).unwrap();
    let names = ["publisher", "operator", "controller"];
    assert!(trust.list.entries.iter().map(|entry| entry.name.as_str()).eq(names));
    assert_eq!(
        (trust.list.serial, trust.list.entries[1].roles.as_slice()),
        (1, &[Role::Operator][..])
    );
    let keyring = Keyring::open(&root, &list).unwrap();
    assert_eq!((keyring.cluster(), keyring.next_root()), (digest_of(&root), None));
    assert_eq!(list.encode(), include_bytes!("keys/format-1.list"));

    // Root 2 succeeded root 1 and announces root 3. Key 101 is revoked, except for one digest.
    let list = SignedKeyList::decode(include_bytes!("keys/format-2.list")).unwrap();
    let keyring = Keyring::open(&key(1).public(), &list).unwrap();
    assert_eq!((keyring.cluster(), keyring.root()), (key_digest(1), key(2).public()));
    assert_eq!((keyring.next_root(), keyring.list().serial), (Some(key_digest(3)), 2));
    assert_eq!(keyring.list().entries, [entry(102, Role::Operator)]);
    let valid = vec![Digest::of(b"live")];
    assert_eq!(keyring.revoked(), [Revoked { entry: entry(101, Role::Publisher), valid }]);
    assert_eq!(list.encode(), include_bytes!("keys/format-2.list"));
}

#[test]
fn revoked_key_is_valid_only_for_listed_digests() {
    let before = initial();
    let (live, other) = (Digest::of(b"live"), Digest::of(b"other"));
    let signature = [key(101).sign(DOMAIN, b"bytes")];
    let verify = |keyring: &Keyring, role, digest| {
        keyring.verify(role, DOMAIN, b"bytes", &signature, &digest)
    };
    assert_eq!(verify(&before, Role::Publisher, other), Ok(()));
    let mut draft = before.draft();
    let revoked = key(101).public().id();
    draft.revoke(revoked, &[live]).unwrap();
    let keyring = open_list(&draft.sign(&key(1)).unwrap());
    assert_eq!(verify(&keyring, Role::Publisher, live), Ok(()));
    let unknown = Err(TrustError::UnknownKey { key: revoked });
    assert_eq!(verify(&keyring, Role::Publisher, other), unknown);
    assert!(matches!(verify(&keyring, Role::Operator, live), Err(TrustError::WrongRole { .. })));
    let forged = [key(101).sign(DOMAIN, b"else")];
    let forged = keyring.verify(Role::Publisher, DOMAIN, b"bytes", &forged, &live);
    assert!(matches!(forged, Err(TrustError::BadSignature { .. })));

    // Revoking again adds digests. A reader that supports only format 1 rejects the key entirely.
    draft.revoke(revoked, &[other]).unwrap();
    assert_eq!(draft.revoked[0].valid.len(), 2);
    assert_eq!(
        draft.revoke(key(9).public().id(), &[]),
        Err(TrustError::UnknownKey { key: key(9).public().id() })
    );
    let trust = Trust::open(key(1).public(), signed(&keyring)).unwrap();
    assert_eq!(trust.verify(Role::Publisher, DOMAIN, b"bytes", &signature), unknown);
}

#[test]
fn only_the_announced_root_can_take_over_and_reannouncing_needs_both_keys() {
    let current = initial();
    let mut draft = current.draft();
    let needs = RootError::NeedsBoth { announced: key_digest(2) };
    assert_eq!(draft.announce(&key(1), None, key_digest(3)), Err(needs.clone()));
    assert_eq!(draft.announce(&key(1), Some(&key(3)), key_digest(3)), Err(needs));
    assert_eq!(draft.announce(&key(1), Some(&key(2)), key_digest(2)), Err(RootError::Unchanged));
    let unannounced = |n| Err(RootError::NotAnnounced { key: key_digest(n) });
    assert_eq!(draft.succeed(&key(3), key_digest(4)), unannounced(3));
    assert_eq!(draft.announce(&key(2), None, key_digest(4)), unannounced(2));

    // Both keys together can announce a different successor, which invalidates the earlier one.
    draft.announce(&key(1), Some(&key(2)), key_digest(3)).unwrap();
    assert_eq!(draft.succeed(&key(2), key_digest(4)), unannounced(2));
    let changed = draft.sign(&key(1)).unwrap();
    assert!(matches!(succession(&current, &changed), Succession::Accept(_)));

    // The announced root takes over without the former root, which can then no longer sign.
    let mut draft = open_list(&changed).draft();
    draft.succeed(&key(3), key_digest(4)).unwrap();
    assert!(matches!(draft.sign(&key(1)), Err(TrustError::UnknownKey { .. })));
    let replaced = draft.sign(&key(3)).unwrap();
    let Succession::Accept(keyring) = succession(&current, &replaced) else { panic!() };
    assert_eq!((keyring.root(), keyring.cluster()), (key(3).public(), key_digest(1)));
    assert!(keyring.is_former_root(&key(1).public()) && !keyring.is_former_root(&key(2).public()));
    assert!(matches!(succession(&keyring, &changed), Succession::Older));
    // The list verifies against any root in its chain, also through the 0.1 API, and against no other key.
    assert!(replaced.open(&key(1).public()).is_ok() && replaced.open(&key(3).public()).is_ok());
    assert!(matches!(replaced.open(&key(2).public()), Err(TrustError::UnknownKey { .. })));
}

#[test]
fn stolen_root_key_cannot_choose_its_successor() {
    let current = initial();
    // Forge a history without the real announcement. A new node cannot detect this, but an existing one can.
    let mut draft = Draft::of(key(1).public(), KeyList::new(9, Vec::new()));
    draft.announce(&key(1), None, key_digest(66)).unwrap();
    draft.succeed(&key(66), key_digest(67)).unwrap();
    let theft = draft.sign(&key(66)).unwrap();
    assert_eq!(refusal(&current, &theft), Refusal::Forked);

    let mut draft = Draft::of(key(66).public(), KeyList::new(9, Vec::new()));
    let foreign = draft.sign(&key(66)).unwrap();
    let (ours, theirs) = (current.cluster(), key_digest(66));
    assert_eq!(refusal(&current, &foreign), Refusal::OtherCluster { ours, theirs });
    draft.list.serial += 1;
    let old_foreign = SignedKeyList::sign(&key(66), &draft.list).unwrap();
    assert!(matches!(refusal(&current, &old_foreign), Refusal::Untrusted(_)));
}

#[test]
fn full_list_fits_and_oversized_list_is_rejected_before_signing() {
    let mut draft = initial().draft();
    for n in 0..REVOKED_MAX as u8 {
        let mut entry = entry(n + 103, Role::Publisher);
        entry.name = "n".repeat(128);
        draft.list.entries.truncate(2);
        draft.list.entries.push(entry.clone());
        draft.revoke(entry.key.id(), &[Digest::of(&[n])]).unwrap();
    }
    assert!(draft.sign(&key(1)).unwrap().encode().len() < KEY_LIST_BYTES_MAX);
    // Every revoked key still has a valid digest, so none can be evicted.
    let full = draft.revoke(key(101).public().id(), &[]);
    assert!(matches!(full, Err(TrustError::MalformedList { .. })), "{full:?}");
    draft.revoked[3].valid.clear();
    draft.revoke(key(101).public().id(), &[]).unwrap();
    assert_eq!(draft.revoked.len(), REVOKED_MAX);
    draft.revoked[0].valid = (0..1_000u32).map(|n| Digest::of(&n.to_le_bytes())).collect();
    let error = draft.sign(&key(1)).unwrap_err().to_string();
    assert!(error.contains("limit 31744"), "{error}");
}

#[test]
fn root_rotations_are_limited() {
    let mut draft = Draft::of(key(1).public(), KeyList::new(1, Vec::new()));
    draft.announce(&key(1), None, key_digest(2)).unwrap();
    for n in 2..=ROOT_CHANGES_MAX as u8 {
        draft.succeed(&key(n), key_digest(n + 1)).unwrap();
    }
    let last = ROOT_CHANGES_MAX as u8 + 1;
    assert_eq!(draft.succeed(&key(last), key_digest(last + 1)), Err(RootError::TooMany));
    open_list(&draft.sign(&key(last - 1)).unwrap());
}

#[test]
fn every_bit_flip_and_truncation_is_rejected() {
    let bytes = include_bytes!("keys/format-2.list");
    let open = |bytes: &[u8]| {
        SignedKeyList::decode(bytes).and_then(|list| Keyring::open(&key(1).public(), &list))
    };
    open(bytes).unwrap();
    for bit in 0..bytes.len() * 8 {
        let mut bytes = bytes.to_vec();
        bytes[bit / 8] ^= 1 << (bit % 8);
        assert!(open(&bytes).is_err(), "bit {bit}");
    }
    for cut in 0..bytes.len() {
        assert!(open(&bytes[..cut]).is_err(), "cut at {cut}");
    }
}

#[derive(Clone, Copy, Debug)]
enum Op {
    /// Adds a key to any earlier list, which may be stale.
    Add(prop::sample::Index, u8),
    /// The current and the next root announce a different successor.
    Announce,
    /// The announced root takes over.
    Succeed,
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        4 => (any::<prop::sample::Index>(), 110u8..250).prop_map(|(at, n)| Op::Add(at, n)),
        1 => Just(Op::Announce),
        1 => Just(Op::Succeed),
    ]
}

/// Returns every list that the operations produce.
fn history(ops: &[Op]) -> Vec<SignedKeyList> {
    let mut keyrings = vec![(initial(), 1u8)];
    let (mut newest, mut next) = (0, 2);
    for op in ops {
        let (base, root) = match op {
            Op::Add(at, _) => &keyrings[at.index(keyrings.len())],
            Op::Announce | Op::Succeed => &keyrings[newest],
        };
        let (mut draft, mut root) = (base.draft(), *root);
        match op {
            Op::Add(_, n) if draft.list.entries.iter().any(|e| e.key == key(*n).public()) => {}
            Op::Add(_, n) => draft.list.entries.push(entry(*n, Role::Publisher)),
            Op::Announce => {
                draft.announce(&key(root), Some(&key(next)), key_digest(next + 1)).unwrap();
                next += 1;
            }
            Op::Succeed => {
                draft.succeed(&key(next), key_digest(next + 1)).unwrap();
                (root, next) = (next, next + 1);
            }
        }
        keyrings.push((open_list(&draft.sign(&key(root)).unwrap()), root));
        if !matches!(op, Op::Add(..)) {
            newest = keyrings.len() - 1;
        }
    }
    keyrings.iter().map(|(keyring, _)| signed(keyring).clone()).collect()
}

fn apply_all<'a>(lists: impl IntoIterator<Item = &'a SignedKeyList>) -> SignedKeyList {
    let mut current = initial();
    for list in lists {
        match succession(&current, list) {
            Succession::Accept(keyring) => current = *keyring,
            Succession::Older => {}
            Succession::Refused(refusal) => panic!("{refusal}"),
        }
    }
    signed(&current).clone()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn nodes_converge_on_the_same_list(
        ops in prop::collection::vec(op(), 1..12),
        order in prop::collection::vec(any::<(u16, bool)>(), 26),
    ) {
        let lists = history(&ops);
        let last = apply_all(&lists);
        // Deliver the lists reordered and duplicated, and drop many of the intermediate ones.
        let mut received: Vec<_> = (0..lists.len() * 2)
            .filter(|at| order[*at].1 || lists[at / 2] == last)
            .collect();
        received.sort_by_key(|at| order[*at].0);
        prop_assert_eq!(apply_all(received.iter().map(|at| &lists[at / 2])), last);
    }

    #[test]
    fn random_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..600)) {
        let current = initial();
        for format in [1, 2] {
            let bytes = [&[format], bytes.as_slice()].concat();
            if let Ok(list) = SignedKeyList::decode(&bytes) {
                prop_assert!(matches!(succession(&current, &list), Succession::Refused(_)));
            }
        }
    }
}
