//! `book`: builds the manual with mdBook in `target/book`, and checks the links of the result.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::fetch::conda;
use crate::step::{root, run, target_dir};

/// Installs mdBook and its plug-in for diagrams, and returns their directory.
pub(crate) fn fetch() -> Result<PathBuf, String> {
    Ok(conda("mdbook", &["mdbook=0.5", "mdbook-mermaid=0.17"])?.join("bin"))
}

/// Links to files outside `docs` lead to `repository`, a URL, or else to this checkout.
pub(crate) fn build(repository: Option<&str>) -> Result<(), String> {
    let programs = fetch()?;
    let (source, book) = (target_dir().join("book-source"), target_dir().join("book"));
    let checkout = format!("file://{}", root().display()).replace(' ', "%20");
    let repository = repository.unwrap_or(&checkout).trim_end_matches('/');
    let _ = fs::remove_dir_all(&source);
    copy(&root().join("docs"), &source.join("docs"), repository)
        .and_then(|()| fs::copy(root().join("book.toml"), source.join("book.toml")))
        .map_err(|error| format!("cannot copy the manual to {}: {error}", source.display()))?;
    run("diagrams", Command::new(programs.join("mdbook-mermaid")).arg("install").arg(&source))?;
    let mut mdbook = Command::new(programs.join("mdbook"));
    run(
        "book",
        mdbook.env("PATH", &programs).arg("build").arg(&source).arg("--dest-dir").arg(&book),
    )?;
    let broken =
        broken_links(&book).map_err(|error| format!("cannot read {}: {error}", book.display()))?;
    if !broken.is_empty() {
        return Err(format!("the book has broken links:\n{}", broken.join("\n")));
    }
    eprintln!("open {}", book.join("index.html").display());
    Ok(())
}

fn copy(from: &Path, to: &Path, repository: &str) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            copy(&from, &to, repository)?;
        } else if from.extension().is_some_and(|extension| extension == "md") {
            fs::write(to, fs::read_to_string(from)?.replace("](../", &format!("]({repository}/")))?;
        } else {
            fs::copy(from, to)?;
        }
    }
    Ok(())
}

/// mdBook derives its anchors differently from GitHub, for which a test checks the sources.
fn broken_links(book: &Path) -> io::Result<Vec<String>> {
    let mut pages = BTreeMap::new();
    for entry in fs::read_dir(book)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "html") {
            pages.insert(path.clone(), fs::read_to_string(path)?);
        }
    }
    let mut broken = Vec::new();
    for (path, page) in &pages {
        let is_broken = |link: &&str| {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { path.clone() } else { book.join(file) };
            let lacks_anchor = |page: &String| !page.contains(&format!(" id=\"{anchor}\""));
            !target.exists() || !anchor.is_empty() && pages.get(&target).is_none_or(lacks_anchor)
        };
        let starts =
            ["<a href=\"", "<img src=\""].into_iter().flat_map(|tag| page.split(tag).skip(1));
        let links =
            starts.filter_map(|rest| rest.split('"').next()).filter(|link| !link.contains(':'));
        broken.extend(links.filter(is_broken).map(|link| format!("{}: {link}", path.display())));
    }
    Ok(broken)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_pages_anchors_and_images_are_found() {
        let book = tempfile::tempdir().unwrap();
        let links = ["#top", "b.html#part", "https://example.com", "#part", "c.html"];
        let page = String::from_iter(links.map(|link| format!("<a href=\"{link}\">")));
        fs::write(book.path().join("a.html"), page + "<h1 id=\"top\"><img src=\"d.png\">").unwrap();
        fs::write(book.path().join("b.html"), "<h2 id=\"part\">").unwrap();
        let broken = broken_links(book.path()).unwrap();
        let broken = Vec::from_iter(broken.iter().filter_map(|line| line.rsplit(' ').next()));
        assert_eq!(broken, ["#part", "c.html", "d.png"]);
    }
}
