//! Following a channel on disk, as the agent writes it.

use std::fs::OpenOptions;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

use cairn_ruleset::envelope::Envelope;
use cairn_ruleset::ir::Program;
use cairn_ruleset::upload::Upload;
use cairn_sdk::agent::{Beat, beat_path};
use cairn_sdk::kills::{encode, kills_path};
use cairn_sdk::live::{
    LiveRecord, generation_path, image_path, later_record_path, record_path, word,
};
use cairn_sdk::{
    Agent, Code, Engine, Error, Evaluator, Kills, Outcome, Reader, Scope, Value, Version,
    code_path, seal_code,
};

use crate::support::{
    build, generate, image_of, new_players_context, private_dir, roll_unconditional, write_private,
};

pub(crate) const CHANNEL: &str = "random/prod";

/// Activates a program as the agent does: image, record by rename, generation word.
pub(crate) fn activate(state: &Path, generation: u64, program: &Program) -> LiveRecord {
    let record = stage(state, generation, program);
    publish(state, &record);
    record
}

/// Writes a program's image, and returns the record that would activate it.
pub(crate) fn stage(state: &Path, generation: u64, program: &Program) -> LiveRecord {
    for name in ["images", "live"] {
        std::fs::create_dir_all(state.join(name)).expect("a directory");
    }
    let built = build(program);
    let image = image_of(&built);
    let digest = cairn_ruleset::image::Image::open(image.as_slice()).expect("an image").bundle();
    let name = format!("{digest}.img");
    write_private(&image_path(state, &name), &image);
    LiveRecord { channel: CHANNEL.into(), generation, digest, version: "1.0.0".into(), image: name }
}

pub(crate) fn publish(state: &Path, record: &LiveRecord) {
    let temporary = state.join("live/new");
    write_private(&temporary, &record.encode());
    std::fs::rename(temporary, record_path(state, CHANNEL)).expect("a rename");
    let path = generation_path(state, CHANNEL);
    if !path.exists() {
        write_private(&path, &[0; 8]);
    }
    let word = OpenOptions::new().write(true).open(path).expect("the generation file");
    word.write_all_at(&record.generation.to_le_bytes(), 0).expect("eight bytes");
}

/// Sets kill switches as the agent does: replaces the file by rename, then updates the generation word.
pub(crate) fn set_kills(state: &Path, names: &[&str], generation: u64, changes: u64) -> Kills {
    let kills = Kills::new(names.iter().map(|name| (*name).to_owned()));
    write_kills(state, &encode(CHANNEL, &kills), generation, changes);
    kills
}

fn write_kills(state: &Path, bytes: &[u8], generation: u64, changes: u64) {
    let temporary = state.join("live/new");
    write_private(&temporary, bytes);
    std::fs::rename(temporary, kills_path(state, CHANNEL)).expect("a rename");
    let file = OpenOptions::new().write(true).open(generation_path(state, CHANNEL));
    let word = word(generation, changes).to_le_bytes();
    file.expect("the generation file").write_all_at(&word, 0).expect("eight bytes");
}

pub(crate) fn program(seed: u64) -> Program {
    generate::program(seed, 3, 2)
}

/// Ticks, as a game does, until `done` accepts the result.
pub(crate) fn tick_until(reader: &mut Reader, done: impl Fn(cairn_sdk::Result<bool>) -> bool) {
    while !done(reader.tick()) {
        std::thread::yield_now();
    }
}

pub(crate) fn await_change(reader: &mut Reader) {
    tick_until(reader, |result| matches!(result, Ok(true)));
}

