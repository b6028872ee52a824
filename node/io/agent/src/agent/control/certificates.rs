//! Rereads the configured certificates, so that a renewal ends their warning.

use std::time::Duration;

use cairn_control::Certificate;
use cairn_gossip::Time;
use cairn_trust::tls::CertificateSet;
use futures::FutureExt as _;
use tokio::task::JoinHandle;

const PERIOD: Duration = Duration::from_secs(30);

/// The validity of each certificate, with its setting.
type Validities = Vec<(String, Certificate)>;

pub(crate) struct Certificates {
    sets: Vec<CertificateSet>,
    pub(crate) validities: Validities,
    read_at: Time,
    /// At most one, so that a file that hangs does not take one thread after another.
    reading: Option<JoinHandle<Validities>>,
}

fn read(sets: &[CertificateSet]) -> Validities {
    sets.iter().flat_map(CertificateSet::read).collect()
}

impl Certificates {
    pub(crate) fn read(sets: &[CertificateSet]) -> Certificates {
        Certificates {
            sets: sets.to_vec(),
            validities: read(sets),
            read_at: Time::ZERO,
            reading: None,
        }
    }

    pub(crate) fn poll(&mut self, now: Time) {
        if let Some(result) = self.reading.as_mut().and_then(|task| task.now_or_never()) {
            self.reading = None;
            result.into_iter().for_each(|all| self.validities = all);
        }
        if !self.sets.is_empty() && self.reading.is_none() && now.since(self.read_at) >= PERIOD {
            let sets = self.sets.clone();
            self.reading = Some(tokio::task::spawn_blocking(move || read(&sets)));
            self.read_at = now;
        }
    }
}
