//! `files` and `data_table` blocks, text and list parameters, and the content that they compile to.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{BASE, source};
use crate::content::{
    CellType, Column, Datum, Draft, FILES_MAX, Kind, ParamDef, Reference, TableDef,
};
use crate::data::{FileSet, Files, Grid, Inputs, Problem, TableSource};
use crate::lang::{Code, Compiled, Options, Severity, check, compile, format, line_col};
use crate::scope::Scope;

/// Files in memory, by path. Tables are comma-separated, without quoting.
#[derive(Default)]
pub(super) struct Folder(BTreeMap<String, String>);

impl Folder {
    pub(super) fn of(files: &[(&str, &str)]) -> Folder {
        Folder(files.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned())).collect())
    }
}

impl Inputs for Folder {
    fn table(&self, from: &str, _: Option<&str>) -> Result<Arc<Grid>, Problem> {
        let text = self.0.get(from).ok_or_else(|| Problem::error(from, "no such file"))?;
        Ok(Arc::new(Grid::from_rows(from, text.lines().map(|line| line.split(',')))))
    }

    fn table_source(&self, source: &TableSource) -> Result<Arc<Grid>, Problem> {
        match self.0.get(&source.from).filter(|_| !source.records.is_empty()) {
            Some(text) => crate::import::records_with(source, text).map(Arc::new),
            None => self.table(&source.from, None),
        }
    }

    fn files(&self, set: &FileSet) -> Files {
        let mut files = Files::default();
        for (path, text) in &self.0 {
            let Some(inner) = path.strip_prefix(&format!("{}/", set.from)) else { continue };
            files.files.push((inner.to_owned(), text.clone().into_bytes()));
            if let Some(name) = text.strip_prefix("param.") {
                files.params.insert(name.to_owned(), Problem::error(path, "placeholder"));
            }
            if text == "secret" {
                files.problems.push(Problem::warning(path, "a private key").at(1, 0));
            }
        }
        files
    }
}

pub(super) fn compile_with_base(text: &str, folder: &Folder) -> Compiled {
    let sources = [source("a_base.rules.hcl", BASE), source("b.rules.hcl", text)];
    compile(&sources, folder, Options::TRACE)
}

/// `C0405 3 message` for every diagnostic in `text`.
pub(super) fn diagnostics(text: &str, folder: &Folder) -> Vec<String> {
    let compiled = compile_with_base(text, folder);
    let checked = &compiled.tested.checked;
    assert!(checked.program.is_some() || compiled.content.is_empty());
    let own = checked.diagnostics.iter().filter(|found| found.span.file == 1);
    own.map(|found| {
        assert!(!found.cause.is_empty() && !found.help.is_empty(), "{found:?}");
        format!("{} {} {}", found.code, line_col(text, found.span.start).0, found.message)
    })
    .collect()
}

fn content(text: &str, folder: &Folder) -> Vec<u8> {
    assert_eq!(diagnostics(text, folder), [""; 0]);
    compile_with_base(text, folder).content
}

fn text(text: &str) -> Datum {
    Datum::Text(text.to_owned())
}

#[test]
fn a_rule_set_may_have_only_files() {
    let rules = "ruleset \"web\" {\n  dialect = 1\n  context = \"web@1\"\n}\n\
                 files \"conf\" { from = \"etc\" }\n";
    let sources = [source("web.rules.hcl", rules)];
    let folder = Folder::of(&[("etc/a/b.conf", "b"), ("etc/key", "secret"), ("other", "")]);
    let compiled = compile(&sources, &folder, Options::default());
    let mut expected = Draft::default();
    expected.add_file("conf/a/b.conf".to_owned(), b"b".to_vec());
    expected.add_file("conf/key".to_owned(), b"secret".to_vec());
    assert_eq!(compiled.content, expected.encode().unwrap());
    let [warning] = &compiled.tested.checked.diagnostics[..] else { panic!("{compiled:?}") };
    assert_eq!(
        (warning.severity, &*warning.message),
        (Severity::Warning, "etc/key:1: a private key")
    );
    assert_eq!(compiled.problems.of(warning).map(|problem| problem.line), Some(1));

    let codes: Vec<Code> = check(&sources).errors().map(|found| found.code).collect();
    assert_eq!(codes, [Code::ImportMissing], "without inputs, the files must not vanish silently");
    assert_eq!(crate::lang::check_declarations(&sources).diagnostics, []);
}

