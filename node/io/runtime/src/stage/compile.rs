//! Compiles fragments to machine code, in a short-lived child process or in this process.

use std::ffi::OsString;
use std::fs;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use cairn_bundle::pin::pinned;
use cairn_bundle::whitelist;
use cairn_merkle::Digest;
use cairn_store::StoreError;
use cairn_types::text::with_sources;

use super::{Permit, StageError};

/// The process in which fragments are compiled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Compile {
    /// A short-lived child process, so that the code generator's memory is freed when it exits.
    Child {
        /// The binary that implements `__compile`. `None` means this executable.
        program: Option<PathBuf>,
    },
    /// This process, which permanently costs about 10 MB. For benchmarks and many agents in one process.
    InProcess,
}

impl Default for Compile {
    fn default() -> Compile {
        Compile::Child { program: None }
    }
}

/// The hidden subcommand that the child runs.
pub const COMPILE_COMMAND: &str = "__compile";

/// Returns the running binary, even if its file was replaced: another build's machine code may not load.
fn current_binary() -> PathBuf {
    match cfg!(target_os = "linux") {
        true => "/proc/self/exe".into(),
        // Only `cairn dev` runs on other systems. An empty path fails to spawn, which is reported.
        false => std::env::current_exe().unwrap_or_default(),
    }
}

/// Exit code for a rejected fragment, the same as the CLI's code for invalid input.
const EXIT_REJECTED: u8 = 3;
/// Exit code of a Rust panic: a bug that the same fragment would trigger again.
const EXIT_PANIC: u8 = 101;

/// Maximum number of fragments per child, which keeps the command line far below the system's limit.
const PER_CHILD_COUNT_MAX: usize = 256;

/// The Wasm input path and the machine code output path of one fragment.
pub(super) type Job = (PathBuf, PathBuf);

/// Compiles every job. On `Ok`, every output is complete.
pub(super) async fn run(
    mode: &Compile,
    jobs: Vec<Job>,
    limit: Duration,
    permit: &Permit,
) -> Result<(), StageError> {
    match mode {
        Compile::Child { program } => {
            for part in jobs.chunks(PER_CHILD_COUNT_MAX) {
                run_child(program.as_deref(), part, limit).await?;
            }
            Ok(())
        }
        Compile::InProcess => super::blocking(permit, move || compile_all(&jobs)).await,
    }
}

async fn run_child(
    program: Option<&Path>,
    jobs: &[Job],
    limit: Duration,
) -> Result<(), StageError> {
    let program = program.map_or_else(current_binary, Path::to_owned);
    let mut args: Vec<OsString> = vec![COMPILE_COMMAND.into()];
    for (from, to) in jobs {
        args.push(from.into());
        args.push(to.into());
    }
    let started = tokio::process::Command::new(&program)
        .arg0("cairn")
        .args(args)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        // The child must neither outlive the agent nor inherit its trace exporter.
        .env_remove("OTEL_EXPORTER_OTLP_ENDPOINT")
        .kill_on_drop(true)
        .spawn()
        .map_err(|source| StageError::CompileStart { program: program.clone(), source })?;
    let output = match tokio::time::timeout(limit, started.wait_with_output()).await {
        Ok(output) => output
            .map_err(|source| StageError::CompileStart { program: program.clone(), source })?,
        // Dropping the future killed the child.
        Err(_) => return Err(StageError::CompileTimeout { fragments: jobs.len(), limit }),
    };
    if output.status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    let stderr: String = stderr.trim().chars().take(512).collect();
    let reason = format!("the child process exited with {}: {stderr}", output.status);
    Err(match output.status.code() {
        Some(code) if [EXIT_REJECTED, EXIT_PANIC].map(i32::from).contains(&code) => {
            StageError::Compile { reason }
        }
        // For example, the child was OOM-killed or could not write its output.
        _ => StageError::CompileAborted { reason },
    })
}

/// Runs the hidden subcommand `__compile <in> <out> [<in> <out>...]`.
///
/// Exits with 0 on success, 1 on a host failure, 2 if the arguments are not pairs, and 3 if a fragment is
/// rejected. The reason goes to stderr.
pub fn compile_main(args: &[PathBuf]) -> ExitCode {
    if args.is_empty() || !args.len().is_multiple_of(2) {
        eprintln!("usage: {COMPILE_COMMAND} <in> <out> [<in> <out>...]");
        return ExitCode::from(2);
    }
    let jobs: Vec<Job> = args.as_chunks().0.iter().cloned().map(Job::from).collect();
    match compile_all(&jobs) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{}", with_sources(&error));
            ExitCode::from(if error.is_transient() { 1 } else { EXIT_REJECTED })
        }
    }
}

