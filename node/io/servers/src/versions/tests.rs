use std::os::unix::fs::symlink;

use cairn_types::text::with_sources;
use tempfile::TempDir;

use super::*;

const HOUR_MS: u64 = 3_600_000;

fn tree(motd: &str) -> Tree<'_> {
    let files = [("config/motd", motd.as_bytes()), ("config/maps/crypt.xml", b"<map/>")];
    Tree::new(files.into_iter())
}

fn open(home: &TempDir) -> Versions {
    Versions::open(&home.path().join("srv/files"), "hunt/prod", 0).unwrap()
}

fn motd(directory: &Versions) -> String {
    fs::read_to_string(directory.path.join("current/config/motd")).unwrap()
}

fn is_intact(folder: &Path) -> bool {
    let root = Root::open(folder).unwrap();
    tree("one")
        .digests
        .iter()
        .all(|(path, digest)| root.inspect(path).unwrap().digest() == Some(*digest))
}

fn sets_count(directory: &Versions) -> usize {
    list_dir(&directory.path.join(VERSIONS)).unwrap().len()
}

#[test]
fn swap_keeps_the_old_folder_intact_and_links_unchanged_files() {
    let home = TempDir::new().unwrap();
    let mut directory = open(&home);
    let old = directory.swap(&tree("one"), 0).unwrap().folder;
    let staged = directory.stage(&tree("two"), 0).unwrap().unwrap();
    assert_eq!(motd(&directory), "one");
    assert_eq!(directory.swap(&tree("two"), 0).unwrap().folder, staged);
    assert_eq!(motd(&directory), "two");
    assert!(is_intact(&old));

    let link = fs::read_link(directory.path.join(CURRENT)).unwrap();
    assert_eq!(link, Path::new("versions").join(tree("two").name()));
    let map = staged.join("config/maps/crypt.xml").metadata().unwrap();
    assert_eq!((map.nlink(), map.mode() & 0o777), (2, 0o444));
}

#[test]
fn reload_stays_pending_across_restarts_until_recorded() {
    let home = TempDir::new().unwrap();
    let is_reloaded = |motd| open(&home).swap(&tree(motd), 0).unwrap().is_reloaded;
    assert!(!is_reloaded("one") && !is_reloaded("one"));
    open(&home).mark_reloaded().unwrap();
    assert!(is_reloaded("one"));
    // The server may have read "two" before the crash.
    assert!(!is_reloaded("two") && !is_reloaded("one"));
}

#[test]
fn every_kind_of_edit_is_repaired_without_writing_outside() {
    let edits: [fn(&Path, &Path) -> std::io::Result<()>; 9] = [
        |set, _| fs::remove_file(set.join("config/motd")),
        |set, _| fs::remove_dir_all(set),
        |set, _| fs::write(set.join("config/extra"), ""),
        |set, _| fs::write(set.join("new"), "eno").and(fs::rename(set.join("new"), motd_in(set))),
        |set, _| fs::remove_file(motd_in(set)).and(fs::create_dir(motd_in(set))),
        |set, outside| fs::remove_file(motd_in(set)).and(symlink(outside.join("x"), motd_in(set))),
        |set, outside| {
            fs::remove_dir_all(set.join("config")).and(symlink(outside, set.join("config")))
        },
        |set, outside| fs::remove_dir_all(set).and(symlink(outside, set)),
        |set, _| fs::remove_dir_all(set.ancestors().nth(4).unwrap()),
    ];
    fn motd_in(set: &Path) -> PathBuf {
        set.join("config/motd")
    }
    for (index, edit) in edits.iter().enumerate() {
        let (home, outside) = (TempDir::new().unwrap(), TempDir::new().unwrap());
        let mut directory = open(&home);
        let folder = directory.swap(&tree("one"), 0).unwrap().folder;
        directory.mark_reloaded().unwrap();
        edit(&folder, outside.path()).unwrap();
        drop(directory);
        let mut directory = open(&home);
        let keeps_folder = matches!(index, 0 | 2..=5);
        assert_eq!(
            directory.swap(&tree("one"), 0).unwrap().is_reloaded,
            keeps_folder,
            "edit {index}"
        );
        assert!(is_intact(&folder), "edit {index}");
        assert_eq!(motd(&directory), "one");
        assert!(list_dir(outside.path()).unwrap().is_empty(), "edit {index}");
    }
}

