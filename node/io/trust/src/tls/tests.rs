//! Tests of two endpoints over loopback TCP, with real credential files.

use std::fs;
use std::io::IoSlice;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use cairn_merkle::Digest;
use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, SanType,
    date_time_ymd,
};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::*;

const OLD: &str = "1f";
const NEW: &str = "a0";

/// A simulated host with its own credential directory.
struct Machine {
    dir: TempDir,
    names: Vec<NamePattern>,
}

impl Machine {
    fn new() -> Machine {
        Machine { dir: tempfile::tempdir().unwrap(), names: Vec::new() }
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.dir.path().join(name);
        fs::write(&path, text).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
    }

    /// Writes `cluster.key`. Each secret is one hex byte, repeated.
    fn secrets(self, secrets: &[&str]) -> Machine {
        let lines: String = secrets.iter().map(|byte| byte.repeat(32) + "\n").collect();
        self.write("cluster.key", &format!("cairn cluster secret v1\n{lines}"));
        self
    }

    fn pki(mut self, ca: &ExternalCa, leaf: &Leaf<'_>, names: &[&str]) -> Machine {
        let (certificate, key) = ca.issue(leaf);
        self.write("tls.crt", &certificate);
        self.write("tls.key", &key);
        self.write("ca.crt", &ca.pem);
        self.names = names.iter().map(|name| name.parse().unwrap()).collect();
        self
    }

    fn open(&self) -> Result<Arc<Credentials>, CredentialError> {
        let path = |name| self.dir.path().join(name);
        let pki = path("ca.crt").exists().then(|| PkiFiles {
            certificate: path("tls.crt"),
            key: path("tls.key"),
            authority: path("ca.crt"),
            names: self.names.clone(),
        });
        let cluster = Digest::of(b"cluster");
        Credentials::open(CredentialFiles { secret: path("cluster.key"), pki, cluster })
    }
}

/// An external CA, which also certifies services other than agents.
struct ExternalCa {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

struct Leaf<'a> {
    name: &'a str,
    expiry_year: i32,
    usages: Vec<ExtendedKeyUsagePurpose>,
}

fn leaf(name: &str) -> Leaf<'_> {
    let usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    Leaf { name, expiry_year: 2999, usages }
}

impl ExternalCa {
    fn new() -> ExternalCa {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let pem = params.self_signed(&key).unwrap().pem();
        ExternalCa { issuer: Issuer::new(params, key), pem }
    }

    fn issue(&self, leaf: &Leaf<'_>) -> (String, String) {
        let key = KeyPair::generate().unwrap();
        let name = leaf.name.try_into().unwrap();
        let mut params = CertificateParams::default();
        params.subject_alt_names = vec![match leaf.name.contains("://") {
            true => SanType::URI(name),
            false => SanType::DnsName(name),
        }];
        params.not_before = date_time_ymd(2000, 1, 1);
        params.not_after = date_time_ymd(leaf.expiry_year, 1, 1);
        params.extended_key_usages = leaf.usages.clone();
        (params.signed_by(&key, &self.issuer).unwrap().pem(), key.serialize_pem())
    }
}

async fn tcp() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let dialled = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (dialled, listener.accept().await.unwrap().0)
}

type Handshake = Result<SecureStream, HandshakeError>;

/// Runs a handshake with a timeout, and returns the client's and the server's result.
async fn connect(client: &Credentials, server: &Credentials) -> (Handshake, Handshake) {
    let (dialled, accepted) = tcp().await;
    let both = async { tokio::join!(client.connect(dialled), server.accept(accepted)) };
    timeout(Duration::from_secs(20), both).await.expect("handshake timed out")
}

#[tokio::test]
async fn shared_secret_authenticates_both_sides() {
    let [a, b] = [0, 1].map(|_| Machine::new().secrets(&[OLD]).open().unwrap());
    assert!(!a.is_loopback_only());
    let (client, server) = connect(&a, &b).await;
    let (mut client, mut server) = (client.unwrap(), server.unwrap());
    assert_eq!(client.binding(), server.binding());
    assert_ne!(client.binding(), connect(&a, &b).await.0.unwrap().binding());

    let frames = vec![vec![7u8; 300]; 64];
    let slices: Vec<IoSlice<'_>> = frames.iter().map(|frame| IoSlice::new(frame)).collect();
    assert_eq!(client.write_vectored(&slices).await.unwrap(), 300 * 64);
    client.flush().await.unwrap();
    let mut read = vec![0; 300 * 64];
    server.read_exact(&mut read).await.unwrap();
    assert_eq!(read, frames.concat());
    server.write_all(b"back").await.unwrap();
    server.flush().await.unwrap();
    client.read_exact(&mut read[..4]).await.unwrap();
    assert_eq!(&read[..4], b"back");
}