#[test]
fn reader_follows_kill_switches() {
    let state = private_dir();
    let first = activate(state.path(), 1, &program(1));
    let mut reader = Reader::open(state.path(), CHANNEL).unwrap();
    let before = reader.pin();
    assert!(before.kills().is_empty());
    let name = before.fragments()[0].rules[0].name.clone();
    let off = set_kills(state.path(), &[&name], 1, 1);
    // A kill switch change does not reread the image.
    std::fs::remove_file(image_path(state.path(), &first.image)).unwrap();
    await_change(&mut reader);
    assert!(!reader.tick().unwrap());
    assert_eq!((reader.pin().generation, reader.pin().kills()), (1, &off));
    assert!(before.kills().is_empty(), "a pinned version must not change");

    // The kill switch applies to later versions and new readers until it is cleared.
    activate(state.path(), 2, &program(2));
    set_kills(state.path(), &[&name], 2, 1);
    await_change(&mut reader);
    assert_eq!((reader.pin().generation, reader.pin().kills()), (2, &off));
    assert_eq!(Reader::open(state.path(), CHANNEL).unwrap().pin().kills(), &off);
    set_kills(state.path(), &[], 2, 2);
    await_change(&mut reader);
    assert!(reader.pin().kills().is_empty());

    // A corrupt file leaves the pinned version unchanged, and the reader retries.
    let path = kills_path(state.path(), CHANNEL);
    let intact = encode(CHANNEL, &off);
    write_kills(state.path(), &intact[..intact.len() - 1], 2, 3);
    tick_until(&mut reader, |result| matches!(result, Err(Error::Live { .. })));
    assert!(reader.pin().kills().is_empty());
    write_private(&path, &intact);
    await_change(&mut reader);
    assert_eq!(reader.pin().kills(), &off);
}

#[test]
fn reader_applies_its_scope_to_every_version() {
    let state = private_dir();
    activate(state.path(), 1, &program(1));
    let scope = Scope::new(Some("eu"), Some("7")).unwrap();
    let mut reader = Reader::open_at(state.path(), CHANNEL, scope.clone()).unwrap();
    assert_eq!(reader.scope(), &scope);
    let mut differing = 0;
    for (generation, seed) in [(1, 1), (2, 2), (3, 4)] {
        if generation > 1 {
            activate(state.path(), generation, &program(seed));
            await_change(&mut reader);
        }
        let (program, version) = (program(seed), reader.pin());
        let (scoped, unscoped) = (program.page(&scope), program.page(&Scope::default()));
        assert_eq!(version.page(), &scoped, "generation {generation}");
        for (index, param) in (0u16..).zip(&program.params) {
            let raw = scoped.values[usize::from(index)];
            assert_eq!(version.param(&param.name), Some(Value::Decimal(raw)));
            assert_eq!(version.param_raw(index), Some(raw));
        }
        differing += usize::from(scoped.values != unscoped.values);
    }
    assert!(differing > 0, "the scope must affect parameters");
}

#[test]
fn a_reader_follows_and_pins() {
    let state = private_dir();
    assert!(matches!(Reader::open(state.path(), CHANNEL), Err(Error::NotLive { .. })));
    let first = activate(state.path(), 1, &program(1));
    let mut reader = Reader::open(state.path(), CHANNEL).unwrap();
    assert!(!reader.tick().unwrap());
    let pinned = reader.pin();
    assert_eq!((pinned.generation, pinned.digest), (1, first.digest));
    let value = pinned.param("param_0").unwrap();
    assert_eq!(value, Value::Decimal(program(1).params[0].value));

    let second = activate(state.path(), 2, &program(2));
    assert_eq!(reader.pin().generation, 1, "only tick changes what is pinned");
    await_change(&mut reader);
    assert!(!reader.tick().unwrap());
    assert_eq!((reader.pin().generation, reader.pin().digest), (2, second.digest));
    // A pinned version stays readable even after its file is deleted.
    std::fs::remove_file(image_path(state.path(), &first.image)).unwrap();
    assert_eq!(pinned.param("param_0").unwrap(), value);
    // Each of the three rolls draws one to three entries.
    assert!((3..=9).contains(&roll_unconditional(&pinned, "rare", 7, 3).len()));

    // A rollback: a new generation with an old digest.
    activate(state.path(), 3, &program(1));
    await_change(&mut reader);
    assert_eq!((reader.pin().generation, reader.pin().digest), (3, first.digest));
}

/// Each image format has its own live record, so older SDKs never see an image that they cannot read.
#[test]
fn a_later_image_format_leaves_older_games_on_their_version() {
    let state = private_dir();
    let first = activate(state.path(), 1, &program(1));
    let mut reader = Reader::open(state.path(), CHANNEL).unwrap();
    let mut later = program(2);
    later.tables[0].id = Some("game:rare".into());
    let second = activate(state.path(), 2, &later);
    std::fs::rename(record_path(state.path(), CHANNEL), later_record_path(state.path(), CHANNEL))
        .unwrap();
    publish(state.path(), &first);
    let word = std::fs::OpenOptions::new().write(true).open(generation_path(state.path(), CHANNEL));
    word.unwrap().write_all_at(&2_u64.to_le_bytes(), 0).unwrap();
    await_change(&mut reader);
    assert_eq!((reader.pin().generation, reader.pin().digest), (2, second.digest));
    assert_eq!(reader.pin().table("game:rare").unwrap(), reader.pin().table("rare").unwrap());
    assert_eq!(Reader::open(state.path(), CHANNEL).unwrap().pin().generation, 2);
    // A later version in the oldest format uses the common record again.
    activate(state.path(), 3, &program(1));
    await_change(&mut reader);
    assert_eq!((reader.pin().generation, reader.pin().digest), (3, first.digest));

    later.tables[0].entries[0].count = (0, 1);
    let newest = activate(state.path(), 4, &later);
    let path = record_path(state.path(), CHANNEL);
    std::fs::rename(&path, path.with_extension("live5")).unwrap();
    assert_eq!(Reader::open(state.path(), CHANNEL).unwrap().pin().digest, newest.digest);
}

