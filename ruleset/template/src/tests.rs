use proptest::prelude::*;
use quick_xml::events::Event;
use serde_json::json;

use crate::syntax::{Format, Text};
use crate::{Name, Template, Value};

/// Renders `source`, in which `@` is a placeholder for `text`.
fn render(file: &str, source: &str, text: &str) -> Result<String, String> {
    let source = source.replace('@', "${var.x}");
    let rendered = Template::parse(file, source.as_bytes()).and_then(|template| {
        template.render(|name| match name {
            Name::Var("x") => Ok(Value::Text(text.to_owned())),
            Name::Var("n") => Ok(Value::Number("1.50".to_owned())),
            Name::Var("b") => Ok(Value::Bool(true)),
            _ => Err("not set".to_owned()),
        })
    });
    rendered.map_err(|problem| problem.to_string())
}

#[test]
fn values_are_written_for_their_context() {
    for (file, source, text, expected) in [
        ("a.json", r#"[@, "@${var.n}", ${var.n}]"#, "\"", r#"["\"", "\"1.50", 1.50]"#),
        ("a.json", "\u{feff}[\r\n@, ${var.b}]\r\n", "1", "\u{feff}[\r\n\"1\", true]\r\n"),
        ("a.yml", "é: @ # @\nb: ${var.n}", "no", "é: \"no\" # no\nb: 1.50"),
        ("a.yml", "a: x\\@:${var.n}/\nb: '@'", "'", "a: \"x\\\\':1.50/\"\nb: ''''"),
        ("a.yml", "a: &a [@]\nb: *a", "1, 2", "a: &a [\"1, 2\"]\nb: *a"),
        ("a.yml", "a: |\r\n  @\r\n", "x\nb: 1", "a: |\r\n  x\r\n  b: 1\r\n"),
        ("a.toml", "a = '@' # @\nb = @", "\\", "a = '\\' # \\\nb = \"\\\\\""),
        ("a.xml", "<a b='@'>@</a>", "'<\n", "<a b='&apos;&lt;&#10;'>&apos;&lt;&#10;</a>"),
        ("a.xml", "<a><![CDATA[@]]><!--@--></a>", "<&", "<a><![CDATA[<&]]><!--<&--></a>"),
        ("a.cfg", "\u{feff}sv_name \"@\"\r\n", "Jo's #1", "\u{feff}sv_name \"Jo's #1\"\r\n"),
        ("a.conf", "a = @", "[EU] é, http://a/b==", "a = [EU] é, http://a/b=="),
        ("a.lua", "a = '@' b = ${var.b}", "x y", "a = 'x y' b = true"),
        ("a.txt", "$${HOME} $$ $5 973182450000 9@@", "x", "${HOME} $$ $5 973182450000 9xx"),
        ("a.json", "@", "${var.n} 973182450000", "\"${var.n} 973182450000\""),
    ] {
        assert_eq!(render(file, source, text).as_deref(), Ok(expected), "{source}");
    }
}

#[test]
fn unsafe_values_are_refused_by_name_and_never_quoted() {
    for (file, source, endings) in [
        ("a.cfg", "sv_name \"@\"", &["\"", ";quit", "\nquit", "\r", "\0", "\u{2028}", "$a"][..]),
        ("a.cfg", "a \"\nb \"\\\"\" @", &["#", " // a", " ", "'", "{", ",Admin=1"]),
        ("a.properties", "a=@\nb=1", &["\\", "\u{85}"]),
        ("a.lua", "a = @", &[" os.exit()", ",1", "--"]),
        ("a.lua", "a = '\"@\"'", &["'", "]]"]),
        ("a.toml", "a = '@'", &["'", "\n"]),
        ("a.toml", "# @", &["\na = 1"]),
        ("a.yaml", "a: >\n  @\n", &["\nb", "\u{85}"]),
        ("a.xml", "<a>@</a>", &["\x01"]),
        ("a.xml", "<a><!--@--><![CDATA[@]]></a>", &["-", "-->", "]]>"]),
        ("a.xml", "<?xml version='1.0' encoding='latin1'?><a>@</a>", &["é"]),
    ] {
        for ending in endings {
            let error = render(file, source, &format!("hunter2{ending}")).unwrap_err();
            assert!(
                error.contains("`${var.x}` is refused") && !error.contains("hunter"),
                "{error}"
            );
        }
    }
}

#[test]
fn errors_have_positions_in_the_source() {
    for (source, expected) in [
        ("@\né @ ${HOME}", "a.cfg:2:12: unknown placeholder `${HOME}`"),
        ("\u{feff}${node.ip}", "a.cfg:1:1: unknown placeholder"),
        ("${var.@}", "a.cfg:1:1: unknown placeholder"),
        ("${var.x\n}", "a.cfg:1:1: `${` has no closing `}`"),
        ("a ${secret.rcon}", "a.cfg:1:3: `${secret.rcon}` has no value: not set"),
        ("a\0", "a.cfg:1:2: the template is not UTF-8"),
        ("[\"$${\", @, x]", "a.json:1:19: invalid JSON"),
        ("{\"@\": 1}", "a.json:1:3: `${var.x}` is not in a value"),
        ("@: 1", "a.yaml:1:1: `${var.x}` is not in a value"),
        ("a: &@ 1", "a.yaml:1:5: `${var.x}` is not in a value"),
        ("a: b\n  @", "a.yaml:2:3: `${var.x}` is in an unquoted value"),
        ("[@]", "a.toml:1:2: `${var.x}` is not in a value"),
        ("<a@/>", "a.xml:1:3: `${var.x}` is not in a value"),
        ("a = 0.${var.n}", "a.toml: the values cause a syntax error on line 1"),
        (&"@".repeat(10_001), "a.cfg:1:80001: more than 10000 placeholders"),
        (&"@".repeat(10_000), "a.cfg: the result has at least 8389000 bytes, limit"),
    ] {
        let file = expected.split(':').next().unwrap();
        let error = render(file, source, &"x".repeat(1_000)).unwrap_err();
        assert!(error.starts_with(expected), "{error}");
    }
    assert_eq!(Template::parse("a.ini", b"a\n\xe9").err().unwrap().line, 2);
}

fn awkward_text() -> impl Strategy<Value = String> {
    let part =
        "[ -/:-@\\[-`{-~]|[ a1\n\r\t\u{85}\u{2028}]|(?s:.)|: | #|\\]\\]>|---|'''|null|\nz: 2";
    prop::collection::vec(proptest::string::string_regex(part).unwrap(), 0..5)
        .prop_map(|parts| parts.concat())
}

proptest! {
    #[test]
    fn text_reads_back_exactly_or_is_refused(text in awkward_text()) {
        for (file, source, value, may_refuse) in [
            ("a.json", r#"{"a": @, "z": 1}"#, "@", false),
            ("a.json", r#"{"a": "\\@@", "z": 1}"#, "\\@@", false),
            ("a.yaml", "a: @\nz: 1", "@", false),
            ("a.yaml", "{a: x @ @, z: 1}", "x @ @", false),
            ("a.yaml", "a: \"@\"\nz: 1", "@", false),
            ("a.yaml", "a: \"@\n  @\"\nz: 1", "@ @", true),
            ("a.yaml", "a: '@' # @\nz: 1", "@", true),
            ("a.yaml", "a: |\n  @ x\n  @\nz: 1", "@ x\n@\n", true),
            ("a.yaml", "a: >-\n  @\n  x\nz: 1", "@ x", true),
            ("a.toml", "a = @\nz = 1", "@", false),
            ("a.toml", "a = \"\"\"@\"\"\"\nz = 1", "@", false),
            ("a.toml", "a = '@' # @\nz = 1", "@", true),
            ("a.toml", "a = '''x''@'x'''\nz = 1", "x''@'x", true),
        ] {
            let Ok(rendered) = render(file, source, &text) else {
                prop_assert!(may_refuse && render(file, source, "a b").is_ok(), "{}", source);
                continue;
            };
            let parsed = Text::decode(file, Format::of(file).unwrap(), rendered.as_bytes())?;
            let found: Vec<_> = parsed.documents()?.iter().map(|one| one.to_json()).collect();
            prop_assert_eq!(found, vec![json!({"a": value.replace('@', &text), "z": 1})]);
        }
    }

    #[test]
    fn xml_text_reads_back_exactly_or_is_refused(text in awkward_text()) {
        for source in ["<a b='@' c=\"@\">@</a>", "<a><![CDATA[@@]]><!--@--></a>"] {
            let Ok(rendered) = render("a.xml", source, &text) else {
                prop_assert!(source.contains('!') || text.contains(crate::escape::is_control));
                continue;
            };
            let (mut reader, mut found) = (quick_xml::Reader::from_str(&rendered), String::new());
            loop {
                match reader.read_event()? {
                    Event::Start(tag) => for attribute in tag.attributes() {
                        found.push_str(&quick_xml::escape::unescape(&attribute?.value)?);
                    },
                    Event::GeneralRef(name) => {
                        found.push_str(&quick_xml::escape::unescape(&format!("&{};", &*name))?);
                    }
                    Event::End(_) | Event::Eof => break,
                    event => found.push_str(&event),
                }
            }
            prop_assert_eq!(found, text.repeat(3));
        }
    }
}
