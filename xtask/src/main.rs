//! The repository's development commands. `cargo xtask` lists them.
//!
//! Each step is a child process whose output is passed through unchanged. `verify` never writes
//! outside `target/`.

#![expect(clippy::disallowed_methods, reason = "xtask times its steps with the real clock")]

mod audit;
mod bench;
mod bench_table;
mod book;
mod changes;
mod chaos;
mod check;
mod compat;
mod cross;
mod emulators;
mod fetch;
mod fuzz;
mod ignored;
mod kube;
mod lint;
mod managed;
mod nextest;
mod nightly;
mod npm;
mod package;
mod part;
mod programs;
mod released;
mod script_lints;
mod search;
mod semver;
mod shortcuts;
mod step;
mod target;
mod timing;
mod toolchain;
mod tools;
mod verify;
mod version;
mod workspace;

use std::process::ExitCode;

const USAGE: &str = "\
Usage: cargo xtask <command>

  check [--since REVISION]
                  format, lints and tests of the crates that changed: in the uncommitted work,
                  else on this branch, else in the last commit; names the parts of verify to run next
  verify [PART]...
                  format, lints, documentation and all tests but those of nightly; writes only
                  below target/; --help lists the parts
  nightly [--for DURATION] [PART]...
                  the long tests, semver, cross and all chaos scenarios, then fresh seeds and
                  fuzzing until the time is up; --help lists the parts
  audit           check the dependencies for known vulnerabilities; fetches RustSec's advisories
  semver          check the public crates for breaking changes since the previous release
  compat BINARY [TEST]...
                  run the previous release's command-line and SDK tests against a cairn binary
  cross [windows|arm|macos]...
                  build and package for other platforms, and test under Wine and qemu
  book [URL]      build the manual as a book with search in target/book, and check its links; those
                  to the repository's other files lead below URL, or else into this checkout
  fix             format and apply clippy's suggestions
  tools           fetch the missing tools that the tests need (etcd, Node, Go, Mono, Chromium,
                  a JDK, .NET, Helm, a Kubernetes API server)
  sim [args]      run the simulation: --seed N replays one, --seeds A..B a range, --help lists more
  chaos run PATH... | explore --for DURATION
                  build cairn-chaos and an optimised cairn, and inject faults into real processes;
                  --cairn FILE tests that binary instead; needs root; see docs/chaos.md
  agree [args]    differential test of the back ends on random rule sets: --programs N,
                  --inputs N, --seed N repeats one, --help lists more
  bench [name]    run benches and write their rows of docs/benchmarks.md: trie, eval, follow, lookup,
                  pins, go, review, api, events, fleet, catching_up, history, large (default: these),
                  and the long ones: seeds, regions, month, elastic, rollout, agree
  bench soak      read parameters at the highest rate for 30 minutes, with a release each minute
  bench edge      measure commands and downloads in three emulated regions; needs root
  bench spread [part]
                  compare fifty processes each of this version, the one in CAIRN_RIVAL, serf and
                  chitchat: idle, event, weight; needs root; a single part writes no rows
  bench scale [args]
                  measure 50, 200 and 500 processes of this version, the one in CAIRN_RIVAL and serf;
                  needs root; --sizes, --phases and --programs select a part, which writes no rows
  bench rivals [section]
                  compare with other engines, and benchmark the compiler: decide, compile, sim
  package [deb|tar|image] [--target TRIPLE]
                  build the release packages in target/package; --help lists more
  release vX.Y.Z [--target TRIPLE]
                  build the packages for every platform, or for one, the images, the charts and
                  their checksums in target/assets; needs root
  version X.Y.Z   set the release number of the crates, packages, charts and docs
  golden          write the golden corpus of the current bundle format; see sdk/tests/golden
  fuzz TARGET     run a fuzz target; docs/fuzz.md lists them
";

fn main() -> ExitCode {
    let mut args = std::env::args().skip(1);
    let command = args.next();
    let rest: Vec<String> = args.collect();
    let outcome = match command.as_deref() {
        Some("check") if rest.is_empty() => check::check(None),
        Some("check") if rest.len() == 2 && rest[0] == "--since" => check::check(Some(&rest[1])),
        Some("verify") if rest == ["--help"] => return help(verify::USAGE),
        Some("verify") => verify::verify(&rest),
        Some("nightly") if rest == ["--help"] => return help(nightly::USAGE),
        Some("nightly") => nightly::nightly(&rest),
        Some("audit") if rest.is_empty() => audit::audit(),
        Some("release") if rest.len() == 1 && rest != ["--help"] => {
            package::release(&rest[0], None)
        }
        Some("release") if rest.len() == 3 && rest[1] == "--target" => {
            package::release(&rest[0], Some(&rest[2]))
        }
        Some("book") if rest.len() <= 1 && rest != ["--help"] => {
            book::build(rest.first().map(String::as_str))
        }
        Some("tools") if rest.is_empty() => programs::print(),
        Some("fix") if rest.is_empty() => lint::fix(),
        Some("semver") if rest.is_empty() => semver::check(),
        Some("compat") if !rest.is_empty() && rest != ["--help"] => {
            compat::check(rest[0].as_ref(), &rest[1..])
        }
        Some("cross") => cross::cross(&rest),
        Some("sim") => shortcuts::sim(&rest),
        Some("chaos") if rest.len() > 1 => match chaos::chaos(&rest) {
            Ok(code) => return code,
            Err(failure) => Err(failure),
        },
        Some("agree") => shortcuts::agree(&rest),
        Some("bench") => bench::bench(&rest),
        Some("golden") if rest.is_empty() => shortcuts::golden(),
        Some("version") if rest.len() == 1 => version::set(&rest[0]),
        Some("fuzz") => fuzz::fuzz(&rest),
        Some("package") if rest == ["--help"] => return help(package::USAGE),
        Some("package") => package::package(&rest),
        None | Some("--help" | "-h" | "help") => return help(USAGE),
        Some(_) if rest == ["--help"] => return help(USAGE),
        Some(other) => {
            eprintln!(
                "xtask: cannot run `{}`\n\n{USAGE}",
                [&[other.to_owned()], &rest[..]].concat().join(" ")
            );
            return ExitCode::from(2);
        }
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("\nxtask: {failure}");
            ExitCode::FAILURE
        }
    }
}

fn help(usage: &str) -> ExitCode {
    print!("{usage}");
    ExitCode::SUCCESS
}
