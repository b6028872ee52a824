//! Every error code has an accurate page: its example yields exactly that code, its fix compiles,
//! and no page is left over.

use cairn_ruleset::lang::limits::{
    ERROR_COUNT_MAX, FILE_COUNT_MAX, RULESET_BYTES_MAX, SOURCE_BYTES_MAX,
};
use cairn_ruleset::lang::{Code, Source, page, page_names};

use crate::doc;

struct Page {
    code: Code,
    path: String,
    text: &'static str,
    blocks: Vec<doc::Block>,
}

/// Returns all pages. Panics with a list of any that are missing.
fn pages() -> Vec<Page> {
    let missing: Vec<String> = (Code::ALL.iter())
        .filter(|code| page(**code).is_none())
        .map(|code| format!("ruleset/errors/{code}.md: {}", code.title()))
        .collect();
    assert!(missing.is_empty(), "pages to be written:\n{}", missing.join("\n"));
    (Code::ALL.iter())
        .filter_map(|code| {
            let path = format!("ruleset/errors/{code}.md");
            let text = page(*code)?;
            Some(Page { code: *code, blocks: doc::blocks(&path, text), path, text })
        })
        .collect()
}

#[test]
fn every_code_has_a_page_and_every_page_a_code() {
    let pages = pages();
    assert_eq!(pages.len(), Code::ALL.len());
    let orphans: Vec<&str> = page_names()
        .filter(|name| Code::ALL.iter().all(|code| code.to_string() != *name))
        .collect();
    assert!(orphans.is_empty(), "pages of codes that do not exist: {orphans:?}");
}

#[test]
fn every_page_has_a_title_reason_example_and_fix() {
    for page in pages() {
        let title = format!("# {}: {}\n\n", page.code, page.code.title());
        assert!(page.text.starts_with(&title), "{} does not begin with {title}", page.path);
        let (before, after) = (page.text.split_once("## How to fix it\n"))
            .unwrap_or_else(|| panic!("{} has no `## How to fix it`", page.path));
        let reason = before[title.len()..].split("```").next().unwrap_or("").trim();
        assert!(reason.len() >= 60, "{} gives no reason: {reason:?}", page.path);
        let fix = after.split("```").next().unwrap_or("").trim();
        assert!(fix.len() >= 12, "{} gives no fix: {fix:?}", page.path);
        let marks: Vec<&str> = page.blocks.iter().map(|block| block.info.as_str()).collect();
        let own = [format!("hcl,error {}", page.code), format!("hcl,generated {}", page.code)];
        let [first, rest @ ..] = &marks[..] else { panic!("{} has no example", page.path) };
        assert!(own.iter().any(|mark| mark == first), "{} begins with {first}", page.path);
        assert!(!rest.is_empty() && rest.iter().all(|mark| *mark == "hcl"), "{}", page.path);
        for line in page.text.lines() {
            assert!(line.trim_end() == line, "{}: trailing whitespace in {line:?}", page.path);
        }
    }
}

#[test]
fn examples_yield_only_their_code_and_fixes_compile() {
    let mut failures = Vec::new();
    for page in pages() {
        for block in &page.blocks {
            let expected = match block.info.split_once(' ') {
                Some(("hcl,error", code)) => vec![code.to_owned()],
                Some(("hcl,generated", _)) => continue,
                _ => Vec::new(),
            };
            let (codes, lines) = block.diagnostics();
            if codes != expected {
                failures.push(lines);
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn generated_examples_yield_their_code() {
    let mut generated = 0;
    for page in pages() {
        let Some(block) = page.blocks.iter().find(|block| block.info.starts_with("hcl,gen")) else {
            continue;
        };
        generated += 1;
        let (codes, lines) = doc::diagnostics(&generate(page.code, block));
        let mut expected = vec![page.code.to_string()];
        if page.code == Code::TooManyErrors {
            // Reaching the error limit requires other errors.
            expected.push(Code::UnknownCharacter.to_string());
        }
        assert_eq!(codes, expected, "{}\n{lines}", page.path);
    }
    assert!(generated >= 6, "{generated}");
}

/// Generates an example that cannot be printed on its page. `block` is the excerpt that the page shows.
fn generate(code: Code, block: &doc::Block) -> Vec<Source> {
    let file = |name: &str, text: String| Source { name: format!("{name}.rules.hcl"), text };
    let comment = |length: usize| "#".repeat(length);
    let excerpt = block.text.clone();
    match code {
        Code::SourceTooLarge => {
            vec![file("a", excerpt), file("b", comment(SOURCE_BYTES_MAX + 1))]
        }
        Code::RulesetTooLarge => {
            let count = RULESET_BYTES_MAX / SOURCE_BYTES_MAX;
            let rest = (0..count).map(|i| file(&format!("b{i}"), comment(SOURCE_BYTES_MAX)));
            std::iter::once(file("a", excerpt)).chain(rest).collect()
        }
        Code::TooManyFiles => {
            let rest = (0..FILE_COUNT_MAX).map(|i| file(&format!("b{i}"), String::new()));
            std::iter::once(file("a", excerpt)).chain(rest).collect()
        }
        Code::TreeTooLarge => {
            // Use only `a` to `h`, so that no two names are confusable.
            let name = |mut i: usize| -> String {
                let mut name = String::from("zone_");
                for _ in 0..3 {
                    name.push(char::from(b'a' + (i % 8) as u8));
                    i /= 8;
                }
                name
            };
            let line = excerpt.lines().last().unwrap();
            // Pad so that the tree limit falls between declarations; a truncated one would add an error.
            let fill = "enum \"tool\" { values = [\"a\"] }\n";
            let more = (0..470).map(|i| line.replace("zone", &name(i)) + "\n");
            vec![file("a", excerpt.clone() + fill + &more.collect::<String>())]
        }
        Code::ExpressionTooLong => {
            let all: Vec<String> =
                (2..90).chain(2..60).map(|level| format!("trigger.level == {level}")).collect();
            let (before, after) = excerpt.split_once("when = ").unwrap();
            let (_, after) = after.split_once('\n').unwrap();
            vec![file("a", format!("{before}when = {}\n{after}", all.join(" || ")))]
        }
        Code::TooManyErrors => {
            let line = excerpt.lines().last().unwrap();
            let rest = format!("{line}\n").repeat(ERROR_COUNT_MAX + 100);
            vec![file("a", excerpt + &rest)]
        }
        Code::HiddenCharacter => vec![file("a", excerpt.replace("‹U+200B›", "\u{200b}"))],
        other => panic!("ruleset/errors/{other}.md has an example without a generator"),
    }
}
