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
    cairn_open_pinned, cairn_param, cairn_rate, cairn_roll, cairn_rules, cairn_set, cairn_set_text,
    cairn_tick,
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

/// Counts allocations per thread.
struct Counting;

// SAFETY: Every call is forwarded to the system allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let _ = ALLOCATIONS.try_with(|count| count.set(count.get() + 1));
        // SAFETY: The caller upholds the contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: The caller upholds the contract.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static COUNTING: Counting = Counting;

/// A state directory in which an image is live.
pub(crate) fn live_state_dir(image: Vec<u8>) -> tempfile::TempDir {
    let permissions = std::fs::Permissions::from_mode(0o700);
    let state = tempfile::Builder::new().permissions(permissions).tempdir().unwrap();
    write_version(state.path(), &image, 1);
    write(&generation_path(state.path(), CHANNEL.to_str().unwrap()), &word(1, 0).to_le_bytes());
    state
}

/// Writes an image, and the record that makes it live.
pub(crate) fn write_version(state: &Path, image: &[u8], generation: u64) {
    let digest = Image::open(image).unwrap().bundle();
    let name = format!("{digest}.img");
    write(&image_path(state, &name), image);
    let channel = CHANNEL.to_str().unwrap();
    let record = LiveRecord {
        channel: channel.to_owned(),
        generation,
        digest,
        version: "1.0.0".to_owned(),
        image: name,
    };
    write(&record_path(state, channel), &record.encode());
}

fn write(path: &Path, bytes: &[u8]) {
    let next = path.with_extension("next");
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(&next, bytes).unwrap();
    std::fs::set_permissions(&next, std::fs::Permissions::from_mode(0o600)).unwrap();
    std::fs::rename(next, path).unwrap();
}

/// An open handle that is closed on drop.
pub(crate) struct Rules(pub(crate) *mut cairn_rules, pub(crate) tempfile::TempDir);

impl Rules {
    pub(crate) fn open() -> Rules {
        Rules::of(image())
    }

    pub(crate) fn of(image: Vec<u8>) -> Rules {
        let state = live_state_dir(image);
        let path = CString::new(state.path().to_str().unwrap()).unwrap();
        let mut rules = null_mut();
        let (path, channel) = (path.as_ptr(), CHANNEL.as_ptr());
        // SAFETY: The strings are NUL-terminated, and the output pointer is writable.
        let status = unsafe { cairn_open(path, channel, null(), null(), null(), &raw mut rules) };
        assert_eq!(status, CAIRN_OK, "{}", last_error());
        Rules(rules, state)
    }
}

impl Drop for Rules {
    fn drop(&mut self) {
        assert!(self.1.path().is_dir());
        // SAFETY: The handle is open and is not used again.
        unsafe { cairn_close(self.0) };
    }
}

pub(crate) fn last_error() -> String {
    // SAFETY: The string is NUL-terminated, and valid until the next failure.
    unsafe { CStr::from_ptr(cairn_error()) }.to_str().unwrap().to_owned()
}

pub(crate) fn text(text: cairn_text) -> String {
    // SAFETY: The library returned the text, and no later call has invalidated it.
    let bytes = unsafe { std::slice::from_raw_parts(text.data.cast::<u8>(), text.length) };
    std::str::from_utf8(bytes).unwrap().to_owned()
}

