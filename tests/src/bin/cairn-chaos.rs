//! `cairn-chaos`: injects faults into real processes. It is built here, beside the tests that run it.

fn main() -> std::process::ExitCode {
    cairn_chaos_runner::cli::main()
}
