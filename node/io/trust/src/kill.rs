//! Signing a kill or an unkill.

use cairn_bundle::key::SecretKey;
use cairn_control::records::kill::{Kill, Record};
use cairn_gossip::notice::Signed;
use cairn_gossip::{Fault, Notice, Signature};

use crate::identity::KILL_DOMAIN;

/// Signs a kill switch record. Fails if [`Kill::encode`] does.
pub fn sign(kill: &Kill, key: &SecretKey) -> Result<Notice, Fault> {
    let body = kill.encode()?;
    let signature = Signature(key.sign(KILL_DOMAIN, &body).bytes);
    Ok(Record::new(Signed { body, key: key.public().to_bytes(), signature })?.notice())
}

#[cfg(test)]
mod tests {
    use cairn_bundle::trust::{KeyEntry, KeyList, Keyring, Role, SignedKeyList};
    use cairn_gossip::Verify as _;

    use super::*;
    use crate::identity::Verifier;

    fn key(seed: u8) -> SecretKey {
        SecretKey::from_seed([seed; 32])
    }

    fn kill(counter: u32, off: bool) -> Kill {
        Kill {
            channel: "hunt/prod".to_owned(),
            rule: "crypt_drop".to_owned(),
            counter,
            off,
            reason: "drops twice".to_owned(),
            actor: "alice".to_owned(),
            time_ms: 1_700_000_000_000,
            duration_ms: off.then_some(7_200_000),
            ..Kill::default()
        }
    }

    /// Key 2 is an operator's, 3 a controller's, 4 a publisher's.
    fn verifier() -> Verifier {
        let entry = |seed, role| KeyEntry {
            key: key(seed).public(),
            name: format!("key {seed}"),
            roles: vec![role],
        };
        let roles = [(2, Role::Operator), (3, Role::Controller), (4, Role::Publisher)];
        let entries = roles.into_iter().map(|(seed, role)| entry(seed, role)).collect();
        let list = SignedKeyList::sign(&key(1), &KeyList::new(1, entries)).unwrap();
        Verifier::new(Keyring::open(&key(1).public(), &list).unwrap())
    }

    #[test]
    fn operators_sign_kills_and_controllers_only_expire_timed_ones() {
        let verifier = verifier();
        let denied = |notice: &Notice| {
            let result = verifier.notice(notice);
            assert!(matches!(result, Err(Fault::KeyNotAllowed { .. })), "{result:?}");
        };
        let timed = sign(&kill(3, true), &key(2)).unwrap();
        let verified = verifier.notice(&timed).unwrap();
        assert_eq!((verified.name.as_str(), verified.order), ("hunt/prod crypt_drop", 7));
        denied(&sign(&kill(3, true), &key(3)).unwrap());
        denied(&sign(&kill(3, false), &key(3)).unwrap());
        denied(&sign(&kill(3, true), &key(4)).unwrap());

        let end = verifier.kill(&timed).unwrap().latest().expiry("node-1", 9);
        let ended = sign(&end, &key(3)).unwrap();
        assert_eq!(verifier.kill(&ended).unwrap().effective(), &end);
        assert_eq!(verifier.notice(&ended).unwrap().order, 8);
        assert_eq!(
            [&timed, &ended].map(|one| verifier.kill(one).unwrap().signed_digests().len()),
            [1, 2]
        );
        denied(&sign(&end, &key(2)).unwrap());
        let denied_with = |change: fn(&mut Kill)| {
            let mut end = end.clone();
            change(&mut end);
            denied(&sign(&end, &key(3)).unwrap());
        };
        denied_with(|end| end.off = true);
        denied_with(|end| end.counter += 1);
        denied_with(|end| end.rule = "dragon_night".to_owned());
        denied_with(|end| end.channel = "hunt/test".to_owned());
        // A controller cannot expire a permanent kill.
        let permanent = Kill { duration_ms: None, ..kill(3, true) };
        let signed = sign(&permanent, &key(2)).unwrap();
        denied(
            &sign(&verifier.kill(&signed).unwrap().latest().expiry("node-1", 9), &key(3)).unwrap(),
        );

        let mut forged = timed.body.to_vec();
        forged[20] ^= 1;
        assert!(verifier.notice(&Notice { kind: Notice::KILL, body: forged.into() }).is_err());
        let longer = [&timed.body[..], b"x"].concat();
        let longer = verifier.notice(&Notice { kind: Notice::KILL, body: longer.into() });
        assert!(matches!(longer, Err(Fault::Trailing { .. })));
    }
}
