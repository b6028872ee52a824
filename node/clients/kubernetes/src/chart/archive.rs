//! A reproducible `.tgz` of a few small text files: the bytes do not depend on the user or the time.

use std::io;

use flate2::Compression;
use flate2::write::GzEncoder;
use tar::{Builder, EntryType, Header};

/// Builds a `ustar` archive in gzip framing, without a timestamp or compression: a few kilobytes are not worth
/// compressing, and a compressor's output could differ between processors.
pub(super) fn pack(files: &[(String, String)]) -> io::Result<Vec<u8>> {
    let mut archive = Builder::new(GzEncoder::new(Vec::new(), Compression::none()));
    for (name, text) in files {
        let mut header = Header::new_ustar();
        header.set_entry_type(EntryType::Regular);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(0);
        header.set_size(text.len() as u64);
        archive.append_data(&mut header, name, text.as_bytes())?;
    }
    archive.into_inner()?.finish()
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    #[ignore = "needs tar"]
    fn system_tar_extracts_archive() {
        let large = "rules\n".repeat(30_000);
        let long = format!("{}/templates/release.yaml", "r".repeat(128));
        let files = [(long.clone(), "one\n".to_owned()), ("a/c".to_owned(), large.clone())];
        let mut command = Command::new("tar");
        command.args(["-xzOf", "-", &long, "a/c"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut input = child.stdin.take().unwrap();
        let packed = pack(&files).unwrap();
        let writer = std::thread::spawn(move || input.write_all(&packed));
        let output = child.wait_with_output().unwrap();
        writer.join().unwrap().unwrap();
        assert!(output.status.success());
        assert_eq!(String::from_utf8(output.stdout).unwrap(), format!("one\n{large}"));
    }
}
