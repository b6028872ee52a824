//! Collects the values that a reader finds, within limits.

use std::collections::BTreeMap;

use super::node::{Node, Value};
use super::position::{Finding, Position};
use super::token::{Style, Token};

/// Maximum nesting depth of lists and maps in data.
pub const NESTING_MAX: usize = 32;
/// Maximum nesting depth in a plain file.
const FILE_NESTING_MAX: usize = 128;
/// Maximum number of values in a schema-validated file, and of values that YAML aliases may add to any file.
pub(crate) const VALUES_MAX: usize = 1_000_000;
/// Maximum number of branches in an outline, per depth. Later ones are left out.
const BRANCHES_MAX: usize = 1_024;

/// Receives each record with its key. An error stops the reader.
pub type Sink<'a> = &'a mut dyn FnMut(Option<String>, Node) -> Result<(), Finding>;

/// The reason for reading. A plain file must suit other programs' parsers; data must have a known meaning.
pub enum Purpose<'a> {
    /// Checks a plain file, and keeps nothing.
    Check,
    /// Lists a plain file's tokens.
    Tokens,
    /// Keeps a plain file's documents.
    Validate,
    /// Keeps one document of data.
    Import,
    /// Passes on the children of the value at a path of keys, and keeps that value without them.
    Stream(&'a [String], Sink<'a>),
    /// Lists the branches of data.
    Outline,
}

/// A list or a map that is at most two keys below the root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Branch {
    pub path: Vec<String>,
    pub is_list: bool,
    pub children: usize,
    /// The number of children that are maps.
    pub records: usize,
}

/// A list or a map that is not complete yet.
struct Open {
    node: Node,
    keeps_children: bool,
    is_on_path: bool,
    /// The key whose value comes next.
    key: Option<String>,
    key_lines: BTreeMap<String, u32>,
    branch: Option<usize>,
}

/// The output of a reader.
pub struct Tree<'a> {
    pub warnings: Vec<Finding>,
    pub branches: Vec<Branch>,
    pub(crate) documents: Vec<Node>,
    pub(crate) tokens: Vec<Token>,
    pub(crate) node_count: usize,
    pub(super) nodes_max: usize,
    pub(super) purpose: Purpose<'a>,
    open: Vec<Open>,
    branch_counts: [usize; 3],
    /// The records found since the last restart, and those that the sink has ever received.
    found_count: usize,
    sent_count: usize,
}

impl<'a> Tree<'a> {
    /// `nodes_max` limits the values that are held at once: those of a record, or of all documents.
    pub fn new(purpose: Purpose<'a>, nodes_max: usize) -> Self {
        Tree {
            warnings: Vec::new(),
            branches: Vec::new(),
            documents: Vec::new(),
            tokens: Vec::new(),
            node_count: 0,
            nodes_max,
            purpose,
            open: Vec::new(),
            branch_counts: [0; 3],
            found_count: 0,
            sent_count: 0,
        }
    }

    /// Reads one document of data. Returns its root and the node count.
    pub fn import(
        read: fn(&str, &mut Tree) -> Result<(), Finding>,
        text: &str,
        nodes_max: usize,
    ) -> Result<(Node, usize), Finding> {
        let mut tree = Tree::new(Purpose::Import, nodes_max);
        read(text, &mut tree)?;
        Ok((tree.root()?, tree.node_count))
    }

    /// Takes the value that was kept.
    pub fn root(&mut self) -> Result<Node, Finding> {
        let reason = match &self.purpose {
            Purpose::Stream(path, _) if !path.is_empty() => {
                format!("the document has no key `{}`; correct `records`", path.join("."))
            }
            _ => "the document is empty".to_owned(),
        };
        self.documents.pop().ok_or((Position::START, reason))
    }

    /// Prepares for a repaired text. The sink receives no record twice.
    pub(super) fn restart(&mut self) {
        let purpose = std::mem::replace(&mut self.purpose, Purpose::Check);
        let warnings = std::mem::take(&mut self.warnings);
        *self =
            Tree { warnings, sent_count: self.sent_count, ..Tree::new(purpose, self.nodes_max) };
    }

    pub(super) fn is_file(&self) -> bool {
        matches!(self.purpose, Purpose::Check | Purpose::Tokens | Purpose::Validate)
    }

    pub(super) fn too_deep(&self) -> String {
        format!("nested deeper than {}", self.depth_max())
    }

    fn depth_max(&self) -> usize {
        if self.is_file() { FILE_NESTING_MAX } else { NESTING_MAX }
    }

    pub(super) fn token(&mut self, style: Style, text: impl std::fmt::Display) {
        if matches!(self.purpose, Purpose::Tokens) {
            self.tokens.push(style.token(text.to_string()));
        }
    }

    /// For each open value, outermost first, whether it is a map that awaits a key.
    pub(super) fn awaited_keys(&self) -> impl DoubleEndedIterator<Item = bool> {
        self.open.iter().map(|open| open.node.is_map() && open.key.is_none())
    }

