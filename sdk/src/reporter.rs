//! Sends a reader's reports without blocking. They are dropped if the agent is slow or absent.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::{Duration, Instant};

use cairn_merkle::Digest;

use crate::fork::{self, Connection};
use crate::meter::{Meter, Since};
use crate::platform::{LocalStream, Reserve};
use crate::progress::Progress;
use crate::progress::requests::Requests;
use crate::report::{
    Activity, Batch, Count, Game, Loaded, PINS_MAX, Report, TEXT_CHARS_MAX, with_address,
};
use crate::{Kills, Version};

/// The time between two reports.
pub(crate) const PERIOD: Duration = Duration::from_millis(500);
/// Every so many reports repeat the names that were read, because the agent forgets them after a minute.
const NAMES_PERIOD: u32 = 20;

static SDK: OnceLock<&str> = OnceLock::new();
static RANDOM: LazyLock<RandomState> = LazyLock::new(RandomState::new);

/// Names the SDK that wraps this crate, for readers that are opened later. Only the first call counts.
pub fn name_sdk(name: &'static str) {
    fork::watch();
    fork::once(&SDK, || name);
}

#[derive(Debug)]
pub(crate) struct Reporter {
    dir: PathBuf,
    pub(crate) progress: Arc<Progress>,
    /// Whether the last report has been sent.
    is_ended: bool,
    /// Whether the agent still awaits the exit status, although the last report has been sent.
    is_released: bool,
    /// The process that it reports for.
    pid: u32,
    /// Whether a forked child has inherited the reporter, and has not used its reader yet.
    is_inherited: bool,
    /// Whether to report counts and progress, and whether to sample inputs. Signals are always sent.
    is_counting: bool,
    is_sampling: bool,
    /// The game and its alarm, without a batch.
    state: Report,
    loaded: Option<Loaded>,
    /// The kill switches that the game uses, and those that it gets with its next tick.
    kills: Kills,
    loaded_kills: Kills,
    /// The number of readers, including pins, that have raised the alarm.
    alarms_count: u64,
    /// The pinned versions, most recently pinned last, each with a token that its pins hold.
    pins: Vec<(Count, Arc<()>)>,
    /// Whether `state` has changes that were not sent yet.
    is_changed: bool,
    /// The meters of the versions that the game may still use.
    meters: Vec<Arc<Meter>>,
    /// The number of reports on this connection.
    reports_count: u32,
    link: Option<LocalStream>,
    reserve: Reserve,
    /// Bytes not yet written to the socket. No report is queued until they are.
    unsent: Vec<u8>,
}

impl Connection for Reporter {
    fn disown(&mut self) {
        (self.link, self.reserve, self.is_inherited) = (None, Reserve::default(), true);
    }
}

/// Random ids for a new reader and for this process.
fn ids() -> (u64, u64) {
    let process = std::process::id();
    (RandomState::new().hash_one(process), RANDOM.hash_one(process))
}

/// The name by which the agent tells this program from others. Scripts share their interpreter's executable.
fn program() -> String {
    let named = std::env::var_os("CAIRN_PROGRAM").filter(|name| !name.is_empty());
    let name = named.or_else(|| Some(std::env::current_exe().ok()?.file_name()?.to_owned()));
    name.unwrap_or_default().to_string_lossy().chars().take(TEXT_CHARS_MAX).collect()
}

impl Reporter {
    pub(crate) fn new(dir: &Path, channel: &str) -> Reporter {
        let setting = std::env::var("CAIRN_REPORT").unwrap_or_default();
        let (reader, process) = ids();
        let game = Game {
            channel: channel.to_owned(),
            reader,
            process,
            program: program(),
            sdk: format!("{} {}", SDK.get().unwrap_or(&"rust"), env!("CARGO_PKG_VERSION")),
            ..Game::default()
        };
        Reporter {
            dir: dir.to_owned(),
            progress: Arc::default(),
            is_ended: false,
            is_released: false,
            pid: std::process::id(),
            is_inherited: false,
            alarms_count: 0,
            pins: Vec::new(),
            is_counting: setting != "off",
            // Any other value disables sampling: a typo must not leak inputs, which may be sensitive.
            is_sampling: matches!(&*setting, "" | "all"),
            state: Report { game, ..Report::default() },
            loaded: None,
            kills: Kills::default(),
            loaded_kills: Kills::default(),
            is_changed: true,
            meters: Vec::new(),
            reports_count: 0,
            link: None,
            reserve: Reserve::default(),
            unsent: Vec::new(),
        }
    }

