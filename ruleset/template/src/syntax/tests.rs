use super::*;

/// The problems of a file, one per line, without its name.
fn problems(name: &str, bytes: &[u8]) -> String {
    let mut found = Vec::new();
    let text = Text::decode(name, Format::of(name).unwrap(), bytes);
    let error = text.and_then(|text| text.check(&mut found)).err();
    let show = |problem: &Problem| {
        let severity = if problem.is_warning { "warning " } else { "" };
        format!("{severity}{}:{}: {}", problem.line, problem.column, problem.message)
    };
    found.iter().chain(&error).map(show).collect::<Vec<_>>().join("\n")
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn real_world_syntax_and_encodings_pass() {
    for (name, bytes) in [
        ("a.JSON", "\u{feff}{\r\n\t\"é\": [1, 2.5, null]\r\n}\r\n".as_bytes()),
        ("a.yml", "\u{feff}a: 1\r\nb:\r\n  - \"x\ty\"\r\n".as_bytes()),
        ("a.yaml", b""),
        ("a.yaml", b"{0x10000000000000000: a, 0x10000000000000001: b}"),
        ("a.yaml", b"{\n\t\"a\": 1\n}"),
        ("a.yaml", b"# nothing\n"),
        ("a.yaml", b"---\na: &x 1\nb: *x\n---\na: &x 2\nb: *x\n...\n---\n"),
        ("a.yaml", b"a: !Ref x\nb: !type:Foo {c: 1}\nd: !!python/tuple [1]\n? [1, 2]\n: e\n"),
        ("a.yaml", b"a: &a {x: 1}\nb: &b {x: 2}\nc:\n  <<: [*a, *b]\n  x: 3\n1: a\n'1': b\n"),
        ("a.yaml", b"%YAML 1.1\n%TAG !u! tag:unity3d.com,2011:\n--- !u!1 &1\na: 1\n"),
        ("a.yaml", b"a: |\n  x\n  \ty\nb:\tc\n"),
        ("a.yaml", &utf16("\u{feff}a: é\n")),
        ("a.toml", "\u{feff}[a]\r\nb = 1979-05-27\r\n".as_bytes()),
        (
            "a.xml",
            "\u{feff}<?xml version=\"1.0\"?>\r\n<a b='&amp;'>&#233;<x:c/></a>\r\n".as_bytes(),
        ),
        ("a.xml", b"<?xml version='1.0' encoding='ISO-8859-1'?><a>\xe9</a>"),
        ("a.xml", b"<?xml version='1.0' encoding='Shift_JIS'?><a>\x83\x5c</a>"),
        ("a.xml", b"<?xml version='1.0' encoding='utf-16'?><a/>"),
        ("a.xml", &utf16("\u{feff}<?xml version='1.0' encoding='utf-16'?><a>é</a>")),
        ("a.xml", &utf16("<?xml version='1.0' encoding='utf-16'?><a/>")),
        ("a.xml", b"<!DOCTYPE a [<!ENTITY e \"x\">]><a b=\"&e;\">&e;<![CDATA[<&]]></a><!-- c -->"),
    ] {
        assert_eq!(problems(name, bytes), "", "{}", bytes.escape_ascii());
    }
}

#[test]
fn errors_are_reported_with_their_position() {
    let mut failures = Vec::new();
    for (name, bytes, expected) in [
        ("a.json", "{\n \"é\": 1,\n}".as_bytes(), "3:1: invalid JSON: trailing comma"),
        ("a.json", b"{\n // c\n}", "2:2: invalid JSON: JSON has no comments"),
        ("a.json", b"", "1:1: invalid JSON: expected a value, found the end of the file"),
        ("a.json", b"{} {}", "1:4: invalid JSON: `{` after the end of the document"),
        ("a.json", b"{\"a\": 1,\n\"a\": 2}", "warning 2:3: the key \"a\" is repeated"),
        ("a.json", b"{\"a\": 1,\"a\": 2\n]", "repeated\n2:1: invalid JSON"),
        ("a.json", &utf16("\u{feff}{}"), "warning 0:0: the file is UTF-16LE"),
        ("a.yaml", b"a: 1\nb: 2\n'a': 3", "3:1: invalid YAML: the key `a` is already on line 1"),
        ("a.yaml", b"- {16: a, 0x10: b}", "1:11: invalid YAML: the key `0x10` is already"),
        ("a.yaml", b"a:\n\tb: 1\n", "invalid YAML: a tab in the indentation"),
        ("a.yaml", b"a:\n  b: 1\n\tc: 2\n", "invalid YAML: a tab in the indentation"),
        ("a.yaml", b"a:\n\t- b\n", "invalid YAML: a tab in the indentation"),
        ("a.yaml", b"a:\n  \tb: 1\n", "invalid YAML: a tab in the indentation"),
        ("a.yaml", b"a:\n  b: 1\n c: 2\n", "3:2: invalid YAML"),
        ("a.yaml", b"a:\n  b: [\n  1,\n]\nc: 'x''\ny'\n", "warning 3:3: a bracket or a quote"),
        (
            "a.yaml",
            b"a: \"x\\\"\ny\"\nb: {c: 1,\nc: 2}",
            "indentation\n4:1: invalid YAML: the key `c`",
        ),
        ("a.yaml", b"a: [1,\nb: 2\n", "2:1: invalid YAML: invalid indentation"),
        ("a.yaml", b"a: 'x\nb: 'y'\n", "1:4: invalid YAML: invalid indentation"),
        ("a.yaml", b"a: *b\n", "1:4: invalid YAML"),
        ("a.yaml", b"a: &a [*a]\n", "1:8: invalid YAML: the alias refers to its own parent"),
        ("a.yaml", b"a: &a 1\n---\nb: *a\n", "3:4: invalid YAML"),
        ("a.yaml", b"a: &a 1\n<<: *a\n", "2:5: invalid YAML: `<<` needs a mapping"),
        ("a.yaml", b"a: 1\n\0b: [", "2:1: invalid YAML: control character U+0000"),
        ("a.yaml", b"a: 1\nb: gr\xfcn", "2:6: the text is not valid UTF-8"),
        ("a.yaml", b"a: 1\n<<<<<<< HEAD\nb: 2\n=======\nb: 3\n>>>>>>> x\n", "invalid YAML"),
        ("a.toml", b"a = 1\na = 2", "2:1: invalid TOML: the key `a` is repeated"),
        ("a.toml", b"\na = ", "2:5: invalid TOML"),
        ("a.xml", b"<a>\n<b></a>", "2:4: invalid XML"),
        ("a.xml", b"<a>\n<b>", "2:1: invalid XML: <b> is never closed"),
        ("a.xml", b"<a/>\n<b/>", "2:1: invalid XML: a second root element"),
        ("a.xml", b"<a/>\nb", "2:1: invalid XML: text outside the root element"),
        ("a.xml", b"", "1:1: invalid XML: there is no root element"),
        ("a.xml", b"<a>\n<b c='1' c='2'/></a>", "2:1: invalid XML: in <b>: duplicated attribute"),
        ("a.xml", b"<a b=1/>", "1:1: invalid XML: in <a>: attribute value must be enclosed"),
        ("a.xml", b"<a b='x & y'/>", "a literal `&` must be written `&amp;`"),
        ("a.xml", b"<a>x & y</a>", "1:6: invalid XML"),
        ("a.xml", b"<a>&nbsp;</a>", "1:4: invalid XML: the entity `&nbsp;` is unknown"),
        ("a.xml", b"<a>1 < 2</a>", "1:6: invalid XML: `` is not a name"),
        ("a.xml", b"\n<?xml version='1.0'?><a/>", "2:1: invalid XML: the `<?xml` declaration"),
        ("a.xml", b"<?xml version='1.0' encoding='x'?><a/>", "the encoding `x` is unknown"),
        ("a.xml", b"<a>\n<!-- -- --></a>", "warning 2:1: the comment contains `--`"),
    ] {
        let found = problems(name, bytes);
        if !found.contains(expected) {
            failures.push(format!("{}: {found:?}, not {expected:?}", bytes.escape_ascii()));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn depth_and_alias_expansion_are_bounded() {
    let deep = "[".repeat(100_000);
    let keys = "a.".repeat(100_000) + "a = 1";
    for (name, text) in [
        ("a.json", &deep),
        ("a.yaml", &deep),
        ("a.yaml", &"- ".repeat(100_000)),
        ("a.toml", &format!("a = {deep}")),
        ("a.toml", &keys),
        ("a.xml", &"<a>".repeat(100_000)),
    ] {
        let found = problems(name, text.as_bytes());
        assert!(found.contains("nested") || found.contains("recurs"), "{name}: {found}");
    }
    assert!(problems("a.yaml", &b"[0,".repeat(VALUES_MAX)).ends_with("too many to check"));
    let chain = |levels: usize, width: usize, leaf: &str| {
        let level = |at| format!("a{}: &a{0} [{}]\n", at + 1, format!("*a{at},").repeat(width));
        let text = format!("a0: &a0 {leaf}\n{}", (0..levels).map(level).collect::<String>());
        problems("a.yaml", text.as_bytes())
    };
    assert_eq!(chain(5, 10, "x"), "");
    assert!(chain(30, 10, "x").ends_with("the aliases expand to more than 1000000 values"));
    assert!(chain(5, 10, &"x".repeat(1_000)).ends_with("more than 1000000 values"));
    assert!(chain(200, 1, "x").ends_with("nested deeper than 128"));
}

#[test]
fn anchors_without_aliases_count_toward_no_limit() {
    let text = format!("{}{}{}", "&a [".repeat(120), "x".repeat(2_300_000), "]".repeat(120));
    assert_eq!(problems("a.yaml", text.as_bytes()), "");
}

#[test]
fn a_json_comment_must_be_closed() {
    for (text, is_valid) in [("{} /**/", true), ("{} /*/", false), ("{} /* a", false)] {
        let file = Text::decode("a.json", Format::Json, text.as_bytes()).unwrap();
        assert_eq!(file.with_comments(true).check(&mut Vec::new()).is_ok(), is_valid, "{text}");
    }
}

#[test]
fn all_formats_give_the_same_values() {
    let expected = serde_json::json!({ "a": { "n": 16, "x": 1.5, "on": true, "s": ["1", "yes"] } });
    for (name, text, line) in [
        ("a.json", " {\"a\": {\"n\": 16, \"x\": 1.5, \"on\": true,\n\"s\": [\"1\", \"yes\"]}}", 2),
        (
            "a.yaml",
            "a:\n  <<: {n: 1, x: 1.5}\n  n: 0x10\n  on: True\n  s: [!!str 1, yes]\n---\n",
            5,
        ),
        ("a.toml", "[a]\nn = 0x10\nx = 1.5\n\"on\" = true\ns = ['1', 'yes']", 5),
    ] {
        let file = Text::decode(name, Format::of(name).unwrap(), text.as_bytes()).unwrap();
        let [document] = &file.documents().unwrap()[..] else { panic!("{name}") };
        assert_eq!(document.to_json(), expected, "{name}");
        assert_eq!(file.error(document.find("/a/s/1"), "").line, line, "{name}");
    }
}