#[test]
fn crash_leftovers_are_removed_and_operator_files_are_kept() {
    let home = TempDir::new().unwrap();
    let mut directory = open(&home);
    let stale = format!("versions/{}", tree("stale").name());
    for folder in [".tmp/config", &stale, "current/seeded", "versions/backup"] {
        fs::create_dir_all(directory.path.join(folder)).unwrap();
    }
    directory.swap(&tree("one"), 7).unwrap();
    assert_eq!(motd(&directory), "one");
    let exists = [TEMPORARY, &stale, "current.replaced-7/seeded", "versions/backup"];
    assert_eq!(exists.map(|name| directory.path.join(name).exists()), [false, false, true, true]);
}

#[test]
fn swap_to_identical_files_is_a_no_op() {
    let home = TempDir::new().unwrap();
    let mut directory = open(&home);
    let own = directory.swap(&tree("one"), 0).unwrap().folder.join("config/users.db");
    directory.mark_reloaded().unwrap();
    fs::write(&own, "").unwrap();
    assert!(directory.swap(&tree("one"), 0).unwrap().is_reloaded && own.exists());
}

#[test]
fn foreign_and_edited_files_outlive_restarts_and_their_set() {
    let home = TempDir::new().unwrap();
    let folder = open(&home).swap(&tree("one"), 0).unwrap().folder;
    fs::write(folder.join("config/world.sav"), "world").unwrap();
    let mut directory = open(&home);
    directory.swap(&tree("one"), 0).unwrap();
    fs::remove_file(folder.join("config/motd")).unwrap();
    fs::write(folder.join("config/motd"), "edited").unwrap();
    for index in 1..=4 {
        directory.swap(&tree(&index.to_string()), index * HOUR_MS).unwrap();
    }
    let preserved = folder.with_extension(format!("preserved-{}", 4 * HOUR_MS));
    let mut names = list_dir(&preserved.join("config")).unwrap();
    names.sort();
    assert_eq!(names, ["motd", "world.sav"]);
}

#[test]
fn rollback_renews_the_time_of_changed_files_only() {
    let home = TempDir::new().unwrap();
    let mut directory = open(&home);
    let [one, two, back] = ["one", "two", "one"].map(|motd| {
        let config = directory.swap(&tree(motd), 0).unwrap().folder.join("config");
        ["motd", "maps/crypt.xml"].map(|name| config.join(name).metadata().unwrap().mtime())
    });
    assert!(one[0] < two[0] && two[0] < back[0] && one[1] == back[1]);
}

#[test]
fn cancelled_staging_leaves_nothing() {
    let home = TempDir::new().unwrap();
    let mut directory = open(&home);
    assert!(directory.stage(&tree("one").cancel_on(&true.into()), 0).is_err());
    assert!(sets_count(&directory) == 0 && !directory.path.join(TEMPORARY).exists());
}

#[test]
fn old_sets_are_deleted_and_formerly_live_sets_skip_the_check() {
    let home = TempDir::new().unwrap();
    let mut directory = open(&home);
    for index in 0..6 {
        directory.stage(&tree(&format!("rejected {index}")), index * HOUR_MS).unwrap();
        directory.stage(&tree(&index.to_string()), index * HOUR_MS).unwrap();
        directory.swap(&tree(&index.to_string()), index * HOUR_MS).unwrap();
    }
    assert_eq!(sets_count(&directory), 4);
    drop(directory);
    assert_eq!(open(&home).stage(&tree("0"), 0).unwrap(), None);
    assert!(open(&home).stage(&tree("rejected 0"), 0).unwrap().is_some());
}

#[test]
fn empty_version_is_ignored_until_the_channel_has_had_files() {
    let (home, empty) = (TempDir::new().unwrap(), Tree::new(std::iter::empty()));
    let mut directory = open(&home);
    assert_eq!(directory.stage(&empty, 0).unwrap(), None);
    assert!(directory.swap(&empty, 0).unwrap().is_reloaded);
    assert!(!directory.path.join(CURRENT).exists());
    directory.swap(&tree("one"), 0).unwrap();
    assert!(directory.stage(&empty, 0).unwrap().is_some(), "an empty folder needs the check");
    assert!(!directory.swap(&empty, 0).unwrap().is_reloaded);
    assert!(list_dir(&directory.path.join(CURRENT)).unwrap().is_empty());
}

#[test]
fn second_agent_and_symlinked_channel_directory_are_rejected() {
    let (home, outside) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let first = open(&home);
    let refusal = |channel| with_sources(&Versions::open(&first.root, channel, 0).err().unwrap());
    assert!(refusal("hunt/prod").contains("another agent"));
    symlink(outside.path(), first.root.join("linked")).unwrap();
    assert!(refusal("linked/prod").contains("create the directory"));
    assert!(list_dir(outside.path()).unwrap().is_empty());
}
