//! Saves of the console's editor that change several files, and discarding saves, over HTTP.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use cairn_harness::blocking::until;
use cairn_harness::files::folder;
use cairn_harness::slot;

use super::editor::{Browser, contains};
use super::launch::{Server, solo};

const GAME: &str = r#"ruleset "tiny" {
  dialect = 1
  context = "tiny@1"
}
trigger "login" { fields = {} }

timer "always" {
  every    = "1h"
  duration = "1h"
}

timer "dawn" { every = "1d" }

timer "fair" {
  cron     = "0 18 29 FEB *"
  zone     = "UTC"
  duration = "1s"
}

experiment "gift" { arms = { control = 1, generous = 1 } }

param "coins" {
  type     = int(0, 9)
  default  = 1
  external = true
  override {
    during = fair
    value  = 2
  }
}

param "bonus" {
  type     = int(0, 9)
  default  = 0
  external = true
}

rule "wake" {
  on = timer.dawn
  broadcast "wake" { amount = 1 }
}

test "a generous player" {
  arm    = gift.generous
  values = { bonus = 0 }
}
"#;
const SPAWNS: &str = "\u{feff}param \"spawns\" {\r\n\ttype = int(0, 9)\r\n\tdefault = 3 # tuned\r\n\texternal = true\r\n\
    \toverride {\r\n\t\tduring = fair\r\n\t\tvalue = 6\r\n\t}\r\n}\r\n";
const FILES: [(&str, &str); 2] = [("rules/a.rules.hcl", GAME), ("rules/b.rules.hcl", SPAWNS)];
const CANCEL: &str = "/edit/cancel/fair";
const SAVES: &str = "/edit/saves";

fn texts(home: &Path) -> [String; 2] {
    FILES.map(|(name, _)| fs::read_to_string(home.join(name)).unwrap())
}

#[test]
fn an_event_is_cancelled_in_every_file_or_in_none() {
    let _slot = slot::take();
    let home = folder(&FILES);
    let home = home.path();
    let server = Server::agent(home, &solo(home, "tiny/prod"));
    let cli = server.cli.dir(home);
    cli.ok("publish rules --version 1.0.0");
    cli.ok("rollout 1.0.0 --reason launch");
    let commit = r#"echo "$CAIRN_MESSAGE in $CAIRN_FILE" >> ../log"#;
    let console = cli.spawn(&["console", "--port=0", "--rules=rules", "--commit", commit]);
    let browser = Browser::open(&console);

    for (path, reason) in [
        ("/edit/cancel/dawn", "rule <code>wake</code> in a.rules.hcl"),
        ("/edit/cancel/always", "has begun: as saved"),
        ("/edit/end/gift", "test <code>a generous player</code>"),
    ] {
        let page = browser.get(path);
        assert!(page.contains(reason) && !page.contains("<form"), "{page}");
    }
    contains(&browser.get(CANCEL), &["2 overrides", "b.rules.hcl"]);

    // The declaration's file is written last.
    let mode = |bits| fs::set_permissions(home.join(FILES[0].0), fs::Permissions::from_mode(bits));
    mode(0o444).unwrap();
    contains(&browser.fill(CANCEL, "").returns(400).text(), &["Nothing was saved", "a.rules.hcl"]);
    mode(0o644).unwrap();
    assert_eq!(texts(home), [GAME, SPAWNS]);

    let stale = browser.fill(CANCEL, "");
    fs::write(home.join(FILES[1].0), SPAWNS.replace("= 6", "= 7")).unwrap();
    contains(&stale.returns(409).text(), &["<strong>7</strong>"]);
    fs::write(home.join(FILES[1].0), SPAWNS).unwrap();

    let [first, second] = [(); 2].map(|()| browser.fill(CANCEL, ""));
    first.returns(303);
    second.returns(400);
    assert!(texts(home).iter().all(|text| !text.contains("fair")));
    assert!(texts(home)[1].ends_with("# tuned\r\n\texternal = true\r\n}\r\n"));
    browser.fill(SAVES, "").returns(303);
    assert_eq!(texts(home), [GAME, SPAWNS]);
    assert_eq!(
        fs::read_to_string(home.join("log")).unwrap(),
        "Cancel event fair in b.rules.hcl\nCancel event fair in a.rules.hcl\n\
         Discard \"Cancel event fair\" in a.rules.hcl\nDiscard \"Cancel event fair\" in b.rules.hcl\n"
    );

    // Players still have the event that this save ends.
    browser.fill("/edit/timer/always", "duration=").returns(303);
    contains(&browser.get("/edit/cancel/always"), &["has begun: in 1.0.0"]);
    let published = browser.fill(SAVES, "");
    browser.fill("/edit/plan", "version=1.0.1").returns(200);
    contains(&published.returns(409).text(), &["There is nothing to discard"]);
}

#[test]
fn dev_discards_one_save_at_a_time_and_never_an_edit_made_elsewhere() {
    let _slot = slot::take();
    let home = folder(&FILES);
    let home = home.path();
    let fleet = Server::dev(home, "rules", "--nodes 1");
    let browser = Browser::open(&fleet.process);
    let serves =
        |coins: i64| until(|| fleet.request("GET /v1/params/coins").json()["value"] == coins);
    browser.fill("/edit/param/coins", "default=1").returns(400);
    contains(&browser.get(SAVES), &["There is nothing to discard"]);

    browser.fill("/edit/param/spawns", "default=4").returns(303);
    let outdated = browser.fill(SAVES, "");
    browser.fill("/edit/param/spawns", "default=5").returns(303);
    outdated.returns(409);
    let [first, second] = [(); 2].map(|()| browser.fill(SAVES, ""));
    first.returns(303);
    second.returns(409);
    assert_eq!(texts(home)[1], SPAWNS.replace("= 3", "= 4"));
    contains(&browser.get(SAVES), &["default = 4 # tuned</del>", "default = 3 # tuned</ins>"]);

    let shown = browser.fill(SAVES, "");
    let edited = format!("{}# by hand\r\n", texts(home)[1]);
    fs::write(home.join(FILES[1].0), &edited).unwrap();
    contains(&shown.returns(409).text(), &["<code>b.rules.hcl</code> has changed since"]);
    assert_eq!(texts(home)[1], edited);

    browser.fill("/edit/param/coins?override=new", "value=8&from=2020-01-01T00:00Z").returns(303);
    serves(8);
    browser.fill(SAVES, "").returns(303);
    serves(1);
}
