//! Every SDK reports failed reads, and never reports a crash as a clean exit.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::net::UnixListener;
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use cairn_sdk::report::{Activity, Count, Report, socket_path};

use super::dialogue::Dialogue;
use super::{Project, TIMEOUT};

/// The activity and the failed reads in one frame.
type Frame = (Option<Activity>, u32);

/// Takes over the report socket of the project's agent, so it must be the last check that needs reports.
pub(super) fn check(project: &Project, driver: &dyn Fn() -> Result<Command>) -> Result<()> {
    let cases = [("idle now", true), ("fail unwinding", false), ("fail exiting", false)];
    check_cases(project, driver, &cases)
}

/// Like [`check`], for pairs of a driver's last request and whether its exit is clean.
pub(super) fn check_cases(
    project: &Project,
    driver: &dyn Fn() -> Result<Command>,
    cases: &[(&str, bool)],
) -> Result<()> {
    let state = project.ready_field("/nodes/0/state")?;
    let socket = socket_path(state.as_ref());
    std::fs::remove_file(&socket)?;
    let reports = UnixListener::bind(socket)?;
    reports.set_nonblocking(true)?;
    for &(last, is_clean) in cases {
        let proxy = TcpListener::bind("127.0.0.1:0")?;
        let (address, accepting) = (proxy.local_addr()?, proxy.try_clone()?);
        let agent =
            TcpStream::connect(project.ready_field("/nodes/0/api")?.trim_start_matches("http://"))?;
        let recording = std::thread::spawn(move || record(accepting.accept()?.0, agent));

        let mut game = driver()?;
        game.args([state, project.ready_field("/channel")?])
            .env("CAIRN_ADDR", format!("http://{address}"));
        let mut game =
            game.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        writeln!(game.stdin.take().context("no input")?, "param nobody\n{last}")?;
        let output = game.wait_with_output()?;
        ensure!(output.status.success() == is_clean, "{last}: {output:?}");

        // Ends the recording if the game did not connect.
        drop(TcpStream::connect(address)?);
        let requests = recording.join().ok().context("the proxy panicked")??;
        let frames = match reports.incoming().map_while(Result::ok).last() {
            Some(mut stream) => {
                let mut bytes = Vec::new();
                stream.read_to_end(&mut bytes)?;
                report_frames(&bytes)?
            }
            None => progress_frames(&requests)?,
        };
        let end = frames.last().and_then(|frame| frame.0).context("no activity was reported")?;
        ensure!((end == Activity::Closed) == is_clean, "{last}: {frames:?}");
        ensure!(end != Activity::Exited, "{last}: {frames:?}");
        // Go has no exit handlers.
        let is_go = driver()?.get_program().to_string_lossy().ends_with("go-driver");
        ensure!(last != "fail exiting" || is_go || end == Activity::Failed, "{last}: {frames:?}");
        let failed: u32 = frames.iter().map(|frame| frame.1).sum();
        ensure!(!is_clean || failed == 1, "{frames:?}");
    }
    Ok(())
}

/// An SDK that polls on the game's behalf reports no progress once the game has stopped calling it.
pub(super) fn check_hang(project: &Project, driver: Command) -> Result<()> {
    let socket = socket_path(project.ready_field("/nodes/0/state")?.as_ref());
    std::fs::remove_file(&socket)?;
    let reports = UnixListener::bind(socket)?;
    let mut game = Dialogue::start(project, driver)?;
    game.send("param coins")?;
    let (mut stream, mut bytes) = (reports.accept()?.0, Vec::new());
    let mut await_activities = |expected: &[Activity]| {
        let (start, deadline) = (report_frames(&bytes)?.len(), Instant::now() + TIMEOUT);
        loop {
            let frames = report_frames(&bytes)?.into_iter().skip(start);
            let seen = Vec::from_iter(frames.filter_map(|frame| frame.0));
            if seen.windows(expected.len()).any(|window| window == expected) {
                return Ok(());
            }
            let mut buffer = [0; 4_096];
            let count = stream.read(&mut buffer)?;
            ensure!(count > 0 && Instant::now() < deadline, "{seen:?} lacks {expected:?}");
            bytes.extend(&buffer[..count]);
        }
    };
    await_activities(&[Activity::Active, Activity::Quiet, Activity::Quiet])?;
    game.send("idle now")?;
    await_activities(&[Activity::Idle, Activity::Idle])?;
    game.finish()
}

/// Relays a connection, and returns the game's bytes.
fn record(mut game: TcpStream, mut agent: TcpStream) -> io::Result<Vec<u8>> {
    let (mut from, mut to) = (agent.try_clone()?, game.try_clone()?);
    std::thread::spawn(move || io::copy(&mut from, &mut to));
    let (mut all, mut buffer) = (Vec::new(), [0; 4_096]);
    while let Ok(count @ 1..) = game.read(&mut buffer) {
        all.extend(&buffer[..count]);
        agent.write_all(&buffer[..count])?;
    }
    // The agent may already have closed the connection.
    let _ = agent.shutdown(Shutdown::Both);
    Ok(all)
}

/// Splits frames whose length does not include their first `extra_bytes`.
fn split(mut bytes: &[u8], extra_bytes: usize) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = bytes.split_first_chunk()?;
        let (frame, rest) =
            rest.split_at_checked(u32::from_le_bytes(*length) as usize + extra_bytes)?;
        bytes = rest;
        Some(frame)
    })
}

fn report_frames(bytes: &[u8]) -> Result<Vec<Frame>> {
    let frames = split(bytes, 0).map(|body| -> Result<Frame> {
        let report = Report::decode(body)?.context("an unknown format")?;
        let failed = report.batch.counts.iter().filter(|one| one.kind == Count::READ_ERRORS);
        Ok((report.activity(), failed.map(|one| one.count).sum()))
    });
    frames.collect()
}

/// Decodes the progress frames (kind 4 in docs/socket.md).
fn progress_frames(bytes: &[u8]) -> Result<Vec<Frame>> {
    let head = bytes.windows(4).position(|four| four == b"\r\n\r\n").context("no request")?;
    let frames = split(&bytes[head + 4..], 4).filter_map(|frame| {
        let number = |at: usize| u32::from_le_bytes(frame.as_chunks::<4>().0[at]);
        (number(0) == 4).then(|| (Activity::from_code(number(1)), number(3)))
    });
    Ok(frames.collect())
}
