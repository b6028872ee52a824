//! `compat`: runs the previous release's tests against a new binary.
//!
//! The tests, their clients and the SDK packages are built from that release's unchanged sources. Only the
//! `cairn` that they start is replaced.

mod excuses;
mod suite;

use std::path::Path;

use self::excuses::EXCUSES;
use self::suite::Suite;
use crate::ignored::{self, Class};
use crate::released::PREVIOUS;
use crate::step::run;

/// Tests that do not drive the binary as a user's program does: those of charts, mixed fleets, libraries and
/// the tests' own checkers.
const OUT_OF_SCOPE: &str = "test(/^(chaos|coordinator_etcd|helm|packaged|upgrade)::/) \
                            + test(=exactly_once::deduplication_per_connection_is_caught) \
                            + test(=languages::typescript_passes_eslint)";

/// Tests `binary`. If there are `names`, runs only the tests whose names contain one, and excuses none.
///
/// # Errors
/// If no test runs, a test fails without an excuse, or an excuse does not apply.
pub(crate) fn check(binary: &Path, names: &[String]) -> Result<(), String> {
    let suite = Suite::build(binary)?;
    let title = format!("tests of {}", PREVIOUS.version);
    let mut skipped = ignored::tests(suite.tree())?;
    // In that tree, "the previous release" is an even older one.
    skipped.retain(|test| test.class != Class::Verify || test.reason.contains("previous release"));
    let mut filter = format!("all() - ({OUT_OF_SCOPE}) - {}", ignored::filter(&skipped));
    let excuses = if names.is_empty() { EXCUSES } else { &[] };
    filter.extend(excuses.iter().map(|excuse| format!(" - {}", excuse.filter())));

    let mut failures = Vec::from_iter(run(&title, suite.tests(&filter)?.args(names)).err());
    for excuse in excuses {
        let ran = suite.tests(&excuse.filter())?.output();
        let ran = ran.map_err(|error| format!("cannot start nextest: {error}"))?;
        match excuse.check(ran.status.code(), &String::from_utf8_lossy(&ran.stderr)) {
            Ok(()) => eprintln!("excused: {}: {}", excuse.test, excuse.reason),
            Err(failure) => failures.push(failure),
        }
    }
    suite.check_binary()?;
    if !failures.is_empty() {
        return Err(failures.join("\n\n"));
    }
    eprintln!("\ncompat: {} passed the {title}; {} are excused", binary.display(), excuses.len());
    Ok(())
}
