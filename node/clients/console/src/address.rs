//! Keeps a page on its channel. Pure.
//!
//! Pages write plain addresses such as `/edit`, and the server passes all HTML through [`pin_html`]. A link
//! leaves the channel only if it names another one. The address is the only state, so tabs are independent.

use cairn_client::escape;
use cairn_types::text::sanitize;
use maud::html;

const PARAMETER: &str = "channel=";

/// Adds the channel to an address in the console, unless it names one.
#[must_use]
pub fn pin(url: &str, channel: &str) -> String {
    let (target, fragment) = url.split_at(url.find('#').unwrap_or(url.len()));
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let is_external = path.starts_with("//") || (!path.starts_with('/') && path.contains(':'));
    if target.is_empty() || is_external || query.split('&').any(|one| one.starts_with(PARAMETER)) {
        return url.to_owned();
    }
    let separator = if query.is_empty() { "" } else { "&" };
    format!("{path}?{query}{separator}{PARAMETER}{}{fragment}", escape(channel))
}

/// Returns the address of the same page on `channel`.
#[must_use]
pub fn switch(path: &str, query: &str, channel: &str) -> String {
    let others: Vec<&str> = query.split('&').filter(|one| !one.starts_with(PARAMETER)).collect();
    pin(&format!("{path}?{}", others.join("&")), channel)
}

/// Adds the channel to every link and form.
///
/// `markup` must come from `maud`, which escapes `<`, `>` and `"` in users' text, so that only tags match.
#[must_use]
pub fn pin_html(markup: &str, channel: &str) -> String {
    let (mut pinned, name) = (String::with_capacity(markup.len()), sanitize(channel));
    for piece in markup.split_inclusive('>') {
        let (text, tag) = piece.split_at(piece.find('<').unwrap_or(piece.len()));
        pinned.push_str(text);
        let element = tag.split([' ', '>']).next().unwrap_or_default();
        let changed = match element {
            "<a" => pin_attribute(tag, " href=\"", channel),
            "<form" => pin_attribute(tag, " action=\"", channel),
            "<button" => pin_attribute(tag, " formaction=\"", channel),
            _ => None,
        };
        pinned.push_str(changed.as_deref().unwrap_or(tag));
        if element == "<form" && !tag.contains(" method=\"post\"") {
            // The fields of a GET form replace the query of its address.
            pinned.push_str(
                &html! { input type="hidden" name="channel" value=(name); }.into_string(),
            );
        }
    }
    pinned
}

fn pin_attribute(tag: &str, opening: &str, channel: &str) -> Option<String> {
    let (before, rest) = tag.split_once(opening)?;
    let (url, after) = rest.split_once('"')?;
    // Other entities in the address stay as they are.
    let url = url.split("&amp;").map(|part| part.replace('&', "\"")).collect::<Vec<_>>().join("&");
    let url = pin(&url, channel).replace('&', "&amp;").replace('"', "&");
    Some(format!("{before}{opening}{url}\"{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_local_addresses_without_a_channel_are_pinned() {
        assert_eq!(pin("/#history", "a"), "/?channel=a#history");
        assert_eq!(pin("?old_channel=18:00", "a"), "?old_channel=18:00&channel=a");
        for url in ["#top", "/?x=1&channel=b", "https://example.com/", "//example.com/"] {
            assert_eq!(pin(url, "a"), url);
        }
        assert_eq!(switch("/edit", "channel=b&saved", "a"), "/edit?saved&channel=a");
    }

    #[test]
    fn text_stays_text() {
        let text = "<a href=\"/edit\"><form>";
        let page =
            |url| html! { a title=(text) href=(url) { (text) } input value=(text); }.into_string();
        assert_eq!(pin_html(&page("/?x=<&y"), "a"), page("/?x=<&y&channel=a"));
        let page = html! { form {} a href="/" {} };
        assert!(!pin_html(&page.into_string(), "\"><script>").contains("<script"));
    }
}
