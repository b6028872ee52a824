//! Records the amount of simulated time, which `cargo xtask verify` reports at the end.

use std::fs;
use std::path::Path;

/// Records the virtual node-hours that a test simulated.
pub(crate) fn add(test: &str, node_hours: f64) {
    println!("{node_hours:.0} virtual node-hours");
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("simulated");
    fs::create_dir_all(&directory).expect("create the directory");
    fs::write(directory.join(test), format!("{node_hours:.1}")).expect("write the total");
}
