//! Benchmarks a fleet in three emulated regions: `cargo xtask bench edge`, as root.

fn main() -> std::process::ExitCode {
    cairn_chaos_runner::benchmark::main(env!("CARGO_BIN_EXE_cairn-under-test").as_ref())
}