#[test]
fn corrupt_files_do_not_affect_pinned_version() {
    let state = private_dir();
    let first = activate(state.path(), 1, &program(1));
    let mut reader = Reader::open(state.path(), CHANNEL).unwrap();
    let second = stage(state.path(), 2, &program(2));

    let path = image_path(state.path(), &second.image);
    let intact = std::fs::read(&path).unwrap();
    let mut corrupt = intact.clone();
    let middle = corrupt.len() / 2;
    corrupt[middle] ^= 1;
    write_private(&path, &corrupt);
    publish(state.path(), &second);
    tick_until(&mut reader, |result| matches!(result, Err(Error::Image { .. })));
    tick_until(&mut reader, |result| matches!(result, Err(Error::Image { .. })));
    assert_eq!(reader.pin().digest, first.digest);
    std::fs::remove_file(&path).unwrap();
    tick_until(&mut reader, |result| matches!(result, Err(Error::Read { .. })));

    // The image of another bundle under this name.
    let other = std::fs::read(image_path(state.path(), &first.image)).unwrap();
    write_private(&path, &other);
    tick_until(&mut reader, |result| matches!(result, Err(Error::WrongImage { .. })));

    write_private(&record_path(state.path(), CHANNEL), b"\x01garbage");
    tick_until(&mut reader, |result| matches!(result, Err(Error::Live { .. })));
    let foreign = LiveRecord { channel: "random_prod".into(), ..second.clone() };
    write_private(&record_path(state.path(), CHANNEL), &foreign.encode());
    tick_until(&mut reader, |result| matches!(result, Err(Error::Live { .. })));

    std::fs::remove_file(&path).unwrap();
    write_private(&path, &intact);
    publish(state.path(), &second);
    await_change(&mut reader);
    assert_eq!(reader.pin().digest, second.digest);
    // A stale record never lowers the reader's generation.
    publish(state.path(), &LiveRecord { generation: 1, ..first });
    set_kills(state.path(), &["another"], 2, 1);
    await_change(&mut reader);
    assert_eq!((reader.pin().generation, reader.pin().digest), (2, second.digest));
}

#[test]
fn files_writable_by_others_are_rejected() {
    let state = private_dir();
    let record = activate(state.path(), 1, &program(1));
    let open = || Reader::open(state.path(), CHANNEL).map(drop);
    assert!(open().is_ok());
    let paths = [
        state.path().to_owned(),
        generation_path(state.path(), CHANNEL),
        record_path(state.path(), CHANNEL),
        image_path(state.path(), &record.image),
    ];
    for path in paths {
        let before = std::fs::metadata(&path).unwrap().permissions();
        for mode in [0o620, 0o602, 0o722] {
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode | 0o100)).unwrap();
            let error = open().expect_err("others may write");
            assert!(matches!(error, Error::Mode { .. }), "{error}");
            assert!(error.to_string().contains(path.to_str().unwrap()), "{error}");
        }
        std::fs::set_permissions(&path, before).unwrap();
    }
    assert!(open().is_ok());
    write_private(&generation_path(state.path(), CHANNEL), b"short");
    assert!(matches!(open(), Err(Error::Generation { actual_bytes: 5, .. })));
}

