//! The fuzz target for the reader of the write-ahead log.
#![allow(clippy::unwrap_used, reason = "a panic is a finding")]

use cairn_merkle::decode;

use super::{BLOCK_BYTES, FILE_BYTES, Row, Salt, decode, encode};

const SALT: Salt = [7; 16];
const RECORDS: usize = 6;

/// Writes a log and corrupts it. The first bytes of `data` give the size of each record, and every further
/// three a block, an offset in it and a byte to write there.
///
/// The reader must return only intact rows, in order, and report every record that is missing before one of them.
pub fn fuzz_wal(data: &[u8]) {
    // A checksum does not stop the writer's own mistakes.
    let _ = decode::from_bytes::<Vec<Row>>(data);
    let Some((sizes, damage)) = data.split_first_chunk::<RECORDS>() else { return };
    let value_of = |position: usize| vec![sizes[position]; usize::from(sizes[position]) * 40];
    let mut file = Vec::new();
    for position in 0..RECORDS {
        let row = Row::Batch { position: position as u64, value: value_of(position).into() };
        file.extend(encode(&[row], &SALT).unwrap());
        file.resize(file.len().next_multiple_of(BLOCK_BYTES), 0);
    }
    let blocks = file.len() / BLOCK_BYTES;
    file.resize(FILE_BYTES, 0);
    for [block, offset, byte] in damage.as_chunks().0 {
        file[usize::from(*block) % blocks * BLOCK_BYTES + usize::from(*offset)] = *byte;
    }
    let (rows, loss) = decode(&file, &SALT);
    assert!(!damage.is_empty() || (rows.len(), loss) == (RECORDS, None));
    let mut next = 0;
    for (index, row) in rows.iter().enumerate() {
        let Row::Batch { position, value } = row else { panic!("a row that was not written") };
        let position = *position as usize;
        assert!(position >= next && *value == value_of(position));
        assert!(position == next || loss.is_some_and(|before| before >= index));
        next = position + 1;
    }
}

#[test]
fn corpus_inputs_pass_the_fuzz_target() {
    let corpus = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/fuzz/corpus/wal");
    for entry in std::fs::read_dir(corpus).unwrap() {
        fuzz_wal(&std::fs::read(entry.unwrap().path()).unwrap());
    }
}
