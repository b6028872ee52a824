//! The navigation and the channel bar that every page has. Pure.

use cairn_client::escape;
use maud::{Html, html};

/// A page's address and channel, and the console's available sections.
#[derive(Clone, Copy, Debug, Default)]
pub struct Frame<'a> {
    /// URL prefix: empty, or `/console`.
    pub base: &'a str,
    /// The page's path, without the prefix.
    pub path: &'a str,
    pub channel: &'a str,
    /// The selectable channels. It may lack `channel`.
    pub channels: &'a [String],
    /// Whether it is `cairn console`, and whether that has a rule directory.
    pub has_controls: bool,
    pub has_editor: bool,
}

const OPERATE: [(&str, &str); 2] = [("/", "Fleet"), ("/pending", "Unreleased versions")];
const DESIGN: [(&str, &str); 7] = [
    ("/edit", "Rules"),
    ("/edit/data", "Data tables"),
    ("/edit/calendar", "Calendar"),
    ("/edit/player", "Player"),
    ("/edit/plan", "Review changes"),
    ("/edit/saves", "Recent saves"),
    ("/edit/history", "History"),
];

/// Returns the CSS class of a channel's color. Environments with a common name have a fixed one.
fn tone(channel: &str) -> &'static str {
    let name = channel.rsplit('/').next().unwrap_or_default().to_ascii_lowercase();
    let has = |prefixes: &[&str]| {
        let mut words = name.split(|c: char| !c.is_ascii_alphabetic());
        words.any(|word| prefixes.iter().any(|prefix| word.starts_with(prefix)))
    };
    match () {
        () if has(&["stag", "test", "qa", "pre", "uat", "beta"]) => "staging",
        () if has(&["dev", "local"]) => "development",
        () if has(&["prod", "live"]) => "production",
        () => ["other0", "other1"][name.bytes().map(usize::from).sum::<usize>() % 2],
    }
}

impl Frame<'_> {
    /// Returns the path of the navigation entry that the page belongs to.
    fn section(&self) -> &'static str {
        let mut paths = OPERATE.iter().chain(&DESIGN).map(|(path, _)| *path);
        let fallback = if self.path.starts_with("/edit/") { "/edit" } else { "/" };
        paths.find(|path| *path == self.path).unwrap_or(fallback)
    }

    /// Returns the address of this section on a channel. A form never moves to another channel.
    fn url(&self, channel: &str) -> String {
        let is_same_ruleset = channel.split('/').next() == self.channel.split('/').next();
        let path = if is_same_ruleset { self.section() } else { "/" };
        format!("{}{path}?channel={}", self.base, escape(channel))
    }

    /// `status` is shown at the end of the channel bar.
    #[must_use]
    pub fn markup(&self, status: &Html) -> Html {
        let links = |links: &[(&str, &str)]| {
            html! { @for (path, name) in links {
                a href=(format!("{}{path}?channel={}", self.base, escape(self.channel)))
                    aria-current=[(*path == self.section()).then_some("page")] { (name) }
            } }
        };
        html! {
            nav id="sections" aria-label="Console" {
                strong { "Cairn" }
                (links(&OPERATE[..if self.has_controls { 2 } else { 1 }]))
                @if self.has_editor { hr; (links(&DESIGN)) }
            }
            div id="channel" class=(tone(self.channel)) {
                p { "Channel " strong { (self.channel) } }
                nav aria-label="Other channels" {
                    @for channel in self.channels.iter().filter(|other| *other != self.channel) {
                        a class=(tone(channel)) href=(self.url(channel)) { (channel) }
                    }
                }
                (status)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_production_has_its_color() {
        for name in ["a/prod", "a/production", "a/eu-prod2", "test/live"] {
            assert_eq!(tone(name), "production", "{name}");
        }
        for name in ["a/preprod", "a/pre-prod", "prod/staging", "a/dev", "a/olive"] {
            assert_ne!(tone(name), "production", "{name}");
        }
    }

    #[test]
    fn switching_the_channel_leaves_a_form() {
        let url = |path, to| Frame { path, channel: "a/dev", ..Frame::default() }.url(to);
        assert_eq!(url("/do/kill", "a/prod"), "/?channel=a%2Fprod");
        assert_eq!(url("/edit/param/x", "a/prod"), "/edit?channel=a%2Fprod");
        assert_eq!(url("/edit/plan", "a/prod"), "/edit/plan?channel=a%2Fprod");
        assert_eq!(url("/edit/plan", "b/prod"), "/?channel=b%2Fprod");
    }
}