    /// Starts to report for a forked child, as a new game.
    pub(crate) fn resume(&mut self) {
        // The parent reports the counts from before the fork.
        self.meters.iter().for_each(|meter| drop(meter.collect()));
        self.progress.with_requests(Requests::clear);
        (self.state.game.reader, self.state.game.process) = ids();
        self.is_inherited = false;
        self.pid = std::process::id();
        self.report();
    }

    /// Reports `version` as pinned, from now until the first report after the token is dropped.
    pub(crate) fn pin(&mut self, version: &Version) -> Arc<()> {
        let pin = Count::pin(version.digest, &version.version);
        let known = self.pins.iter().position(|(known, _)| *known == pin);
        let token = known.map(|at| self.pins.remove(at).1).unwrap_or_default();
        self.pins.push((pin, Arc::clone(&token)));
        if known.is_none() {
            self.report();
        }
        token
    }

    /// The meter for a version that the game is about to get.
    pub(crate) fn meter(&mut self, version: &Version) -> Option<Arc<Meter>> {
        let meter = (self.is_counting && !self.is_ended)
            .then(|| Arc::new(version.new_meter(self.is_sampling)))?;
        self.meters.push(Arc::clone(&meter));
        Some(meter)
    }

    /// Records that the game switched to `version`, and clears any alarm for another version.
    pub(crate) fn set_version(&mut self, version: &Version) {
        self.kills = version.kills().clone();
        let Report { game, alarm, .. } = &mut self.state;
        self.is_changed |= game.digest != version.digest;
        (game.digest, game.version) = (version.digest, version.version.clone());
        if alarm.take_if(|(digest, _)| *digest != version.digest).is_some() {
            self.alarms_count = 0;
        }
    }

    /// Reports a change at once, because a command may be waiting for it.
    pub(crate) fn set_loaded(&mut self, version: &Version, fault: Option<&str>) {
        let loaded = Loaded::new(version.digest, version.kills(), version.scope(), fault);
        self.loaded_kills = version.kills().clone();
        if self.loaded.as_ref() != Some(&loaded) {
            (self.loaded, self.is_changed) = (Some(loaded), true);
            self.report();
        }
    }

    /// Raises or clears an alarm, and notifies the agent immediately, because the game may be about to exit.
    pub(crate) fn signal(&mut self, version: Digest, alarm: Option<&str>) {
        // A pin of an earlier version must not replace or clear the alarm of the current one.
        if self.is_ended || version != self.state.game.digest {
            return;
        }
        if let Some(reason) = alarm {
            self.alarms_count += 1;
            self.state.alarm = Some((version, reason.chars().take(TEXT_CHARS_MAX).collect()));
        } else {
            self.alarms_count = self.alarms_count.saturating_sub(1);
            self.state.alarm.take_if(|_| self.alarms_count == 0);
        }
        self.is_changed = true;
        if self.connect_and_flush() {
            self.send(Vec::new());
        }
    }

    /// Sends the counts. Without an agent they are discarded, because they would be stale when one starts.
    pub(crate) fn report(&mut self) {
        if !self.is_ended && (self.connect_and_flush() || self.link.is_none()) {
            self.send_counts();
        }
    }

    /// Sends the last report. Unless that announces an orderly exit, the agent counts a crash.
    pub(crate) fn end(&mut self, is_orderly: bool) {
        if std::mem::replace(&mut self.is_ended, true) {
            return;
        }
        if is_orderly {
            self.progress.set(Activity::Closed);
        }
        self.connect_and_flush();
        self.send_counts();
        // Pins may keep the reporter alive.
        (self.link, self.reserve) = (None, Reserve::default());
    }

    /// Sends the last report of a dropped reader.
    pub(crate) fn release(&mut self, has_exit_status: bool) {
        if has_exit_status && !self.is_ended {
            self.is_released = true;
            self.progress.set(Activity::Released);
            self.report();
        }
        self.end(true);
        self.meters.clear();
    }