/// Returns the `login` context of code generated for these numbers of counters and timers.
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
fn invalid_calls_return_status_and_message() {
    let rules = Rules::open();
    let fails = |status: cairn_status, expected: cairn_status, text: &str| {
        assert_eq!(status, expected);
        assert!(last_error().contains(text), "{:?} has no {text:?}", last_error());
    };
    // Starts non-null, like an uninitialized variable in C.
    let mut handle = rules.0;
    let state = rules.1.path().to_str().unwrap();
    let open = |state: &str, channel: *const c_char, handle: &mut *mut cairn_rules| {
        let state = CString::new(state).unwrap();
        // SAFETY: The strings are NUL-terminated or null, and the output pointer is writable.
        unsafe { cairn_open(state.as_ptr(), channel, null(), null(), null(), handle) }
    };
    fails(open(state, c"cases/prod".as_ptr(), &mut handle), CAIRN_NOT_LIVE, "is the agent running");
    fails(open(state, null(), &mut handle), CAIRN_REFUSED, "channel is missing");
    fails(open(state, c"\xff".as_ptr(), &mut handle), CAIRN_REFUSED, "channel is not UTF-8");
    let missing = format!("{state}/nowhere");
    let status = open(&missing, CHANNEL.as_ptr(), &mut handle);
    assert!(
        [CAIRN_FILES, CAIRN_NOT_LIVE].contains(&status) && handle.is_null(),
        "{}",
        last_error()
    );

    let rules = rules.0;
    let mut value = std::mem::MaybeUninit::<cairn_value>::uninit();
    let mut changed = true;
    // SAFETY: An open handle, NUL-terminated strings, and writable output pointers.
    unsafe {
        fails(cairn_tick(null_mut(), &raw mut changed), CAIRN_REFUSED, "the handle is null");
        assert_eq!((cairn_tick(rules, &raw mut changed), changed), (CAIRN_OK, false));
        assert_eq!(cairn_param(rules, c"home".as_ptr(), value.as_mut_ptr()), CAIRN_OK);
        assert_eq!(text(value.assume_init().text), "crypt");
        fails(cairn_param(rules, c"nope".as_ptr(), null_mut()), CAIRN_REFUSED, "`nope`");
        fails(cairn_decide(rules, null(), 0, null_mut()), CAIRN_REFUSED, "call cairn_begin");
        fails(cairn_begin(rules, c"kill".as_ptr(), 1, 1, 1), CAIRN_REFUSED, "trigger `kill`");
        fails(cairn_begin(rules, c"login".as_ptr(), -1, 1, 1), CAIRN_REFUSED, "now_ms");
        // A failed `cairn_begin` also discards the previous context.
        fails(cairn_decide(rules, null(), 0, null_mut()), CAIRN_REFUSED, "call cairn_begin");
        assert_eq!(cairn_begin(rules, c"login".as_ptr(), 1, 1, 1), CAIRN_OK);
        fails(cairn_decide(rules, null(), 0, null_mut()), CAIRN_REFUSED, "the counter `logins`");
        fails(cairn_begin(rules, c"logout".as_ptr(), 1, 1, 1), CAIRN_REFUSED, "trigger `logout`");
        fails(cairn_decide(rules, null(), 0, null_mut()), CAIRN_REFUSED, "call cairn_begin");
        assert_eq!(cairn_begin(rules, c"boss_kill".as_ptr(), 1, 1, 1), CAIRN_OK);
        fails(cairn_set(rules, c"level".as_ptr(), 101), CAIRN_REFUSED, "allowed are 1 to 100");
        fails(cairn_set_text(rules, c"took".as_ptr(), c"soon".as_ptr()), CAIRN_REFUSED, "`soon`");
        fails(cairn_rate(rules, c"x".as_ptr(), 1), CAIRN_REFUSED, "counter `x`");
        fails(cairn_active(rules, c"x".as_ptr(), true), CAIRN_REFUSED, "timer `x`");
        fails(cairn_decide(rules, null(), 0, null_mut()), CAIRN_REFUSED, "is not set");
        fails(cairn_eval(rules, null(), 0, null(), 0, null_mut()), CAIRN_REFUSED, "not set");
        let roll = cairn_roll(rules, c"x".as_ptr(), 1, 1, null(), 0, null_mut());
        fails(roll, CAIRN_REFUSED, "loot table `x`");
        cairn_close(null_mut());
    }
}

#[test]
fn returned_pity_counters_can_be_passed_back_without_copying() {
    let rules = Rules::open();
    let counter = |table, entry, misses| {
        let (table, entry) = (cairn_text_of(table), cairn_text_of(entry));
        cairn_misses { table, entry, misses }
    };
    // The second counter belongs to a version that was rolled back.
    let stored = [counter("vault", "crown", 3), counter("vault", "sceptre", 5)];
    let (mut misses, mut count) = (stored.as_ptr(), stored.len());
    let mut answer = std::mem::MaybeUninit::<cairn_answer>::uninit();
    for seed in 1..50 {
        // SAFETY: An open handle, a NUL-terminated string, and local or just returned pity counters.
        let (answer, all) = unsafe {
            let (into, vault) = (answer.as_mut_ptr(), c"vault".as_ptr());
            let status = cairn_roll(rules.0, vault, 1, seed, misses, count, into);
            assert_eq!(status, CAIRN_OK, "{}", last_error());
            let answer = answer.assume_init();
            (answer, std::slice::from_raw_parts(answer.misses, answer.misses_count))
        };
        let last = all.last().map(|last| (text(last.table), text(last.entry), last.misses));
        assert_eq!(last, Some(("vault".to_owned(), "sceptre".to_owned(), 5)));
        (misses, count) = (answer.misses, answer.misses_count);
    }
}

#[test]
fn concurrent_use_of_handle_fails_safely() {
    /// Lets a pointer cross threads, as C does.
    #[derive(Clone, Copy)]
    struct Shared(*mut cairn_rules);
    // SAFETY: The library locks the handle during each call.
    unsafe impl Send for Shared {}

    let rules = Rules::open();
    let (shared, refused) = (Shared(rules.0), std::sync::atomic::AtomicBool::new(false));
    let evaluate = |shared: Shared| {
        while !refused.load(std::sync::atomic::Ordering::Relaxed) {
            let bytes = login(1, 3);
            // SAFETY: An open handle, and a buffer of the stated length.
            let status =
                unsafe { cairn_eval(shared.0, bytes.as_ptr(), bytes.len(), null(), 0, null_mut()) };
            if status != CAIRN_OK {
                assert!(last_error().contains("another thread"), "{}", last_error());
                refused.store(true, std::sync::atomic::Ordering::Relaxed);
            }
        }
    };
    std::thread::scope(|threads| {
        threads.spawn(move || evaluate(shared));
        threads.spawn(move || evaluate(shared));
    });
}

