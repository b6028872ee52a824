//! The processes below a process, according to Linux's `/proc`. Other systems list none.

use std::fs;

#[derive(Debug)]
pub struct Descendant {
    pub id: u32,
    pub parent: u32,
    /// The first 15 bytes of the program's name.
    pub name: String,
}

/// Returns the children of `ancestor`, then theirs, and so on.
pub fn descendants(ancestor: u32) -> Vec<Descendant> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let mut others = Vec::from_iter(ids.filter_map(read));
    let mut found = Vec::from_iter(others.extract_if(.., |other| other.parent == ancestor));
    let mut index = 0;
    while let Some(&Descendant { id, .. }) = found.get(index) {
        found.extend(others.extract_if(.., |other| other.parent == id));
        index += 1;
    }
    found
}

/// Parses `ID (NAME) STATE PARENT …`. The name may contain any byte.
fn read(id: u32) -> Option<Descendant> {
    let stat = fs::read(format!("/proc/{id}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    let (name, fields) = stat.split_once('(')?.1.rsplit_once(')')?;
    let parent = fields.split_whitespace().nth(1)?.parse().ok()?;
    Some(Descendant { id, parent, name: name.to_owned() })
}