    /// Reports the exit status, unless the game has said how it ended. While the agent is connected this allocates
    /// nothing, because games call `exit` from signal handlers.
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    pub(crate) fn exit(&mut self, activity: Activity) {
        if self.pid != std::process::id() || !(self.is_released || self.needs_final_report()) {
            return;
        }
        self.is_ended = true;
        if std::mem::take(&mut self.is_released) {
            self.connect_and_flush();
        }
        self.flush();
        let mut buffer = [0; 2_048];
        if self.unsent.is_empty()
            && let Some(link) = &mut self.link
            && let Some(frame) = self.state.game.activity_frame(activity, &mut buffer)
        {
            // If the socket is full, the agent sees an ending without a status.
            let _ = link.write_all(frame);
        }
    }

    /// Whether a connected agent still expects this reader's final report.
    pub(crate) fn needs_final_report(&self) -> bool {
        self.is_counting && self.link.is_some() && !self.is_ended
    }

    fn send_counts(&mut self) {
        let (mut batches, mut names): (Vec<Batch>, Vec<Batch>) = Default::default();
        let repeats = self.reports_count.is_multiple_of(NAMES_PERIOD);
        self.reports_count = self.reports_count.wrapping_add(1);
        self.meters.retain(|meter| {
            let is_used = Arc::strong_count(meter) > 1;
            batches.extend(meter.collect());
            names.extend(meter.collect_names(if repeats { Since::Start } else { Since::Reported }));
            is_used
        });
        let digest = self.state.game.digest;
        // Evaluators learn of a killed rule without a tick, but parameters keep their overrides.
        let is_outdated = self.loaded.as_ref().is_some_and(|loaded| {
            loaded.version != digest || self.loaded_kills.params().ne(self.kills.params())
        });
        // A pin keeps its version on purpose.
        let must_update =
            is_outdated && self.pins.is_empty() && !self.progress.follows_streams.load(Relaxed);
        self.pins.retain(|(_, token)| Arc::strong_count(token) > 1);
        if self.is_counting {
            let frames = self.progress.take();
            #[expect(clippy::disallowed_methods, reason = "a request is overdue in real time")]
            let taken = self.progress.with_requests(|all| {
                let is_stalled = must_update && all.is_unattended(frames);
                (is_stalled, all.take(frames, is_stalled, Instant::now()))
            });
            let (is_stalled, (count, requests)) =
                taken.unwrap_or((false, (frames, Default::default())));
            let mut last = batches.pop().unwrap_or_default();
            last.counts.extend(requests.counts());
            last.counts.extend(self.pins.iter().rev().take(PINS_MAX).map(|(pin, _)| pin.clone()));
            let stalled = Count { kind: Count::STALLED, name: String::new(), count: 1 };
            last.counts.extend(is_stalled.then_some(stalled));
            last.counts.push(Count { kind: Count::ACTIVITY, name: String::new(), count });
            batches.push(last);
        }
        names.extend(batches);
        self.send(names);
    }

    /// Returns whether the agent is connected and all queued bytes have been written.
    fn connect_and_flush(&mut self) -> bool {
        let is_open = |mut link: &LocalStream| match link.read(&mut [0; 64]) {
            Ok(count) => count > 0,
            Err(error) => matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted),
        };
        if !self.is_inherited && !self.link.as_ref().is_some_and(is_open) {
            self.lose_link();
            self.link = with_address(&self.dir, |path| self.reserve.connect(path)).ok();
            (self.is_changed, self.reports_count) = (true, 0);
            self.unsent.clear();
        }
        self.flush();
        self.link.is_some() && self.unsent.is_empty()
    }

    fn lose_link(&mut self) {
        if let Some(lost) = self.link.take() {
            self.reserve = Reserve::replacing(lost);
        }
    }

    fn send(&mut self, mut batches: Vec<Batch>) {
        if self.link.is_none() {
            return;
        }
        // An alarm is repeated, because an agent ignores it until it has activated that version itself.
        if batches.is_empty() && (self.is_changed || self.state.alarm.is_some()) {
            batches.push(Batch::default());
        }
        if let Some((last, loaded)) = batches.last_mut().zip(self.loaded.as_ref()) {
            last.counts.extend(loaded.counts());
        }
        for batch in batches {
            Report { batch, ..self.state.clone() }.write(&mut self.unsent);
        }
        self.is_changed = false;
        self.flush();
    }

    fn flush(&mut self) {
        while let Some(link) = self.link.as_mut().filter(|_| !self.unsent.is_empty()) {
            // `UnixStream` suppresses SIGPIPE, which would kill a game that is written in C.
            match link.write(&self.unsent) {
                Ok(count) => drop(self.unsent.drain(..count)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                Err(_) => self.lose_link(),
            }
        }
    }
}
