use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};

use cairn_core::files::Integrity;
use cairn_template::Patterns;
use tempfile::TempDir;

use super::*;
use crate::config::{Hooks, Instance};
use crate::tree::list_dir;

/// An instance in `game`, which rewrites `*.ini`, beside the folder `outside`.
struct Host {
    dir: TempDir,
    site: Site,
}

/// Parses `PATH=TEXT ...`. The text `secret` counts as one.
fn tree(files: &str) -> Tree<'_> {
    let files = files.split(' ').filter_map(|file| file.split_once('='));
    let mut tree = Tree::new(files.clone().map(|(path, text)| (path, text.as_bytes())));
    tree.secret = files.filter(|one| one.1 == "secret").map(|one| one.0.to_owned()).collect();
    tree
}

fn open(dir: &TempDir, mode: Option<u32>) -> Result<Site> {
    let directory = dir.path().join("game");
    let server = Server {
        layout: Layout::Instance(Instance { name: "one".to_owned(), directory, block: None, mode }),
        hooks: Hooks { reload: Some("true".to_owned()), ..Hooks::default() },
        rewritten: Patterns::new(&["*.ini".to_owned()]).unwrap(),
        ..Server::default()
    };
    Site::open(Arc::new(server), dir.path()).map(Option::unwrap)
}

/// Lists the files below a folder as `PATH=TEXT`, and its empty folders.
fn listing(folder: &Path) -> Vec<String> {
    let mut all = Vec::new();
    for name in list_dir(folder).unwrap_or_default().iter().filter(|name| *name != ".cairn") {
        let (path, name) = (folder.join(name), name.display());
        match (fs::read_to_string(&path), listing(&path)) {
            (Ok(text), _) => all.push(format!("{name}={text}")),
            (_, inner) if inner.is_empty() => all.push(format!("{name}/")),
            (_, inner) => all.extend(inner.iter().map(|one| format!("{name}/{one}"))),
        }
    }
    all.sort();
    all
}

impl Host {
    fn with(files: &str) -> Host {
        Host::with_mode(files, Some(0o664))
    }

    fn with_mode(files: &str, mode: Option<u32>) -> Host {
        let dir = TempDir::new().unwrap();
        fs::create_dir(dir.path().join("outside")).unwrap();
        let mut host = Host { site: open(&dir, mode).unwrap(), dir };
        host.deploy(files, false);
        host
    }

    fn restart(&mut self) {
        // Closing is not enough: another test's child process may have inherited the descriptor.
        let lock = if self.site.versions.is_some() { crate::versions::LOCK } else { LOCK };
        fs::remove_file(self.path(lock)).unwrap();
        self.site = Site::open(self.site.server.clone(), self.dir.path()).unwrap().unwrap();
    }

    fn install(&mut self, files: &str, is_rollback: bool) -> Result<Option<Changes>> {
        self.site.install(Digest::of(files.as_bytes()), tree(files), is_rollback)
    }

    /// Installs and reloads. Returns the changed files.
    fn deploy(&mut self, files: &str, is_rollback: bool) -> String {
        self.site.stage(tree(files), is_rollback).unwrap();
        let Some(changes) = self.install(files, is_rollback).unwrap() else {
            return String::new();
        };
        self.site.mark_reloaded(&[]).unwrap();
        Vec::from_iter(changes.paths).join(" ")
    }

    fn path(&self, path: &str) -> PathBuf {
        self.site.home.join(path)
    }

    fn edit(&self, path: &str, text: &str) {
        fs::create_dir_all(self.path(path).parent().unwrap()).unwrap();
        fs::write(self.path(path), text).unwrap();
    }

    #[track_caller]
    fn expect(&self, files: &str, backups: &str) {
        assert_eq!(listing(&self.site.home).join(" "), files);
        let all = listing(&self.path(".cairn/backups"));
        let all: Vec<_> = all.iter().map(|one| one.split_once('/').unwrap().1).collect();
        assert_eq!(all.join(" "), backups);
    }
}