#[test]
fn files_block_passes_all_attributes_to_inputs() {
    struct Expecting(FileSet);
    impl Inputs for Expecting {
        fn table(&self, from: &str, sheet: Option<&str>) -> Result<Arc<Grid>, Problem> {
            Err(Problem::error(from, format!("sheet {sheet:?}")))
        }
        fn files(&self, set: &FileSet) -> Files {
            assert_eq!(*set, self.0);
            Files { problems: vec![Problem::error("etc", "asked")], ..Files::default() }
        }
    }
    let rules = r#"files "conf" {
  from    = "etc"
  include = ["**/*.json"]
  exclude = ["*.bak", "tmp/**"]
  schemas = {
    "items/*.json" = "item.json"
    "*.json"       = "any.json"
  }
}

data_table "t" {
  from  = "t.xlsx"
  sheet = "Tab"
  key   = "id"

  column "id" { type = int }
}
"#;
    assert_eq!(format(rules).as_deref(), Ok(rules));
    let mut set = FileSet::new("conf", "etc");
    set.include = vec!["**/*.json".into()];
    set.exclude = vec!["*.bak".into(), "tmp/**".into()];
    set.schemas =
        vec![("items/*.json".into(), "item.json".into()), ("*.json".into(), "any.json".into())];
    let sources = [source("a.rules.hcl", BASE), source("b.rules.hcl", rules)];
    let checked = compile(&sources, &Expecting(set), Options::default()).tested.checked;
    let messages: Vec<&str> = checked.errors().map(|found| &*found.message).collect();
    assert_eq!(messages, ["etc: asked", "t.xlsx: sheet Some(\"Tab\")"]);
}

#[test]
fn the_files_of_all_blocks_count_against_one_limit() {
    let files = (0..FILES_MAX / 2 + 1).map(|index| (format!("etc/{index}"), String::new()));
    let rules = "files \"a\" { from = \"etc\" }\nfiles \"b\" { from = \"etc\" }\n";
    let found = diagnostics(rules, &Folder(files.collect()));
    assert!(
        found.len() == 1 && found[0].starts_with("C0312 2 with this block there are 5002 files")
    );
}

