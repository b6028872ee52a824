//! `supervise RECORDS TEST [ARG]...`: runs a test, and then stops every process that it left behind.
//!
//! `cargo xtask` makes this nextest's target runner on Linux. Destructors cannot do that job: they do not run
//! after a timeout or Ctrl-C, and do not know the daemons that a test's servers started. As a subreaper, this
//! process inherits every orphan of the test, whatever its session or environment.
//!
//! For each test it appends a line of JSON to `RECORDS`, which `xtask/src/timing.rs` reads.
#![expect(clippy::disallowed_methods, reason = "real processes run on the real clock")]

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::process::{self, Command, ExitCode};
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail};
use cairn_harness::process_tree::descendants;
use cairn_harness::signal::{Signal, ignores_hangup, send};
use rustix::process::{Pid, WaitOptions, wait};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

/// The time between SIGTERM and SIGKILL, in which `cairn-chaos` removes its namespaces and mounts. Twice this must
/// fit into the `grace-period` in `.config/nextest.toml`.
const GRACE: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The unit of the times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<ExitCode> {
    let args = Vec::from_iter(std::env::args().skip(1));
    let [records, program, args @ ..] = &args[..] else {
        bail!("usage: supervise RECORDS TEST [ARG]...");
    };
    #[cfg(target_os = "linux")]
    rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?;
    let start = UNIX_EPOCH.elapsed()?.as_secs_f64();
    let code = run(Command::new(program).args(args)).await;
    let result = stop_children().and(code);
    // Nextest also uses its runner to list the tests.
    if let Some(name) = args.iter().skip_while(|arg| *arg != "--exact").nth(1) {
        let record = json!({
            "name": name,
            "passed": matches!(result, Ok(0)),
            "start": start,
            "end": UNIX_EPOCH.elapsed()?.as_secs_f64(),
            "cpu": children_cpu_seconds()?,
        });
        // One write, because other tests append too.
        let file = File::options().create(true).append(true).open(records);
        file.and_then(|mut file| file.write_all(format!("{record}\n").as_bytes()))
            .with_context(|| format!("append to {records}"))?;
    }
    Ok(ExitCode::from(result?))
}

/// Returns the test's exit code, and reaps orphans meanwhile. Fails if a signal ends the test or the wait.
async fn run(command: &mut Command) -> Result<u8> {
    let mut child_ended = signal(SignalKind::child())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut quit = signal(SignalKind::quit())?;
    let mut hangup = if ignores_hangup() { None } else { Some(signal(SignalKind::hangup())?) };
    let test = Pid::from_child(&command.spawn().with_context(|| format!("start {command:?}"))?);
    loop {
        while let Some((id, status)) = wait(WaitOptions::NOHANG)? {
            if id == test {
                let signal = status.terminating_signal().unwrap_or_default();
                let code = status.exit_status().and_then(|code| u8::try_from(code).ok());
                return code.with_context(|| format!("the test was ended by signal {signal}"));
            }
        }
        tokio::select! {
            _ = child_ended.recv() => {}
            _ = terminate.recv() => bail!("stopped by SIGTERM"),
            _ = interrupt.recv() => bail!("stopped by SIGINT"),
            _ = quit.recv() => bail!("stopped by SIGQUIT"),
            Some(()) = async { hangup.as_mut()?.recv().await } => bail!("stopped by SIGHUP"),
        }
    }
}

/// Signals only children, whose ids cannot be reused before they are reaped here. Each may stop its own children
/// in order; those that it leaves become ours.
fn stop_children() -> Result<()> {
    let started = Instant::now();
    let mut terminated = BTreeSet::new();
    // The wait fails once there is no child.
    while let Ok(reaped) = wait(WaitOptions::NOHANG) {
        if reaped.is_some() {
            continue;
        }
        let left = descendants(process::id());
        if started.elapsed() > GRACE * 2 {
            bail!("these processes survived SIGKILL: {left:?}");
        }
        for child in left.iter().filter(|child| child.parent == process::id()) {
            if started.elapsed() > GRACE {
                send(child.id, Signal::KILL)?;
            } else if terminated.insert(child.id) {
                // The reader of the output may be gone, which must not end the cleanup.
                let _ = writeln!(io::stderr(), "stopping {} (process {})", child.name, child.id);
                send(child.id, Signal::TERM)?;
                send(child.id, Signal::CONT)?;
            }
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Returns the user and system time of all reaped descendants: `cutime` and `cstime` in proc_pid_stat(5).
fn children_cpu_seconds() -> Result<f64> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    let ticks: Result<f64, _> = fields.skip(13).take(2).map(str::parse::<f64>).sum();
    Ok(ticks? / TICKS_PER_SECOND)
}
