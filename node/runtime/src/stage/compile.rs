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

use super::{StageError, Turn};

/// How fragments become machine code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Compile {
    /// In a short-lived child, so that the code generator's memory leaves with it.
    Child {
        /// The program that understands `__compile`. `None` is this executable.
        program: Option<PathBuf>,
    },
    /// In this process: costs about 10 MB that stay. For benches and many agents in one process.
    InProcess,
}

impl Default for Compile {
    fn default() -> Compile {
        Compile::Child { program: None }
    }
}

/// The hidden verb that the child is started with.
pub const COMPILE_VERB: &str = "__compile";

/// The program that runs here, also when its file was replaced since it was started: machine code of
/// another build may not load.
fn this_program() -> PathBuf {
    match cfg!(target_os = "linux") {
        true => "/proc/self/exe".into(),
        // Only `cairn dev` runs elsewhere. An empty path fails to start, which is reported.
        false => std::env::current_exe().unwrap_or_default(),
    }
}

/// How the child ends when a fragment is at fault: the code of findings.
const REFUSED: u8 = 3;
/// How a Rust program ends that panics: a bug that this fragment would meet again.
const PANICKED: u8 = 101;

/// Fragments per child: keeps the command line far below what the system accepts.
const PER_CHILD_COUNT_MAX: usize = 256;

/// A fragment to compile: from a file of Wasm to a file of machine code.
pub(super) type Job = (PathBuf, PathBuf);

/// Compile every job; when it returns `Ok`, every output is whole.
pub(super) async fn run(
    how: &Compile,
    jobs: Vec<Job>,
    limit: Duration,
    turn: &Turn,
) -> Result<(), StageError> {
    match how {
        Compile::Child { program } => {
            for part in jobs.chunks(PER_CHILD_COUNT_MAX) {
                child(program.as_deref(), part, limit).await?;
            }
            Ok(())
        }
        Compile::InProcess => super::blocking(turn, move || compile_all(&jobs)).await,
    }
}

async fn child(program: Option<&Path>, jobs: &[Job], limit: Duration) -> Result<(), StageError> {
    let program = program.map_or_else(this_program, Path::to_owned);
    let mut args: Vec<OsString> = vec![COMPILE_VERB.into()];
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
        // A child must not outlive the agent that waits for it, nor inherit its exporter.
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
    let said = String::from_utf8_lossy(&output.stderr);
    let said: String = said.trim().chars().take(512).collect();
    let reason = format!("the child process exited with {}: {said}", output.status);
    Err(match output.status.code() {
        Some(code) if [REFUSED, PANICKED].map(i32::from).contains(&code) => {
            StageError::Compile { reason }
        }
        // Ended for want of memory, say, or it could not write.
        _ => StageError::CompileEnded { reason },
    })
}