#[test]
fn a_state_directory_is_enough_to_evaluate() {
    let state = private_dir();
    let program = program(4);
    activate(state.path(), 1, &program);
    let reader = Reader::open(state.path(), CHANNEL).unwrap();
    let version = reader.pin();
    let engine = Engine::new().unwrap();
    let on = version.timer("night").unwrap();
    // The outcome must be the same on every back end.
    let outcome = |code: &Code| {
        let mut context = new_players_context(&version, on);
        context.seed(1).now_ms(1_700_000_000_000).unwrap();
        let mut outcome = Outcome::new();
        let mut evaluator = Evaluator::new(&engine, &version, code).unwrap();
        evaluator.eval(&context, &mut outcome).unwrap();
        format!("{outcome:?}")
    };
    let interpreted = Code::open(&engine, state.path(), &version).unwrap();
    let expected = outcome(&interpreted);
    assert_eq!(interpreted.refusals().count(), 0, "no machine code exists yet");

    let compiler = wasmtime::Engine::new(&cairn_sdk::engine::config()).unwrap();
    for fragment in version.image().fragments() {
        let path = code_path(state.path(), &fragment.digest);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        let cwasm = compiler.precompile_module(fragment.wasm).unwrap();
        write_private(&path, &seal_code(&fragment.digest, &cwasm));
    }
    let code = Code::open(&engine, state.path(), &version).unwrap();
    assert_eq!((outcome(&code), code.refusals().count()), (expected.clone(), 0));

    // A flipped bit or another fragment's code causes a fallback to the interpreter.
    let digests: Vec<_> = version.image().fragments().map(|fragment| fragment.digest).collect();
    let path = code_path(state.path(), &digests[0]);
    let intact = std::fs::read(&path).unwrap();
    let assert_rejected = || {
        let mut code = Code::new();
        assert!(matches!(
            code.load_file(&engine, digests[0], &path),
            Err(Error::BadCode { .. } | Error::Mode { .. })
        ));
        let code = Code::open(&engine, state.path(), &version).unwrap();
        assert_eq!(outcome(&code), expected);
        // A short fragment is interpreted anyway.
        code.refusals().count()
    };
    for at in (0..intact.len()).step_by(intact.len() / 50 + 1) {
        let mut corrupt = intact.clone();
        corrupt[at] ^= 0x10;
        write_private(&path, &corrupt);
        assert_rejected();
    }
    for bytes in [&b""[..], b"short", &intact[..intact.len() - 1]] {
        write_private(&path, bytes);
        assert_rejected();
    }
    std::fs::copy(code_path(state.path(), &digests[1]), &path).unwrap();
    assert_rejected();
    write_private(&path, &intact);
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o620)).unwrap();
    assert_rejected();
}

/// Also covers an agent whose state directory is recreated.
#[test]
fn game_starts_on_shipped_bundle_and_switches_to_agent() {
    let home = private_dir();
    let (state, bundle) = (home.path().join("state"), home.path().join("game.bundle"));
    let shipped = build(&program(3));
    let envelope = Envelope::seal(&shipped.manifest, &[]).unwrap();
    let upload = Upload::new(envelope, shipped.blobs.clone()).unwrap();
    std::fs::write(&bundle, upload.encode()).unwrap();
    let scope = Scope::new(Some("eu"), None).unwrap();
    let version = Version::shipped(&bundle, scope.clone()).unwrap();
    let own = version.digest;
    assert_eq!(version.page(), &program(3).page(&scope));
    let mut reader = Reader::starting_with(version, &state, CHANNEL).unwrap();
    assert!(!reader.tick().unwrap());
    assert_eq!((reader.pin().generation, reader.pin().digest), (0, own));
    assert_eq!(reader.agent(), Agent::Unknown);
    reader.evaluator().unwrap();

    let create_state = || {
        std::fs::create_dir(&state).unwrap();
        std::fs::set_permissions(&state, std::fs::Permissions::from_mode(0o700)).unwrap();
    };
    create_state();
    let first = activate(&state, 7, &program(1));
    await_change(&mut reader);
    assert_eq!((reader.pin().generation, reader.pin().digest), (7, first.digest));
    assert_eq!(reader.pin().scope(), &scope);
    assert_eq!(reader.evaluator().unwrap().version().digest, first.digest);

    // A recreated state directory restarts the generations.
    std::fs::remove_dir_all(&state).unwrap();
    create_state();
    let second = activate(&state, 1, &program(2));
    await_change(&mut reader);
    assert_eq!((reader.pin().generation, reader.pin().digest), (1, second.digest));

    std::fs::write(&bundle, &upload.encode()[..100]).unwrap();
    assert!(matches!(Version::shipped(&bundle, scope), Err(Error::Bundle { .. })));
}

