//! Path patterns in a mapping: `spawn.*.rate`, or `/a.b/*/c` if a key contains a dot.

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Key(String),
    /// Any one key or index.
    One,
    /// Any number of keys or indices.
    Any,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Path {
    parts: Vec<Part>,
}

impl Path {
    pub(super) fn parse(text: &str) -> Option<Path> {
        let parts: Vec<&str> = match text.strip_prefix('/') {
            // The whole document.
            Some("") => Vec::new(),
            Some(rest) => rest.split('/').collect(),
            None => text.split('.').collect(),
        };
        let part = |part: &str| match part {
            "" => None,
            "*" => Some(Part::One),
            "**" => Some(Part::Any),
            key => Some(Part::Key(key.to_owned())),
        };
        let parts: Option<Vec<Part>> = parts.into_iter().map(part).collect();
        parts.filter(|parts| parts.len() <= 64).map(|parts| Path { parts })
    }

    /// Returns the wildcard captures if `keys` matches. The cost is at most the product of both lengths.
    pub(super) fn captures(&self, keys: &[String]) -> Option<Vec<String>> {
        let mut captured = Vec::new();
        match_parts(&self.parts, keys, &mut captured).then_some(captured)
    }
}

fn match_parts(parts: &[Part], keys: &[String], captured: &mut Vec<String>) -> bool {
    let Some((part, parts)) = parts.split_first() else { return keys.is_empty() };
    match part {
        Part::Any if parts.is_empty() => {
            captured.push(keys.join("_"));
            true
        }
        Part::Any => {
            // The mapping parser allows only one `**`, which bounds this backtracking.
            (0..=keys.len()).any(|taken| {
                let before = captured.len();
                captured.push(keys[..taken].join("_"));
                let matched = match_parts(parts, &keys[taken..], captured);
                if !matched {
                    captured.truncate(before);
                }
                matched
            })
        }
        _ => {
            let Some((key, keys)) = keys.split_first() else { return false };
            match part {
                Part::Key(expected) if expected != key => return false,
                Part::One => captured.push(key.clone()),
                _ => {}
            }
            let before = captured.len();
            let matched = match_parts(parts, keys, captured);
            if !matched {
                captured.truncate(before);
            }
            matched
        }
    }
}

impl Path {
    pub(super) fn wildcard_count(&self) -> usize {
        self.parts.iter().filter(|part| matches!(part, Part::One | Part::Any)).count()
    }

    /// Returns the number of `**` segments. More than one would make matching too slow.
    pub(super) fn globstar_count(&self) -> usize {
        self.parts.iter().filter(|part| **part == Part::Any).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_capture_matched_keys() {
        let capture = |path: &str, keys: &str| {
            let keys: Vec<String> = keys.split('.').map(str::to_owned).collect();
            Path::parse(path).unwrap().captures(&keys).map(|captured| captured.join("|"))
        };
        for (path, keys, expected) in [
            ("spawn.*.rate", "spawn.wolf.rate", Some("wolf")),
            ("spawn.*.rate", "spawn.wolf.max", None),
            ("spawn.*", "spawn.wolf.rate", None),
            ("/spawn/*/*", "spawn.wolf.rate", Some("wolf|rate")),
            ("**.rate", "a.b.rate", Some("a_b")),
            ("a.**", "a.b.c", Some("b_c")),
            ("a.**", "b", None),
        ] {
            assert_eq!(capture(path, keys).as_deref(), expected, "{path} {keys}");
        }
        assert_eq!(Path::parse("a..b"), None);
        assert_eq!(Path::parse(""), None);
    }
}
