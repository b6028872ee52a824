//! Relative links in Markdown files resolve, and the manual's index lists every page.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

const INDEX: &str = "docs/README.md";
/// The book's table of contents.
const SUMMARY: &str = "docs/SUMMARY.md";

/// Folders that hold no source files.
const UNTRACKED: [&str; 4] = [".git", ".venv", "node_modules", "target"];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// Every Markdown file of the source tree, relative to the root. It walks the tree instead of asking git,
/// so that the test also runs in a source archive.
fn pages() -> Vec<PathBuf> {
    let (mut folders, mut pages) = (vec![root().to_owned()], Vec::new());
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
            let name = entry.file_name().to_string_lossy().into_owned();
            if entry.file_type().unwrap().is_dir() && !UNTRACKED.contains(&name.as_str()) {
                folders.push(entry.path());
            } else if name.ends_with(".md") {
                pages.push(entry.path().strip_prefix(root()).unwrap().to_owned());
            }
        }
    }
    assert!(pages.contains(&PathBuf::from(INDEX)), "{INDEX} was not found");
    pages
}

/// The lines outside fenced code blocks.
fn prose(markdown: &str) -> Vec<&str> {
    let mut open = None;
    let outside = markdown.lines().filter(|line| {
        let ticks = line.trim_start().bytes().take_while(|byte| *byte == b'`').count();
        match open {
            None if ticks < 3 => return true,
            None => open = Some(ticks),
            Some(fence) if ticks >= fence => open = None,
            Some(_) => {}
        }
        false
    });
    outside.collect()
}

/// The text without its code spans. A span ends at a run of as many backticks as opened it.
fn without_code(mut text: &str) -> String {
    let mut plain = String::new();
    while let Some(start) = text.find('`') {
        plain.push_str(&text[..start]);
        let rest = text[start..].trim_start_matches('`');
        let ticks = &text[start..text.len() - rest.len()];
        text = rest.split_once(ticks).map_or(rest, |(_, after)| after);
    }
    plain + text
}

/// The targets of inline links, images and link definitions, except those with a URL scheme.
fn links(markdown: &str) -> Vec<String> {
    let mut targets = Vec::new();
    for paragraph in prose(markdown).join("\n").split("\n\n").map(without_code) {
        let inline = paragraph.split("](").skip(1);
        let defined =
            paragraph.lines().filter_map(|line| Some(line.strip_prefix('[')?.split_once("]: ")?.1));
        let found = inline.chain(defined).filter_map(|rest| rest.split([')', ' ', '\n']).next());
        targets.extend(found.filter(|target| !target.contains(':')).map(str::to_owned));
    }
    targets
}

/// The anchors that GitHub gives to the headings. A repeated one gets `-1`, `-2` and so on.
fn anchors(markdown: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for line in prose(markdown).into_iter().filter(|line| line.starts_with('#')) {
        let Some(title) = line.trim_start_matches('#').strip_prefix(' ') else { continue };
        let mut slug = title.trim().to_lowercase().replace(' ', "-");
        slug.retain(|c| c.is_alphanumeric() || c == '-' || c == '_');
        let (mut anchor, mut repeats) = (slug.clone(), 0);
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{slug}-{repeats}");
        }
    }
    anchors
}

/// Returns a page's links whose target file or heading does not exist.
fn broken_links(page: &Path) -> Vec<String> {
    let resolves = |link: &str| {
        let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
        let target = if path.is_empty() { page.to_owned() } else { page.with_file_name(path) };
        if anchor.is_empty() {
            return target.exists();
        }
        fs::read_to_string(target).is_ok_and(|text| anchors(&text).contains(anchor))
    };
    links(&fs::read_to_string(page).unwrap()).into_iter().filter(|link| !resolves(link)).collect()
}

#[test]
fn every_relative_link_resolves() {
    let mut found = Vec::new();
    for page in pages() {
        let links = broken_links(&root().join(&page));
        found.extend(links.iter().map(|link| format!("{}: {link}", page.display())));
    }
    assert!(found.is_empty(), "broken links:\n{}", found.join("\n"));
}

#[test]
fn the_index_and_the_book_list_every_page() {
    for list in [INDEX, SUMMARY] {
        let listed = links(&fs::read_to_string(root().join(list)).unwrap());
        let is_listed = |name: &Path| listed.iter().any(|link| Path::new(link) == name);
        let mut missing = pages();
        missing.retain(|page| {
            ![INDEX, SUMMARY].map(Path::new).contains(&page.as_path())
                && page.strip_prefix("docs").is_ok_and(|name| !is_listed(name))
        });
        assert!(missing.is_empty(), "{list} does not link to {missing:?}");
    }
}

#[test]
fn missing_files_and_headings_are_found_outside_code() {
    let folder = tempfile::tempdir().unwrap();
    let other = "# C\n## C++\n## The `--for` flag\n```sh\n# comment\n```\n";
    fs::write(folder.path().join("other.md"), other).unwrap();
    let page = folder.path().join("page.md");
    let text = "# Top\n\
        [a](#top) [b](other.md#c-1) [c](other.md#the---for-flag) [d](https://example.com/none)\n\
        `[e](span.md)` ``[f](`span`.md)``\n\
        ````\n```\n[g](fenced.md)\n````\n\
        [h](#none) [two\nlines](none.md) ![i](none.png \"title\") [`j`](other.md#comment)\n\n\
        [k]: other.md#c-2\n";
    fs::write(&page, text).unwrap();
    assert_eq!(
        broken_links(&page),
        ["#none", "none.md", "none.png", "other.md#comment", "other.md#c-2"]
    );
}