/// Writes a bundle file in place, as a copy does.
fn write_bundle(path: &Path, program: &Program) -> cairn_sdk::Digest {
    let built = build(program);
    let envelope = Envelope::seal(&built.manifest, &[]).unwrap();
    let digest = envelope.digest();
    std::fs::write(path, Upload::new(envelope, built.blobs).unwrap().encode()).unwrap();
    digest
}

#[test]
fn bundle_file_is_reloaded_unless_invalid() {
    let home = private_dir();
    let file = home.path().join("game.bundle");
    let first = write_bundle(&file, &program(1));
    assert!(matches!(Reader::open(&file, "other/dev"), Err(Error::WrongRuleset { .. })));
    let scope = Scope::new(Some("eu"), None).unwrap();
    let mut reader = Reader::open_at(&file, CHANNEL, scope.clone()).unwrap();

    std::fs::write(&file, "damaged").unwrap();
    tick_until(&mut reader, |result| matches!(result, Err(Error::Bundle { .. })));
    write_bundle(&file, &Program { ruleset: "other".to_owned(), ..program(2) });
    tick_until(&mut reader, |result| matches!(result, Err(Error::WrongRuleset { .. })));
    assert_eq!(reader.evaluator().unwrap().version().digest, first);

    std::fs::remove_file(&file).unwrap();
    let second = write_bundle(&file, &program(2));
    await_change(&mut reader);
    assert_eq!(reader.evaluator().unwrap().version().digest, second);
    assert_eq!(reader.pin().scope(), &scope);
}

#[test]
fn first_activation_replaces_reloaded_fallback_bundle() {
    let state = private_dir();
    let file = state.path().join("game.bundle");
    write_bundle(&file, &program(1));
    let version = Version::shipped(&file, Scope::default()).unwrap();
    let rebuilt = write_bundle(&file, &program(2));
    let mut reader = Reader::starting_with(version, state.path(), CHANNEL).unwrap();
    await_change(&mut reader);
    assert_eq!(reader.pin().digest, rebuilt);
    let live = activate(state.path(), 1, &program(3));
    await_change(&mut reader);
    assert_eq!(reader.pin().digest, live.digest);
}

#[test]
fn a_game_may_wait_for_its_agent() {
    let state = private_dir();
    let limit = Duration::from_millis(1);
    let none = Reader::open_within(state.path(), CHANNEL, Scope::default(), limit);
    assert!(matches!(none, Err(Error::NotLive { .. })));
    let waiter = state.path().to_owned();
    let waiter = std::thread::spawn(move || {
        Reader::open_within(&waiter, CHANNEL, Scope::default(), Duration::from_secs(600))
    });
    let first = activate(state.path(), 1, &program(1));
    assert_eq!(waiter.join().unwrap().unwrap().pin().digest, first.digest);
}

#[test]
fn reader_reports_agent_liveness_and_restarts() {
    let state = private_dir();
    activate(state.path(), 1, &program(1));
    let mut changes = 0;
    let mut beat = |run, stale_ms| {
        let beat = Beat { run, count: 1, stale_ms };
        write_private(&beat_path(state.path()), &beat.encode());
        // Any change to the generation word triggers a poll.
        changes += 1;
        set_kills(state.path(), &[&format!("rule_{changes}")], 1, changes);
    };
    beat(7, 1_500);
    let mut reader = Reader::open(state.path(), CHANNEL).unwrap();
    let running = |reader: &Reader| match reader.agent() {
        Agent::Running { run, stale } => (run, stale >= Duration::from_millis(1_500)),
        other => panic!("{other:?}"),
    };
    assert_eq!(running(&reader), (7, true));
    beat(8, 0);
    await_change(&mut reader);
    assert_eq!(running(&reader).0, 8);
}

#[test]
fn old_heartbeat_is_reported_as_gone_immediately() {
    let state = private_dir();
    activate(state.path(), 1, &program(1));
    let (path, hour) = (beat_path(state.path()), Duration::from_secs(3_600));
    write_private(&path, &Beat { run: 7, count: 1, stale_ms: 0 }.encode());
    let file = std::fs::File::options().write(true).open(&path).unwrap();
    file.set_modified(file.metadata().unwrap().modified().unwrap() - 2 * hour).unwrap();
    let agent = Reader::open(state.path(), CHANNEL).unwrap().agent();
    assert!(matches!(agent, Agent::Gone { run: 7, stale } if stale > hour), "{agent:?}");
}

