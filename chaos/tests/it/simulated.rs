//! Records the amount of simulated time, which `cargo xtask verify` reports at the end.

use std::fs;
use std::path::Path;

/// A test has simulated so many virtual node-hours.
pub(crate) fn add(test: &str, node_hours: f64) {
    println!("{node_hours:.0} virtual node-hours");
    let told = Path::new(env!("CARGO_TARGET_TMPDIR")).join("simulated");
    fs::create_dir_all(&told).expect("below target/ there is room for notes");
    fs::write(told.join(test), format!("{node_hours:.1}")).expect("a note can be written");
}
