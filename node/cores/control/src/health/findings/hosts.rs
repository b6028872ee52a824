//! The findings about hosts that still answer: a wrong clock, and certificates that are due for renewal.

use cairn_types::duration;
use cairn_types::health::{Code, Finding};

use crate::health::blockers::expiry_text;
use crate::report::Report;

pub(super) fn findings(report: &Report, time_ms: u64) -> impl Iterator<Item = Finding> {
    let Report { name, clock_offset_ms, .. } = report;
    let clock = (*clock_offset_ms != 0).then(|| {
        let offset = duration::approximate(clock_offset_ms.unsigned_abs());
        let (side, effect) =
            if *clock_offset_ms > 0 { ("ahead of", "early") } else { ("behind", "late") };
        Finding::new(
            Code::ClockOffset,
            format!(
                "the clock of {name} is {offset} {side} its peers', so timers and scheduled values begin {effect} there"
            ),
            "repair the time synchronization on that host; the agent needs no restart",
        )
    });
    let certificates = report.expiring_certificates.iter().map(move |(setting, not_after)| {
        let expiry = expiry_text(*not_after, time_ms);
        let fix = "renew that file; the agent needs no restart";
        let message = format!("a certificate for {setting} on {name} {expiry}");
        Finding::new(Code::CertificateRenewal, message, fix)
    });
    clock.into_iter().chain(certificates).map(|finding| finding.on_node(name))
}
