//! The contract of docs/games-reference.md, in every wrapper of the C library.
//!
//! A driver opens the place `host` with its SDK's constant as zone and shard, and has these requests:
//!
//! - `share now` evaluates from several threads and tasks, and updates until the version changes.
//! - `stop exiting` exits, and closes its handles in an exit handler.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cairn_harness::blocking::until;
use cairn_sdk::host::scope_path;
use cairn_sdk::{Kills, kills, live};

use super::dialogue::Dialogue;
use super::{Project, TIMEOUT, run};

const LOGIN: &str = "eval login now=1795208399999 seed=2 player=14 rate.logins=0";

/// Copies the agent's files, so it must precede the checks that change them.
pub(super) fn check(project: &Project, driver: Command) -> Result<()> {
    let (mut game, path) = start_with_unreadable_kill(project, driver)?;
    for place in ["/", "match/"] {
        repeat_until(&mut game, &format!("tick now at={place}"), "refused")?;
        assert_eq!(game.send(&format!("update now at={place}"))?, "unchanged");
        assert!(game.send(&format!("{LOGIN} at={place}"))?.starts_with("fired=greeting"));
    }
    fs::set_permissions(path, Permissions::from_mode(0o600))?;
    for place in ["/", "match/"] {
        repeat_until(&mut game, &format!("update now at={place}"), "changed")?;
        assert!(game.send(&format!("{LOGIN} at={place}"))?.contains("off=greeting"));
    }
    assert_eq!(game.send("stop exiting")?, "closed");
    game.finish()
}

/// Like [`check`], for an SDK that follows changes by itself, and shows a fault only in its log.
pub(super) fn check_without_frames(project: &Project, mut driver: Command) -> Result<()> {
    let log = project.path().join("contract.log");
    driver.stderr(File::create(&log)?);
    let (mut game, path) = start_with_unreadable_kill(project, driver)?;
    until(|| fs::read_to_string(&log).is_ok_and(|text| text.contains("keeping the current rules")));
    for place in ["/", "match/"] {
        assert!(game.send(&format!("{LOGIN} at={place}"))?.starts_with("fired=greeting"));
    }
    fs::set_permissions(path, Permissions::from_mode(0o600))?;
    for place in ["/", "match/"] {
        until(|| game.send(&format!("{LOGIN} at={place}")).unwrap().contains("off=greeting"));
    }
    assert_eq!(game.send("stop exiting")?, "closed");
    game.finish()
}

/// Checks the host's scope and concurrent calls. Returns the game, which has the pin `match/`, and a file that disables
/// `greeting` once its mode is corrected.
fn start_with_unreadable_kill(project: &Project, driver: Command) -> Result<(Dialogue, PathBuf)> {
    // The agent would repair faults in its own directory.
    let (state, channel) = (project.path().join("copy"), project.ready_field("/channel")?);
    copy_state(Path::new(project.ready_field("/nodes/0/state")?), &state, channel)?;
    replace(&scope_path(&state), b"zone eu-west\nshard newcomers\n", 0o600)?;
    let mut game = Dialogue::start_in(&state, project, driver)?;
    assert_eq!(game.send("param bonus")?, "4750000");
    assert_eq!(game.send("param bonus at=sa-east/")?, "1250000");
    assert_eq!(game.send("param bonus at=/7")?, "1500000");
    assert_eq!(game.send("param bonus at=host")?, "4750000");

    replace(&scope_path(&state), b"zone eu-west\n", 0o600)?;
    announce(&state, channel)?;
    assert_eq!(game.send("share now")?, "shared");
    assert_eq!(game.send("param bonus")?, "1500000");

    // A pin meets the fault in every call, and other handles only after each retry.
    assert_eq!(game.send("pin match/")?, "pinned");
    let (path, off) = (kills::kills_path(&state, channel), Kills::new(["greeting".to_owned()]));
    replace(&path, &kills::encode(channel, &off), 0o666)?;
    announce(&state, channel)?;
    Ok((game, path))
}

fn copy_state(from: &Path, to: &Path, channel: &str) -> Result<()> {
    fs::create_dir_all(to.join("live"))?;
    fs::set_permissions(to, Permissions::from_mode(0o700))?;
    run(Command::new("cp").arg("-R").arg(from.join("images")).arg(to))?;
    let mut copy = Command::new("cp");
    copy.args(live::record_paths(from, channel).filter(|path| path.exists()));
    run(copy.arg(live::generation_path(from, channel)).arg(to.join("live"))).map(drop)
}

fn replace(path: &Path, bytes: &[u8], mode: u32) -> Result<()> {
    let new = path.with_extension("new");
    fs::write(&new, bytes)?;
    fs::set_permissions(&new, Permissions::from_mode(mode))?;
    Ok(fs::rename(new, path)?)
}

/// Counts a change in the generation word, as the agent does.
fn announce(state: &Path, channel: &str) -> Result<()> {
    let file =
        File::options().read(true).write(true).open(live::generation_path(state, channel))?;
    let mut word = [0; 8];
    file.read_exact_at(&mut word, 0)?;
    Ok(file.write_all_at(&live::word(u64::from_le_bytes(word), 1).to_le_bytes(), 0)?)
}

fn repeat_until(game: &mut Dialogue, request: &str, expected: &str) -> Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let response = game.send(request)?;
        if response == expected {
            return Ok(());
        }
        ensure!(response == "unchanged" && Instant::now() < deadline, "{request}: {response}");
        std::thread::sleep(Duration::from_millis(10));
    }
}
