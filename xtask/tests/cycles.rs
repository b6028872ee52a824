//! The top-level modules of a crate have no dependency cycles, so each can be read with only the
//! modules below it, and moved.
//!
//! A module's dependencies are the paths that it names from the crate root. Tests are exempt.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// Maps each module to its dependencies, each with one file that imports it.
type Graph = BTreeMap<String, BTreeMap<String, PathBuf>>;

#[test]
fn top_level_modules_have_no_cycles() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace");
    let crates = members(root);
    assert!(crates.len() > 10, "{crates:?}");
    let mut found = String::new();
    for folder in crates {
        for cycle in cycles(&module_graph(&root.join(&folder).join("src"))) {
            found.push_str(&format!("\n{folder}: {cycle}"));
        }
    }
    assert!(found.is_empty(), "module dependency cycles:{found}");
}

#[test]
fn agent_components_have_no_import_cycle() {
    let agent = Path::new(env!("CARGO_MANIFEST_DIR")).join("../node/io/agent/src/agent");
    let graph = module_graph(&agent);
    assert!(graph["event_loop"].contains_key("control"), "{graph:?}");
    assert_eq!(cycles(&graph).collect::<Vec<_>>(), [""; 0]);
    for plane in ["interface", "state", "distribution", "events", "read", "control"] {
        assert_eq!(cycles(&module_graph(&agent.join(plane))).collect::<Vec<_>>(), [""; 0]);
    }
}

#[test]
fn cycle_is_detected() {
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
    let found: Vec<String> = cycles(&module_graph(folder.path())).collect();
    assert_eq!(found, ["a needs c (a.rs), c needs b (unix.rs), b needs a (b.rs)"]);
}

/// The folders of the workspace's crates.
fn members(root: &Path) -> Vec<String> {
    let manifest = fs::read_to_string(root.join("Cargo.toml")).expect("the workspace's manifest");
    let (_, list) = manifest.split_once("members = [").expect("a list of members");
    let (list, _) = list.split_once(']').expect("a closing bracket");
    list.split('"').skip(1).step_by(2).map(str::to_owned).collect()
}

/// Describes each cycle once, by its shortest path.
fn cycles(graph: &Graph) -> impl Iterator<Item = String> {
    let mut seen = BTreeSet::new();
    let paths = graph.keys().filter_map(|module| shortest_cycle(graph, module));
    paths.filter_map(move |path| {
        let modules: BTreeSet<String> = path.iter().map(|module| (*module).to_owned()).collect();
        let steps = path.iter().zip(path.iter().cycle().skip(1));
        let steps =
            steps.map(|(from, to)| format!("{from} needs {to} ({})", graph[*from][*to].display()));
        let text = steps.collect::<Vec<_>>().join(", ");
        seen.insert(modules).then_some(text)
    })
}

/// Returns the shortest dependency path from `module` back to itself.
fn shortest_cycle<'a>(graph: &'a Graph, module: &'a str) -> Option<Vec<&'a str>> {
    let mut paths = VecDeque::from([vec![module]]);
    let mut reached = BTreeSet::new();
    while let Some(path) = paths.pop_front() {
        let last = path.last().copied().unwrap_or(module);
        for next in graph.get(last).into_iter().flat_map(BTreeMap::keys) {
            if next == module {
                return Some(path);
            }
            if reached.insert(next) {
                paths.push_back([&path[..], &[next]].concat());
            }
        }
    }
    None
}

/// Builds the module dependency graph of the crate in `source`.
fn module_graph(source: &Path) -> Graph {
    let root = ["lib.rs", "main.rs", "mod.rs"].map(|name| source.join(name));
    let root = root.iter().find(|path| path.exists()).expect("a crate root");
    let tokens = without_tests(read(root));
    let folders: Vec<String> = source.iter().map(|name| name.display().to_string()).collect();
    let below = folders.iter().rposition(|name| name == "src").map_or(folders.len(), |at| at + 1);
    let own = folders[below..].to_vec();
    let mut scanner = Scanner { own, names: root_exports(&tokens), graph: Graph::new() };
    for (at, pair) in tokens.windows(2).enumerate() {
        if let Some(module) = ident(&pair[1]).filter(|_| is_ident(&pair[0], "mod")) {
            scanner.module(&module, source, &module, &tokens[..at], 1);
        }
    }
    let without_self = |(module, imports): (_, BTreeMap<String, _>)| {
        let others = imports.into_iter().filter(|(name, _)| *name != module).collect();
        (module, others)
    };
    scanner.graph.into_iter().map(without_self).collect()
}