/// The body of the hidden verb: `__compile <in> <out> [<in> <out>...]`.
///
/// Exit code 0 when every output is whole, 3 when a fragment is refused and 1 when this
/// machine failed, both with the reason on stderr, 2 when the arguments are not pairs.
pub fn compile_main(args: &[PathBuf]) -> ExitCode {
    if args.is_empty() || !args.len().is_multiple_of(2) {
        eprintln!("usage: {COMPILE_VERB} <in> <out> [<in> <out>...]");
        return ExitCode::from(2);
    }
    let jobs: Vec<Job> =
        args.chunks_exact(2).map(|pair| (pair[0].clone(), pair[1].clone())).collect();
    match compile_all(&jobs) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{}", with_sources(&error));
            ExitCode::from(if error.passes() { 1 } else { REFUSED })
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

/// Puts machine code also where games look that are linked with the SDK of the first release: below the
/// same cache, under the name that it knew.
pub(super) fn link_for_first_games(code: &Path) -> Result<(), StoreError> {
    let Some((dir, name)) = code.parent().and_then(Path::parent).zip(code.file_name()) else {
        return Ok(());
    };
    let dir = dir.join(cairn_sdk::Engine::first_key());
    cairn_store::create_dir(&dir)?;
    let (new, place) = (dir.join("new"), dir.join(name));
    let _ = fs::remove_file(&new);
    // Some file systems of containers have no links.
    let there = fs::hard_link(code, &new).or_else(|_| fs::copy(code, &new).map(drop));
    let linked = there.and_then(|()| fs::rename(&new, &place));
    // Still there where both were one file already.
    let _ = fs::remove_file(&new);
    linked.map_err(StoreError::io("link", &place))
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
        // The stager proved it already; whoever calls this verb by hand gets the same gate.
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

    async fn turn() -> Turn {
        let one = std::sync::Arc::new(tokio::sync::Semaphore::new(1));
        Turn::new(one.acquire_owned().await.unwrap())
    }

    async fn with(program: &str, limit: Duration) -> StageError {
        let dir = tempfile::tempdir().unwrap();
        let how = Compile::Child { program: Some(program.into()) };
        run(&how, jobs(dir.path()), limit, &turn().await).await.unwrap_err()
    }

    #[tokio::test]
    async fn a_child_that_fails_hangs_or_is_not_there_is_an_error() {
        let limit = Duration::from_secs(20);
        let error = with("/bin/false", limit).await;
        assert!(matches!(error, StageError::CompileEnded { .. }) && error.passes(), "{error}");
        let error = with("/does/not/exist", limit).await;
        assert!(matches!(error, StageError::CompileStart { .. }), "{error}");
        // `yes` prints its arguments for ever and takes no notice of anything.
        let error = with("yes", Duration::from_millis(50)).await;
        assert!(matches!(error, StageError::CompileTimeout { fragments: 1, .. }), "{error}");
    }

    #[tokio::test]
    async fn what_is_not_on_the_whitelist_is_not_compiled() {
        let dir = tempfile::tempdir().unwrap();
        // A module without memory and `eval`: valid Wasm, no fragment.
        let jobs = jobs(dir.path());
        let ended = run(&Compile::InProcess, jobs, Duration::ZERO, &turn().await).await;
        let error = ended.unwrap_err();
        assert!(matches!(error, StageError::Compile { .. }) && !error.passes(), "{error}");
        assert!(!dir.path().join("code").exists());
    }

    #[test]
    fn games_of_the_first_release_find_what_is_compiled_today() {
        // Later releases write settings that the engine of these games does not know.
        assert!(cairn_sdk::Engine::key().starts_with("wasmtime-48.0.8-"));
        let cache = tempfile::tempdir().unwrap();
        let own = cache.path().join(cairn_sdk::Engine::key());
        fs::create_dir(&own).unwrap();
        let first = cache.path().join("wasmtime48-x86_64-linux-1/f.cwasm");
        assert_eq!(first.parent(), Some(&*cache.path().join(cairn_sdk::Engine::first_key())));
        for code in [b"one", b"two"] {
            // As the stager does: another file under the same name.
            fs::write(own.join("part"), code).unwrap();
            fs::rename(own.join("part"), own.join("f.cwasm")).unwrap();
            for _ in 0..2 {
                link_for_first_games(&own.join("f.cwasm")).unwrap();
                assert_eq!(fs::read(&first).unwrap(), code);
            }
        }
        assert_eq!(fs::read_dir(first.parent().unwrap()).unwrap().count(), 1);
    }

    #[test]
    fn how_it_ends_says_whose_fault_it_was() {
        let dir = tempfile::tempdir().unwrap();
        let [from, to] = ["fragment", "code"].map(|name| dir.path().join(name));
        for args in [vec![], vec![PathBuf::from("one")]] {
            assert_eq!(compile_main(&args), ExitCode::from(2));
        }
        assert_eq!(compile_main(&[from.clone(), to.clone()]), ExitCode::from(1), "nothing to read");
        fs::write(&from, b"\0asm\x01\0\0\0").unwrap();
        assert_eq!(compile_main(&[from, to]), ExitCode::from(REFUSED));
    }
}