    pub(super) fn key(&mut self, key: String) {
        if let Some(open) = self.open.last_mut() {
            open.key = Some(key);
        }
    }

    pub(super) fn is_at_key(&self, key: &str) -> bool {
        self.open.last().is_some_and(|open| open.key.as_deref() == Some(key))
    }

    /// Notes a key of the current map, and returns the line on which it occurred before.
    pub(super) fn repeats(&mut self, key: String, at: Position) -> Option<u32> {
        self.open.last_mut()?.key_lines.insert(key, at.line)
    }

    /// Whether the next value is the streamed one or encloses it.
    fn is_on_path(&self) -> bool {
        let Purpose::Stream(path, _) = &self.purpose else { return false };
        self.open.last().is_none_or(|parent| {
            parent.is_on_path
                && path.get(self.open.len() - 1).is_some_and(|key| self.is_at_key(key))
        })
    }

    fn is_at_record(&self) -> bool {
        matches!(&self.purpose, Purpose::Stream(path, _) if path.len() + 1 == self.open.len())
            && self.open.last().is_some_and(|parent| parent.is_on_path)
    }

    pub(super) fn node(&mut self, position: Position, value: Value) -> Result<Node, Finding> {
        self.node_count += 1;
        if self.node_count > self.nodes_max {
            return Err((position, format!("more than {} values", self.nodes_max)));
        }
        if self.open.len() > self.depth_max() {
            return Err((position, self.too_deep()));
        }
        Ok(Node { id: self.node_count - 1, position, value })
    }

    /// Opens an empty list or map. Returns whether it keeps its children, which `is_needed` requests.
    pub(super) fn begin(
        &mut self,
        at: Position,
        value: Value,
        is_needed: bool,
    ) -> Result<bool, Finding> {
        let (node, is_on_path) = (self.node(at, value)?, self.is_on_path());
        let keeps_children = match self.open.last() {
            None => matches!(self.purpose, Purpose::Validate | Purpose::Import),
            Some(parent) => {
                parent.keeps_children || self.is_at_record() || (is_needed && !is_on_path)
            }
        };
        let (branch, key_lines) = (self.branch(node.is_list()), BTreeMap::new());
        self.open.push(Open { node, keeps_children, is_on_path, key: None, key_lines, branch });
        Ok(keeps_children)
    }

    fn branch(&mut self, is_list: bool) -> Option<usize> {
        let count = self.branch_counts.get_mut(self.open.len())?;
        if !matches!(self.purpose, Purpose::Outline) || *count == BRANCHES_MAX {
            return None;
        }
        let path = self.open.iter().map(|open| open.key.clone()).collect::<Option<_>>()?;
        *count += 1;
        self.branches.push(Branch { path, is_list, children: 0, records: 0 });
        Some(self.branches.len() - 1)
    }

    /// Closes the current list or map, without adding it to its parent.
    pub(super) fn close(&mut self) -> Option<Node> {
        self.open.pop().map(|open| open.node)
    }

    pub(super) fn end(&mut self) -> Result<(), Finding> {
        self.close().map_or(Ok(()), |node| self.add(node))
    }

    pub(super) fn scalar(&mut self, at: Position, value: Value) -> Result<(), Finding> {
        self.node(at, value).and_then(|node| self.add(node))
    }

    /// Adds a complete value to its parent.
    pub(super) fn add(&mut self, node: Node) -> Result<(), Finding> {
        let is_record = self.is_at_record();
        let is_result = match &self.purpose {
            Purpose::Stream(path, _) => path.len() == self.open.len() && self.is_on_path(),
            Purpose::Validate | Purpose::Import => self.open.is_empty(),
            _ => false,
        };
        let key = self.open.last_mut().and_then(|parent| parent.key.take());
        if is_result {
            if let Some(key) = key.filter(|_| !self.documents.is_empty()) {
                return Err((node.position, format!("the key `{key}` is repeated; merge the two")));
            }
            self.documents.push(node);
            return Ok(());
        }
        let Some(parent) = self.open.last_mut() else { return Ok(()) };
        if let Some(branch) = parent.branch {
            self.branches[branch].children += 1;
            self.branches[branch].records += usize::from(node.is_map());
        }
        if !parent.keeps_children {
            self.node_count = 0;
        }
        self.found_count += usize::from(is_record);
        match (&mut self.purpose, &mut parent.node.value) {
            (Purpose::Stream(_, sink), _) if self.found_count > self.sent_count => {
                self.sent_count += 1;
                sink(key, node)?;
            }
            _ if !parent.keeps_children => {}
            (_, Value::List(nodes)) => nodes.push(node),
            (_, Value::Map(entries)) => entries.push((key.unwrap_or_default(), node)),
            _ => {}
        }
        Ok(())
    }
}
