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
//! Imports, table sources, plain files and schemas may lie beside the directory, or not exist yet, and may be large.
//! Their metadata is therefore polled, and compared again on every notification.

#[cfg(unix)]
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant, SystemTime};

use cairn_merkle::Digest;
use cairn_ruleset::lang::{self, Source};
use cairn_sources::{Overlooked, Snapshot, SourcesError};
use cairn_types::failure::Failure;
use notify::event::{AccessKind, AccessMode, EventKind, ModifyKind};
use notify::{RecommendedWatcher, RecursiveMode, Watcher as _};
use tokio::sync::mpsc;

/// Capacity of the notification queue. Overflow is dropped, because one notification triggers a full rescan.
const NOTIFICATIONS_COUNT_MAX: usize = 64;

/// Debounce delay. Editors save the files of one command within a few milliseconds; 30 ms is three times the
/// observed spread, and imperceptible.
const DEBOUNCE: Duration = Duration::from_millis(30);
/// Interval for checking which directory the path resolves to (one system call). It delays the detection of a
/// switched symlink, but not of file edits.
const POLL_PERIOD: Duration = Duration::from_millis(250);
/// Maximum debounce delay under continuous notifications.
const DEBOUNCE_MAX: Duration = Duration::from_millis(500);

/// Minimum ratio of polling interval to poll duration, which bounds idle CPU use.
const POLL_INTERVAL_FACTOR: u32 = 20;

/// A function that reads a folder's sources.
pub type Read = fn(&Path) -> Result<Vec<Source>, SourcesError>;

/// A file's time of modification, its inode's change time, its length, and its device and inode.
type Stamp = (SystemTime, (i64, i64), u64, (u64, u64));

pub struct Watch {
    path: PathBuf,
    read: Read,
    last: Option<Digest>,
    /// The table sources, plain files and schemas of the last compilation.
    inputs: Snapshot,
    unreadable: Option<SourcesError>,
    /// Files that look like rule files but are not compiled.
    ignored: Vec<Overlooked>,
    notified: mpsc::Receiver<Instant>,
    /// A notification that has not been handled yet. Stored here so that `next` is cancel-safe.
    pending: Option<Instant>,
    /// Ends the notifications when it is dropped.
    watcher: RecommendedWatcher,
    /// Imported files outside the folder, and their metadata before the last read.
    imports: Vec<PathBuf>,
    import_stamps: Vec<Option<Stamp>>,
    /// Device and inode of the watched directory.
    dir_id: Option<(u64, u64)>,
    /// Set when the folder, and thus the watch, is removed. A new folder may reuse the inode.
    removed: Arc<AtomicBool>,
}

/// A change of the watched folder.
pub enum Edit {
    /// The sources after an edit to them or to their inputs, and the time of detection.
    #[cfg_attr(windows, allow(dead_code, reason = "only `dev` reports the time since an edit"))]
    Sources(Vec<Source>, Instant),
    Unreadable(SourcesError),
    /// A new file looks like a rule file but is not compiled.
    Ignored(Vec<Overlooked>),
}

impl Watch {
    /// Starts watching a folder, whose sources are loaded with `read`.
    pub fn start(path: &Path, read: Read) -> Result<Watch, Failure> {
        let (notify, notified) = mpsc::channel(NOTIFICATIONS_COUNT_MAX);
        let failed = |error: notify::Error| {
            Failure::usage(format!("cannot watch {}: {error}", path.display())).hint(
                "name a folder with *.rules.hcl files; on Linux, see fs.inotify.max_user_watches",
            )
        };
        // Notifications carry the path that the watch was given.
        let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        let root = path.clone();
        let removed = Arc::new(AtomicBool::new(false));
        let is_gone = Arc::clone(&removed);
        let mut watcher =
            notify::recommended_watcher(move |event: notify::Result<notify::Event>| {
                let needs_scan = |event: notify::Event| {
                    if event.kind.is_remove() && event.paths.contains(&root) {
                        is_gone.store(true, Relaxed);
                    }
                    event.need_rescan() || is_relevant(&event.kind)
                };
                // An error, such as an overflow, means that events were missed, so rescan.
                if event.map_or(true, needs_scan) {
                    // If the queue is full, a rescan is already pending.
                    let _ = notify.try_send(Instant::now());
                }
            })
            .map_err(failed)?;
        watcher.watch(&path, RecursiveMode::Recursive).map_err(failed)?;
        let dir_id = identity(&path);
        Ok(Watch {
            path,
            read,
            last: None,
            inputs: Snapshot::default(),
            unreadable: None,
            ignored: Vec::new(),
            notified,
            pending: None,
            watcher,
            imports: Vec::new(),
            import_stamps: Vec::new(),
            dir_id,
            removed,
        })
    }

    /// Moves the watch to the directory that the path now resolves to.
    fn rewatch(&mut self) {
        let current = identity(&self.path);
        if !self.removed.swap(false, Relaxed) && current == self.dir_id {
            return;
        }
        // This fails if the old directory was already removed.
        let _ = self.watcher.unwatch(&self.path);
        self.dir_id = match self.watcher.watch(&self.path, RecursiveMode::Recursive) {
            Ok(()) => current,
            // The directory was removed again. The next poll detects its replacement.
            Err(_) => None,
        };
    }

