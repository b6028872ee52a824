//! A reproducible `.tgz` of a few small text files: the bytes do not depend on the user or the time.

use std::io::{self, Write as _};

use flate2::Compression;
use flate2::write::GzEncoder;

/// Size of a tar block, in bytes.
const BLOCK: usize = 512;

/// Size of the `name` field. A longer path is split at its first slash, and the directory goes into `prefix`.
const NAME: usize = 100;

/// Builds a `ustar` archive. The top directory, a name of at most 128 bytes, fits the 155-byte `prefix`.
pub(super) fn tar(files: &[(String, String)]) -> Vec<u8> {
    let mut archive = Vec::new();
    for (name, text) in files {
        let mut header = [0; BLOCK];
        let mut put = |at: usize, field: &[u8]| header[at..at + field.len()].copy_from_slice(field);
        let (folder, rest) =
            name.split_once('/').filter(|_| name.len() > NAME).unwrap_or(("", name.as_str()));
        put(0, rest.as_bytes());
        put(345, folder.as_bytes());
        put(100, b"0000644\0");
        put(108, b"0000000\0");
        put(116, b"0000000\0");
        put(124, format!("{:011o}\0", text.len()).as_bytes());
        put(136, b"00000000000\0");
        // The checksum is computed with its own field set to spaces.
        put(148, b"        ");
        put(156, b"0");
        put(257, b"ustar\x0000");
        let sum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
        header[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
        archive.extend_from_slice(&header);
        archive.extend_from_slice(text.as_bytes());
        archive.resize(archive.len().next_multiple_of(BLOCK), 0);
    }
    archive.resize(archive.len() + 2 * BLOCK, 0);
    archive
}

/// Wraps `bytes` in gzip framing, without a timestamp or compression: a few kilobytes are not worth
/// compressing, and a compressor's output could differ between processors.
pub(super) fn gzip(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::none());
    encoder.write_all(bytes)?;
    encoder.finish()
}

#[cfg(test)]
mod tests {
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
        let packed = gzip(&tar(&files)).unwrap();
        let writer = std::thread::spawn(move || input.write_all(&packed));
        let output = child.wait_with_output().unwrap();
        writer.join().unwrap().unwrap();
        assert!(output.status.success());
        assert_eq!(String::from_utf8(output.stdout).unwrap(), format!("one\n{large}"));
    }
}
