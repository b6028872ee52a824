//! Games that read from a running agent: as the same user, as other users, and with other SDK releases.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use cairn_harness::blocking::{Cli, until};
use cairn_harness::{TIMEOUT, slot};
use cairn_sdk::{Agent as AgentState, Context, Outcome, Reader};

use super::host::{Agent, command};
use crate::cairn;

const CHANNEL: &str = "tiny/prod";

/// Returns the coins for a level 60 kill, or `None` if no rule fires.
fn coins(reader: &mut Reader) -> Option<i64> {
    let version = reader.pin();
    let mut context = Context::for_trigger(&version, "kill").unwrap();
    context.set_named("level", 60).unwrap();
    let mut outcome = Outcome::new();
    reader.evaluator().unwrap().eval(&context, &mut outcome).unwrap();
    let paid = outcome.emitted(&version).next();
    paid.map(|emitted| emitted.raw()[0])
}

#[test]
fn games_receive_updates_through_the_state_and_games_directories() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let (state, games) = (home.path().join("state"), home.path().join("games"));
    let start = || Agent::start(home.path(), &state, cairn().env("CAIRN_GAMES", &games));
    let agent = start();
    agent.publish(1).ok();
    agent.roll_out(1, "60s").ok();
    let mut readers = [&state, &games].map(|dir| Reader::open(dir, CHANNEL).unwrap());
    assert_eq!(readers.each_mut().map(coins), [Some(60); 2]);
    let run = |reader: &Reader| match reader.agent() {
        AgentState::Running { run, .. } => Some(run),
        _ => None,
    };
    let first = run(&readers[0]);
    assert!(first.is_some() && run(&readers[1]) == first);
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&state), mode(&games), mode(&games.join("images"))), (0o700, 0o755, 0o755));
    for file in fs::read_dir(games.join("live")).unwrap().map(|file| file.unwrap().path()) {
        assert_eq!(mode(&file), if file.ends_with("reports") { 0o666 } else { 0o644 }, "{file:?}");
    }

    agent.publish(2).ok();
    agent.roll_out(2, "60s").ok();
    for reader in &mut readers {
        until(|| reader.tick().unwrap());
        assert_eq!((reader.pin().generation, coins(reader)), (2, Some(120)));
    }
    agent.run("kill pay --reason test").ok();
    for reader in &mut readers {
        until(|| reader.tick().unwrap());
        assert_eq!(coins(reader), None);
    }
    assert_eq!(fs::read_dir(games.join("images")).unwrap().count(), 1, "only the live image");

    drop(agent);
    // The games directory is written without fsync, so simulate torn files.
    for folder in ["images", "live"] {
        let files = fs::read_dir(games.join(folder)).unwrap().map(|file| file.unwrap().path());
        for torn in files.filter(|file| file.is_file()) {
            let new = games.join("torn");
            fs::write(&new, &fs::read(&torn).unwrap()[1..]).unwrap();
            fs::rename(&new, &torn).unwrap();
        }
    }
    let _agent = start();
    until(|| Reader::open(&games, CHANNEL).is_ok());
    readers[1] = Reader::open(&games, CHANNEL).unwrap();
    for reader in &mut readers {
        until(|| run(reader).is_some_and(|run| Some(run) != first));
    }
}

#[test]
fn games_keep_updating_when_the_agent_loses_its_state() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let games = home.path().join("games");
    let cli = cairn().env("CAIRN_GAMES", &games);
    let start = |state: &str| Agent::start(home.path(), &home.path().join(state), cli.clone());
    let wait = |timeout: &str| cli.run(&["wait", "--channel", CHANNEL, "--timeout", timeout]);
    let agent = start("first");
    wait("10ms").exits(5).prints(&["no rules after 10ms"]);
    for version in [1, 2] {
        agent.publish(version).ok();
        agent.roll_out(version, "60s").ok();
    }
    agent.run("kill pay --reason test").ok();
    wait("60s").ok();
    let mut reader = Reader::open(&games, CHANNEL).unwrap();
    until(|| reader.tick().is_ok() && coins(&mut reader).is_none());
    drop(agent);

    // A new fleet: it has no version at first, then a lower generation, and no kill switch.
    let agent = start("second");
    agent.publish(3).ok();
    wait("10ms").ok();
    agent.roll_out(3, "60s").ok();
    until(|| reader.tick().is_ok() && reader.pin().generation == 1);
    assert_eq!(coins(&mut reader), Some(180));
}

