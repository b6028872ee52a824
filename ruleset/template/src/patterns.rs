//! Path patterns, which work like those of `.gitignore`.

use globset::{GlobBuilder, GlobSet, GlobSetBuilder};

const PATTERN_BYTES_MAX: usize = 1_024;

/// Patterns over relative paths. The default matches nothing.
#[derive(Clone, Debug, Default)]
pub struct Patterns(GlobSet);

impl Patterns {
    pub fn new(patterns: &[String]) -> Result<Patterns, String> {
        let mut set = GlobSetBuilder::new();
        for pattern in patterns {
            let invalid =
                |reason: &str| format!("the pattern `{pattern:.80}` is invalid: {reason}");
            let glob = expand(pattern).map_err(invalid)?;
            // A pattern that matches a folder matches everything in it.
            for glob in [format!("{glob}/**"), glob] {
                let built = GlobBuilder::new(&glob).literal_separator(true).build();
                set.add(built.map_err(|error| invalid(&error.kind().to_string()))?);
            }
        }
        let set = set.build().map(Patterns);
        set.map_err(|error| format!("the patterns are too complex: {}", error.kind()))
    }

    /// Escapes the characters of a path that have a meaning in patterns.
    pub fn escape(path: &str) -> String {
        globset::escape(path)
    }

    pub fn matches(&self, path: &str) -> bool {
        self.0.is_match(path)
    }
}

/// Anchors a pattern at the folder: one without a `/` matches at any depth.
fn expand(pattern: &str) -> Result<String, &'static str> {
    let pattern = pattern.trim_end_matches('/');
    let anchored = pattern.strip_prefix("./").or(pattern.strip_prefix('/'));
    if pattern.len() > PATTERN_BYTES_MAX {
        Err("it is longer than 1024 bytes")
    } else if pattern.starts_with('!') {
        Err("negation is not supported; use `exclude`")
    } else if pattern.contains('\\') {
        Err("it contains a backslash; separate folders with `/`")
    } else if anchored.unwrap_or(pattern).split('/').any(|part| matches!(part, "" | "." | "..")) {
        Err("it has an empty component, `.` or `..`")
    } else if pattern.contains('/') {
        Ok(anchored.unwrap_or(pattern).to_owned())
    } else {
        Ok(format!("**/{pattern}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_gitignore() {
        for (pattern, matching, other) in [
            ("*.bak", &["a.bak", "x/y/.a.bak"][..], &["a.bak2", "a.BAK"][..]),
            ("**/*.yaml", &["a.yaml", "x/a.yaml"], &["a.yml"]),
            ("items/*.json", &["items/a.json"], &["items/x/a.json", "x/items/a.json"]),
            ("logs/", &["logs", "logs/a", "x/logs/y/a"], &["logs2/a"]),
            ("/a.txt", &["a.txt"], &["x/a.txt"]),
            ("./x/**", &["x/a", "x/y/a"], &["y/x/a"]),
            ("*.{yml,yaml}", &["a.yml", "x/a.yaml"], &["a.json"]),
            ("**", &["a", "x/a"], &[]),
        ] {
            let globs = Patterns::new(&[pattern.to_owned()]).unwrap();
            assert!(matching.iter().all(|path| globs.matches(path)), "{pattern}");
            assert!(!other.iter().any(|path| globs.matches(path)), "{pattern}");
        }
    }

    #[test]
    fn patterns_that_cannot_work_are_refused() {
        let nested = "{".repeat(500) + &"}".repeat(500);
        for pattern in ["", "!a", "a\\b", "../a", "a//b", "[a", "{a", &"a".repeat(1_025), &nested] {
            let refused = Patterns::new(&[pattern.to_owned()]).is_err();
            assert!(refused || pattern == nested, "{pattern}");
        }
    }
}
