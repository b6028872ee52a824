use super::*;
use crate::trust::Keyring;

/// Opens a list as a newer release might write it: with `change` applied and a trailing field.
fn open_future_list(change: impl FnOnce(&mut List)) -> Result<Keyring, TrustError> {
    let root = SecretKey::from_seed([1; 32]);
    let key = SecretKey::from_seed([2; 32]).public();
    let entry = KeyEntry { key, name: "ci".to_owned(), roles: vec![Role::Publisher] };
    let draft = Draft::of(root.public(), KeyList::new(1, vec![entry]));
    let mut list: List = postcard::from_bytes(&draft.encode()).unwrap();
    change(&mut list);
    let bytes = [postcard::to_vec(&list).unwrap(), b"a later field".to_vec()].concat();
    Keyring::open(&root.public(), &SignedKeyList::seal(KEYRING_FORMAT, &root, bytes)?)
}

#[test]
fn unknown_fields_and_roles_are_skipped_but_prevent_signing() {
    let keyring = open_future_list(|list| {
        list.entries[0].fields.extend(b"more");
        let entry = Entry {
            key: SecretKey::from_seed([3; 32]).public(),
            name: "reader".to_owned(),
            roles: vec![7, 1],
        };
        list.entries.push(Part::of(&entry));
    })
    .unwrap();
    assert_eq!(keyring.list().entries[0].roles, [Role::Publisher]);
    assert_eq!(keyring.list().entries[1].roles, [Role::Operator]);
    let error = keyring.draft().sign(&SecretKey::from_seed([1; 32])).unwrap_err();
    assert!(error.to_string().contains("fields from a newer Cairn"), "{error}");
}

#[test]
fn scoped_roles_are_hidden_from_older_releases() {
    let root = SecretKey::from_seed([1; 32]);
    let key = SecretKey::from_seed([2; 32]).public();
    let roles = vec![Role::Publisher, Role::Operator];
    let entry = KeyEntry { key, name: "team".to_owned(), roles: roles.clone() };
    let mut draft = Draft::of(root.public(), KeyList::new(1, vec![entry]));
    draft.limit(key.id(), vec!["hunt/*".to_owned()]).unwrap();
    let bytes = draft.encode();
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, include_str!("../scoped-key.hex").trim());

    let list: List = postcard::from_bytes(&bytes).unwrap();
    let legacy: Entry = postcard::from_bytes(&list.entries[0].fields).unwrap();
    assert_eq!(legacy.roles, [Role::Publisher as u8]);

    let signed = SignedKeyList::seal(KEYRING_FORMAT, &root, bytes).unwrap();
    let keyring = Keyring::open(&root.public(), &signed).unwrap();
    assert_eq!(keyring.list().entries[0].roles, roles);
    assert_eq!(keyring.scope(key.id()).unwrap(), ["hunt/*"]);
}

#[test]
fn scoped_publisher_is_hidden_from_older_releases() {
    let root = SecretKey::from_seed([1; 32]);
    let key = SecretKey::from_seed([2; 32]).public();
    let roles = vec![Role::Publisher, Role::Operator];
    let entry = KeyEntry { key, name: "team".to_owned(), roles };
    let mut draft = Draft::of(root.public(), KeyList::new(1, vec![entry]));
    draft.limit_publisher(key.id(), vec!["hunt".to_owned()]).unwrap();

    let list: List = postcard::from_bytes(&draft.encode()).unwrap();
    let (legacy, unknown) = list.entries[0].take::<Entry>("a key").unwrap();
    assert_eq!(legacy.roles, [Role::Operator as u8]);
    assert!(!unknown.is_empty() && postcard::from_bytes::<Scope>(unknown).is_err());

    let (mut with_channels, mut revoked) = (draft.clone(), draft.clone());
    with_channels.limit(key.id(), vec!["hunt/*".to_owned()]).unwrap();
    revoked.revoke(key.id(), &[]).unwrap();
    let mut golden = include_str!("../scoped-publisher.hex").lines();
    for draft in [draft, with_channels, revoked] {
        let hex: String = draft.encode().iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(Some(hex.as_str()), golden.next());
        let read = Draft::decode(&draft.encode()).unwrap();
        assert!(!read.has_unknown_fields);
        assert_eq!((read.list, read.revoked), (draft.list, draft.revoked));
        assert_eq!((read.scopes, read.rulesets), (draft.scopes, draft.rulesets));
    }
}

#[test]
fn unknown_part_format_is_rejected() {
    let error = open_future_list(|list| list.entries[0].format = 2).unwrap_err().to_string();
    assert!(error.contains("a key has format 2, this build reads format 1"), "{error}");
}

#[test]
fn approval_rule_hides_releasers_from_older_releases() {
    let [root, key] = [1, 2].map(|seed| SecretKey::from_seed([seed; 32]).public());
    let entry = KeyEntry { key, name: "team".to_owned(), roles: ROLES.to_vec() };
    let mut draft = Draft::of(root, KeyList::new(1, vec![entry]));
    // A fixed id keeps the section legible in the golden file.
    draft.approvals.holders.insert(KeyId([0xaa; 16]), "alice".to_owned());
    let mut with_rule = draft.clone();
    with_rule.approvals.rules.insert("hunt/*".to_owned(), vec![KeyId([0xbb; 16])]);
    let mut scoped = with_rule.clone();
    scoped.limit(key.id(), vec!["hunt/*".to_owned()]).unwrap();

    let mut golden = include_str!("../approval.hex").lines();
    for (draft, granted) in [(draft, &[0_u8, 1, 2, 3][..]), (with_rule, &[0, 2]), (scoped, &[0, 2])]
    {
        let bytes = draft.encode();
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(Some(hex.as_str()), golden.next());

        let (list, unknown) = postcard::take_from_bytes::<List>(&bytes).unwrap();
        let (Entry { mut roles, .. }, rest) = list.entries[0].take::<Entry>("a key").unwrap();
        roles.extend(postcard::from_bytes::<Scope>(rest).into_iter().flat_map(|scope| scope.roles));
        roles.retain(|role| usize::from(*role) < ROLES.len());
        assert!(roles == granted && !unknown.is_empty(), "{roles:?}");

        let read = Draft::decode(&bytes).unwrap();
        assert!(!read.has_unknown_fields);
        assert_eq!(
            (read.list, read.scopes, read.approvals),
            (draft.list, draft.scopes, draft.approvals)
        );
        assert!(Draft::decode(&bytes[..bytes.len() - 1]).is_err());
    }
}