fn read(path: &Path) -> TokenStream {
    let text = fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    text.parse().unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

/// Removes the items under `#[cfg(test)]`.
fn without_tests(tokens: TokenStream) -> Vec<TokenTree> {
    let (mut kept, mut skipping) = (Vec::new(), false);
    for token in tokens {
        let ends_item = match &token {
            TokenTree::Punct(punct) => punct.as_char() == ';',
            TokenTree::Group(group) => group.delimiter() == Delimiter::Brace,
            _ => false,
        };
        if let TokenTree::Group(group) = &token
            && group.delimiter() == Delimiter::Bracket
            && is_for_tests(&group.stream().to_string())
        {
            skipping = true;
        } else if !skipping {
            kept.push(token);
        } else {
            skipping = !ends_item;
        }
    }
    kept
}

fn is_for_tests(attribute: &str) -> bool {
    let attribute = attribute.replace(' ', "");
    attribute.starts_with("cfg(test)") || attribute.starts_with("cfg(all(test")
}

fn modules(tokens: &[TokenTree]) -> Vec<String> {
    let pairs = tokens.windows(2).filter(|pair| is_ident(&pair[0], "mod"));
    pairs.filter_map(|pair| ident(&pair[1])).collect()
}

/// The files that `path` attributes name for the item that follows `before`: one for each platform.
fn path_attributes(before: &[TokenTree]) -> Vec<String> {
    let item = before.iter().rev().take_while(|token| !is_punct(token, ';'));
    let texts = item.map(|token| token.to_string().replace(' ', ""));
    let path = |text: String| Some(text.split_once("path=\"")?.1.split_once('"')?.0.to_owned());
    texts.filter(|text| text.starts_with("[cfg_attr(")).filter_map(path).collect()
}

/// Maps each name at the crate root to the module that defines it.
fn root_exports(tokens: &[TokenTree]) -> BTreeMap<String, String> {
    let modules = modules(tokens);
    let mut names = BTreeMap::new();
    for (at, _) in tokens.iter().enumerate().filter(|(_, token)| is_ident(token, "use")) {
        let tree: TokenStream =
            tokens[at + 1..].iter().take_while(|t| !is_punct(t, ';')).cloned().collect();
        let path = idents(tree);
        let Some(module) =
            path.iter().find(|segment| !["self", "crate"].contains(&segment.as_str()))
        else {
            continue;
        };
        if modules.contains(module) {
            let items = path.iter().filter(|name| !modules.contains(name));
            names.extend(items.map(|name| (name.clone(), module.clone())));
        }
    }
    names.extend(modules.into_iter().map(|module| (module.clone(), module)));
    names
}

fn idents(tokens: TokenStream) -> Vec<String> {
    let each = tokens.into_iter().flat_map(|token| match token {
        TokenTree::Group(group) => idents(group.stream()),
        other => ident(&other).into_iter().collect(),
    });
    each.collect()
}

fn ident(token: &TokenTree) -> Option<String> {
    matches!(token, TokenTree::Ident(_)).then(|| token.to_string())
}

fn is_ident(token: &TokenTree, name: &str) -> bool {
    matches!(token, TokenTree::Ident(ident) if ident == name)
}

fn is_punct(token: &TokenTree, expected: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == expected)
}

struct Scanner {
    /// The path of the scanned module in its crate. Empty for a whole crate.
    own: Vec<String>,
    /// The module that defines each name at the crate root.
    names: BTreeMap<String, String>,
    graph: Graph,
}

impl Scanner {
    /// Scans a module and its submodules. `top` is the enclosing top-level module, at `depth` 1.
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
            if is_ident(token, "mod")
                && let [name, body, ..] = rest
                && let Some(name) = ident(name)
            {
                if is_punct(body, ';') {
                    self.module(top, folder, &name, &tokens[..at], depth + 1);
                } else if let TokenTree::Group(body) = body {
                    let body = without_tests(body.stream());
                    self.tokens(top, path, &folder.join(&name), &body, depth + 1);
                }
            } else if let TokenTree::Group(group) = token {
                let is_module = at > 1 && is_ident(&tokens[at - 2], "mod");
                if !is_module {
                    let inner = without_tests(group.stream());
                    self.tokens(top, path, folder, &inner, depth);
                }
            } else if let Some(mut rest) = from_root(token, rest, depth) {
                for module in self.own.iter().filter(|_| is_ident(token, "crate")) {
                    rest = match rest {
                        [first, _, _, rest @ ..] if is_ident(first, module) => rest,
                        _ => &[],
                    };
                }
                for name in first_names(rest) {
                    if let Some(module) = self.names.get(&name) {
                        let imports = self.graph.entry(top.to_owned()).or_default();
                        let file = path.file_name().map(PathBuf::from).unwrap_or_default();
                        imports.entry(module.clone()).or_insert(file);
                    }
                }
            }
        }
    }
}

/// Returns the tokens after `crate::`, or after a chain of `super::` that reaches the root.
fn from_root<'a>(
    token: &TokenTree,
    mut rest: &'a [TokenTree],
    depth: usize,
) -> Option<&'a [TokenTree]> {
    let colons = |rest: &'a [TokenTree]| match rest {
        [a, b, rest @ ..] if is_punct(a, ':') && is_punct(b, ':') => Some(rest),
        _ => None,
    };
    rest = colons(rest)?;
    if is_ident(token, "crate") {
        return Some(rest);
    }
    if !is_ident(token, "super") {
        return None;
    }
    for _ in 1..depth {
        let (first, after) = rest.split_first()?;
        rest = colons(after).filter(|_| is_ident(first, "super"))?;
    }
    Some(rest)
}

/// Returns the first segment of a path, or of each path in a `{…}` list.
fn first_names(rest: &[TokenTree]) -> Vec<String> {
    match rest.first() {
        Some(TokenTree::Group(list)) => {
            let tokens: Vec<TokenTree> = list.stream().into_iter().collect();
            let paths = tokens.split(|token| is_punct(token, ','));
            paths.filter_map(|path| ident(path.first()?)).collect()
        }
        Some(first) => ident(first).into_iter().collect(),
        None => Vec::new(),
    }
}
