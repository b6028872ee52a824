//! Two tabs of one console, on staging and on production.

use std::collections::BTreeSet;

use cairn_harness::blocking::until;
use cairn_harness::files::folder;
use cairn_harness::slot;

use super::editor::{Browser, contains};
use super::launch::{Server, solo};

const RULES: &str = r#"ruleset "tiny" {
  dialect = 1
  context = "tiny@1"
}
param "coins" {
  type     = int(0, 9)
  default  = 3
  external = true
}
"#;

/// Returns the content of each element with this name, from its attributes on.
fn elements<'a>(page: &'a str, name: &str) -> Vec<&'a str> {
    let (open, close) = (format!("<{name} "), format!("</{name}>"));
    page.split(&open).skip(1).map(|rest| rest.split_once(&close).unwrap().0).collect()
}

fn address(element: &str, attribute: &str) -> Option<String> {
    let value = element.split_once(&format!("{attribute}=\""))?.1.split(['"', '#']).next()?;
    (!value.is_empty()).then(|| value.replace("&amp;", "&").replace("%2F", "/"))
}

/// Checks that a page names its channel and stays on it. Returns its links.
fn check(page: &str, channel: &str) -> Vec<String> {
    contains(page, &[&format!("Channel <strong>{channel}<"), ">Fleet<", ">Data tables<"]);
    let parameter = format!("channel={channel}");
    for form in elements(page, "form") {
        if !form.contains("method=\"post\"") {
            contains(form, &[&format!("name=\"channel\" value=\"{channel}\"")]);
        } else if let Some(url) = address(form, "action") {
            contains(&url, &[&parameter]);
            if url.starts_with("/do/") {
                contains(form, &[&format!(" on {channel}</button>")]);
            }
        }
    }
    let is_switch = |link: &str| link.contains(">tiny/");
    let links = elements(page, "a").into_iter().filter(|link| !is_switch(link));
    let urls = links.filter_map(|link| address(link, "href"));
    urls.inspect(|url| contains(url, &[&parameter])).collect()
}

#[test]
fn every_page_stays_on_the_channel_of_its_tab() {
    let _slot = slot::take();
    let home = folder(&[("rules/a.rules.hcl", RULES)]);
    let agent = solo(home.path(), "tiny/prod").args("--channel tiny/staging");
    let server = Server::agent(home.path(), &agent);
    let cli = server.cli.dir(home.path());
    cli.ok("publish rules --version 1.0.0");
    for channel in ["tiny/prod", "tiny/staging"] {
        cli.ok(&format!("rollout 1.0.0 --channel {channel} --reason launch"));
    }
    let console = cli.spawn("console --port 0 --rules rules");
    let browser = Browser::open(&console);
    let other_tab = || check(&browser.get("/edit?channel=tiny/prod"), "tiny/prod");
    let submit = |url: &str, fields, status| {
        let form = browser.fill(url, fields);
        other_tab();
        form.returns(status)
    };

    let form = "/edit/param/coins?channel=tiny/staging";
    check(&submit(form, "default=many", 400).text(), "tiny/staging");
    let saved = submit(form, "default=4", 303);
    let published = submit(saved.header("location").unwrap(), "version=1.0.1", 200).text();
    let mut queue = check(&published, "tiny/staging");
    let release = queue.iter().find(|url| url.starts_with("/do/release")).unwrap();
    submit(release, "version=1.0.1&how=once&reason=test", 303);
    until(|| browser.get("/?channel=tiny/staging").contains("/changes?"));
    assert_eq!(server.request("GET /v1/channels/tiny/staging").json()["version"], "1.0.1");
    assert_eq!(server.request("GET /v1/channels/tiny/prod").json()["version"], "1.0.0");

    let mut seen = BTreeSet::new();
    while let Some(url) = queue.pop() {
        if seen.insert(url.clone()) {
            other_tab();
            queue.extend(check(&browser.get(&url), "tiny/staging"));
        }
    }
    let pages = ["/changes", "/pending", "/do/back", "/edit/calendar", "override=new"];
    contains(&format!("{seen:?}"), &pages);
    assert!(!browser.get(form).contains("Live in"));
    contains(&browser.get("/edit/param/coins?channel=tiny/prod"), &["Live in 1.0.0: 3."]);

    browser.get(form);
    for url in ["/", "/edit", "/do/freeze", "/edit?channel=other/prod"] {
        check(&browser.get(url), "tiny/prod");
        let moved = browser.request(url).header("sec-fetch-mode", "navigate").returns(303);
        contains(&moved.header("location").unwrap().replace("%2F", "/"), &["?channel=tiny/prod"]);
    }
    check(&browser.get("/edit?channel=tiny/stagin"), "tiny/stagin");
    contains(&browser.request("/?channel=tiny/stagin").returns(404).text(), &["href=\"/\""]);
}
