//! The functions as C calls them: errors return a status and a message, and warm calls do not allocate.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::ffi::{CStr, CString, c_char};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::ptr::{null, null_mut};

use cairn_c::abi::{cairn_answer, cairn_misses, cairn_status, cairn_text, cairn_value};
use cairn_c::{
    cairn_active, cairn_begin, cairn_close, cairn_decide, cairn_error, cairn_eval, cairn_open,
    cairn_param, cairn_rate, cairn_roll, cairn_rules, cairn_set, cairn_set_text, cairn_tick,
};
use cairn_ruleset::context::{self, MadeFor};
use cairn_ruleset::image::Image;
use cairn_ruleset::ir::Type;
use cairn_ruleset::layout::MADE_FOR_AT;
use cairn_ruleset::schema_hash::shape;
use cairn_sdk::live::{LiveRecord, generation_path, image_path, record_path, word};
use cairn_status::{CAIRN_FILES, CAIRN_NOT_LIVE, CAIRN_OK, CAIRN_REFUSED};

use crate::cases::image;

const CHANNEL: &CStr = c"cases/dev";

thread_local! {
    pub(crate) static ALLOCATIONS: Cell<usize> = const { Cell::new(0) };
}

/// Counts what each thread asks for.
struct Counting;

// SAFETY: Everything is the system's own allocator's.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let _ = ALLOCATIONS.try_with(|count| count.set(count.get() + 1));
        // SAFETY: As the caller promises.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: As the caller promises.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static COUNTING: Counting = Counting;

/// A state directory in which the shared cases' rules are live.
fn activated() -> tempfile::TempDir {
    let permissions = std::fs::Permissions::from_mode(0o700);
    let state = tempfile::Builder::new().permissions(permissions).tempdir().unwrap();
    let write = |path: &Path, bytes: &[u8]| {
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, bytes).unwrap();
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600)).unwrap();
    };
    let image = image();
    let digest = Image::open(image.as_slice()).unwrap().bundle();
    let name = format!("{digest}.img");
    write(&image_path(state.path(), &name), &image);
    let channel = CHANNEL.to_str().unwrap();
    let record = LiveRecord {
        channel: channel.to_owned(),
        generation: 1,
        digest,
        version: "1.0.0".to_owned(),
        image: name,
    };
    write(&record_path(state.path(), channel), &record.encode());
    write(&generation_path(state.path(), channel), &word(1, 0).to_le_bytes());
    state
}

/// An open handle, closed at the end.
pub(crate) struct Rules(pub(crate) *mut cairn_rules, tempfile::TempDir);

impl Rules {
    pub(crate) fn open() -> Rules {
        let state = activated();
        let path = CString::new(state.path().to_str().unwrap()).unwrap();
        let mut rules = null_mut();
        let (path, channel) = (path.as_ptr(), CHANNEL.as_ptr());
        // SAFETY: Texts that end with a zero, and a place for the handle.
        let status = unsafe { cairn_open(path, channel, null(), null(), null(), &raw mut rules) };
        assert_eq!(status, CAIRN_OK, "{}", said());
        Rules(rules, state)
    }
}

impl Drop for Rules {
    fn drop(&mut self) {
        assert!(self.1.path().is_dir());
        // SAFETY: It is open, and nobody uses it any more.
        unsafe { cairn_close(self.0) };
    }
}

pub(crate) fn said() -> String {
    // SAFETY: A text that ends with a zero, until the next failure.
    unsafe { CStr::from_ptr(cairn_error()) }.to_str().unwrap().to_owned()
}

pub(crate) fn text(text: cairn_text) -> String {
    // SAFETY: The library gave it, and nothing was called since.
    let bytes = unsafe { std::slice::from_raw_parts(text.data.cast::<u8>(), text.length) };
    std::str::from_utf8(bytes).unwrap().to_owned()
}

/// What generated code writes for `login`, made for so many counters and timers.
fn login(counters: u16, timers: u16) -> Vec<u8> {
    let mut bytes = Vec::new();
    let slots = vec![0; usize::from(counters + timers)];
    context::write(&mut bytes, 1, 1_795_201_200_000, 7, 1, &slots);
    let shape = shape("login", std::iter::empty::<(&str, Type, &str)>());
    let made_for = MadeFor { counters, timers, shape }.word();
    bytes[MADE_FOR_AT as usize..][..8].copy_from_slice(&made_for.to_le_bytes());
    bytes
}

