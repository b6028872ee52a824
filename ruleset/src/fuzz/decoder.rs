//! Fuzzes the decoders of data from files and peers: accepted input must round-trip.

use std::fmt::Debug;

use cairn_merkle::decode;

use super::image;
use crate::envelope::Envelope;
use crate::inclusion::Proof;
use crate::key::{PublicKey, SecretKey};
use crate::manifest::Manifest;
use crate::meta::{FragmentMeta, LootTables, PARAMS_FORMAT, Params, Schema, Segment, Timers};
use crate::trust::{Keyring, SignedKeyList};
use crate::upload::Upload;

pub(super) fn run(data: &[u8]) {
    let Some((format, bytes)) = data.split_first() else { return };
    match format {
        b'M' => canonical(Manifest::decode(bytes), bytes, Manifest::encode),
        b'E' => canonical(Envelope::decode(bytes), bytes, Envelope::encode),
        b'U' => canonical(Upload::decode(bytes), bytes, Upload::encode),
        b'K' => key_list(bytes),
        b'F' => segment::<FragmentMeta>(bytes),
        b'S' => segment::<Schema>(bytes),
        b'P' if bytes.first() == Some(&PARAMS_FORMAT) => {
            canonical(Params::decode(bytes), bytes, Segment::encode);
        }
        b'P' => segment::<Params>(bytes),
        b'L' => segment::<LootTables>(bytes),
        b'T' => segment::<Timers>(bytes),
        b'I' => image::run(bytes),
        b'X' => proof(bytes),
        b'Y' => keys(bytes),
        _ => {}
    }
}

/// Checks a canonical format, in which each value has exactly one encoding.
fn canonical<T, E>(decoded: Result<T, E>, bytes: &[u8], encode: impl Fn(&T) -> Vec<u8>) {
    if let Ok(value) = decoded {
        assert_eq!(encode(&value), bytes, "accepted bytes are the canonical ones");
    }
}

/// Checks that a segment's value round-trips. The bytes may differ, since overlong varints are accepted.
fn segment<T: Segment + PartialEq + Debug>(bytes: &[u8]) {
    if let Ok(value) = T::decode(bytes) {
        let encoded = value.encode();
        assert!(encoded.len() <= bytes.len(), "{} grows when re-encoded", T::WHAT);
        assert_eq!(T::decode(&encoded).as_ref(), Ok(&value));
        assert!(T::decode(&[bytes, &[0]].concat()).is_err(), "{}: trailing byte", T::WHAT);
    }
}

/// Against the root of a one-entry tree, only the trivial inclusion proof may verify.
fn proof(bytes: &[u8]) {
    let Ok((proof, _)) = decode::take_from_bytes::<Proof>(bytes) else { return };
    let root = crate::inclusion::root(std::slice::from_ref(&proof.entry));
    let is_trivial = proof.index == 0 && proof.count == 1 && proof.path.is_empty();
    assert_eq!(proof.verify(&root).is_ok(), is_trivial, "{proof:?}");
}

/// A key list is parsed before its signature is verified.
fn key_list(bytes: &[u8]) {
    canonical(SignedKeyList::decode(bytes), bytes, SignedKeyList::encode);
    if let Ok(list) = SignedKeyList::decode(bytes) {
        let _ = Keyring::open(&SecretKey::from_seed([1; 32]).public(), &list);
    }
}

fn keys(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    if let Ok(key) = PublicKey::from_file(&text) {
        assert_eq!(PublicKey::from_file(&key.to_file()).ok(), Some(key));
    }
    if let Ok(key) = SecretKey::from_file(&text) {
        assert_eq!(*key.to_file(), *SecretKey::from_file(&key.to_file()).expect("valid").to_file());
    }
}