#[test]
fn only_managed_files_and_folders_change() {
    let mut host = Host::with("a=1 b=1 maps/x=1 mods/m/y=1");
    host.edit("maps/own", "map");
    fs::create_dir(host.path("save")).unwrap();
    let times = |host: &Host| ["a", "b"].map(|path| host.path(path).metadata().unwrap().mtime());
    let before = times(&host);
    assert_eq!(host.deploy("a=2 b=1 save/z=1", false), "a maps/x mods/m/y save/z");
    assert!(times(&host)[0] > before[0] && times(&host)[1] == before[1]);
    host.deploy("a/inner=3", false);
    host.deploy("a=4", false);
    host.expect("a=4 maps/own=map save/", "");
    assert!(open(&host.dir, None).is_err(), "a second agent");
}

#[test]
fn edits_are_drift_until_the_server_reloads() {
    let files = "a=1 b=1 c.ini=1";
    let mut host = Host::with(files);
    host.edit("a", "edit");
    host.edit("c.ini", "rewritten");
    fs::remove_file(host.path("b")).unwrap();
    assert_eq!(host.deploy(files, false), "");
    assert_eq!(host.site.drift().unwrap(), "a is modified, b is missing");
    for _ in 0..2 {
        host.restart();
        assert_eq!(host.deploy(files, false), "");
        assert!(host.site.drift().unwrap().starts_with("a was restored, but the server has not"));
        host.expect("a=1 b=1 c.ini=rewritten", "a=edit");
    }
    for changed in ["a b", ""] {
        host.site.require_repair().unwrap();
        assert_eq!((host.deploy(files, false), host.site.drift()), (changed.to_owned(), None));
    }
}

#[test]
fn new_edits_and_their_repair_outlive_a_restart() {
    let baseline = "a=1 own=1";
    let integrity = |host: &mut Host| {
        host.site.drift();
        host.site.edits().since(Digest::of(baseline.as_bytes()))
    };
    // The second version changes no file.
    for target in ["a=2 own=1", "own=1 a=1"] {
        let mut host = Host::with(baseline);
        host.edit("own", "rewritten");
        host.deploy(target, false);
        host.edit("own", "rewritten");
        for expected in [Integrity::Intact, Integrity::Edited, Integrity::Repaired] {
            match expected {
                Integrity::Intact => {}
                Integrity::Edited => host.edit("a", "edit"),
                Integrity::Repaired => host.site.require_repair().unwrap(),
            }
            for _ in 0..3 {
                host.deploy(target, false);
                assert_eq!(integrity(&mut host), expected, "{target}");
                host.restart();
            }
        }
    }
}

#[test]
fn only_a_repair_ends_an_edit_in_either_layout_with_or_without_a_reload_command() {
    for case in 0..8 {
        let [is_instance, has_reload, is_put_back] = [1, 2, 4].map(|bit| case & bit != 0);
        let mut host = Host::with("");
        let mut server = Server { channel: "g/p".to_owned(), ..(*host.site.server).clone() };
        server.hooks.reload.take_if(|_| !has_reload);
        if !is_instance {
            server.layout = Layout::Current { root: host.dir.path().join("files") };
        }
        host.site.server = Arc::new(server);
        host.restart();
        let integrity = |host: &mut Host| {
            host.deploy("a=2 b.ini=1", false);
            host.site.drift();
            host.site.edits().since(Digest::of(b"a=1"))
        };
        host.deploy("a=1", false);
        integrity(&mut host);
        let folder = host.site.server.folder().unwrap();
        fs::remove_file(folder.join("b.ini")).unwrap();
        assert_eq!(integrity(&mut host), Integrity::Intact, "case {case}");
        fs::remove_file(folder.join("a")).unwrap();
        assert_eq!(integrity(&mut host), Integrity::Edited, "case {case}");
        if is_put_back {
            fs::write(folder.join("a"), "2").unwrap();
        }
        host.restart();
        // Another version with the same files.
        host.deploy("b.ini=1 a=2", false);
        assert_eq!(integrity(&mut host), Integrity::Edited, "case {case}");
        host.site.require_repair().unwrap();
        assert_eq!(host.deploy("a=2 b.ini=1", false), if has_reload { "a" } else { "" });
        assert_eq!(integrity(&mut host), Integrity::Repaired, "case {case}");
    }
}

#[test]
fn a_version_that_changes_no_file_needs_no_writable_manifest() {
    let mut host = Host::with("a=1 b=1");
    host.edit(".cairn/.cairn.tmp/obstacle", "");
    assert_eq!(host.deploy("b=1 a=1", true), "");
    assert!(host.install("a=2 b=1", false).is_err());
}

