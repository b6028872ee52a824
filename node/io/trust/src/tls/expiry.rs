//! The time at which configured certificates stop working.

use std::path::PathBuf;

use cairn_control::Certificate;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use x509_parser::certificate::Validity;
use x509_parser::parse_x509_certificate;

use crate::directory;

/// A PEM file, and the setting that names it.
pub type NamedFile = (String, PathBuf);

/// The certificate files of one kind of connection.
#[derive(Clone, Debug, Default)]
pub struct CertificateSet {
    /// This node's certificate, followed by its intermediates.
    pub chain: Option<NamedFile>,
    /// The trusted certificate authorities.
    pub authorities: Option<NamedFile>,
    /// The first certificate of `chain` has a check of its own.
    pub skips_leaf: bool,
}

struct Parsed<'a> {
    setting: &'a str,
    subject: Vec<u8>,
    issuer: Vec<u8>,
    validity: Certificate,
}

impl CertificateSet {
    /// Reads the files, and returns for each setting the first certificate to expire among those in use: the chain
    /// up to its root. Other authorities may be unused, so without such a root only the last to expire counts.
    /// Unreadable files give nothing, because their users report them.
    #[must_use]
    pub fn read(&self) -> Vec<(String, Certificate)> {
        let (chain, authorities) = (parse(self.chain.as_ref()), parse(self.authorities.as_ref()));
        let expiry = |one: &&Parsed<'_>| one.validity.not_after;
        let mut used = Vec::from_iter(chain.first());
        while let Some(last) = used.last().filter(|last| last.issuer != last.subject) {
            // A renewed authority keeps its name.
            let issuers = chain.iter().chain(&authorities).filter(|one| one.subject == last.issuer);
            let issuer = issuers.max_by_key(expiry);
            let Some(issuer) =
                issuer.filter(|new| used.iter().all(|one| one.subject != new.subject))
            else {
                break;
            };
            used.push(issuer);
        }
        used.extend(authorities.iter().max_by_key(expiry));
        let mut used = Vec::from_iter(
            used.into_iter().skip(usize::from(self.skips_leaf && !chain.is_empty())),
        );
        used.sort_by_key(|one| (one.setting, one.validity.not_after));
        used.dedup_by_key(|one| one.setting);
        used.into_iter().map(|one| (one.setting.to_owned(), one.validity)).collect()
    }
}

fn parse(file: Option<&NamedFile>) -> Vec<Parsed<'_>> {
    let Some((setting, Ok(pem))) = file.map(|(setting, path)| (setting, directory::read(path)))
    else {
        return Vec::new();
    };
    let all = CertificateDer::pem_slice_iter(&pem).flatten().filter_map(|der| {
        let (_, parsed) = parse_x509_certificate(&der).ok()?;
        let [subject, issuer] =
            [parsed.subject(), parsed.issuer()].map(|name| name.as_raw().to_vec());
        Some(Parsed { setting, subject, issuer, validity: period(parsed.validity()) })
    });
    all.collect()
}

/// Returns the validity period of a certificate.
pub(super) fn validity(certificate: &CertificateDer<'_>) -> Option<Certificate> {
    parse_x509_certificate(certificate).ok().map(|(_, parsed)| period(parsed.validity()))
}

/// Times before 1970 become 0.
fn period(validity: &Validity) -> Certificate {
    let [not_before, not_after] = [validity.not_before, validity.not_after]
        .map(|time| u64::try_from(time.timestamp()).unwrap_or(0));
    Certificate { not_before, not_after }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, Issuer, KeyPair, date_time_ymd};

    use super::*;

    /// Reads files of certificates, each `subject<issuer:year`. Returns each setting's year.
    fn years(chain: &str, authorities: &str, skips_leaf: bool) -> String {
        let (dir, key) = (tempfile::tempdir().unwrap(), KeyPair::generate().unwrap());
        let named = |name: &str| {
            let mut params = CertificateParams::default();
            params.distinguished_name.push(DnType::CommonName, name);
            params
        };
        let file = |setting: &str, all: &str| {
            let pem = all.split_whitespace().map(|one| {
                let [subject, issuer, year] = one.split(['<', ':']).collect::<Vec<_>>()[..] else {
                    panic!()
                };
                let mut params = named(subject);
                params.not_after = date_time_ymd(year.parse().unwrap(), 7, 1);
                params.signed_by(&key, &Issuer::new(named(issuer), &key)).unwrap().pem()
            });
            std::fs::write(dir.path().join(setting), String::from_iter(pem)).unwrap();
            Some((setting.to_owned(), dir.path().join(setting)))
        };
        let (chain, authorities) = (file("cert", chain), file("ca", authorities));
        let all = CertificateSet { chain, authorities, skips_leaf }.read();
        let year = |one: &Certificate| 1970 + one.not_after / 31_557_600;
        all.iter().map(|(setting, one)| format!("{setting} {} ", year(one))).collect()
    }

    #[test]
    fn the_chain_counts_up_to_its_root_and_unused_roots_do_not() {
        for (chain, authorities, expected) in [
            ("me<root:2030", "root<root:2040 old<old:2001", "ca 2040 cert 2030 "),
            ("me<root:2030", "root<root:2029 other<other:2050", "ca 2029 cert 2030 "),
            ("me<mid:2030 mid<root:2028", "root<root:2040", "ca 2040 cert 2028 "),
            ("me<root:2030 stray<old:2001", "root<root:2020 root<root:2040", "ca 2040 cert 2030 "),
            ("", "old<old:2001 other<other:2050", "ca 2050 "),
            ("a<b:2030 b<a:2031", "", "cert 2030 "),
        ] {
            assert_eq!(years(chain, authorities, false), expected, "{chain} / {authorities}");
        }
        assert_eq!(
            years("me<mid:2027 mid<root:2033", "root<root:2040", true),
            "ca 2040 cert 2033 "
        );
    }
}
