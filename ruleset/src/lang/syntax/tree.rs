//! The syntax tree of one file: one arena of fixed-size nodes, so that its cap in bytes is exact.
//!
//! Nodes link to their first child and next sibling. Names and literals are read from the source by span.

use crate::lang::limits::TREE_BYTES_MAX;

/// Index of a node in its file's arena.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NodeId(u32);

/// The kind of a node. Each variant's comment lists its children.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeKind {
    /// Statements: `Block`, `Attribute`.
    File,
    /// A `Name`, then one `Text` per label, then statements.
    Block,
    /// A `Name`, then the value.
    Attribute,
    /// One identifier.
    Name,
    /// A string literal.
    Text,
    Number,
    True,
    False,
    /// A bare or dotted reference, as a single leaf.
    Path,
    /// A `Name`, then the arguments.
    Call,
    /// The operand.
    Unary(UnaryOp),
    /// Both operands.
    Binary(BinOp),
    /// The condition and both branches.
    Conditional,
    /// The elements.
    List,
    /// `Attribute`s.
    Object,
    /// A statement that failed to parse, so its block may be incomplete.
    Error,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UnaryOp {
    Not,
    Negate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BinOp {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Equal,
    NotEqual,
    Less,
    LessEqual,
    Greater,
    GreaterEqual,
    And,
    Or,
}

impl BinOp {
    pub(crate) fn symbol(self) -> &'static str {
        match self {
            BinOp::Add => "+",
            BinOp::Subtract => "-",
            BinOp::Multiply => "*",
            BinOp::Divide => "/",
            BinOp::Remainder => "%",
            BinOp::Equal => "==",
            BinOp::NotEqual => "!=",
            BinOp::Less => "<",
            BinOp::LessEqual => "<=",
            BinOp::Greater => ">",
            BinOp::GreaterEqual => ">=",
            BinOp::And => "&&",
            BinOp::Or => "||",
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Node {
    start: u32,
    end: u32,
    first_child: u32,
    next_sibling: u32,
    kind: NodeKind,
    height: u8,
}

const NONE: u32 = u32::MAX;

pub(crate) const NODE_COUNT_MAX: usize = TREE_BYTES_MAX / size_of::<Node>();

/// The arena. Node 0 is the file.
#[derive(Clone, Debug)]
pub(crate) struct Tree {
    nodes: Vec<Node>,
}

impl Tree {
    pub(crate) fn new(length: u32) -> Tree {
        let file = Node {
            start: 0,
            end: length,
            first_child: NONE,
            next_sibling: NONE,
            kind: NodeKind::File,
            height: 0,
        };
        Tree { nodes: vec![file] }
    }

    pub(crate) const ROOT: NodeId = NodeId(0);

    /// Adds a leaf, or `None` when the arena has reached its cap.
    pub(crate) fn add(&mut self, kind: NodeKind, start: u32, end: u32) -> Option<NodeId> {
        if self.nodes.len() >= NODE_COUNT_MAX {
            return None;
        }
        let id = NodeId(self.nodes.len() as u32);
        self.nodes.push(Node {
            start,
            end,
            first_child: NONE,
            next_sibling: NONE,
            kind,
            height: 1,
        });
        Some(id)
    }

    /// Makes `children` the children of `parent`, in order; they must not have a parent yet.
    pub(crate) fn set_children(&mut self, parent: NodeId, children: &[NodeId]) {
        let mut height = 0;
        for (index, child) in children.iter().enumerate() {
            let next = children.get(index + 1).map_or(NONE, |next| next.0);
            if let Some(node) = self.nodes.get_mut(child.0 as usize) {
                node.next_sibling = next;
                height = height.max(node.height);
            }
        }
        if let Some(node) = self.nodes.get_mut(parent.0 as usize) {
            node.first_child = children.first().map_or(NONE, |first| first.0);
            node.height = height.saturating_add(1);
        }
    }

    fn node(&self, id: NodeId) -> &Node {
        // Only `add` creates ids, and nodes are never removed.
        &self.nodes[id.0 as usize]
    }

    pub(crate) fn kind(&self, id: NodeId) -> NodeKind {
        self.node(id).kind
    }

    pub(crate) fn byte_range(&self, id: NodeId) -> (u32, u32) {
        (self.node(id).start, self.node(id).end)
    }

    /// Levels below and including the node.
    pub(crate) fn height(&self, id: NodeId) -> u8 {
        self.node(id).height
    }

    pub(crate) fn children(&self, id: NodeId) -> impl Iterator<Item = NodeId> + '_ {
        let mut next = self.node(id).first_child;
        std::iter::from_fn(move || {
            let id = (next != NONE).then_some(NodeId(next))?;
            next = self.node(id).next_sibling;
            Some(id)
        })
    }

    /// Returns whether two trees have the same structure, names and literals, ignoring spans.
    pub(crate) fn is_equivalent(&self, text: &str, other: &Tree, other_text: &str) -> bool {
        fn lexeme<'a>(node: &Node, text: &'a str) -> Option<&'a str> {
            use NodeKind::*;
            let has_text = matches!(node.kind, Name | Text | Number | Path);
            has_text.then(|| text.get(node.start as usize..node.end as usize).unwrap_or(""))
        }
        self.nodes.len() == other.nodes.len()
            && self.nodes.iter().zip(&other.nodes).all(|(a, b)| {
                (a.kind, a.first_child, a.next_sibling) == (b.kind, b.first_child, b.next_sibling)
                    && lexeme(a, text) == lexeme(b, other_text)
            })
    }

    pub(crate) fn child(&self, id: NodeId, index: usize) -> Option<NodeId> {
        self.children(id).nth(index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cap_counts_bytes_exactly() {
        assert_eq!(size_of::<Node>(), 20);
        let mut tree = Tree::new(0);
        for _ in 1..NODE_COUNT_MAX {
            assert!(tree.add(NodeKind::Name, 0, 0).is_some());
        }
        assert!(tree.nodes.len() * size_of::<Node>() <= TREE_BYTES_MAX);
        assert!(tree.add(NodeKind::Name, 0, 0).is_none());
    }

    #[test]
    fn children_keep_their_order() {
        let mut tree = Tree::new(9);
        let ids: Vec<NodeId> = (0..3).filter_map(|at| tree.add(NodeKind::Name, at, at)).collect();
        tree.set_children(Tree::ROOT, &ids);
        assert_eq!(tree.children(Tree::ROOT).collect::<Vec<_>>(), ids);
        assert_eq!(tree.height(Tree::ROOT), 2);
    }
}