    /// Waits for a notification, a replaced directory or changed inputs, and returns the time of detection.
    async fn next_change(&mut self) -> Result<Instant, Failure> {
        let mut period = POLL_PERIOD;
        loop {
            let notified = tokio::time::timeout(period, self.notified.recv()).await;
            match notified {
                Ok(Some(at)) => return Ok(at),
                Ok(None) => {
                    return Err(Failure::internal("the watcher of the folder stopped")
                        .hint("run the command again"));
                }
                Err(_) if identity(&self.path) != self.dir_id => return Ok(Instant::now()),
                Err(_) => {}
            }
            let polled = Instant::now();
            if self.inputs.refreshed() != self.inputs || self.stamp_imports() != self.import_stamps
            {
                return Ok(polled);
            }
            period = POLL_PERIOD.max(polled.elapsed() * POLL_INTERVAL_FACTOR);
        }
    }

    /// Watches the table sources, plain files and schemas that a compilation read.
    pub fn follow_inputs(&mut self, inputs: &Snapshot) {
        self.inputs = inputs.clone();
    }

    /// If the inputs have changed, waits until they stop changing, and makes the next read count as an edit.
    async fn settle_inputs(&mut self) {
        let began = Instant::now();
        loop {
            let current = self.inputs.refreshed();
            if current == self.inputs {
                return;
            }
            (self.inputs, self.last) = (current, None);
            if began.elapsed() > DEBOUNCE_MAX {
                return;
            }
            tokio::time::sleep(DEBOUNCE).await;
        }
    }

    /// Records `sources` as the state against which edits are detected.
    pub fn set_baseline(&mut self, sources: &[Source]) {
        self.watch_imports(sources);
        self.last = Some(digest(sources));
    }

    /// Returns the ignored files, if any of them has not been reported yet.
    pub fn newly_ignored(&mut self, sources: &[Source]) -> Option<Vec<Overlooked>> {
        let current = self.inputs.overlooked(&self.path, sources);
        let before = std::mem::replace(&mut self.ignored, current.clone());
        current.iter().any(|one| !before.contains(one)).then_some(current)
    }

    /// Polls the imported files, also the missing ones. A new one has no stamp yet, so an edit since its read is not missed.
    fn watch_imports(&mut self, sources: &[Source]) {
        let Ok(base) = cairn_sources::base(&self.path) else { return };
        let names = sources.iter().flat_map(lang::imports).filter(|name| name.starts_with("../"));
        self.imports = names.map(|name| cairn_sources::import_path(&base, &name)).collect();
    }

    fn stamp_imports(&self) -> Vec<Option<Stamp>> {
        let stamp = |path: &PathBuf| {
            let metadata = path.metadata().ok()?;
            let changed = cfg_select! {
                unix => { (MetadataExt::ctime(&metadata), MetadataExt::ctime_nsec(&metadata)) }
                _ => { (0, 0) }
            };
            Some((metadata.modified().ok()?, changed, metadata.len(), identity(path)?))
        };
        self.imports.iter().map(stamp).collect()
    }

    /// Waits until notifications stop, or the maximum delay expires. Later changes trigger another read.
    async fn debounce(&mut self, first: Instant) {
        let mut last = first;
        while let Ok(Some(at)) =
            tokio::time::timeout_at(debounce_deadline(first, last).into(), self.notified.recv())
                .await
        {
            last = at;
        }
    }