#[test]
fn the_loaded_set_outlives_a_restart_but_not_an_interrupted_reload() {
    for (is_postponed, edit, is_same) in
        [(true, "1", true), (false, "1", false), (true, "edit", false)]
    {
        let mut host = Host::with("a=1 b=1");
        host.edit("b", edit);
        host.install("a=2 b=1", false).unwrap();
        let (loaded, _) = host.site.begin_reload();
        if is_postponed {
            host.site.replace_loaded(loaded);
        }
        host.restart();
        assert!(host.install("a=1 b=1", true).unwrap().is_some());
        assert_eq!(host.site.begin_reload().1, is_same);
    }
}

#[test]
fn an_adopted_file_keeps_its_mode_unless_the_settings_name_one() {
    let paths = ["start", "private", "setuid", "rcon", "open"];
    for (setting, expected) in [
        (None, [0o755, 0o600, 0o750, 0o600, 0o640, 0o644]),
        (Some(0o664), [0o664, 0o664, 0o664, 0o660, 0o660, 0o664]),
    ] {
        let mut host = Host::with_mode("", setting);
        for (path, mode) in paths.into_iter().zip([0o755, 0o600, 0o6750, 0o600, 0o644]) {
            host.edit(path, "1");
            fs::set_permissions(host.path(path), fs::Permissions::from_mode(mode)).unwrap();
        }
        for text in ["1", "2"] {
            let files = format!("start={text} private={text} setuid={text} new={text}");
            host.deploy(&format!("{files} rcon=secret open=secret"), false);
            let mode = |path: &&str| host.path(path).metadata().unwrap().mode() & 0o7777;
            assert_eq!(Vec::from_iter(paths.iter().chain(&["new"]).map(mode)), expected);
            fs::remove_file(host.path("start")).unwrap();
            host.restart();
        }
    }
}

#[test]
fn a_script_that_an_administrator_made_executable_stays_so() {
    let mut host = Host::with_mode("start=1", None);
    fs::set_permissions(host.path("start"), fs::Permissions::from_mode(0o750)).unwrap();
    host.deploy("start=2", false);
    assert_eq!(host.path("start").metadata().unwrap().mode() & 0o777, 0o750);
}

#[test]
fn a_rewritten_file_stays_as_it_is_when_a_version_drops_it_and_brings_it_back() {
    let mut host = Host::with("a=1 bans.ini=1");
    host.edit("bans.ini", "more");
    assert_eq!(host.deploy("a=2", false), "a");
    host.restart();
    assert_eq!(host.deploy("a=1 bans.ini=1", true), "a");
    host.deploy("a=1 bans.ini=1 new.ini=1 used.ini=1", false);
    host.edit("used.ini", "more");
    host.deploy("a=1 bans.ini=1", true);
    host.expect("a=1 bans.ini=more used.ini=more", "");
    assert_eq!(host.site.drift(), None);

    assert_eq!(host.deploy("a=1", false), "");
    host.install("a=2", false).unwrap();
    host.install("a=1", true).unwrap();
    assert!(host.site.begin_reload().1, "the server runs these files already");
}

#[test]
fn rolling_back_an_adoption_keeps_what_the_server_has_written_since() {
    for (adopted, expected) in [("1", "more"), ("2", "1")] {
        let mut host = Host::with("");
        host.edit("bans.ini", "1");
        host.deploy(&format!("bans.ini={adopted}"), false);
        host.edit("bans.ini", "more");
        host.deploy("", true);
        assert_eq!(listing(&host.site.home), [format!("bans.ini={expected}")]);
    }
}

#[test]
fn rewritten_file_is_installed_again_until_the_server_has_loaded_it() {
    let mut host = Host::with("c.ini=1");
    for _ in 0..3 {
        host.edit("c.ini", "old");
        assert!(host.install("c.ini=2", false).unwrap().is_some());
        host.site.reinstall(tree("c.ini=2"), &["c.ini".to_owned()].into()).unwrap();
        host.expect("c.ini=2", "c.ini=old");
    }
}

#[test]
fn only_a_rollback_restores_a_file_that_a_release_took_over() {
    for (is_rollback, files) in [(true, "a=1 bans=own"), (false, "a=1")] {
        let mut host = Host::with("a=1");
        host.edit("bans", "own");
        host.deploy("a=1 bans=2", false);
        host.deploy("a=1", is_rollback);
        host.expect(files, "bans=own");
    }
}

