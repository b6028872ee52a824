//! Parts that all pages share: the style sheet, content security policies and bar charts.

use std::path::Path;

use cairn_types::failure::Failure;
use cairn_types::signers::Authorship;
use maud::{DOCTYPE, Html, html};

pub const STYLE: &str = include_str!("style.css");

/// Content security policy for served pages: no external resources, inline code or framing.
pub const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
    img-src data:; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// Content security policy for standalone reports: inline styles only.
const FILE_POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'";

/// Writes a self-contained HTML page to a file. Fails with exit code 2.
pub fn write(path: &Path, title: &str, body: &Html) -> Result<(), Failure> {
    std::fs::write(path, file(title, body)).map_err(|error| {
        Failure::usage(format!("cannot write the page {}: {error}", path.display()))
    })
}

fn file(title: &str, body: &Html) -> String {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta http-equiv="Content-Security-Policy" content=(FILE_POLICY);
                title { (title) }
                style { (Html::from_already_escaped_const(STYLE)) }
            }
            body { main class="sheet" { (body) } }
        }
    }
    .into_string()
}

/// Renders a stacked bar from `(CSS class, size)` pairs. The caller prints the numbers next to it.
#[must_use]
pub fn bar(parts: &[(String, f64)]) -> Html {
    let total: f64 = parts.iter().map(|(_, size)| size).sum();
    // A minimum width keeps small segments visible.
    let width = |size: f64| if size > 0.0 { (size / total * 1_000.0).max(8.0) } else { 0.0 };
    let drawn: f64 = parts.iter().map(|(_, size)| width(*size)).sum();
    let mut from = 0.0;
    html! {
        svg class="bar" viewBox="0 0 1000 10" preserveAspectRatio="none" aria-hidden="true" {
            @for (class, size) in parts.iter().filter(|(_, size)| *size > 0.0) {
                @let width = width(*size) / drawn * 1_000.0;
                rect class=(class) x=(format!("{from:.1}")) width=(format!("{width:.1}")) height="10" {}
                ({ from += width; "" })
            }
        }
    }
}

/// Renders the publisher and revision of a version.
pub(crate) fn authorship(Authorship { publisher, revision }: &Authorship) -> Html {
    html! {
        @if let Some(publisher) = publisher { "Published by " strong { (publisher.to_string()) } }
        @else { "Publisher unknown" }
        @if let Some(revision) = revision {
            @if !revision.is_empty() { ", revision " code { (revision) } }
        } @else { ", revision unknown" }
    }
}

/// Renders the checkbox without which a form does not accept changes that undo earlier work.
pub(crate) fn confirmation(value: &str) -> Html {
    html! { p {
        input type="checkbox" id="confirm" name="confirm" value=(value) required;
        label class="inline" for="confirm" { " I mean to undo the earlier changes that are listed above." }
    } }
}

/// Renders a message, with backtick spans as `<code>`.
#[must_use]
pub fn sentence(text: &str) -> Html {
    html! {
        @for (index, part) in text.split('`').enumerate() {
            @if index % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}
