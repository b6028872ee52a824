//! The evaluation object owns its inputs and its version. The C++ and Python drivers run the shared cases on it.

use std::ffi::CStr;
use std::mem::MaybeUninit;
use std::ptr::{null, null_mut};

use cairn_c::abi::cairn_status::{CAIRN_OK, CAIRN_REFUSED};
use cairn_c::abi::{cairn_answer, cairn_status};
use cairn_c::{
    cairn_close, cairn_evaluation, cairn_evaluation_begin, cairn_evaluation_decide,
    cairn_evaluation_free, cairn_evaluation_is_current, cairn_evaluation_new,
    cairn_evaluation_rate, cairn_evaluation_roll, cairn_evaluation_set, cairn_evaluation_set_int,
    cairn_evaluation_set_player, cairn_evaluation_set_seed, cairn_evaluation_set_time,
    cairn_open_pinned, cairn_request_end, cairn_rules, cairn_update,
};
use cairn_harness::blocking::until;

use crate::calls::{ALLOCATIONS, Rules, last_error, text};
use crate::cases::image_of;

/// An instant of the night hunt.
const NIGHT_MS: i64 = 1_795_201_200_000;

/// An evaluation that is freed on drop.
struct Evaluation(*mut cairn_evaluation);

fn result(status: cairn_status) -> Result<(), String> {
    if status == CAIRN_OK { Ok(()) } else { Err(last_error()) }
}

impl Evaluation {
    fn new() -> Evaluation {
        Evaluation(cairn_evaluation_new())
    }

    fn begin(&self, rules: *mut cairn_rules, on: &CStr) -> Result<(), String> {
        // SAFETY: A live evaluation, an open handle or null, and a NUL-terminated string.
        result(unsafe { cairn_evaluation_begin(self.0, rules, on.as_ptr()) })
    }

    fn login(&self, rules: *mut cairn_rules) -> &Evaluation {
        self.begin(rules, c"login").unwrap();
        // SAFETY: A live evaluation, and a NUL-terminated string.
        unsafe {
            assert_eq!(cairn_evaluation_set_player(self.0, 1), CAIRN_OK);
            assert_eq!(cairn_evaluation_set_time(self.0, NIGHT_MS), CAIRN_OK);
            assert_eq!(cairn_evaluation_rate(self.0, c"logins".as_ptr(), 0), CAIRN_OK);
        }
        self
    }

    fn decide(&self) -> Result<(cairn_answer, u64), String> {
        let (mut answer, mut seed) = (MaybeUninit::uninit(), 0);
        // SAFETY: A live evaluation, and writable output pointers, which are set on success.
        unsafe {
            result(cairn_evaluation_decide(self.0, null(), 0, answer.as_mut_ptr(), &raw mut seed))?;
            Ok((answer.assume_init(), seed))
        }
    }

    fn fires(&self, rule: &str) -> bool {
        let (answer, _) = self.decide().unwrap();
        // SAFETY: The answer is valid until the next decision.
        let fired = unsafe { std::slice::from_raw_parts(answer.fired, answer.fired_count) };
        fired.iter().any(|name| text(*name) == rule)
    }

    fn is_current(&self, rules: &Rules) -> bool {
        // SAFETY: A live evaluation, and an open handle.
        unsafe { cairn_evaluation_is_current(self.0, rules.0) }
    }
}

impl Drop for Evaluation {
    fn drop(&mut self) {
        // SAFETY: It is not used again.
        unsafe { cairn_evaluation_free(self.0) };
    }
}

fn await_change(rules: *mut cairn_rules) {
    until(|| {
        let mut changed = false;
        // SAFETY: An open handle, and a writable output pointer.
        assert_eq!(unsafe { cairn_update(rules, &raw mut changed) }, CAIRN_OK);
        changed
    });
}

#[test]
fn beginning_again_omits_the_previous_inputs() {
    let (rules, evaluation) = (Rules::open(), Evaluation::new());
    evaluation.login(rules.0);
    // SAFETY: A live evaluation.
    assert_eq!(unsafe { cairn_evaluation_set_seed(evaluation.0, 0) }, CAIRN_OK);
    let seeds = || [(); 2].map(|()| evaluation.decide().unwrap().1);
    assert_eq!(seeds(), [0, 0]);
    // The timers follow the same time again.
    assert!(evaluation.login(rules.0).fires("night_luck"));
    let [first, second] = seeds();
    assert_ne!(first, second);
    evaluation.begin(rules.0, c"login").unwrap();
    assert!(evaluation.decide().unwrap_err().contains("needs `player`"));
}