#[test]
fn nothing_succeeds_until_the_games_directory_has_the_version() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let (state, games) = (home.path().join("state"), home.path().join("games"));
    let agent = Agent::start(home.path(), &state, cairn().env("CAIRN_GAMES", &games));
    for version in [1, 2] {
        agent.publish(version).ok();
        agent.roll_out(version, "60s").ok();
    }
    let mut reader = Reader::open(&games, CHANNEL).unwrap();

    // No image can be copied, as on a small file system, but kill switches can.
    let images = games.join("images");
    until(|| fs::remove_dir_all(&images).and_then(|()| fs::write(&images, "in the way")).is_ok());
    let rollback = "rollback --from 2.0.0 --reason test --timeout";
    agent.run(&format!("{rollback} 3s")).exits(5);
    agent.run("kill pay --reason test --timeout 3s").exits(5);
    until(|| reader.tick().is_ok() && coins(&mut reader).is_none());
    until(|| agent.run("status --check").code() == Some(3));
    agent.run("status --check").prints(&["is not written for games", "games/images"]);
    assert_eq!(reader.pin().generation, 2);

    fs::remove_file(&images).unwrap();
    reader.idle();
    agent.run(&format!("{rollback} 60s")).ok();
    until(|| reader.tick().is_ok() && reader.pin().generation == 3);
    until(|| agent.run("status --check").code() == Some(0));
}

#[test]
fn games_directory_cannot_be_a_state_directory() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let state = home.path().join("state");
    let _agent = Agent::start(home.path(), &state, cairn());
    let second = command(home.path(), &home.path().join("second"), &cairn());
    second.env("CAIRN_GAMES", &state).fails(2, "--embedded", &["is an agent's state directory"]);
}

/// A game that prints a kill's payout for each new version.
const GAME: &str = r#"
use cairn_sdk::{Code, Context, Engine, Evaluator, Outcome, Reader};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let state = std::path::PathBuf::from(std::env::args().nth(1).ok_or("no state")?);
    let mut reader = Reader::open(&state, "tiny/prod")?;
    let engine = Engine::new()?;
    loop {
        let version = reader.pin();
        let code = Code::open(&engine, &state, &version)?;
        let mut evaluator = Evaluator::new(&engine, &version, &code)?;
        let mut context = Context::for_trigger(&version, "kill")?;
        context.set_named("level", 60)?;
        let mut outcome = Outcome::new();
        evaluator.eval(&context, &mut outcome)?;
        for emitted in outcome.emitted(&version) {
            println!("{} pays {}", version.generation, emitted.raw()[0]);
        }
        while !reader.tick()? {
            std::thread::sleep(std::time::Duration::from_millis(16));
        }
    }
}
"#;

/// Builds the game against an SDK.
fn build(home: &Path, sdk: &Path, lock: &Path) -> std::path::PathBuf {
    fs::create_dir_all(home.join("src")).unwrap();
    fs::write(home.join("src/main.rs"), GAME).unwrap();
    let manifest = format!(
        "[package]\nname = \"game\"\nversion = \"0.1.0\"\nedition = \"2024\"\n\n[workspace]\n\n\
         [dependencies]\ncairn-sdk = {{ path = {:?} }}\n",
        sdk.display().to_string()
    );
    fs::write(home.join("Cargo.toml"), manifest).unwrap();
    fs::copy(lock, home.join("Cargo.lock")).unwrap();
    let cargo = Cli::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    let cargo = cargo.dir(home).env("CARGO_TARGET_DIR", home.join("target")).timeout(20 * TIMEOUT);
    cargo.ok("build");
    home.join("target/debug/game")
}

/// The commit of the previous release.
const PREVIOUS_COMMIT: &str = "4879c7c1";

#[test]
#[ignore = "long: builds a game against the SDK of the previous release; needs git"]
fn a_game_of_the_previous_release_follows_new_versions_and_is_named() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let here = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize().unwrap();
    let previous = home.path().join("previous");
    fs::create_dir(&previous).unwrap();
    let archive = previous.join("previous.tar");
    Cli::new("git")
        .dir(&here)
        .args(&["archive", "--format=tar", PREVIOUS_COMMIT, "-o"])
        .ok(&[&archive]);
    Cli::new("tar").dir(&previous).arg("-xf").ok(&[&archive]);

    let program =
        build(&home.path().join("game"), &previous.join("sdk"), &previous.join("Cargo.lock"));

    let state = home.path().join("state");
    let agent = Agent::start(home.path(), &state, cairn());
    agent.publish(1).ok();
    agent.roll_out(1, "60s").ok();
    let mut game = Cli::new(program).spawn(&[&state]);
    assert_eq!(game.next_line(), "1 pays 60");
    for version in 2..5 {
        agent.publish(version).ok();
        agent.roll_out(version, "60s").ok();
        assert_eq!(game.next_line(), format!("{version} pays {}", 60 * version));
    }
    until(|| agent.run("status -o json").ok().stdout.contains("game_interprets"));
}