#[test]
fn first_files_are_rolled_back_after_a_crash() {
    let mut host = Host::with("");
    host.edit("a", "own");
    host.deploy("a=2", false);
    host.site.stage(tree(""), true).unwrap();
    host.restart();
    host.deploy("", false);
    host.expect("a=own", "a=own");
}

#[test]
fn unchanged_file_behind_a_link_does_not_block_a_rollback() {
    let mut host = Host::with("a=2 maps/x=1");
    remove(&host.path("maps")).unwrap();
    symlink("../outside", host.path("maps")).unwrap();
    assert_eq!(host.deploy("a=1 maps/x=1", true), "a");
    assert_eq!(host.site.drift().unwrap(), "maps/x is missing");
}

#[test]
fn interrupted_install_completes_with_either_version() {
    let (old, new) = ("a=1 old=1", "a=2 mods/x=2 new=2");
    for files in [old, new] {
        let mut host = Host::with(old);
        host.edit("mods", "an obstacle");
        assert!(host.install(new, false).is_err());
        fs::rename(host.path("mods"), host.path(".cairn.tmp")).unwrap();
        host.restart();
        assert_eq!(host.deploy(files, false), "a mods/x new old");
        host.expect(files, "");
    }
}

#[test]
fn links_never_lead_outside() {
    let mut host = Host::with("a=1 b=1 mods/x=1");
    host.edit("../outside/x", "1");
    for path in ["a", "b", "mods"] {
        remove(&host.path(path)).unwrap();
    }
    symlink("../outside/x", host.path("a")).unwrap();
    symlink("../outside/x", host.path(".cairn.tmp")).unwrap();
    fs::hard_link(host.path("../outside/x"), host.path("b")).unwrap();
    symlink("../outside", host.path("mods")).unwrap();
    assert!(host.site.stage(tree("mods/x=2"), false).is_err());
    assert!(host.install("a=2 b=2 mods/x=2", false).is_err());
    host.deploy("a=3 b=3", false);
    remove(&host.path(".cairn")).unwrap();
    symlink("../outside", host.path(".cairn")).unwrap();
    assert!(host.install("a=4", false).is_err());
    assert_eq!(listing(&host.path("../outside")), ["x=1"]);
}

#[test]
fn secrets_are_not_world_readable() {
    let mut host = Host::with("etc/a=1 rcon.ini=secret");
    let mode = |path| host.path(path).metadata().unwrap().mode() & 0o777;
    assert_eq!(
        ["etc", "etc/a", "rcon.ini", ".cairn", MANIFEST].map(mode),
        [0o775, 0o664, 0o660, 0o700, 0o600]
    );
    fs::set_permissions(host.path("rcon.ini"), fs::Permissions::from_mode(0o644)).unwrap();
    assert_eq!(host.site.drift().unwrap(), "rcon.ini has a secret and is world-readable");
}

#[test]
fn lost_manifest_makes_every_file_foreign() {
    let mut host = Host::with("a=1 b=1");
    host.edit(MANIFEST, "{");
    host.deploy("a=2", false);
    host.expect("a=2 b=1", "a=1");
}

#[test]
fn manifest_format_is_stable() {
    for golden in [
        include_str!("../golden/manifest-1.json"),
        include_str!("../golden/manifest-1-loaded.json"),
        include_str!("../golden/manifest-1-edits.json"),
    ] {
        let manifest: Manifest = serde_json::from_str(golden).unwrap();
        assert_eq!(serde_json::to_string(&manifest).unwrap(), golden.trim_end());
    }
}

#[test]
fn exposed_secret_in_a_private_directory_is_drift_unless_the_server_rewrites_it() {
    let mut host = Host::with("a=secret b.ini=secret");
    for (path, mode) in [("", 0o770), ("a", 0o644), ("b.ini", 0o644)] {
        fs::set_permissions(host.path(path), fs::Permissions::from_mode(mode)).unwrap();
    }
    assert_eq!(host.site.drift().unwrap(), "a has a secret and is world-readable");
}

#[test]
fn lost_directory_stays_drift_when_a_candidate_is_staged() {
    let mut host = Host::with("a=1");
    remove(&host.site.home).unwrap();
    host.site.stage(tree("a=2"), false).unwrap();
    assert_eq!(host.site.drift().unwrap(), "a is missing");
}