#[test]
fn a_failed_begin_leaves_nothing_to_decide() {
    let (rules, evaluation) = (Rules::open(), Evaluation::new());
    assert!(evaluation.begin(null_mut(), c"login").unwrap_err().contains("the handle is null"));
    assert!(evaluation.decide().unwrap_err().contains("has not begun"));
    evaluation.login(rules.0);
    assert!(evaluation.begin(rules.0, c"logout").unwrap_err().contains("`logout`"));
    assert!(evaluation.decide().unwrap_err().contains("has not begun"));
    assert!(evaluation.login(null_mut()).fires("greeting"));
    assert!(Evaluation(null_mut()).decide().unwrap_err().contains("the evaluation is null"));
}

#[test]
fn only_the_raw_setter_takes_millionths() {
    let (rules, evaluation) = (Rules::open(), Evaluation::new());
    evaluation.begin(rules.0, c"boss_kill").unwrap();
    // SAFETY: A live evaluation, and NUL-terminated strings.
    unsafe {
        assert_eq!(cairn_evaluation_set_int(evaluation.0, c"level".as_ptr(), 2), CAIRN_OK);
        assert_eq!(cairn_evaluation_set_int(evaluation.0, c"share".as_ptr(), 1), CAIRN_REFUSED);
        assert!(last_error().contains("`SetDecimal`"), "{}", last_error());
        assert!(evaluation.decide().unwrap_err().contains("5 missing"));
        assert_eq!(cairn_evaluation_set(evaluation.0, c"share".as_ptr(), 1), CAIRN_OK);
        assert!(evaluation.decide().unwrap_err().contains("4 missing"));
    }
}

#[test]
fn it_keeps_its_version_obeys_kill_switches_and_outlives_the_handle() {
    let (mut rules, old, new) = (Rules::open(), Evaluation::new(), Evaluation::new());
    assert!(old.login(rules.0).is_current(&rules) && !new.is_current(&rules));
    rules.kill();
    await_change(rules.0);
    assert!(!old.fires("greeting") && old.fires("night_luck"));

    rules.activate(image_of("earlier"), 2);
    await_change(rules.0);
    assert!(!old.is_current(&rules) && new.begin(rules.0, c"redeem").is_err());
    rules.set_kills(&["night_luck".to_owned()], 2);
    await_change(rules.0);
    assert!(old.fires("greeting") && !old.fires("night_luck"));

    // SAFETY: The handle is open, and is closed once.
    unsafe { cairn_close(std::mem::replace(&mut rules.0, null_mut())) };
    assert!(old.fires("greeting") && !old.fires("night_luck"));
    old.begin(null_mut(), c"redeem").unwrap();
}

#[test]
fn a_stream_follows_at_a_begin_while_other_evaluations_stay() {
    let (rules, old, new) = (Rules::open(), Evaluation::new(), Evaluation::new());
    let (stream, _) = rules.request(true);
    old.login(rules.0);
    rules.activate(image_of("earlier"), 2);
    until(|| new.begin(rules.0, c"redeem").is_err());
    assert!(old.fires("night_luck"));
    // SAFETY: The request is open.
    unsafe { cairn_request_end(stream, true) };
}

#[test]
fn reuse_allocates_nothing_across_triggers_and_pins() {
    let (rules, evaluation, mut pin) = (Rules::open(), Evaluation::new(), null_mut());
    // SAFETY: An open handle, and a writable output pointer.
    assert_eq!(unsafe { cairn_open_pinned(rules.0, &raw mut pin) }, CAIRN_OK);
    let round = || {
        evaluation.login(rules.0).decide().unwrap();
        evaluation.begin(pin, c"redeem").unwrap();
        // SAFETY: A live evaluation, NUL-terminated strings, and null for the optional pointers.
        unsafe {
            assert_eq!(cairn_evaluation_rate(evaluation.0, c"presents".as_ptr(), 0), CAIRN_OK);
            let (shrine, none) = (c"shrine".as_ptr(), null_mut());
            let status =
                cairn_evaluation_roll(evaluation.0, shrine, 1, null(), 0, none, null_mut());
            assert_eq!(status, CAIRN_OK);
        }
        evaluation.decide().unwrap();
        ALLOCATIONS.get()
    };
    let [_, warm, .., later] = [(); 20].map(|()| round());
    assert_eq!(warm, later);
    // SAFETY: The pin is open, and is closed once.
    unsafe { cairn_close(pin) };
}