    /// Waits for the next edit. Cancel-safe.
    pub async fn next(&mut self) -> Result<Edit, Failure> {
        loop {
            let at = match self.pending {
                Some(at) => at,
                None => self.next_change().await?,
            };
            self.pending = Some(at);
            self.debounce(at).await;
            self.settle_inputs().await;
            self.pending = None;
            // Move the watch before reading, so that no edit is missed in between.
            self.rewatch();
            self.import_stamps = self.stamp_imports();
            match (self.read)(&self.path) {
                Ok(sources) => {
                    self.unreadable = None;
                    self.watch_imports(&sources);
                    if let Some(found) = self.newly_ignored(&sources) {
                        // Leave the notification pending, so that the next call reports any source edits.
                        self.pending = Some(at);
                        return Ok(Edit::Ignored(found));
                    }
                    let current = digest(&sources);
                    if self.last.replace(current) != Some(current) {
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

/// Returns the time to read, given the first and the latest notification.
fn debounce_deadline(first: Instant, last: Instant) -> Instant {
    (last + DEBOUNCE).min(first + DEBOUNCE_MAX)
}

fn identity(path: &Path) -> Option<(u64, u64)> {
    cairn_platform::file_id(path).ok()
}

/// Returns whether an event may have changed a file's content. On Linux, writes count only when the file is
/// closed, because an earlier read could see a partial file.
fn is_relevant(kind: &EventKind) -> bool {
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
    async fn follows_an_imported_file_also_after_its_folder_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let (rules, shared) = (dir.path().join("hunt"), dir.path().join("shared"));
        for folder in [&rules, &shared] {
            std::fs::create_dir(folder).unwrap();
        }
        let main = "import \"../shared/z.rules.hcl\" {}\n";
        std::fs::write(rules.join("a.rules.hcl"), main).unwrap();
        std::fs::write(shared.join("z.rules.hcl"), "one").unwrap();
        let mut watch = Watch::start(&rules, cairn_sources::read).unwrap();
        watch.set_baseline(&cairn_sources::read(&rules).unwrap());
        std::fs::write(shared.join("z.rules.hcl"), "two").unwrap();
        assert_eq!(text(&mut watch).await, "two");
        std::fs::remove_dir_all(&shared).unwrap();
        assert!(!text(&mut watch).await.contains("two"));
        // Lets it poll while the file is missing.
        assert!(tokio::time::timeout(POLL_PERIOD * 2, watch.next()).await.is_err());
        std::fs::create_dir(&shared).unwrap();
        for edit in ["three", "seven"] {
            let mut file = std::fs::File::create(shared.join("z.rules.hcl")).unwrap();
            std::io::Write::write_all(&mut file, edit.as_bytes()).unwrap();
            file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
            assert_eq!(text(&mut watch).await, edit);
        }
    }

    #[tokio::test]
    async fn reports_each_edit_once_and_ignores_touch() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("a.rules.hcl");
        std::fs::write(&file, "one").unwrap();
        let mut watch = Watch::start(dir.path(), cairn_sources::read).unwrap();
        watch.set_baseline(&cairn_sources::read(dir.path()).unwrap());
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

    /// A rescan opens and reads files. If that counted as a change, an idle `dev` would rescan forever.
    #[test]
    fn completed_writes_trigger_rescan_but_reads_do_not() {
        use notify::event::{CreateKind, DataChange, RemoveKind, RenameMode};
        for (kind, expected) in [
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
            assert_eq!(is_relevant(&kind), expected, "{kind:?}");
        }
    }

    #[test]
    fn debounce_extends_up_to_limit() {
        let first = Instant::now();
        assert_eq!(debounce_deadline(first, first), first + DEBOUNCE);
        assert_eq!(debounce_deadline(first, first + DEBOUNCE), first + 2 * DEBOUNCE);
        assert_eq!(debounce_deadline(first, first + DEBOUNCE_MAX), first + DEBOUNCE_MAX);
    }

    #[tokio::test]
    async fn follows_replaced_ancestor_and_switched_symlink() {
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
            watch.set_baseline(&cairn_sources::read(&at(rules)).unwrap());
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
            Edit::Ignored(found) => found[0].name.clone(),
        }
    }

    #[tokio::test]
    async fn misnamed_rule_file_is_reported_once() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("a.rules.hcl");
        std::fs::write(&file, "one").unwrap();
        let mut watch = Watch::start(dir.path(), cairn_sources::read).unwrap();
        watch.set_baseline(&cairn_sources::read(dir.path()).unwrap());
        std::fs::write(dir.path().join("spring.hcl"), "").unwrap();
        assert_eq!(text(&mut watch).await, "spring.hcl");
        std::fs::write(&file, "two").unwrap();
        assert_eq!(text(&mut watch).await, "two");
    }

    #[tokio::test]
    async fn follows_replaced_folder() {
        let home = tempfile::tempdir().unwrap();
        let rules = home.path().join("rules");
        let make = |dir: &Path, text: &str| {
            std::fs::create_dir(dir).unwrap();
            std::fs::write(dir.join("a.rules.hcl"), text).unwrap();
        };
        make(&rules, "one");
        let mut watch = Watch::start(&rules, cairn_sources::read).unwrap();
        watch.set_baseline(&cairn_sources::read(&rules).unwrap());
        // Delete, recreate and edit the folder.
        std::fs::remove_dir_all(&rules).unwrap();
        assert!(text(&mut watch).await.contains("rules"));
        std::fs::create_dir(&rules).unwrap();
        assert!(text(&mut watch).await.contains("no *.rules.hcl"));
        std::fs::write(rules.join("a.rules.hcl"), "two").unwrap();
        assert_eq!(text(&mut watch).await, "two");
        // Rename another folder to the watched path.
        make(&home.path().join("other"), "three");
        std::fs::rename(&rules, home.path().join("old")).unwrap();
        std::fs::rename(home.path().join("other"), &rules).unwrap();
        while text(&mut watch).await != "three" {}
        std::fs::write(rules.join("a.rules.hcl"), "four").unwrap();
        assert_eq!(text(&mut watch).await, "four");
        // Files next to the folder are ignored.
        std::fs::write(home.path().join("b.rules.hcl"), "five").unwrap();
        std::fs::write(rules.join("a.rules.hcl"), "six").unwrap();
        assert_eq!(text(&mut watch).await, "six");
    }
}