#[tokio::test]
async fn mismatched_secrets_fail_with_a_reason_on_both_sides() {
    let a = Machine::new().secrets(&[OLD]).open().unwrap();
    let b = Machine::new().secrets(&[NEW]).open().unwrap();
    let (client, server) = connect(&a, &b).await;
    let (client, server) = (client.unwrap_err(), server.unwrap_err());
    let HandshakeError::Refused(CertificateFault::OtherCluster { cluster, accepted }) = &client
    else {
        panic!("{client:?}")
    };
    assert!(format!("{b:?}").contains(cluster) && format!("{a:?}").contains(accepted));
    assert!(matches!(server, HandshakeError::RefusedByPeer), "{server:?}");
}

#[tokio::test]
async fn secret_rotation_preserves_connectivity() {
    let states = [&[OLD][..], &[OLD, NEW], &[NEW, OLD], &[NEW]];
    let machines = states.map(|secrets| Machine::new().secrets(secrets).open().unwrap());
    for (i, a) in machines.iter().enumerate() {
        for (j, b) in machines.iter().enumerate() {
            let (client, server) = connect(a, b).await;
            let expected = states[i].iter().any(|secret| states[j].contains(secret));
            assert_eq!((client.is_ok(), server.is_ok()), (expected, expected), "{i} {j}");
        }
    }
}

#[tokio::test]
async fn removing_a_secret_invalidates_its_links() {
    let machine = Machine::new().secrets(&[OLD]);
    let (own, peer) = (machine.open().unwrap(), Machine::new().secrets(&[OLD]).open().unwrap());
    let proof = connect(&own, &peer).await.0.unwrap().proof().clone();
    let unset_clock = SystemTime::UNIX_EPOCH - Duration::from_secs(9);
    assert!(!own.reload().unwrap() && own.still_accepts(&proof, unset_clock));

    machine.write("cluster.key", "cairn cluster secret v1\nnonsense\n");
    let error = own.reload().unwrap_err();
    assert!(error.to_string().contains("cluster.key: line 2"), "{error}");
    fs::remove_file(machine.dir.path().join("cluster.key")).unwrap();
    assert!(matches!(own.reload(), Err(CredentialError::Secret { .. })));
    assert!(own.still_accepts(&proof, SystemTime::now()) && !own.is_loopback_only());

    let machine = machine.secrets(&[NEW, OLD]);
    assert!(own.reload().unwrap() && own.still_accepts(&proof, SystemTime::now()));
    let _machine = machine.secrets(&[NEW]);
    assert!(own.reload().unwrap() && !own.still_accepts(&proof, SystemTime::now()));
    assert!(connect(&own, &peer).await.0.is_err());
}

#[tokio::test]
async fn credentials_without_a_secret_are_loopback_only() {
    let machine = Machine::new();
    let (a, b) = (machine.open().unwrap(), Machine::new().open().unwrap());
    assert!(a.is_loopback_only() && connect(&a, &b).await.0.is_ok());
    let _machine = machine.secrets(&[OLD]);
    assert!(a.reload().unwrap() && !a.is_loopback_only());
    assert!(connect(&a, &b).await.0.is_err() && connect(&b, &a).await.1.is_err());
}

#[tokio::test]
async fn cluster_migrates_from_a_secret_to_an_external_ca() {
    let ca = ExternalCa::new();
    let names = &["*.cairn.example", "spiffe://game/ns/*/sa/cairn"];
    let machines = [
        Machine::new().secrets(&[OLD]),
        Machine::new().secrets(&[OLD]).pki(&ca, &leaf("a.cairn.example"), names),
        Machine::new().pki(&ca, &leaf("spiffe://game/ns/eu/sa/cairn"), names),
    ]
    .map(|machine| machine.open().unwrap());
    for (i, a) in machines.iter().enumerate() {
        for (j, b) in machines.iter().enumerate() {
            let (client, server) = connect(a, b).await;
            let expected = i.abs_diff(j) < 2;
            assert_eq!((client.is_ok(), server.is_ok()), (expected, expected), "{i} {j}");
        }
    }
    let proof = connect(&machines[1], &machines[2]).await.0.unwrap().proof().clone();
    assert!(machines[1].still_accepts(&proof, SystemTime::now()));
    let end = SystemTime::UNIX_EPOCH + Duration::from_secs(1100 * 365 * 86400);
    assert!(!machines[1].still_accepts(&proof, end));
}

#[tokio::test]
async fn certificate_without_an_agent_name_is_rejected() {
    let (ca, names) = (ExternalCa::new(), &["*.cairn.example"]);
    let agent = Machine::new().pki(&ca, &leaf("a.cairn.example"), names).open().unwrap();
    let wide = &["*.cairn.example", "*.web.example"];
    let other = Machine::new().pki(&ca, &leaf("b.web.example"), wide).open().unwrap();
    let (client, server) = connect(&other, &agent).await;
    let error = server.unwrap_err();
    assert!(matches!(error, HandshakeError::Refused(CertificateFault::Name { .. })));
    assert!(error.to_string().contains("b.web.example"), "{error}");
    assert!(matches!(client, Err(HandshakeError::RefusedByPeer)));
    assert!(matches!(connect(&agent, &other).await.0, Err(HandshakeError::Refused(_))));
}

