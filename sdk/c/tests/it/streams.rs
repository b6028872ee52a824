//! A service whose open requests are all long-lived follows changes, but never within an evaluation.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io::Read as _;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::os::unix::net::UnixListener;
use std::ptr::{null, null_mut};

use cairn_c::abi::cairn_status::CAIRN_OK;
use cairn_c::abi::{cairn_answer, cairn_version};
use cairn_c::{
    cairn_begin, cairn_decide, cairn_end, cairn_live, cairn_param, cairn_pin, cairn_rate,
    cairn_request, cairn_request_begin, cairn_request_end, cairn_request_long_lived,
    cairn_serve_requests, cairn_unpin,
};
use cairn_harness::blocking::until;
use cairn_sdk::live::{LiveRecord, generation_path, record_path, word};
use cairn_sdk::report::{Report, with_address};
use cairn_sdk::{Kills, kills};

use crate::calls::{Rules, text, write_version};
use crate::cases::image_of;

const CHANNEL: &str = "cases/dev";
const NOW_MS: i64 = 1_795_208_399_999;

impl Rules {
    /// Returns the request, and whether the rules have changed.
    pub(crate) fn request(&self, is_long_lived: bool) -> (*mut cairn_request, bool) {
        let (mut request, mut changed) = (null_mut(), false);
        // SAFETY: An open handle, and writable output pointers.
        unsafe {
            assert_eq!(cairn_request_begin(self.0, &raw mut changed, &raw mut request), CAIRN_OK);
            if is_long_lived {
                cairn_request_long_lived(request);
            }
        }
        (request, changed)
    }

    /// Disables the rule `greeting`, as the agent does.
    pub(crate) fn kill(&self) {
        self.set_kills(&["greeting".to_owned()], 1);
    }

    pub(crate) fn set_kills(&self, rules: &[String], changes: u64) {
        let path = kills::kills_path(self.1.path(), CHANNEL);
        fs::write(&path, kills::encode(CHANNEL, &Kills::new(rules.iter().cloned()))).unwrap();
        fs::set_permissions(path, Permissions::from_mode(0o600)).unwrap();
        self.set_word(word(1, changes));
    }

    /// Makes another version live, as the agent does.
    pub(crate) fn activate(&self, image: Vec<u8>, generation: u64) {
        write_version(self.1.path(), &image, generation);
        self.set_word(word(generation, 0));
    }

    fn set_word(&self, word: u64) {
        let file = File::options().write(true).open(generation_path(self.1.path(), CHANNEL));
        file.unwrap().write_all_at(&word.to_le_bytes(), 0).unwrap();
    }

    pub(crate) fn live(&self) -> cairn_version {
        let mut version = std::mem::MaybeUninit::uninit();
        // SAFETY: An open handle, and a writable output pointer, which is set on success.
        unsafe {
            assert_eq!(cairn_live(self.0, version.as_mut_ptr()), CAIRN_OK);
            version.assume_init()
        }
    }

    fn begin(&self) {
        // SAFETY: An open handle, and a NUL-terminated string.
        unsafe {
            assert_eq!(cairn_begin(self.0, c"login".as_ptr(), NOW_MS, 2, 14), CAIRN_OK);
            assert_eq!(cairn_rate(self.0, c"logins".as_ptr(), 0), CAIRN_OK);
        }
    }

    fn read(&self) {
        // SAFETY: An open handle, and a NUL-terminated string.
        assert_eq!(unsafe { cairn_param(self.0, c"home".as_ptr(), null_mut()) }, CAIRN_OK);
    }

    /// Returns whether the begun evaluation meets the kill switch.
    fn is_killed(&self) -> bool {
        let mut answer = std::mem::MaybeUninit::<cairn_answer>::uninit();
        // SAFETY: An open handle, and a writable output pointer, which is set on success.
        unsafe {
            assert_eq!(cairn_decide(self.0, null(), 0, answer.as_mut_ptr()), CAIRN_OK);
            answer.assume_init().off_count > 0
        }
    }

    /// The first evaluation could start to load the kill switch, and the second could take it.
    fn assert_held(&self) {
        for _ in 0..2 {
            self.begin();
            assert!(!self.is_killed());
            await_loading();
        }
    }

    /// The background thread loads the change while an evaluation is begun, so a read that took it would end that.
    fn await_kill(&self) {
        self.begin();
        until(|| {
            self.read();
            let is_killed = self.is_killed();
            self.begin();
            is_killed
        });
    }
}

/// Waits until another service has loaded a change, which shows how long that takes.
fn await_loading() {
    let other = Rules::open();
    let (stream, _) = other.request(true);
    other.kill();
    other.await_kill();
    // SAFETY: The request is open.
    unsafe { cairn_request_end(stream, true) };
}

