//! Row types for data tables, and accessors for text and list parameters.
//!
//! Unlike the rest of a generated file, this part calls the language's SDK. It contains names and types but no
//! positions: a table resolves its columns by name once per version, and enum values are matched by name.

pub(super) mod cpp;
pub(super) mod csharp;
pub(super) mod go;
pub(super) mod java;
pub(super) mod rust;
pub(super) mod ts;

use super::backend::Backend;
use super::names::{Scope, pascal};
use super::text::{comment, quoted};
use crate::content::{CellType, Content, Kind, Reference, TableDef};

/// A language's templates for content. Private members of a generated type use a different case from
/// [`Backend::member`], so no column can collide with them.
pub(super) struct ContentBackend {
    /// Reserved words that cannot name a column or parameter.
    pub(super) reserved_members: &'static [&'static str],
    /// Helpers that the file needs once.
    pub(super) prelude: &'static str,
    pub(super) table: fn(&Table, &mut Scope) -> String,
    /// Takes the identifier of the type, and the parameters.
    pub(super) params: fn(&str, &[Member]) -> String,
}

/// The identifiers of a generated enum.
#[derive(Clone)]
pub(super) struct EnumIdents {
    /// The name in the rule source.
    pub(super) name: String,
    pub(super) ident: String,
    /// The identifier of the array of value names.
    pub(super) names: String,
}

pub(super) enum Item {
    Flag,
    Number,
    Enum(EnumIdents),
    Text,
}

/// A column or a parameter.
pub(super) struct Member {
    pub(super) quoted: String,
    pub(super) ident: String,
    pub(super) index: usize,
    pub(super) item: Item,
    pub(super) is_list: bool,
    pub(super) is_optional: bool,
    /// The type as in the rules, quoted: `"list(rarity)"`.
    pub(super) ty: String,
    /// The kind as the socket protocol names it, quoted: `"enum"`.
    pub(super) kind: String,
    /// One line for a comment, with the name, the type and the description.
    pub(super) doc: String,
}

pub(super) struct Table {
    pub(super) name: String,
    pub(super) quoted: String,
    pub(super) ident: String,
    /// The identifier of the row type.
    pub(super) row: String,
    /// The name of the key column, quoted.
    pub(super) key: String,
    pub(super) has_int_key: bool,
    /// One line for a comment, with the name and the description.
    pub(super) doc: String,
    pub(super) columns: Vec<Member>,
}

/// The generated declarations; none if there is no data table and no text or list parameter.
pub(super) fn parts(
    content: Content<'_>,
    backend: &Backend,
    enums: &[EnumIdents],
    types: &mut Scope,
) -> Vec<String> {
    if !has_types(content) {
        return Vec::new();
    }
    let generator = Generator { backend, enums };
    let mut parts = vec![backend.content.prelude.to_owned()];
    if content.params().len() > 0 {
        let ident = types.allocate("ContentParams".to_owned());
        let mut scope = generator.scope(&ident);
        let params = content.params().enumerate().map(|(index, param)| {
            let def = param.def();
            let notes = [def.unit.as_deref().unwrap_or(""), &def.doc];
            generator.member(&mut scope, index, &def.name, &def.ty, &notes)
        });
        parts.push((backend.content.params)(&ident, &params.collect::<Vec<_>>()));
    }
    for table in content.tables() {
        let table = generator.table(table.def(), types);
        parts.push((backend.content.table)(&table, types));
    }
    parts.retain(|part| !part.is_empty());
    parts
}

/// Whether [`parts`] generates anything. Files have no types.
pub(super) fn has_types(content: Content<'_>) -> bool {
    content.params().len() + content.tables().len() > 0
}

struct Generator<'a> {
    backend: &'a Backend,
    enums: &'a [EnumIdents],
}

impl Generator<'_> {
    fn scope(&self, owner: &str) -> Scope {
        let owner = if self.backend.members_hide_type { owner } else { "" };
        // A member with the same name as an enum's name array would shadow it.
        let hidden = self.enums.iter().filter(|known| known.names != known.ident);
        let scope = Scope::of(self.backend.content.reserved_members).with(owner);
        hidden.fold(scope, |scope, known| scope.with(&known.names))
    }

    fn table(&self, def: &TableDef, types: &mut Scope) -> Table {
        let [ident, row] = ["Table", "Row"].map(|end| types.allocate(pascal(&def.name) + end));
        let mut scope = self.scope(&row);
        let columns = def.columns.iter().enumerate().map(|(index, column)| {
            let target = match &column.references {
                Some(Reference::Table(table)) => format!("a key of `{table}`"),
                Some(Reference::Loot) => "a loot table".to_owned(),
                _ => String::new(),
            };
            let notes = [if column.is_optional { "optional" } else { "" }, &target, &column.doc];
            let member = self.member(&mut scope, index, &column.name, &column.ty, &notes);
            Member { is_optional: column.is_optional, ..member }
        });
        let key = &def.columns[def.key];
        Table {
            name: comment(&def.name),
            quoted: quoted(&def.name),
            key: quoted(&key.name),
            has_int_key: key.ty.kind == Kind::Int,
            doc: doc_line(&format!("the data table `{}`", def.name), &[&def.doc]),
            columns: columns.collect(),
            ident,
            row,
        }
    }

    fn member(
        &self,
        scope: &mut Scope,
        index: usize,
        name: &str,
        ty: &CellType,
        notes: &[&str],
    ) -> Member {
        let (item, unit) = match &ty.kind {
            Kind::Bool => (Item::Flag, ""),
            Kind::Int => (Item::Number, ""),
            Kind::Decimal => (Item::Number, ", in millionths"),
            Kind::Duration => (Item::Number, ", in milliseconds"),
            Kind::Instant => (Item::Number, ", in milliseconds since 1970"),
            Kind::Enum(of) => match self.enums.iter().find(|known| known.name == of.name) {
                Some(known) => {
                    (Item::Enum(known.clone()), ", absent if the value is newer than this code")
                }
                None => (Item::Text, ""),
            },
            _ => (Item::Text, ""),
        };
        Member {
            quoted: quoted(name),
            ident: scope.allocate((self.backend.member)(name)),
            index,
            item,
            is_list: ty.is_list,
            is_optional: false,
            ty: quoted(&ty.to_string()),
            kind: quoted(if matches!(ty.kind, Kind::Enum(_)) { "enum" } else { ty.kind.name() }),
            doc: doc_line(&format!("`{name}`: {ty}{unit}"), notes),
        }
    }
}

/// Joins a subject and its notes into one sentence for a comment.
fn doc_line(subject: &str, notes: &[&str]) -> String {
    let notes = notes.iter().copied().filter(|note| !note.is_empty());
    let text = [subject].into_iter().chain(notes).collect::<Vec<_>>().join("; ");
    // Compilers reject characters that change the direction of text, and Go rejects a byte order mark.
    let is_rejected =
        |c| matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}');
    // The full stop also keeps a trailing bracket from indenting the next lines.
    format!("{}.", comment(text.trim_end_matches('.')).replace(is_rejected, " "))
}
