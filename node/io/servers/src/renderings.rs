//! The rendered templates of recently live versions, so that a missing value cannot block a rollback.
//!
//! The file is a format byte, then a postcard list of bundle digests with their renderings, newest first.

use cairn_merkle::{Digest, decode};

use crate::access::Access;
use crate::render::Rendered;
use crate::root::{Result, Root};

const PATH: &str = ".cairn/renderings";
const FORMAT: u8 = 1;
/// More than the length of a channel's rollback history.
const VERSIONS_MAX: usize = 32;
const BYTES_MAX: usize = 96 << 20;

fn read(home: &Root) -> Result<Vec<(Digest, Vec<Rendered>)>> {
    let bytes = home.read(PATH)?.unwrap_or_default();
    let list = bytes.strip_prefix(&[FORMAT]).and_then(|body| decode::from_bytes(body).ok());
    Ok(list.unwrap_or_default())
}

pub(crate) fn find(home: &Root, version: Digest) -> Option<Vec<Rendered>> {
    read(home).ok()?.into_iter().find_map(|(digest, files)| (digest == version).then_some(files))
}

pub(crate) fn retain(home: &Root, version: Digest, files: &[Rendered]) -> Result<()> {
    let (stored, mut size) = (read(home)?, 0);
    if files.is_empty() || stored.first().is_some_and(|one| one.0 == version && one.1 == files) {
        return Ok(());
    }
    let older = stored.iter().filter(|one| one.0 != version).map(|one| (one.0, one.1.as_slice()));
    let list = std::iter::once((version, files)).chain(older).take(VERSIONS_MAX);
    let list = list.take_while(|(_, files)| {
        size += files.iter().map(|file| file.path.len() + file.bytes.len()).sum::<usize>();
        size <= BYTES_MAX
    });
    let bytes = postcard::to_vec(&(FORMAT, list.collect::<Vec<_>>())).expect("plain data");
    home.replace(PATH, &bytes[..], Access::PRIVATE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_is_stable_and_retention_is_bounded() {
        let dir = tempfile::tempdir().unwrap();
        let home = Root::open(dir.path()).unwrap();
        let files =
            vec![Rendered { path: "a".to_owned(), bytes: b"bc".to_vec(), has_secret: true }];
        retain(&home, Digest([0; 32]), &files).unwrap();
        assert_eq!(home.read(PATH).unwrap().unwrap(), include_bytes!("golden/renderings-1.bin"));
        (1..=32).for_each(|version| retain(&home, Digest([version; 32]), &files).unwrap());
        assert!([0, 1].map(|version| find(&home, Digest([version; 32]))) == [None, Some(files)]);
    }
}
