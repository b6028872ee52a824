//! `STATE/floor`: a controller's [recovery floor](cairn_control::startup::recovery), and the detection of a restored directory.
//!
//! The file has one line: the directory's [stamp](StateDir::fingerprint), then the floor, or `-` until it is known.
//! Further fields are ignored. Operators [declare](restore) a restore that keeps the stamp.

use std::sync::Arc;

use cairn_control::NodeRole;
use cairn_control::startup::recovery::Start;
use cairn_store::StateDir;
use cairn_types::text::with_sources;

use super::restore;

const FILE: &str = "floor";

/// Determines where a node's state comes from. `has_records` is whether its store has any channel record.
pub(crate) fn open(dir: &Arc<StateDir>, role: NodeRole, has_records: bool) -> Start {
    if role == NodeRole::Agent {
        restore::finish(dir);
        return Start::Blank;
    }
    let text = std::fs::read_to_string(dir.path(FILE)).unwrap_or_default();
    let mut fields = text.split_whitespace();
    let saved = fields.next().zip(fields.next());
    let is_copy = saved.is_some_and(|(stamp, _)| stamp != dir.fingerprint());
    if (is_copy && has_records) || restore::is_declared(dir) {
        return Start::Restored;
    }
    let floor = match saved {
        // The directory was written by a release before 0.6.
        None => has_records.then_some(0),
        Some(_) if !has_records && role == NodeRole::Controller => None,
        Some((_, floor)) => floor.parse().ok(),
    };
    if text != line(dir, floor) {
        write(dir, floor);
    }
    floor.map_or(Start::Blank, |floor| Start::Resumed { floor })
}

/// Stores the floor once it is known. Waits for the disk, once per state directory and restore.
pub(crate) fn save(dir: &Arc<StateDir>, floor: u64) {
    if floor > 0 {
        tracing::info!(
            floor,
            "the fleet was restored; new decisions get generations above the floor"
        );
    }
    if write(dir, Some(floor)) {
        restore::finish(dir);
    }
}

fn line(dir: &StateDir, floor: Option<u64>) -> String {
    format!("{} {}\n", dir.fingerprint(), floor.map_or("-".to_owned(), |floor| floor.to_string()))
}

/// A failure is only logged, so that a controller can start on a full disk.
fn write(dir: &Arc<StateDir>, floor: Option<u64>) -> bool {
    let result = dir.replace_bounded(FILE, line(dir, floor).into_bytes());
    if let Err(error) = &result {
        tracing::warn!(reason = with_sources(error), "cannot save the recovery floor");
    }
    result.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restart_resumes_only_a_settled_floor() {
        let home = tempfile::tempdir().unwrap();
        let dir = Arc::new(StateDir::open(&home.path().join("state")).unwrap());
        let text = || {
            std::fs::read_to_string(dir.path(FILE)).unwrap().replace(&dir.fingerprint(), "STAMP")
        };
        for has_records in [false, true] {
            assert_eq!(open(&dir, NodeRole::Controller, has_records), Start::Blank);
            assert_eq!(text(), "STAMP -\n");
        }
        save(&dir, 7);
        assert_eq!(text(), "STAMP 7\n");
        assert_eq!(open(&dir, NodeRole::Controller, true), Start::Resumed { floor: 7 });
        assert_eq!(open(&dir, NodeRole::Agent, true), Start::Blank);
    }

    #[test]
    fn copied_or_marked_directory_counts_as_restored() {
        let home = tempfile::tempdir().unwrap();
        let [first, copy] =
            ["a", "b"].map(|name| Arc::new(StateDir::open(&home.path().join(name)).unwrap()));
        let start = |dir: &Arc<StateDir>| open(dir, NodeRole::Embedded, true);
        assert_eq!(start(&first), Start::Resumed { floor: 0 });
        std::fs::copy(first.path(FILE), copy.path(FILE)).unwrap();
        std::fs::write(first.path("restored"), "").unwrap();
        for dir in [&first, &copy] {
            assert_eq!([start(dir), start(dir)], [Start::Restored; 2]);
            save(dir, 9);
            assert_eq!(start(dir), Start::Resumed { floor: 9 });
        }
    }
}
