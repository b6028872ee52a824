//! The top-level modules of a crate have no dependency cycles, so each can be read with only the
//! modules below it, and moved.
//!
//! A module's dependencies are the paths that it names from the crate root. Tests are exempt.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// By module: the modules that it needs, and one file that says so.
type Needs = BTreeMap<String, BTreeMap<String, PathBuf>>;

#[test]
fn no_modules_go_in_circles() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace");
    let crates = members(root);
    assert!(crates.len() > 10, "{crates:?}");
    let mut found = String::new();
    for folder in crates {
        for circle in circles(&needs(&root.join(&folder).join("src"))) {
            found.push_str(&format!("\n{folder}: {circle}"));
        }
    }
    assert!(found.is_empty(), "modules need each other:{found}");
}

#[test]
fn the_components_of_the_agent_have_no_import_cycle() {
    let agent = Path::new(env!("CARGO_MANIFEST_DIR")).join("../node/agent/src/agent");
    let needs = needs(&agent);
    assert!(needs.len() > 10, "{needs:?}");
    assert_eq!(circles(&needs).collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn a_circle_is_seen() {
    let folder = tempfile::tempdir().expect("a folder");
    let write = |name: &str, text: &str| {
        fs::write(folder.path().join(name), text).expect("a file");
    };
    write(
        "lib.rs",
        "mod a; pub mod b; #[cfg_attr(unix, path = \"unix.rs\")] mod c; mod d; pub use b::{Shown, deeper::Other as Else};",
    );
    write("a.rs", "use std::{fmt, crate_like}; fn f() { g!(x => super::c::g(\"crate::d\")) }");
    write("b.rs", "mod deeper { use super::super::{d, a::X}; }");
    write(
        "unix.rs",
        "//! See [`crate::a`].\nuse crate::{Else};\n#[cfg(test)] mod tests { use crate::a; }",
    );
    write("d.rs", "use super::d as own; #[cfg(test)] use crate::b::Shown;");
    let shown: Vec<String> = circles(&needs(folder.path())).collect();
    assert_eq!(shown, ["a needs c (a.rs), c needs b (unix.rs), b needs a (b.rs)"]);
}

/// The folders of the workspace's crates.
fn members(root: &Path) -> Vec<String> {
    let manifest = fs::read_to_string(root.join("Cargo.toml")).expect("the workspace's manifest");
    let (_, list) = manifest.split_once("members = [").expect("a list of members");
    let (list, _) = list.split_once(']').expect("its end");
    list.split('"').skip(1).step_by(2).map(str::to_owned).collect()
}

/// Each circle once, as the shortest way round in words.
fn circles(needs: &Needs) -> impl Iterator<Item = String> {
    let mut seen = BTreeSet::new();
    let ways = needs.keys().filter_map(|module| way_back(needs, module));
    ways.filter_map(move |way| {
        let modules: BTreeSet<String> = way.iter().map(|module| (*module).to_owned()).collect();
        let steps = way.iter().zip(way.iter().cycle().skip(1));
        let steps =
            steps.map(|(from, to)| format!("{from} needs {to} ({})", needs[*from][*to].display()));
        let words = steps.collect::<Vec<_>>().join(", ");
        seen.insert(modules).then_some(words)
    })
}

/// The fewest modules that lead from one back to itself.
fn way_back<'a>(needs: &'a Needs, module: &'a str) -> Option<Vec<&'a str>> {
    let mut ways = VecDeque::from([vec![module]]);
    let mut reached = BTreeSet::new();
    while let Some(way) = ways.pop_front() {
        let last = way.last().copied().unwrap_or(module);
        for next in needs.get(last).into_iter().flat_map(BTreeMap::keys) {
            if next == module {
                return Some(way);
            }
            if reached.insert(next) {
                ways.push_back([&way[..], &[next]].concat());
            }
        }
    }
    None
}

/// What the modules of a crate need of each other.
fn needs(source: &Path) -> Needs {
    let root = ["lib.rs", "main.rs", "mod.rs"].map(|name| source.join(name));
    let root = root.iter().find(|path| path.exists()).expect("a library or a program");
    let tokens = without_tests(read(root));
    let mut reading = Reading { names: exported(&tokens), needs: Needs::new() };
    for (at, pair) in tokens.windows(2).enumerate() {
        if let Some(module) = word(&pair[1]).filter(|_| is_word(&pair[0], "mod")) {
            reading.module(&module, source, &module, &tokens[..at], 1);
        }
    }
    let own = |(module, needed): (_, BTreeMap<String, _>)| {
        let others = needed.into_iter().filter(|(name, _)| *name != module).collect();
        (module, others)
    };
    reading.needs.into_iter().map(own).collect()
}

fn read(path: &Path) -> TokenStream {
    let text = fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    text.parse().unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

/// What stands outside of `#[cfg(test)]`, item by item.
fn without_tests(tokens: TokenStream) -> Vec<TokenTree> {
    let (mut kept, mut skips) = (Vec::new(), false);
    for token in tokens {
        let ends = match &token {
            TokenTree::Punct(punct) => punct.as_char() == ';',
            TokenTree::Group(group) => group.delimiter() == Delimiter::Brace,
            _ => false,
        };
        if let TokenTree::Group(group) = &token
            && group.delimiter() == Delimiter::Bracket
            && is_for_tests(&group.stream().to_string())
        {
            skips = true;
        } else if !skips {
            kept.push(token);
        } else {
            skips = !ends;
        }
    }
    kept
}

fn is_for_tests(attribute: &str) -> bool {
    let attribute = attribute.replace(' ', "");
    attribute.starts_with("cfg(test)") || attribute.starts_with("cfg(all(test")
}

fn modules(tokens: &[TokenTree]) -> Vec<String> {
    let pairs = tokens.windows(2).filter(|pair| is_word(&pair[0], "mod"));
    pairs.filter_map(|pair| word(&pair[1])).collect()
}

/// The files that `path` attributes name for the item that follows `before`: one for each platform.
fn path_attributes(before: &[TokenTree]) -> Vec<String> {
    let item = before.iter().rev().take_while(|token| !is_mark(token, ';'));
    let texts = item.map(|token| token.to_string().replace(' ', ""));
    let path = |text: String| Some(text.split_once("path=\"")?.1.split_once('"')?.0.to_owned());
    texts.filter(|text| text.starts_with("[cfg_attr(")).filter_map(path).collect()
}

/// Names at the crate's root that are those of a module's items: name → module.
fn exported(tokens: &[TokenTree]) -> BTreeMap<String, String> {
    let modules = modules(tokens);
    let mut names = BTreeMap::new();
    for (at, _) in tokens.iter().enumerate().filter(|(_, token)| is_word(token, "use")) {
        let tree: TokenStream =
            tokens[at + 1..].iter().take_while(|t| !is_mark(t, ';')).cloned().collect();
        let words = words(tree);
        let Some(module) = words.iter().find(|word| !["self", "crate"].contains(&word.as_str()))
        else {
            continue;
        };
        if modules.contains(module) {
            let items = words.iter().filter(|name| !modules.contains(name));
            names.extend(items.map(|name| (name.clone(), module.clone())));
        }
    }
    names.extend(modules.into_iter().map(|module| (module.clone(), module)));
    names
}

fn words(tokens: TokenStream) -> Vec<String> {
    let each = tokens.into_iter().flat_map(|token| match token {
        TokenTree::Group(group) => words(group.stream()),
        other => word(&other).into_iter().collect(),
    });
    each.collect()
}

fn word(token: &TokenTree) -> Option<String> {
    matches!(token, TokenTree::Ident(_)).then(|| token.to_string())
}

fn is_word(token: &TokenTree, word: &str) -> bool {
    matches!(token, TokenTree::Ident(ident) if ident == word)
}

fn is_mark(token: &TokenTree, mark: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == mark)
}

struct Reading {
    /// What a name at the crate's root belongs to.
    names: BTreeMap<String, String>,
    needs: Needs,
}

impl Reading {
    /// A module's file and those below it. `top` is the module that it belongs to, `depth` how many
    /// modules stand between it and the root, itself included.
    fn module(&mut self, top: &str, folder: &Path, name: &str, before: &[TokenTree], depth: usize) {
        let variants = path_attributes(before);
        for path in variants.iter().map(|variant| folder.join(variant)) {
            let tokens = without_tests(read(&path));
            self.tokens(top, &path, path.parent().expect("a folder"), &tokens, depth);
        }
        let (plain, nested) = (folder.join(format!("{name}.rs")), folder.join(name).join("mod.rs"));
        let path = if plain.exists() { plain } else { nested };
        if variants.is_empty() || path.exists() {
            let tokens = without_tests(read(&path));
            self.tokens(top, &path, &folder.join(name), &tokens, depth);
        }
    }

    fn tokens(
        &mut self,
        top: &str,
        path: &Path,
        folder: &Path,
        tokens: &[TokenTree],
        depth: usize,
    ) {
        for (at, token) in tokens.iter().enumerate() {
            let rest = &tokens[at + 1..];
            if is_word(token, "mod")
                && let [name, body, ..] = rest
                && let Some(name) = word(name)
            {
                if is_mark(body, ';') {
                    self.module(top, folder, &name, &tokens[..at], depth + 1);
                } else if let TokenTree::Group(body) = body {
                    let body = without_tests(body.stream());
                    self.tokens(top, path, &folder.join(&name), &body, depth + 1);
                }
            } else if let TokenTree::Group(group) = token {
                let is_module = at > 1 && is_word(&tokens[at - 2], "mod");
                if !is_module {
                    let inner = without_tests(group.stream());
                    self.tokens(top, path, folder, &inner, depth);
                }
            } else if let Some(rest) = from_root(token, rest, depth) {
                for name in first_names(rest) {
                    if let Some(module) = self.names.get(&name) {
                        let needed = self.needs.entry(top.to_owned()).or_default();
                        let file = path.file_name().map(PathBuf::from).unwrap_or_default();
                        needed.entry(module.clone()).or_insert(file);
                    }
                }
            }
        }
    }
}

/// What follows `crate::`, or as many `super::` as lead to the root.
fn from_root<'a>(
    token: &TokenTree,
    mut rest: &'a [TokenTree],
    depth: usize,
) -> Option<&'a [TokenTree]> {
    let colons = |rest: &'a [TokenTree]| match rest {
        [a, b, rest @ ..] if is_mark(a, ':') && is_mark(b, ':') => Some(rest),
        _ => None,
    };
    rest = colons(rest)?;
    if is_word(token, "crate") {
        return Some(rest);
    }
    if !is_word(token, "super") {
        return None;
    }
    for _ in 1..depth {
        let (first, after) = rest.split_first()?;
        rest = colons(after).filter(|_| is_word(first, "super"))?;
    }
    Some(rest)
}

/// The names that a path, or each path of a list, begins with.
fn first_names(rest: &[TokenTree]) -> Vec<String> {
    match rest.first() {
        Some(TokenTree::Group(list)) => {
            let tokens: Vec<TokenTree> = list.stream().into_iter().collect();
            let paths = tokens.split(|token| is_mark(token, ','));
            paths.filter_map(|path| word(path.first()?)).collect()
        }
        Some(first) => word(first).into_iter().collect(),
        None => Vec::new(),
    }
}
