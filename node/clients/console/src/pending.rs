//! Renders a channel's unreleased versions for review. Pure.

use cairn_client::escape;
use cairn_control::command::pending::Unreleased;
use cairn_types::channels::Channel;
use maud::{Html, html};

use crate::parts::authorship;
use crate::view::ago;

/// Maximum number of versions on the page. Older ones are counted.
const SHOWN_MAX: usize = 50;

/// `reviews` has the diff and the preview of the first versions. The release form shows them for any version.
pub fn page(
    current: &Channel,
    versions: &[Unreleased],
    reviews: &[(Html, Html)],
    now_ms: u64,
) -> Html {
    let channel = escape(&current.channel);
    let live = current.version.as_deref().unwrap_or_default();
    html! {
        h1 { (current.channel) ": Unreleased versions" }
        @if current.needs_approval { p { "This channel requires a second person: a version's publisher cannot release it." } }
        @if versions.is_empty() { p { "No published version is waiting for a release." } }
        @for (index, Unreleased { version, elsewhere }) in versions.iter().take(SHOWN_MAX).enumerate() {
            article class="pending" {
                h2 { (version.version) }
                p { (authorship(&version.authorship)) ", " (ago(now_ms.saturating_sub(version.published_ms))) }
                h3 { "Other channels" }
                @if elsewhere.is_empty() { p class="soft" { "No recent release on another channel." } }
                @for record in elsewhere { p class=[record.reason.as_ref().map(|_| "refused")] { (record.line()) } }
                @if let Some((changes, preview)) = reviews.get(index) {
                    h3 { "Changes" @if current.rollout.is_none() { " from " (live) } } (changes)
                    h3 { "Preview on recent inputs" } (preview)
                } @else if !live.is_empty() {
                    p class="soft" { "The rollout form shows the changes and the preview." }
                }
                a.button.main[index == 0] href=(format!("/do/release?channel={channel}&version={}", escape(&version.version))) {
                    "Roll out " (version.version) " on " (current.channel) "…"
                }
            }
        }
        @if versions.len() > SHOWN_MAX {
            p { "and " (versions.len() - SHOWN_MAX) " older, which " code { "cairn pending" } " lists" }
        }
    }
}