#[tokio::test]
async fn expired_certificate_is_reported_and_renewal_is_reloaded() {
    let (ca, names) = (ExternalCa::new(), &["*.cairn.example"]);
    let expired = Leaf { expiry_year: 2020, ..leaf("a.cairn.example") };
    let machine = Machine::new().pki(&ca, &expired, names);
    let own = machine.open().unwrap();
    let error = own.check(SystemTime::now()).unwrap_err().to_string();
    assert!(error.contains("tls.crt") && error.contains("2020-01-01"), "{error}");
    assert!(matches!(
        connect(&own, &own).await.0,
        Err(HandshakeError::Refused(CertificateFault::Time { .. }))
    ));
    let _machine = machine.pki(&ca, &leaf("a.cairn.example"), names);
    assert!(own.reload().unwrap() && own.check(SystemTime::now()).is_ok());
    assert!(connect(&own, &own).await.0.is_ok());
}

#[test]
fn invalid_file_errors_give_path_and_reason() {
    let ca = ExternalCa::new();
    let good = || {
        let agent = leaf("a.cairn.example");
        Machine::new().pki(&ca, &agent, &["*.cairn.example"])
    };
    let (certificate, key) = ca.issue(&leaf("b.cairn.example"));
    let server_only =
        Leaf { usages: vec![ExtendedKeyUsagePurpose::ServerAuth], ..leaf("a.cairn.example") };
    type Corruption<'a> = &'a dyn Fn(&mut Machine);
    let cases: [(&str, Corruption<'_>, &[&str]); 9] = [
        ("other key", &|m| m.write("tls.key", &key), &["tls.key", "tls.crt"]),
        ("no key", &|m| m.write("tls.key", &certificate), &["tls.key", "private key"]),
        ("no certificate", &|m| m.write("tls.crt", "\n"), &["tls.crt", "no certificate"]),
        ("no CA", &|m| m.write("ca.crt", &key), &["ca.crt", "no certificate"]),
        ("truncated", &|m| m.write("ca.crt", &ca.pem[..200]), &["ca.crt"]),
        ("other CA", &|m| m.write("ca.crt", &ExternalCa::new().pem), &["tls.crt", "trusted CA"]),
        ("no pattern", &|m| m.names.clear(), &["ca.crt", "pattern"]),
        (
            "other pattern",
            &|m| m.names = vec!["*.web.example".parse().unwrap()],
            &["tls.crt", "a.cairn.example", "*.web.example"],
        ),
        (
            "server only",
            &|m| {
                let (certificate, key) = ca.issue(&server_only);
                m.write("tls.crt", &certificate);
                m.write("tls.key", &key);
            },
            &["tls.crt", "client auth"],
        ),
    ];
    for (case, corrupt, expected) in cases {
        let mut machine = good();
        machine.open().unwrap();
        corrupt(&mut machine);
        let error = machine.open().unwrap_err();
        let text = error.to_string();
        assert!(expected.iter().all(|part| text.contains(part)), "{case}: {text}");
        assert!(!error.hint().is_empty());
    }
    let machine = good().secrets(&[OLD]);
    let path = machine.dir.path().join("cluster.key");
    fs::set_permissions(path, fs::Permissions::from_mode(0o640)).unwrap();
    assert!(machine.open().unwrap_err().to_string().contains("0640"));
}

#[tokio::test]
async fn non_tls_peer_fails_without_hanging() {
    let own = Machine::new().secrets(&[OLD]).open().unwrap();
    let handshake_error = |bytes: &'static [u8], dials: bool| {
        let own = own.clone();
        async move {
            let (mut dialled, mut accepted) = tcp().await;
            let other = if dials { &mut dialled } else { &mut accepted };
            other.write_all(bytes).await.unwrap();
            let result = match dials {
                true => timeout(Duration::from_secs(20), own.accept(accepted)).await,
                false => timeout(Duration::from_secs(20), own.connect(dialled)).await,
            };
            result.expect("handshake timed out").unwrap_err()
        }
    };
    for dials in [true, false] {
        for garbage in [&b"GET / HTTP/1.1\r\nhost: a\r\n\r\n"[..], &[0xff; 64], &[0; 64]] {
            let error = handshake_error(garbage, dials).await;
            assert!(matches!(error, HandshakeError::NotAgent), "{garbage:?}: {error:?}");
        }
    }
    let (dialled, accepted) = tcp().await;
    drop(dialled);
    assert!(matches!(own.accept(accepted).await, Err(HandshakeError::Broken(_))));
}