#[test]
fn library_stays_loaded_after_dlclose() {
    unsafe extern "C" {
        fn dlopen(file: *const c_char, flags: i32) -> *mut std::ffi::c_void;
        fn dlclose(library: *mut std::ffi::c_void) -> i32;
    }
    const RTLD_NOW: i32 = 2;
    const RTLD_NOLOAD: i32 = 4;
    let file = cairn_harness::artifacts::c_library("so").unwrap();
    let file = CString::new(file.to_str().unwrap()).unwrap();
    // SAFETY: The path is NUL-terminated, and `dlclose` gets the handle from `dlopen`.
    unsafe {
        let library = dlopen(file.as_ptr(), RTLD_NOW);
        assert!(!library.is_null());
        assert_eq!(dlclose(library), 0);
        assert!(!dlopen(file.as_ptr(), RTLD_NOW | RTLD_NOLOAD).is_null());
    }
}

#[test]
fn contexts_generated_for_other_versions_are_accepted() {
    let rules = Rules::open();
    let eval = |bytes: &[u8]| {
        // SAFETY: An open handle, and a buffer of the stated length.
        unsafe { cairn_eval(rules.0, bytes.as_ptr(), bytes.len(), null(), 0, null_mut()) }
    };
    // Code generated for this version, for older ones, and for a newer one that was rolled back.
    for (counters, timers) in [(1, 3), (0, 0), (1, 1), (2, 5)] {
        assert_eq!(eval(&login(counters, timers)), CAIRN_OK, "{}", last_error());
    }
    let mut other = login(1, 3);
    other[MADE_FOR_AT as usize + 4] ^= 1;
    assert_eq!(eval(&other), CAIRN_REFUSED);
    assert!(last_error().contains("run `cairn codegen` again"), "{}", last_error());
    assert_eq!(eval(&login(1, 3)[..80]), CAIRN_REFUSED);
    assert!(last_error().contains("80 bytes"), "{}", last_error());
}

#[test]
fn warm_evaluation_does_not_allocate() {
    let rules = Rules::open();
    let (table, entry) = (cairn_text_of("chest"), cairn_text_of("crown"));
    let misses = [cairn_misses { table, entry, misses: 3 }];
    let context = login(1, 3);
    let mut answer = std::mem::MaybeUninit::<cairn_answer>::uninit();
    let mut round = |seed: u64| {
        // SAFETY: An open handle, buffers that outlive the calls, and NUL-terminated strings.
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
            assert_eq!(
                cairn_decide(rules.0, misses.as_ptr(), 1, into),
                CAIRN_OK,
                "{}",
                last_error()
            );
            let result = answer.assume_init();
            assert!(result.fired_count > 0 && result.misses_count <= 1);
            let (bytes, length) = (context.as_ptr(), context.len());
            let status = cairn_eval(rules.0, bytes, length, null(), 0, answer.as_mut_ptr());
            assert_eq!(status, CAIRN_OK, "{}", last_error());
            result.drop_count
        }
    };
    let mut drops: usize = (0..200).map(&mut round).sum();
    assert!(drops > 0);
    let before = ALLOCATIONS.get();
    drops = (0..200).map(round).sum();
    assert_eq!(ALLOCATIONS.get() - before, 0, "{drops} drops");
}

fn cairn_text_of(text: &'static str) -> cairn_text {
    cairn_text { data: text.as_ptr().cast(), length: text.len() }
}

#[test]
fn pin_outlives_its_parent_and_allocates_nothing_when_warm() {
    let (mut rules, mut pin) = (Rules::open(), std::ptr::dangling_mut());
    // SAFETY: Every argument is valid or null, and each handle is closed once.
    unsafe {
        assert_eq!(cairn_open_pinned(rules.0, null_mut()), CAIRN_REFUSED);
        assert_eq!(cairn_open_pinned(null_mut(), &raw mut pin), CAIRN_REFUSED);
        assert!(pin.is_null());
        assert_eq!(cairn_open_pinned(rules.0, &raw mut pin), CAIRN_OK);
        cairn_close(std::mem::replace(&mut rules.0, pin));
        let frame = || {
            assert_eq!(cairn_tick(pin, null_mut()), CAIRN_OK);
            assert_eq!(cairn_begin(pin, c"login".as_ptr(), 0, 7, 1), CAIRN_OK);
            assert_eq!(cairn_rate(pin, c"logins".as_ptr(), 0), CAIRN_OK);
            assert_eq!(cairn_decide(pin, null(), 0, null_mut()), CAIRN_OK);
            ALLOCATIONS.get()
        };
        let [_, warm, later] = [frame(), frame(), frame()];
        assert_eq!(warm, later);
    }
}