#[test]
fn what_does_not_fit_gets_a_status_and_a_text() {
    let rules = Rules::open();
    let given = |status: cairn_status, expected: cairn_status, text: &str| {
        assert_eq!(status, expected);
        assert!(said().contains(text), "{:?} has no {text:?}", said());
    };
    // As a game that sets nothing has it on its stack.
    let mut none = rules.0;
    let state = rules.1.path().to_str().unwrap();
    let open = |state: &str, channel: *const c_char, none: &mut *mut cairn_rules| {
        let state = CString::new(state).unwrap();
        // SAFETY: Texts that end with a zero or null, and a place for the handle.
        unsafe { cairn_open(state.as_ptr(), channel, null(), null(), null(), none) }
    };
    given(open(state, c"cases/prod".as_ptr(), &mut none), CAIRN_NOT_LIVE, "is the agent running");
    given(open(state, null(), &mut none), CAIRN_REFUSED, "channel is missing");
    given(open(state, c"\xff".as_ptr(), &mut none), CAIRN_REFUSED, "channel is not UTF-8");
    let nowhere = format!("{state}/nowhere");
    let status = open(&nowhere, CHANNEL.as_ptr(), &mut none);
    assert!([CAIRN_FILES, CAIRN_NOT_LIVE].contains(&status) && none.is_null(), "{}", said());

    let rules = rules.0;
    let mut value = std::mem::MaybeUninit::<cairn_value>::uninit();
    let mut changed = true;
    // SAFETY: An open handle, texts that end with a zero, places for answers.
    unsafe {
        given(cairn_tick(null_mut(), &raw mut changed), CAIRN_REFUSED, "the handle is null");
        assert_eq!((cairn_tick(rules, &raw mut changed), changed), (CAIRN_OK, false));
        assert_eq!(cairn_param(rules, c"home".as_ptr(), value.as_mut_ptr()), CAIRN_OK);
        assert_eq!(text(value.assume_init().text), "crypt");
        given(cairn_param(rules, c"nope".as_ptr(), null_mut()), CAIRN_REFUSED, "`nope`");
        given(cairn_decide(rules, null(), 0, null_mut()), CAIRN_REFUSED, "call cairn_begin");
        given(cairn_begin(rules, c"kill".as_ptr(), 1, 1, 1), CAIRN_REFUSED, "trigger `kill`");
        given(cairn_begin(rules, c"login".as_ptr(), -1, 1, 1), CAIRN_REFUSED, "now_ms");
        // What did not begin leaves nothing to go on with, also of a question before it.
        assert_eq!(cairn_begin(rules, c"login".as_ptr(), 1, 1, 1), CAIRN_OK);
        given(cairn_begin(rules, c"logout".as_ptr(), 1, 1, 1), CAIRN_REFUSED, "trigger `logout`");
        given(cairn_decide(rules, null(), 0, null_mut()), CAIRN_REFUSED, "call cairn_begin");
        assert_eq!(cairn_begin(rules, c"boss_kill".as_ptr(), 1, 1, 1), CAIRN_OK);
        given(cairn_set(rules, c"level".as_ptr(), 101), CAIRN_REFUSED, "allowed are 1 to 100");
        given(cairn_set_text(rules, c"took".as_ptr(), c"soon".as_ptr()), CAIRN_REFUSED, "`soon`");
        given(cairn_rate(rules, c"x".as_ptr(), 1), CAIRN_REFUSED, "counter `x`");
        given(cairn_active(rules, c"x".as_ptr(), true), CAIRN_REFUSED, "timer `x`");
        given(cairn_decide(rules, null(), 0, null_mut()), CAIRN_REFUSED, "is not set");
        given(cairn_eval(rules, null(), 0, null(), 0, null_mut()), CAIRN_REFUSED, "not set");
        let roll = cairn_roll(rules, c"x".as_ptr(), 1, 1, null(), 0, null_mut());
        given(roll, CAIRN_REFUSED, "loot table `x`");
        cairn_close(null_mut());
    }
}

#[test]
fn misses_of_an_answer_may_be_given_back_as_they_are() {
    let rules = Rules::open();
    let known = |table, entry, misses| {
        let (table, entry) = (cairn_text_of(table), cairn_text_of(entry));
        cairn_misses { table, entry, misses }
    };
    // The second is of a version that people went back from.
    let kept = [known("chest", "crown", 3), known("vault", "sceptre", 5)];
    let (mut misses, mut count) = (kept.as_ptr(), kept.len());
    let mut answer = std::mem::MaybeUninit::<cairn_answer>::uninit();
    for seed in 1..50 {
        // SAFETY: An open handle, a text that ends with a zero, misses of ours or of its last answer.
        let (answer, all) = unsafe {
            let (into, chest) = (answer.as_mut_ptr(), c"chest".as_ptr());
            let status = cairn_roll(rules.0, chest, 1, seed, misses, count, into);
            assert_eq!(status, CAIRN_OK, "{}", said());
            let answer = answer.assume_init();
            (answer, std::slice::from_raw_parts(answer.misses, answer.misses_count))
        };
        let last = all.last().map(|last| (text(last.table), text(last.entry), last.misses));
        assert_eq!(last, Some(("vault".to_owned(), "sceptre".to_owned(), 5)));
        (misses, count) = (answer.misses, answer.misses_count);
    }
}

