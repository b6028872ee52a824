//! The test report as JUnit XML: one suite per file, one test case per case.

use std::collections::BTreeMap;
use std::io;

use quick_xml::Writer;
use quick_xml::events::{BytesDecl, BytesText, Event};

use super::{CaseResult, Report};

type Xml = Writer<Vec<u8>>;

/// Renders the XML document, without a trailing newline.
#[must_use]
pub fn document(report: &Report<'_>) -> String {
    let mut xml = Writer::new_with_indent(Vec::new(), ' ', 2);
    // Writing into memory does not fail.
    _ = suites(report, &mut xml);
    finish(xml)
}

/// Characters that XML forbids become U+FFFD.
fn finish(xml: Xml) -> String {
    let is_forbidden = |c| {
        matches!(c, '\0'..='\u{1f}' | '\u{fffe}' | '\u{ffff}') && !matches!(c, '\t' | '\n' | '\r')
    };
    String::from_utf8_lossy_owned(xml.into_inner()).replace(is_forbidden, "\u{fffd}")
}

fn suites(report: &Report<'_>, xml: &mut Xml) -> io::Result<()> {
    let mut files: BTreeMap<&str, Vec<&CaseResult>> = BTreeMap::new();
    for result in report.results {
        files.entry(&result.location.file).or_default().push(result);
    }
    xml.write_event(Event::Decl(BytesDecl::new("1.0", Some("UTF-8"), None)))?;
    xml.create_element("testsuites")
        .with_attributes([
            ("name", report.ruleset),
            ("tests", &report.results.len().to_string()),
            ("failures", &report.failed().to_string()),
            ("errors", "0"),
            ("time", &format!("{:.6}", report.took.as_secs_f64())),
        ])
        .write_inner_content(|xml| files.iter().try_for_each(|(file, all)| suite(file, all, xml)))
        .map(drop)
}

fn suite(file: &str, results: &[&CaseResult], xml: &mut Xml) -> io::Result<()> {
    let failed = results.iter().filter(|result| !result.differences.is_empty()).count();
    let seconds: f64 = results.iter().map(|result| result.took.as_secs_f64()).sum();
    xml.create_element("testsuite")
        .with_attributes([
            ("name", file),
            ("tests", &results.len().to_string()),
            ("failures", &failed.to_string()),
            ("errors", "0"),
            ("skipped", "0"),
            ("time", &format!("{seconds:.6}")),
        ])
        .write_inner_content(|xml| results.iter().try_for_each(|result| case(result, xml)))
        .map(drop)
}

fn case(result: &CaseResult, xml: &mut Xml) -> io::Result<()> {
    let element = xml.create_element("testcase").with_attributes([
        ("name", result.name.as_str()),
        ("classname", &result.location.file.trim_end_matches(".hcl").replace('/', ".")),
        ("file", &result.location.file),
        ("line", &result.location.line.to_string()),
        ("time", &format!("{:.6}", result.took.as_secs_f64())),
    ]);
    let Some(first) = result.differences.first() else { return element.write_empty().map(drop) };
    let message =
        format!("{}: expected {}, actual {}", first.subject, first.expected, first.actual);
    let details = String::from_iter(result.differences.iter().map(|d| {
        format!("{}: {}: expected {}, actual {}\n", d.location, d.subject, d.expected, d.actual)
    }));
    let failure = |xml: &mut Xml| {
        xml.create_element("failure")
            .with_attributes([("message", message.as_str()), ("type", "difference")])
            .write_text_content(BytesText::new(&details))
            .map(drop)
    };
    element.write_inner_content(failure).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_markup_and_control_characters() {
        let mut xml = Writer::new(Vec::new());
        xml.create_element("e").with_attribute(("n", "a\"<b>&\u{1}\n")).write_empty().unwrap();
        assert_eq!(finish(xml), "<e n=\"a&quot;&lt;b&gt;&amp;\u{fffd}&#10;\"/>");
    }
}
