//! Watches a rule directory and reports an edit when the content of its sources changes.
//!
//! Editors write in several steps, save several files at once, and touch files without changing them. Edits
//! are therefore detected by a digest of all sources, and reads are debounced, so that a rename through a
//! backup file or "save all" counts as one edit instead of a broken one followed by a good one.
//!
//! A filesystem watch follows a directory, not its path. The path is therefore polled: when it resolves to
//! another directory (after a checkout, a move of a parent, a switched `current` symlink, or deletion and
//! re-creation), the watch moves there.
//!
//! Table sources, plain files and schemas may lie beside the directory, or not exist yet, and may be large.
//! Their metadata is therefore polled, and compared again on every notification.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use cairn_merkle::Digest;
use cairn_ruleset::lang::Source;
use cairn_sources::{Overlooked, Snapshot, SourcesError};
use cairn_types::failure::Failure;
use notify::event::{AccessKind, AccessMode, EventKind, ModifyKind};
use notify::{RecommendedWatcher, RecursiveMode, Watcher as _};
use tokio::sync::mpsc;

/// Notifications waiting to be looked at. More are dropped: one is enough to look again.
const NOTIFICATIONS_COUNT_MAX: usize = 64;

/// How long nothing must happen before the folder is read. Editors save the files of one command
/// within a few milliseconds; the default, 30 ms, is three times what was seen and no delay to a
/// person.
const QUIET: Duration = Duration::from_millis(30);
/// How often it is looked at what the name stands for. One system call; whoever switches a link waits for
/// so long, and whoever edits a file does not.
const LOOK_PERIOD: Duration = Duration::from_millis(250);
/// The folder is read after this long even if it never is quiet.
const QUIET_MAX: Duration = Duration::from_millis(500);

/// The polling period is at least so many times the duration of a poll, which bounds the idle CPU use.
const POLL_SHARE: u32 = 20;

/// How the folder is read.
pub(crate) type Read = fn(&Path) -> Result<Vec<Source>, SourcesError>;

/// A folder that is followed.
pub(crate) struct Watch {
    path: PathBuf,
    read: Read,
    last: Option<Digest>,
    /// The table sources, plain files and schemas of the last compilation.
    inputs: Snapshot,
    unreadable: Option<SourcesError>,
    /// What looks like rules and is not read.
    overlooked: Vec<Overlooked>,
    notified: mpsc::Receiver<Instant>,
    /// A notification that was not followed by a look yet: whoever waits may be interrupted.
    due: Option<Instant>,
    /// Ends the notifications when it is dropped.
    watcher: RecommendedWatcher,
    /// Files beside the folder that its rules import: their folders are watched, too.
    imported: Arc<Mutex<BTreeSet<PathBuf>>>,
    /// What the watch holds on to: device and inode.
    held: Option<(u64, u64)>,
    /// The folder was removed, and the watch with it. The next one may get the same inode.
    removed: Arc<AtomicBool>,
}

/// What the folder reads like now.
pub(crate) enum Edit {
    /// The sources after an edit to them or to their inputs, and when it was noticed.
    #[cfg_attr(windows, allow(dead_code, reason = "only `dev` reports the time since an edit"))]
    Sources(Vec<Source>, Instant),
    /// It cannot be read.
    Unreadable(SourcesError),
    /// More looks like rules and is not read than before.
    Overlooked(Vec<Overlooked>),
}

impl Watch {
    /// Begins to watch what `read` sees of a folder.
    pub(crate) fn start(path: &Path, read: Read) -> Result<Watch, Failure> {
        let (notify, notified) = mpsc::channel(NOTIFICATIONS_COUNT_MAX);
        let failed = |error: notify::Error| {
            Failure::usage(format!("cannot watch {}: {error}", path.display())).hint(
                "name a folder with *.rules.hcl files; on Linux, see fs.inotify.max_user_watches",
            )
        };
        // Notifications carry the path that the watch was given.
        let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        let ours = path.clone();
        let removed = Arc::new(AtomicBool::new(false));
        let is_gone = Arc::clone(&removed);
        let imported = Arc::new(Mutex::new(BTreeSet::new()));
        let beside = Arc::clone(&imported);
        let mut watcher =
            notify::recommended_watcher(move |event: notify::Result<notify::Event>| {
                let matters = |event: notify::Event| {
                    if event.kind.is_remove() && event.paths.contains(&ours) {
                        is_gone.store(true, Relaxed);
                    }
                    // Folders of imported files have others, too, which are nobody's business.
                    let is_imported = || {
                        let beside = beside.lock().unwrap_or_else(PoisonError::into_inner);
                        event.paths.iter().any(|at| beside.contains(at))
                    };
                    // FSEvents reports paths with their links resolved, so they cannot be compared.
                    let is_ours = || {
                        cfg!(target_os = "macos")
                            || event.paths.iter().any(|at| at.starts_with(&ours))
                    };
                    event.need_rescan() || matters(&event.kind) && (is_ours() || is_imported())
                };
                // An error (an overflow, say) means that something was missed: look.
                if event.map_or(true, matters) {
                    // Full means that a look is due anyway.
                    let _ = notify.try_send(Instant::now());
                }
            })
            .map_err(failed)?;
        watcher.watch(&path, RecursiveMode::Recursive).map_err(failed)?;
        let held = identity(&path);
        Ok(Watch {
            path,
            read,
            last: None,
            inputs: Snapshot::default(),
            unreadable: None,
            overlooked: Vec::new(),
            notified,
            due: None,
            watcher,
            imported,
            held,
            removed,
        })
    }