fn compile_all(jobs: &[Job]) -> Result<(), StageError> {
    let engine = wasmtime::Engine::new(&cairn_sdk::engine::config())
        .map_err(|error| StageError::Engine { reason: error.to_string() })?;
    let threads = std::thread::available_parallelism().map_or(1, NonZeroUsize::get).min(jobs.len());
    let next = AtomicUsize::new(0);
    let failed = Mutex::new(None);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some((from, to)) = jobs.get(next.fetch_add(1, Ordering::Relaxed)) {
                    if let Err(error) = compile_one(&engine, from, to) {
                        next.store(jobs.len(), Ordering::Relaxed);
                        if let Ok(mut failed) = failed.lock() {
                            failed.get_or_insert(error);
                        }
                    }
                }
            });
        }
    });
    match failed.into_inner() {
        Ok(None) => Ok(()),
        Ok(Some(error)) => Err(error),
        Err(_) => Err(StageError::Compile { reason: "a compiler thread panicked".to_owned() }),
    }
}

fn compile_one(engine: &wasmtime::Engine, from: &Path, to: &Path) -> Result<(), StageError> {
    let refused = |error: &dyn std::fmt::Display| StageError::Compile {
        reason: format!("{}: {error}", from.display()),
    };
    let wasm = fs::read(from).map_err(StoreError::io("read", from))?;
    let digest = Digest::of(&wasm);
    let module = if digest == cairn_sdk::chain::digest() {
        wasm
    } else {
        // The stager has validated the module already, but the subcommand can also be run by hand.
        whitelist::prove(&wasm).map_err(|error| refused(&error))?;
        pinned(&wasm).map_err(|error| refused(&error))?
    };
    let code = engine.precompile_module(&module).map_err(|error| refused(&error))?;
    let sealed = cairn_sdk::seal_code(&digest, &code);
    cairn_store::write_file(to, &sealed)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn jobs(dir: &Path) -> Vec<Job> {
        let from = dir.join("fragment");
        fs::write(&from, b"\0asm\x01\0\0\0").unwrap();
        vec![(from, dir.join("code"))]
    }

    async fn permit() -> Permit {
        let semaphore = std::sync::Arc::new(tokio::sync::Semaphore::new(1));
        Permit::new(semaphore.acquire_owned().await.unwrap())
    }

    async fn error_from(program: &str, limit: Duration) -> StageError {
        let dir = tempfile::tempdir().unwrap();
        let mode = Compile::Child { program: Some(program.into()) };
        run(&mode, jobs(dir.path()), limit, &permit().await).await.unwrap_err()
    }

    #[tokio::test]
    async fn failing_hanging_or_missing_child_is_an_error() {
        let limit = Duration::from_secs(20);
        let error = error_from("/bin/false", limit).await;
        assert!(
            matches!(error, StageError::CompileAborted { .. }) && error.is_transient(),
            "{error}"
        );
        let error = error_from("/does/not/exist", limit).await;
        assert!(matches!(error, StageError::CompileStart { .. }), "{error}");
        // `yes` never exits.
        let error = error_from("yes", Duration::from_millis(50)).await;
        assert!(matches!(error, StageError::CompileTimeout { fragments: 1, .. }), "{error}");
    }

    #[tokio::test]
    async fn module_outside_whitelist_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        // A module without memory and `eval` is valid Wasm, but not a fragment.
        let jobs = jobs(dir.path());
        let result = run(&Compile::InProcess, jobs, Duration::ZERO, &permit().await).await;
        let error = result.unwrap_err();
        assert!(matches!(error, StageError::Compile { .. }) && !error.is_transient(), "{error}");
        assert!(!dir.path().join("code").exists());
    }

    #[test]
    fn exit_code_identifies_failure_kind() {
        let dir = tempfile::tempdir().unwrap();
        let [from, to] = ["fragment", "code"].map(|name| dir.path().join(name));
        for args in [vec![], vec![PathBuf::from("one")]] {
            assert_eq!(compile_main(&args), ExitCode::from(2));
        }
        assert_eq!(compile_main(&[from.clone(), to.clone()]), ExitCode::from(1), "nothing to read");
        fs::write(&from, b"\0asm\x01\0\0\0").unwrap();
        assert_eq!(compile_main(&[from, to]), ExitCode::from(EXIT_REJECTED));
    }
}