#[test]
fn fallback_never_wins_over_a_live_agent() {
    let state = private_dir();
    let live = activate(state.path(), 1, &program(1));
    let off = set_kills(state.path(), &["gift"], 1, 1);
    let open = || {
        let fallback = Version::open(9, image_of(&build(&program(2)))).unwrap();
        Reader::starting_with(fallback, state.path(), CHANNEL).unwrap()
    };
    let first = open().pin();
    assert_eq!((first.digest, first.kills()), (live.digest, &off));

    std::fs::remove_file(image_path(state.path(), &live.image)).unwrap();
    let mut reader = open();
    assert_eq!((reader.pin().generation, reader.pin().kills()), (9, &off));
    assert!(matches!(reader.tick(), Err(Error::Read { .. })));
}

#[test]
fn pin_keeps_its_version_and_obeys_kill_switches_without_its_parent() {
    let state = private_dir();
    let first = activate(state.path(), 1, &program(1));
    let mut reader = Reader::open(state.path(), CHANNEL).unwrap();
    let mut pin = reader.pinned().unwrap();
    let mut renamed = program(1);
    renamed.fragments.iter_mut().for_each(|fragment| fragment.name.insert(0, 'x'));
    let second = activate(state.path(), 2, &renamed);
    await_change(&mut reader);
    assert_eq!(reader.pinned().unwrap().pin().digest, second.digest);
    reader.close();
    std::fs::remove_file(image_path(state.path(), &first.image)).unwrap();
    assert!(!pin.tick().unwrap());

    let version = pin.pin();
    let on = version.timer("night").unwrap();
    let fragment = version.fragments().iter().find(|fragment| fragment.on == on).unwrap();
    let (rule, moved) = (&*fragment.rules[0].name, format!("x{}", fragment.name));
    let (context, mut outcome) = (new_players_context(&version, on), Outcome::new());
    for (changes, names) in (1..).zip([vec![rule], vec![], vec![&*moved]]) {
        set_kills(state.path(), &names, 2, changes);
        assert!(pin.tick().unwrap());
        pin.evaluator().unwrap().eval(&context, &mut outcome).unwrap();
        assert_eq!(outcome.off(&version).next().is_none(), names.is_empty());
    }
    write_private(&kills_path(state.path(), CHANNEL), b"corrupt");
    let mut copy = pin.pinned().unwrap();
    assert!(copy.tick().is_err() && copy.tick().is_err());
    std::fs::remove_dir_all(state.path()).unwrap();
    assert!(!copy.tick().unwrap() && copy.pin().kills().contains(rule));
    assert_eq!(copy.pin().digest, first.digest);
}

#[test]
fn a_kill_reaches_evaluators_that_are_never_ticked_and_leaves_the_change_to_the_next_tick() {
    let state = private_dir();
    let first = activate(state.path(), 1, &program(1));
    let mut reader = Reader::open(state.path(), CHANNEL).unwrap();
    let (mut pin, version) = (reader.pinned().unwrap(), reader.pin());
    let mut own = Evaluator::interpreted(&version).unwrap();
    let on = version.timer("night").unwrap();
    let fragment = version.fragments().iter().find(|fragment| fragment.on == on).unwrap();
    let context = new_players_context(&version, on);
    let is_off = |evaluator: &mut Evaluator| {
        let mut outcome = Outcome::new();
        evaluator.eval(&context, &mut outcome).unwrap();
        outcome.off(&version).next().is_some()
    };
    let mut await_all = |expected: bool| {
        let mut polls = std::iter::repeat_with(|| {
            std::thread::park_timeout(Duration::from_millis(10));
            [reader.evaluator().unwrap(), pin.evaluator().unwrap(), &mut own].map(is_off)
        });
        assert!(polls.by_ref().take(6_000).any(|all| all == [expected; 3]), "{expected}");
    };
    await_all(false);
    // The live version has the rule in a fragment with another name.
    let mut renamed = program(1);
    renamed.fragments.iter_mut().for_each(|fragment| fragment.name.insert(0, 'x'));
    let second = activate(state.path(), 2, &renamed);
    set_kills(state.path(), &[&format!("x{}", fragment.name)], 2, 1);
    await_all(true);
    set_kills(state.path(), &[], 2, 2);
    await_all(false);
    assert_eq!(reader.pin().digest, first.digest);
    assert!(reader.tick().unwrap());
    assert_eq!(reader.pin().digest, second.digest);
}