#[test]
fn a_stream_follows_a_kill_at_its_next_evaluation_and_the_next_request_reports_that() {
    let rules = Rules::open();
    let (stream, _) = rules.request(true);
    rules.kill();
    rules.await_kill();
    let [(first, is_reported), (second, is_repeated)] = [(); 2].map(|()| rules.request(false));
    assert!(is_reported && !is_repeated);
    // SAFETY: The requests are open.
    [stream, first, second].into_iter().for_each(|one| unsafe { cairn_request_end(one, true) });
}

#[test]
fn nothing_changes_beside_an_ordinary_request_or_a_game_loop() {
    for has_frames in [false, true] {
        let rules = Rules::open();
        // SAFETY: The handle is open.
        assert_eq!(unsafe { cairn_serve_requests(rules.0, 0, has_frames) }, CAIRN_OK);
        let open = [true, has_frames].map(|is_long_lived| rules.request(is_long_lived).0);
        rules.kill();
        rules.begin();
        await_loading();
        rules.begin();
        assert!(!rules.is_killed(), "{has_frames}");
        // SAFETY: The requests are open.
        open.into_iter().for_each(|request| unsafe { cairn_request_end(request, true) });
    }
}

#[test]
fn content_that_was_pinned_keeps_its_version_until_a_change_is_reported() {
    let rules = Rules::open();
    let ((stream, _), mut content) = (rules.request(true), null());
    // SAFETY: An open handle, and a writable output pointer.
    unsafe {
        assert_eq!(cairn_pin(rules.0, &raw mut content), CAIRN_OK);
        cairn_unpin(content);
    }
    rules.kill();
    rules.assert_held();
    until(|| {
        let (request, is_changed) = rules.request(false);
        // SAFETY: The request is open.
        unsafe { cairn_request_end(request, true) };
        is_changed
    });
    rules.set_kills(&[], 2);
    until(|| {
        rules.begin();
        !rules.is_killed()
    });
    // SAFETY: The request is open.
    unsafe { cairn_request_end(stream, true) };
}

#[test]
fn reads_follow_again_once_the_evaluation_has_ended() {
    let rules = Rules::open();
    let (stream, _) = rules.request(true);
    rules.begin();
    // SAFETY: The handle is open.
    assert_eq!(unsafe { cairn_end(rules.0) }, CAIRN_OK);
    rules.activate(image_of("earlier"), 2);
    until(|| rules.live().generation == 2);
    // SAFETY: The request is open.
    unsafe { cairn_request_end(stream, true) };
}

#[test]
fn the_texts_of_earlier_versions_stay_until_a_change_is_reported() {
    let rules = Rules::open();
    let (stream, _) = rules.request(true);
    let path = record_path(rules.1.path(), CHANNEL);
    let first = LiveRecord::decode(&fs::read(&path).unwrap()).unwrap();
    let mut numbers = Vec::new();
    for generation in 2..22 {
        let record = LiveRecord { generation, ..first.clone() };
        let next = path.with_extension("next");
        fs::write(&next, record.encode()).unwrap();
        fs::set_permissions(&next, Permissions::from_mode(0o600)).unwrap();
        fs::rename(next, &path).unwrap();
        rules.set_word(word(generation, 0));
        until(|| rules.live().generation == generation);
        numbers.push(rules.live().version);
    }
    let addresses = BTreeSet::from_iter(numbers.iter().map(|number| number.data));
    assert_eq!(addresses.len(), numbers.len());
    assert!(numbers.into_iter().all(|number| text(number) == first.version));
    // SAFETY: The request is open.
    unsafe { cairn_request_end(stream, true) };
}

#[test]
fn a_quiet_stream_is_stalled_on_a_replaced_version_only_if_it_has_pinned_content() {
    for has_pinned in [false, true] {
        let rules = Rules::open();
        let ((stream, _), mut content) = (rules.request(true), null());
        if has_pinned {
            // SAFETY: An open handle, and a writable output pointer.
            unsafe {
                assert_eq!(cairn_pin(rules.0, &raw mut content), CAIRN_OK);
                cairn_unpin(content);
            }
        }
        let listener = with_address(rules.1.path(), |path| UnixListener::bind(path)).unwrap();
        let (mut link, _) = listener.accept().unwrap();
        let mut reports = std::iter::from_fn(|| {
            let mut length = [0; 4];
            link.read_exact(&mut length).unwrap();
            let mut body = vec![0; u32::from_le_bytes(length) as usize];
            link.read_exact(&mut body).unwrap();
            Report::decode(&body).unwrap()
        });
        assert!(!reports.find(|one| one.activity().is_some()).unwrap().is_stalled());
        rules.activate(image_of("earlier"), 2);
        let is_outdated =
            |one: &Report| one.loaded().is_some_and(|it| it.version != one.game.digest);
        assert_eq!(reports.find(is_outdated).unwrap().is_stalled(), has_pinned);
        // SAFETY: The request is open.
        unsafe { cairn_request_end(stream, true) };
    }
}
