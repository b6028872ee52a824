//! The shipped binary plus seeded defects, which prove that the tests detect known bugs.
//!
//! `CAIRN_TEST_DEFECT` names one defect. The shipped `cairn` reads no such setting.

use std::process::ExitCode;

use cairn_agent::agent::Defects;

fn main() -> ExitCode {
    let mut defects = Defects::default();
    match std::env::var("CAIRN_TEST_DEFECT").as_deref() {
        Ok("dedupe-per-connection") => {
            defects.gossip.dedupe_per_connection = cairn_gossip::Defect::new(true);
            // Otherwise the consumer session would filter out the duplicates.
            defects.core.deliver_again = cairn_gossip::Defect::new(true);
        }
        Ok(other) => {
            eprintln!(
                "CAIRN_TEST_DEFECT={other:?} is not a known defect; expected dedupe-per-connection"
            );
            return ExitCode::from(2);
        }
        Err(_) => {}
    }
    cairn::cli::main_with(defects)
}
