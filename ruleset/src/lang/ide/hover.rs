//! Hover information for a position.

use super::cursor::{self, Context};
use super::{Analysis, keywords};
use crate::lang::Span;
use crate::lang::syntax::lexer::{Lexer, TokenKind};

/// A hover tooltip.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hover {
    /// The source range that the tooltip describes.
    pub span: Span,
    /// The contents, in Markdown.
    pub text: String,
}

impl Analysis {
    /// Describes the symbol, keyword or expression at a position. A timer's firing times are listed from
    /// `now_ms` onward.
    pub fn hover(&self, file: u32, offset: u32, now_ms: i64) -> Option<Hover> {
        if let Some((span, symbols)) = self.index.at(file, offset) {
            let texts: Vec<String> =
                symbols.into_iter().filter_map(|symbol| self.describe(symbol, now_ms)).collect();
            return Some(Hover { span, text: texts.join("\n\n---\n\n") });
        }
        self.keyword(file, offset).or_else(|| self.expression(file, offset))
    }

    fn keyword(&self, file: u32, offset: u32) -> Option<Hover> {
        let text = self.text(file);
        let mut lexer = Lexer::new(text);
        let mut token = lexer.next();
        while token.kind != TokenKind::End && token.end <= offset {
            token = lexer.next();
        }
        if token.kind != TokenKind::Name || token.start > offset {
            return None;
        }
        let span = Span { file, start: token.start, end: token.end };
        let word = self.slice(span);
        let next = lexer.next();
        // Put the cursor at the end of the token, so that the context is that of the token itself.
        let cursor = cursor::read(text, token.end);
        let kind = cursor.enclosing.last().map_or("", |block| block.kind);
        let text = match cursor.context {
            Context::Statement if matches!(next.kind, TokenKind::Assign) => {
                let (syntax, doc) = keywords::attribute(kind, word)?;
                format!("```hcl\n{word} = {syntax}\n```\n{doc}")
            }
            Context::Statement => {
                let doc = keywords::block_doc(word)?;
                format!("```hcl\n{word}\n```\n{doc}")
            }
            Context::Value { .. } if next.kind == TokenKind::ParenOpen => {
                if let Some((usage, doc)) = keywords::function(word) {
                    format!("```hcl\n{usage}\n```\n{doc}")
                } else if let Some((_, _, doc)) =
                    keywords::CONTENT_TYPES.iter().find(|known| known.0 == word && word == "list")
                {
                    format!("```hcl\nlist(type)\n```\n{doc}")
                } else {
                    let (name, _, doc) = keywords::TYPES.iter().find(|known| known.0 == word)?;
                    format!("```hcl\n{name}(smallest, largest)\n```\n{doc}")
                }
            }
            Context::Value { .. } => {
                let types = keywords::TYPES.iter().chain(keywords::CONTENT_TYPES);
                let types = types.map(|(name, _, doc)| (*name, *doc));
                let (_, doc) =
                    keywords::ROOTS.iter().copied().chain(types).find(|(name, _)| *name == word)?;
                doc.to_owned()
            }
            _ => return None,
        };
        Some(Hover { span, text })
    }

    fn expression(&self, file: u32, offset: u32) -> Option<Hover> {
        let (span, ty, range) = self.index.expression(file, offset)?;
        Some(Hover { span, text: self.type_with_range(ty, range) })
    }
}
