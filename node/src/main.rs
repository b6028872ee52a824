//! The entry point of the `cairn` binary; the implementation is in the library.

fn main() -> std::process::ExitCode {
    cairn_platform::run_main(cairn::cli::main)
}