    /// Watch what the name stands for now.
    fn hold(&mut self) {
        let now = identity(&self.path);
        if !self.removed.swap(false, Relaxed) && now == self.held {
            return;
        }
        // It may be gone already, and with it the watch.
        let _ = self.watcher.unwatch(&self.path);
        self.held = match self.watcher.watch(&self.path, RecursiveMode::Recursive) {
            Ok(()) => now,
            // Gone again: the next look finds what comes in its place.
            Err(_) => None,
        };
        // Their folders may be others as well.
        self.imported.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    /// The next notification, or the moment when the name stands for another folder.
    async fn notice(&mut self) -> Result<Instant, Failure> {
        let mut period = LOOK_PERIOD;
        loop {
            let notified = tokio::time::timeout(period, self.notified.recv()).await;
            match notified {
                Ok(Some(at)) => return Ok(at),
                Ok(None) => {
                    return Err(Failure::internal("the watcher of the folder stopped")
                        .hint("run the command again"));
                }
                Err(_) if identity(&self.path) != self.held => return Ok(Instant::now()),
                Err(_) => {}
            }
            let polled = Instant::now();
            if self.inputs.refreshed() != self.inputs {
                return Ok(polled);
            }
            period = LOOK_PERIOD.max(polled.elapsed() * POLL_SHARE);
        }
    }

    /// Follows the table sources, plain files and schemas that a compilation read.
    pub(crate) fn follow_inputs(&mut self, inputs: &Snapshot) {
        self.inputs = inputs.clone();
    }

    /// If the inputs have changed, waits until they stop changing, and makes the next read count as an edit.
    async fn settle_inputs(&mut self) {
        let began = Instant::now();
        loop {
            let now = self.inputs.refreshed();
            if now == self.inputs {
                return;
            }
            (self.inputs, self.last) = (now, None);
            if began.elapsed() > QUIET_MAX {
                return;
            }
            tokio::time::sleep(QUIET).await;
        }
    }

    /// Takes sources as known.
    pub(crate) fn seen(&mut self, sources: &[Source]) {
        self.follow(sources);
        self.last = Some(digest(sources));
    }

    /// What looks like rules beside these and is not read, if some of it was not told before.
    pub(crate) fn overlooked(&mut self, sources: &[Source]) -> Option<Vec<Overlooked>> {
        let now = self.inputs.overlooked(&self.path, sources);
        let before = std::mem::replace(&mut self.overlooked, now.clone());
        now.iter().any(|one| !before.contains(one)).then_some(now)
    }

    /// Watches the folders of imported files. One that is no longer imported stays watched, and is
    /// nobody's business any more.
    fn follow(&mut self, sources: &[Source]) {
        let Ok(base) = cairn_sources::base(&self.path) else { return };
        let beside = sources.iter().filter(|source| source.name.starts_with("../"));
        let now: BTreeSet<PathBuf> =
            beside.map(|source| cairn_sources::import_path(&base, &source.name)).collect();
        let mut imported = self.imported.lock().unwrap_or_else(PoisonError::into_inner);
        let before = std::mem::replace(&mut *imported, now.clone());
        // `watch` waits for the watcher's thread, which takes this lock.
        drop(imported);
        for folder in now.difference(&before).filter_map(|path| path.parent()) {
            // What cannot be watched is read at the next edit of something else.
            let _ = self.watcher.watch(folder, RecursiveMode::NonRecursive);
        }
    }

    /// Completes when nothing has happened for a moment, or too much for too long: what is read
    /// may change again then, and is looked at again.
    async fn quiet(&mut self, first: Instant) {
        let mut last = first;
        while let Ok(Some(at)) =
            tokio::time::timeout_at(due(first, last).into(), self.notified.recv()).await
        {
            last = at;
        }
    }

    /// The next edit.
    pub(crate) async fn next(&mut self) -> Result<Edit, Failure> {
        loop {
            let at = match self.due {
                Some(at) => at,
                None => self.notice().await?,
            };
            self.due = Some(at);
            self.quiet(at).await;
            self.settle_inputs().await;
            self.due = None;
            // Before the read: no edit falls between the two.
            self.hold();
            match (self.read)(&self.path) {
                Ok(sources) => {
                    self.unreadable = None;
                    self.follow(&sources);
                    if let Some(found) = self.overlooked(&sources) {
                        // What else was edited is looked at next.
                        self.due = Some(at);
                        return Ok(Edit::Overlooked(found));
                    }
                    let now = digest(&sources);
                    if self.last.replace(now) != Some(now) {
                        return Ok(Edit::Sources(sources, at));
                    }
                }
                Err(error) => {
                    self.last = None;
                    if self.unreadable.as_ref() != Some(&error) {
                        self.unreadable = Some(error.clone());
                        return Ok(Edit::Unreadable(error));
                    }
                }
            }
        }
    }
}

/// When to read, after a first and a last notification.
fn due(first: Instant, last: Instant) -> Instant {
    (last + QUIET).min(first + QUIET_MAX)
}

fn identity(path: &Path) -> Option<(u64, u64)> {
    cairn_platform::file_id(path).ok()
}

/// Whether a file may read differently now. On Linux a file that is being written says so once
/// more when it is closed; looking earlier would see half of it.
fn matters(kind: &EventKind) -> bool {
    match kind {
        EventKind::Access(access) => *access == AccessKind::Close(AccessMode::Write),
        EventKind::Modify(ModifyKind::Name(_)) | EventKind::Remove(_) => true,
        EventKind::Modify(ModifyKind::Data(_)) | EventKind::Create(_) => {
            !cfg!(target_os = "linux")
                || matches!(kind, EventKind::Create(notify::event::CreateKind::Folder))
        }
        EventKind::Any | EventKind::Other | EventKind::Modify(_) => !cfg!(target_os = "linux"),
    }
}

fn digest(sources: &[Source]) -> Digest {
    let parts: Vec<&[u8]> = sources
        .iter()
        .flat_map(|source| [source.name.as_bytes(), source.text.as_bytes()])
        .collect();
    Digest::derive("cairn 2026 dev sources v1", &parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_edit_of_an_imported_file_is_seen() {
        let dir = tempfile::tempdir().unwrap();
        let (rules, shared) = (dir.path().join("hunt"), dir.path().join("shared"));
        for folder in [&rules, &shared] {
            std::fs::create_dir(folder).unwrap();
        }
        let main = "import \"../shared/z.rules.hcl\" {}\n";
        std::fs::write(rules.join("a.rules.hcl"), main).unwrap();
        std::fs::write(shared.join("z.rules.hcl"), "one").unwrap();
        let mut watch = Watch::start(&rules, cairn_sources::read).unwrap();
        watch.seen(&cairn_sources::read(&rules).unwrap());
        std::fs::write(shared.join("z.rules.hcl"), "two").unwrap();
        assert!(text(&mut watch).await.contains("two"));
    }

    #[tokio::test]
    async fn an_edit_is_seen_once_and_a_touch_never() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("a.rules.hcl");
        std::fs::write(&file, "one").unwrap();
        let mut watch = Watch::start(dir.path(), cairn_sources::read).unwrap();
        watch.seen(&cairn_sources::read(dir.path()).unwrap());
        std::fs::write(&file, "one").unwrap();
        std::fs::write(&file, "two").unwrap();
        let Edit::Sources(sources, _) = watch.next().await.unwrap() else { panic!("unreadable") };
        assert_eq!(sources[0].text, "two");
        std::fs::write(&file, b"\xff").unwrap();
        assert!(matches!(watch.next().await.unwrap(), Edit::Unreadable(_)));
        let draft = dir.path().join("draft");
        std::fs::write(&draft, "three").unwrap();
        std::fs::rename(&draft, &file).unwrap();
        let Edit::Sources(sources, _) = watch.next().await.unwrap() else { panic!("unreadable") };
        assert_eq!(sources[0].text, "three");
    }

    /// Our own look opens and reads files: were that news, an idle `dev` would look for ever.
    #[test]
    fn reading_is_no_news_and_the_end_of_writing_is() {
        use notify::event::{CreateKind, DataChange, RemoveKind, RenameMode};
        for (kind, news) in [
            (EventKind::Access(AccessKind::Open(AccessMode::Any)), false),
            (EventKind::Access(AccessKind::Open(AccessMode::Read)), false),
            (EventKind::Access(AccessKind::Read), false),
            (EventKind::Access(AccessKind::Close(AccessMode::Read)), false),
            (EventKind::Access(AccessKind::Close(AccessMode::Write)), true),
            (EventKind::Modify(ModifyKind::Name(RenameMode::To)), true),
            (EventKind::Remove(RemoveKind::File), true),
            (EventKind::Create(CreateKind::Folder), true),
            (EventKind::Create(CreateKind::File), !cfg!(target_os = "linux")),
            (EventKind::Modify(ModifyKind::Data(DataChange::Any)), !cfg!(target_os = "linux")),
        ] {
            assert_eq!(matters(&kind), news, "{kind:?}");
        }
    }

    #[test]
    fn the_folder_is_read_when_it_is_quiet_and_never_later_than_the_limit() {
        let first = Instant::now();
        assert_eq!(due(first, first), first + QUIET);
        assert_eq!(due(first, first + QUIET), first + 2 * QUIET);
        assert_eq!(due(first, first + QUIET_MAX), first + QUIET_MAX);
    }

    #[tokio::test]
    async fn a_folder_that_is_replaced_further_up_or_by_a_link_is_followed() {
        let home = tempfile::tempdir().unwrap();
        let at = |path: &str| home.path().join(path);
        let write = |folder: &str, text: &str| {
            std::fs::create_dir_all(at(folder)).unwrap();
            std::fs::write(at(folder).join("a.rules.hcl"), text).unwrap();
        };
        write("site/app/rules", "one");
        write("releases/1/rules", "one");
        write("releases/2/rules", "two");
        std::os::unix::fs::symlink("releases/1", at("current")).unwrap();
        for (rules, edited) in
            [("site/app/rules", "site/app/rules"), ("current/rules", "releases/2/rules")]
        {
            let mut watch = Watch::start(&at(rules), cairn_sources::read).unwrap();
            watch.seen(&cairn_sources::read(&at(rules)).unwrap());
            if rules.starts_with("site") {
                std::fs::rename(at("site"), at("old")).unwrap();
                write(rules, "two");
            } else {
                std::os::unix::fs::symlink("releases/2", at("next")).unwrap();
                std::fs::rename(at("next"), at("current")).unwrap();
            }
            while text(&mut watch).await != "two" {}
            write(edited, "three");
            assert_eq!(text(&mut watch).await, "three", "{rules}");
        }
    }

    async fn text(watch: &mut Watch) -> String {
        let next = tokio::time::timeout(std::time::Duration::from_secs(20), watch.next()).await;
        match next.expect("the edit was not seen").unwrap() {
            Edit::Sources(sources, _) => sources[0].text.clone(),
            Edit::Unreadable(error) => error.to_string(),
            Edit::Overlooked(found) => found[0].name.clone(),
        }
    }

    #[tokio::test]
    async fn a_new_file_whose_name_is_nearly_right_is_told_once() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("a.rules.hcl");
        std::fs::write(&file, "one").unwrap();
        let mut watch = Watch::start(dir.path(), cairn_sources::read).unwrap();
        watch.seen(&cairn_sources::read(dir.path()).unwrap());
        std::fs::write(dir.path().join("spring.hcl"), "").unwrap();
        assert_eq!(text(&mut watch).await, "spring.hcl");
        std::fs::write(&file, "two").unwrap();
        assert_eq!(text(&mut watch).await, "two");
    }

