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
    /// The name of the key column, quoted. A synthetic column's name changes with its parts.
    pub(super) key: String,
    pub(super) has_int_key: bool,
    /// The argument name and the index in `columns` of each declared key column.
    key_parts: Vec<(String, usize)>,
    /// One line for a comment, with the name and the description.
    pub(super) doc: String,
    pub(super) columns: Vec<Member>,
}

impl Table {
    /// The parameter list of a lookup by a composite key, and the arguments that it passes to the SDK. `part`
    /// renders one of each from a name and a type. `None` unless the key has several columns.
    fn composite_key(&self, part: fn(&str, &Item) -> (String, String)) -> Option<(String, String)> {
        let parts = self.key_parts.iter().map(|(name, at)| part(name, &self.columns[*at].item));
        let (params, args): (Vec<_>, Vec<_>) = parts.unzip();
        (params.len() > 1).then(|| (params.join(", "), args.join(", ")))
    }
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
        let columns = def.declared_columns().iter().enumerate().map(|(index, column)| {
            let target = match &column.references {
                Some(Reference::Table(table)) => format!("a key of `{table}`"),
                Some(Reference::Loot) => "a loot table".to_owned(),
                _ => String::new(),
            };
            let notes = [if column.is_optional { "optional" } else { "" }, &target, &column.doc];
            let member = self.member(&mut scope, index, &column.name, &column.ty, &notes);
            Member { is_optional: column.is_optional, ..member }
        });
        let (key, key_columns) = (&def.columns[def.key], def.key_columns());
        let numbering =
            if key_columns.is_empty() { "a row's key is its number, from 1" } else { "" };
        let mut arguments = self.scope("");
        let key_parts = key_columns.into_iter().map(|index| {
            // The prefix avoids every language's reserved words and the templates' own names.
            let mut name = (self.backend.member)(&format!("key_{}", def.columns[index].name));
            name.replace_range(..1, "k");
            (arguments.allocate(name), index)
        });
        Table {
            name: comment(&def.name),
            quoted: quoted(&def.name),
            key: quoted(&key.name),
            has_int_key: key.ty.kind == Kind::Int,
            doc: doc_line(&format!("the data table `{}`", def.name), &[numbering, &def.doc]),
            key_parts: key_parts.collect(),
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