#[test]
fn text_holds_any_unicode() {
    for (literal, value) in [
        (r#""a\n\"b\"\t\\""#, "a\n\"b\"\t\\"),
        ("\"👩\u{200d}🚀 نمی\u{200c}خواهم\"", "👩\u{200d}🚀 نمی\u{200c}خواهم"),
        (r#""\u0000\u001b\u202e\U0001F389""#, "\0\u{1b}\u{202e}🎉"),
        (r#""$${a} %%{b} $$${c} $$ {} 5%""#, "${a} %{b} $${c} $$ {} 5%"),
        ("\"\"", ""),
    ] {
        let rules = format!("param \"motd\" {{\n  type    = text\n  default = {literal}\n}}\n");
        let mut expected = Draft::default();
        let def = ParamDef::new("motd", CellType::new(Kind::Text));
        expected.add_param(def, &text(value), &BTreeMap::new()).unwrap();
        assert_eq!(content(&rules, &Folder::default()), expected.encode().unwrap(), "{literal}");
        assert_eq!(format(&rules).as_deref(), Ok(&*rules));
        hcl_edit::parser::parse_body(&rules).expect("valid HCL");
    }
}

#[test]
fn lists_have_ranges_and_overrides_and_leave_the_program_unchanged() {
    let rules = "param \"days\" {\n  type = list(int)\n  range = [0, 99]\n  default = [1, 2]\n  \
                 unit = \"coins\"\n  override {\n    zone = \"eu\"\n    value = []\n  }\n}\n";
    let mut def = ParamDef::new("days", CellType::new(Kind::Int).within(0, 99).list());
    def.unit = Some("coins".to_owned());
    let eu = Scope { zone: Some("eu".to_owned()), shard: None };
    let default = Datum::List(vec![Datum::Raw(1), Datum::Raw(2)]);
    let mut expected = Draft::default();
    expected.add_param(def, &default, &BTreeMap::from([(eu, Datum::List(Vec::new()))])).unwrap();
    let folder = Folder::default();
    assert_eq!(content(rules, &folder), expected.encode().unwrap());
    let (with, without) = (compile_with_base(rules, &folder), compile_with_base("", &folder));
    assert_eq!(with.tested.checked.program, without.tested.checked.program);
    assert!(without.content.is_empty());
}

#[test]
fn content_keywords_remain_valid_names() {
    let rules = "enum \"text\" { values = [\"a\"] }\nenum \"list\" { values = [\"a\"] }\n\
                 trigger \"data\" {\n  fields = { files = text, column = list }\n}\n\
                 param \"lookup\" {\n  type = text\n  default = \"a\"\n  external = true\n}\n";
    assert_eq!(content(rules, &Folder::default()), b"");
}

const ITEMS: &str = r#"enum "rarity" { values = ["common", "rare"] }
loot_table "scrap" {
  entry "bolt" { weight = 1 }
}
data_table "items" {
  from = "items.csv"
  key  = "id"
  doc  = "everything that drops"
  column "id" { type = symbol }
  column "rarity" { type = list(rarity) }
  column "damage" {
    type    = int(0, 50)
    heading = "Hit (base)"
  }
  column "upgrade" {
    references = data.items
    optional   = true
  }
  column "drops" { references = loot }
}
"#;

#[test]
fn table_is_typed_and_its_references_count_as_uses() {
    let csv = "id,rarity,Hit (base),upgrade,drops\nsword,rare,9,,scrap\naxe,common,5,sword,scrap";
    let values = vec!["common".to_owned(), "rare".to_owned()];
    let rarity = Kind::Enum(crate::ir::EnumDef { name: "rarity".to_owned(), values });
    let symbol = |name| Column::new(name, CellType::new(Kind::Symbol));
    let (mut upgrade, mut drops) = (symbol("upgrade"), symbol("drops"));
    (upgrade.is_optional, upgrade.references) = (true, Some(Reference::Table("items".into())));
    drops.references = Some(Reference::Loot);
    let columns = vec![
        symbol("id"),
        Column::new("rarity", CellType::new(rarity).list()),
        Column::new("damage", CellType::new(Kind::Int).within(0, 50)),
        upgrade,
        drops,
    ];
    let mut def = TableDef::new("items", columns, 0);
    def.doc = "everything that drops".to_owned();
    let row = |id, rarity, damage, upgrade| {
        let rarity = Datum::List(vec![Datum::Raw(rarity)]);
        vec![text(id), rarity, Datum::Raw(damage), upgrade, text("scrap")]
    };
    let mut expected = Draft::default();
    let rows = [row("axe", 0, 5, text("sword")), row("sword", 1, 9, Datum::Empty)];
    expected.add_table(def, &rows).unwrap();
    assert_eq!(content(ITEMS, &Folder::of(&[("items.csv", csv)])), expected.encode().unwrap());
}

#[test]
fn bad_cells_are_reported_in_line_order() {
    let mut csv = "id,rarity,Hit (base),upgrade,drops".to_owned();
    for line in 2..=11 {
        csv += &format!("\nw{line},rare,{},,scrap", if line < 9 { 1 } else { 51 });
    }
    let compiled = compile_with_base(ITEMS, &Folder::of(&[("items.csv", &csv)]));
    let problems = compiled.tested.checked.errors().map(|found| compiled.problems.of(found));
    let locations: Vec<_> = problems.map(|found| found.map(|at| (&*at.file, at.line))).collect();
    assert_eq!(locations, [9, 10, 11].map(|line| Some(("items.csv", line))));
}

#[test]
fn invalid_declaration_yields_one_error() {
    let param = |body: &str| format!("param \"p\" {{\n{}\n}}\n", body.replace("; ", "\n"));
    let rule = "rule \"r\" {\non = kill\nemit \"e\" { x = param.p }\n}\n";
    let test = "test \"t\" {\non = kill\nparams = { p = [] }\nfired_exactly = []\n}\n";
    let table = |key: &str, column: &str| {
        let column = column.replace("; ", "\n");
        format!(
            "data_table \"t\" {{\nfrom = \"t.csv\"\nkey = \"{key}\"\ncolumn \"id\" {{ type = int }}\n\
             column \"c\" {{\n{column}\n}}\n}}\n"
        )
    };
    let files = |body: &str| format!("files \"f\" {{\nfrom = \"etc\"\n{body}\n}}\n");
    #[rustfmt::skip]
    let cases = [
        (param("type = text; default = 5"), "C0501 3 `5` is not of type text"),
        (param("type = text; default = \"a\u{202e}\""), "C0111 3 an invisible character, U+202E"),
        (param("type = text; default = \"${a}\""), "C0105 3 `${a}` is a template"),
        (param("type = text; default = \"a\"; doc = \"\\u200d\""), "C0104 4 `\\u` is not a valid escape"),
        (param("type = text; default = \"\"; range = [0, 1]"), "C0307 4 text has no range"),
        (param("type = list(int); default = 5"), "C0501 3 `5` is not of type list(int)"),
        (param("type = list(int(0, 3)); default = [1, 4]"), "C0609 3 the default 4 is outside 0 to 3"),
        (param("type = list(int(0, 3)); default = []; range = [0, 1]"), "C0305 4 the range is given twice"),
        (param("type = list(zone); default = [\"cript\"]"), "C0411 3 the enum zone has no value \"cript\""),
        (param("type = list(list(int)); default = []"), "C0307 2 a list of lists"),
        (param("type = list(); default = []"), "C0502 2 `list` with 0 arguments, expected 1"),
        (param("type = text; default = \"a\"; override {; zone = \"eu\"; value = \"a\"; }"),
            "C1105 4 the override for zone eu changes nothing: \"a\" already applies there"),
        (param("type = text; default = \"\"").replace("\"p\"", "\"factor\""),
            "C0403 1 a second `param` with the name `factor`"),
        (param("type = text; default = \"\"") + rule, "C0501 7 rules cannot read the text parameter `p`"),
        (param("type = list(bool); default = []") + test, "C0501 7 rules cannot read the list(bool) parameter `p`"),
        (table("di", "type = int"), "C0405 3 the table `t` has no column `di`"),
        (table("c", "type = decimal"), "C0501 3 the column `c` cannot be the key"),
        (table("c", "type = int; optional = true"), "C0501 3 the column `c` cannot be the key"),
        (table("id", "optional = true"), "C0306 5 this `column` has no `type`"),
        (table("id", "references = t"), "C0307 6 `t` cannot be referenced"),
        (table("id", "references = data.u"), "C0405 6 there is no `data_table` called `u`"),
        (table("id", "references = data.t; type = list(text)"),
            "C0501 7 this column is list(text), but its references are list(int)"),
        (table("c", "references = data.t"), "C0306 6 the key that this column references has no type"),
        (table("id", "type = int"), "C0307 2 t.csv: no such file"),
        (files("include = \"*.json\""), "C0307 3 `include` is `\"*.json\"`, not a list"),
        (files("include = []"), "C0307 3 `include` is empty"),
        (files("exclude = [\"\"]"), "C0307 3 a glob is empty"),
        (files("schemas = \"s.json\""), "C0307 3 `schemas` is `\"s.json\"`, not a map"),
        (files("schemas = { \"a\" = \"s\", \"a\" = \"t\" }"), "C0305 3 \"a\" is given twice"),
        (files("") + &files(""), "C0403 5 a second `files` with the name `f`"),
    ];
    let wrong =
        cases.iter().map(|(rules, expected)| (diagnostics(rules, &Folder::default()), expected));
    let wrong: Vec<_> = wrong.filter(|(found, expected)| *found != [**expected]).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn the_examples_of_the_data_page_compile() {
    let page = include_str!("../../../../docs/data.md");
    let blocks = |mark: &str| -> Vec<&str> {
        page.split(mark).skip(1).filter_map(|rest| rest.split("```").next()).collect()
    };
    let rules = blocks("```hcl\n").concat();
    let levels: String = (1..=60).map(|level| format!("{level},{},\n", level * 10)).collect();
    let folder = Folder::of(&[
        ("weapons.csv", blocks("```csv\n")[0]),
        ("base.csv", ",level,hp\ntext,int,int\nmage,1,9.5\n#mage,1,1"),
        ("expansion.csv", ",level,hp\ntext,int,int\nmonk,1,"),
        ("sales.yaml", "Body:\n- { start: 2026-12-24 18:00, offer: { gems: 5 } }"),
        ("levels.xlsx", &format!("level,coins,gems\n{levels}")),
    ]);
    assert!(!content(&rules, &folder).is_empty());
}

#[test]
fn invalid_source_and_column_options_are_reported_once() {
    for (table, column, expected) in [
        ("key = [\"id\", \"id\"]", "", "`id` cannot be added to the key"),
        ("key = []\nheading_row = 3\nfirst_row = 3", "", "`first_row` is 3, allowed are 4 to"),
        ("key = []\ncomments = [\"\"]", "", "`comments` has an empty or repeated string"),
        ("key = []", "references = data.t", "has no single key column"),
        ("key = []", "position = 0", "`position` is 0"),
        ("key = []", "round = \"even\"", "`round` cannot be \"even\""),
        ("key = []", "time_zone = \"UTC\"", "applies only to instant columns"),
        ("key = []", "default = 10", "the default 10 is outside 0 to 9"),
    ] {
        let column = format!("column \"id\" {{\ntype = int(0, 9)\n{column}\n}}");
        let text = format!("data_table \"t\" {{\nfrom = \"t.csv\"\n{table}\n{column}\n}}\n");
        let found = diagnostics(&text, &Folder::of(&[("t.csv", "id\n1\n")]));
        assert!(matches!(&found[..], [one] if one.contains(expected)), "{found:?}");
    }
}