    #[tokio::test]
    async fn a_folder_that_is_replaced_is_followed() {
        let home = tempfile::tempdir().unwrap();
        let rules = home.path().join("rules");
        let make = |dir: &Path, text: &str| {
            std::fs::create_dir(dir).unwrap();
            std::fs::write(dir.join("a.rules.hcl"), text).unwrap();
        };
        make(&rules, "one");
        let mut watch = Watch::start(&rules, cairn_sources::read).unwrap();
        watch.seen(&cairn_sources::read(&rules).unwrap());
        // Deleted, made again, edited.
        std::fs::remove_dir_all(&rules).unwrap();
        assert!(text(&mut watch).await.contains("rules"));
        std::fs::create_dir(&rules).unwrap();
        assert!(text(&mut watch).await.contains("no *.rules.hcl"));
        std::fs::write(rules.join("a.rules.hcl"), "two").unwrap();
        assert_eq!(text(&mut watch).await, "two");
        // Another folder takes the name.
        make(&home.path().join("other"), "three");
        std::fs::rename(&rules, home.path().join("old")).unwrap();
        std::fs::rename(home.path().join("other"), &rules).unwrap();
        while text(&mut watch).await != "three" {}
        std::fs::write(rules.join("a.rules.hcl"), "four").unwrap();
        assert_eq!(text(&mut watch).await, "four");
        // A neighbour is nobody's business.
        std::fs::write(home.path().join("b.rules.hcl"), "five").unwrap();
        std::fs::write(rules.join("a.rules.hcl"), "six").unwrap();
        assert_eq!(text(&mut watch).await, "six");
    }
}
