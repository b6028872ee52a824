//! The swap file yields its space on a small volume.

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use cairn_gossip::paged::{Page, Swap as _};

use super::*;
use crate::free_space::free_bytes;

const MIB: usize = 1 << 20;
const PAGE_BYTES: usize = 4_096;

/// Runs the calling test again, in a private mount namespace. There, returns the path of a tmpfs of this size.
fn volume(size_mib: usize) -> Option<PathBuf> {
    const VARIABLE: &str = "CAIRN_TEST_VOLUME";
    if let Some(path) = std::env::var_os(VARIABLE) {
        return Some(path.into());
    }
    let (dir, test) = (tempfile::tempdir().unwrap(), std::thread::current());
    let mount = format!("mount -t tmpfs -o size={size_mib}m tmpfs \"${VARIABLE}\" && exec \"$@\"");
    let mut again = Command::new("unshare");
    again.args(["--mount", "sh", "-c", &mount, "sh"]).arg(std::env::current_exe().unwrap());
    again.args(["--ignored", "--exact", test.name().unwrap()]).env(VARIABLE, dir.path());
    let output = again.output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains(" 1 passed"), "{output:?}");
    None
}

/// Pages of an index, each with its own content.
struct Index(Vec<Arc<dyn Page>>);

impl Index {
    fn page(number: usize) -> Vec<u8> {
        (number as u64).to_le_bytes().repeat(PAGE_BYTES / 8)
    }

    fn new(store: &Store, bytes: usize) -> Index {
        let write = |number| store.inner.swap.clone().write(&Index::page(number)).unwrap();
        Index((0..bytes / PAGE_BYTES).map(write).collect())
    }

    fn is_intact(&self) -> bool {
        self.0.iter().enumerate().all(|(number, page)| page.read() == Some(Index::page(number)))
    }
}

/// Checks the space, as the agent's poll does, until the swap file has a size in this range.
fn poll_until_swap_has(store: &Store, bytes: std::ops::RangeInclusive<usize>) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !bytes.contains(&(store.inner.swap.used_bytes() as usize)) {
        assert!(Instant::now() < deadline, "{} bytes", store.inner.swap.used_bytes());
        let _ = store.check_space(0);
        std::thread::yield_now();
    }
}

fn write_blob(fixture: &Fixture, bytes: usize) {
    let blob = Write::Blob { digest: Digest::of(b"blob"), bytes: vec![1; bytes].into() };
    fixture.write(vec![blob], vec![]);
}

/// Takes the free space, apart from `left_bytes`.
fn fill(volume: &Path, left_bytes: usize) -> PathBuf {
    let (path, length) = (volume.join("filler"), free_bytes(volume) - left_bytes as u64);
    let file = fs::File::create(&path).unwrap();
    rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, length).unwrap();
    path
}

#[test]
#[ignore = "needs root and unshare"]
fn a_small_volume_holds_an_image_and_a_version_beside_the_index() {
    let Some(volume) = volume(56) else { return };
    let fixture = open(&volume.join("state")).unwrap();
    let index = Index::new(&fixture.store, 40 * MIB);
    // An image is written without a check of the space.
    let dir = fixture.store.dir();
    dir.write_cached(&dir.path("images/large.img"), &vec![1; 20 * MIB]).unwrap();
    write_blob(&fixture, 25 * MIB);
    assert!(index.is_intact());
}

#[test]
#[ignore = "needs root and unshare"]
fn a_write_takes_the_space_of_the_index() {
    let Some(volume) = volume(200) else { return };
    let fixture = open(&volume.join("state")).unwrap();
    let index = Index::new(&fixture.store, 24 * MIB);
    poll_until_swap_has(&fixture.store, 24 * MIB..=24 * MIB);
    fill(&volume, 0);
    write_blob(&fixture, 20 * MIB);
    assert!(index.is_intact());
}

#[test]
#[ignore = "needs root and unshare"]
fn the_index_yields_only_what_is_needed_and_returns() {
    let Some(volume) = volume(200) else { return };
    let Fixture { store, .. } = &open(&volume.join("state")).unwrap();
    let index = Index::new(store, 24 * MIB);
    poll_until_swap_has(store, 24 * MIB..=24 * MIB);

    let filler = fill(&volume, 24 * MIB);
    poll_until_swap_has(store, 16 * MIB..=16 * MIB);
    fs::remove_file(filler).unwrap();
    poll_until_swap_has(store, 24 * MIB..=24 * MIB);

    // No client is refused for space that the index has.
    fill(&volume, 0);
    store.check_space(MIB).unwrap();
    poll_until_swap_has(store, 0..=0);
    assert!(store.check_space(20 * MIB).unwrap_err().is_full());
    assert!(index.is_intact());
}

#[test]
#[ignore = "needs root and unshare"]
fn a_large_version_takes_the_space_for_its_image_from_the_index() {
    for is_upload in [false, true] {
        let Some(volume) = volume(160) else { return };
        let state = tempfile::tempdir_in(volume).unwrap();
        let fixture = open(&state.path().join("state")).unwrap();
        let index = Index::new(&fixture.store, 80 * MIB);
        poll_until_swap_has(&fixture.store, 80 * MIB..=80 * MIB);
        let mut spool = fixture.store.spool();
        if is_upload {
            spool.add(Digest::of(b"blob"), &vec![1; 50 * MIB]).unwrap();
        } else {
            write_blob(&fixture, 50 * MIB);
        }
        let dir = fixture.store.dir();
        dir.write_cached(&dir.path("images/large.img"), &vec![1; 50 * MIB]).unwrap();
        assert!(index.is_intact());
    }
}