#[test]
fn a_second_thread_is_refused_and_damages_nothing() {
    /// Lets a pointer cross threads, as C does.
    #[derive(Clone, Copy)]
    struct Shared(*mut cairn_rules);
    // SAFETY: The library says what comes of it.
    unsafe impl Send for Shared {}

    let rules = Rules::open();
    let (shared, refused) = (Shared(rules.0), std::sync::atomic::AtomicBool::new(false));
    let ask = |shared: Shared| {
        while !refused.load(std::sync::atomic::Ordering::Relaxed) {
            let bytes = login(1, 3);
            // SAFETY: An open handle and the bytes that it is told of.
            let status =
                unsafe { cairn_eval(shared.0, bytes.as_ptr(), bytes.len(), null(), 0, null_mut()) };
            if status != CAIRN_OK {
                assert!(said().contains("another thread"), "{}", said());
                refused.store(true, std::sync::atomic::Ordering::Relaxed);
            }
        }
    };
    std::thread::scope(|threads| {
        threads.spawn(move || ask(shared));
        threads.spawn(move || ask(shared));
    });
}

#[test]
fn the_library_outlives_a_game_that_unloads_it() {
    unsafe extern "C" {
        fn dlopen(file: *const c_char, flags: i32) -> *mut std::ffi::c_void;
        fn dlclose(library: *mut std::ffi::c_void) -> i32;
    }
    const RTLD_NOW: i32 = 2;
    const RTLD_NOLOAD: i32 = 4;
    let file = std::env::current_exe().unwrap().with_file_name("libcairn_c.so");
    let file = CString::new(file.to_str().unwrap()).unwrap();
    // SAFETY: The system's functions, a text that ends with a zero, and what the first of them gave.
    unsafe {
        let library = dlopen(file.as_ptr(), RTLD_NOW);
        assert!(!library.is_null());
        assert_eq!(dlclose(library), 0);
        assert!(!dlopen(file.as_ptr(), RTLD_NOW | RTLD_NOLOAD).is_null());
    }
}

#[test]
fn generated_bytes_of_other_versions_fit() {
    let rules = Rules::open();
    let eval = |bytes: &[u8]| {
        // SAFETY: An open handle and the bytes that it is told of.
        unsafe { cairn_eval(rules.0, bytes.as_ptr(), bytes.len(), null(), 0, null_mut()) }
    };
    // As many as there are, fewer, more: what was appended since, or was before people went back.
    for (counters, timers) in [(1, 3), (0, 0), (1, 1), (2, 5)] {
        assert_eq!(eval(&login(counters, timers)), CAIRN_OK, "{}", said());
    }
    let mut other = login(1, 3);
    other[MADE_FOR_AT as usize + 4] ^= 1;
    assert_eq!(eval(&other), CAIRN_REFUSED);
    assert!(said().contains("run `cairn codegen` again"), "{}", said());
    assert_eq!(eval(&login(1, 3)[..80]), CAIRN_REFUSED);
    assert!(said().contains("80 bytes"), "{}", said());
}

#[test]
fn an_evaluation_that_is_warm_allocates_nothing() {
    let rules = Rules::open();
    let (table, entry) = (cairn_text_of("chest"), cairn_text_of("crown"));
    let misses = [cairn_misses { table, entry, misses: 3 }];
    let context = login(1, 3);
    let mut answer = std::mem::MaybeUninit::<cairn_answer>::uninit();
    let mut round = |seed: u64| {
        // SAFETY: An open handle, bytes and misses that stay, texts that end with a zero.
        unsafe {
            let (into, boss) = (answer.as_mut_ptr(), c"boss_kill".as_ptr());
            assert_eq!(cairn_tick(rules.0, null_mut()), CAIRN_OK);
            assert_eq!(cairn_begin(rules.0, boss, 1, seed, 1), CAIRN_OK);
            for (field, raw) in [
                (c"level", 50),
                (c"zone", 1),
                (c"first", 1),
                (c"took", 0),
                (c"share", 0),
                (c"born", 0),
            ] {
                assert_eq!(cairn_set(rules.0, field.as_ptr(), raw), CAIRN_OK);
            }
            assert_eq!(cairn_decide(rules.0, misses.as_ptr(), 1, into), CAIRN_OK, "{}", said());
            let decided = answer.assume_init();
            assert!(decided.fired_count > 0 && decided.misses_count <= 1);
            let (bytes, length) = (context.as_ptr(), context.len());
            let status = cairn_eval(rules.0, bytes, length, null(), 0, answer.as_mut_ptr());
            assert_eq!(status, CAIRN_OK, "{}", said());
            decided.drop_count
        }
    };
    let mut fallen: usize = (0..200).map(&mut round).sum();
    assert!(fallen > 0);
    let before = ALLOCATIONS.get();
    fallen = (0..200).map(round).sum();
    assert_eq!(ALLOCATIONS.get() - before, 0, "{fallen} fell");
}

fn cairn_text_of(text: &'static str) -> cairn_text {
    cairn_text { data: text.as_ptr().cast(), length: text.len() }
}
