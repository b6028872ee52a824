//! The console's rule editor over HTTP.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use cairn_harness::blocking::{Process, until};
use cairn_harness::http::Request;
use cairn_harness::slot;

use super::launch::Server;
use crate::cairn;

const RULES: &str = r#"ruleset "tiny" {
  dialect = 1
  context = "tiny@1"
}
trigger "login" { fields = {} }
param "spawns" {
  type = int(0, 9)
  default = 3 # tuned
}
rule "spawn" {
  on = login
  when = param.spawns > 0
  emit "mobs" { amount = param.spawns }
}
test "something spawns" {
  on = login
  fired = [spawn]
}
"#;
const PARAM: &str = "/edit/param/spawns";
const PLAN: &str = "/edit/plan";

fn rules(home: &Path, folder: &str) -> PathBuf {
    let file = home.join(folder).join("a.rules.hcl");
    fs::create_dir(home.join(folder)).unwrap();
    fs::write(&file, RULES).unwrap();
    file
}

pub(super) struct Browser {
    origin: String,
    cookie: String,
}

impl Browser {
    /// Opens the URL that a process prints.
    pub(super) fn open(process: &Process) -> Browser {
        until(|| process.stdout().contains("/open?key="));
        let printed = process.stdout();
        let (origin, key) =
            printed.split_whitespace().find_map(|word| word.split_once("/open")).unwrap();
        let opened = Request::new(origin, &format!("GET /open{key}")).returns(303);
        let cookie = opened.header("set-cookie").unwrap().split(';').next().unwrap();
        Browser { origin: origin.to_owned(), cookie: cookie.to_owned() }
    }

    pub(super) fn request(&self, path: &str) -> Request {
        Request::new(&self.origin, &format!("GET {path}")).header("cookie", &self.cookie)
    }

    pub(super) fn get(&self, path: &str) -> String {
        self.request(path).returns(200).text()
    }

    /// Opens the form at `shown`, and prepares a submission to `target` without the cookie.
    fn anonymous(&self, shown: &str, target: &str, fields: &str) -> Request {
        let page = self.get(shown);
        let token =
            page.split_once("name=\"token\" value=\"").expect(&page).1.split('"').next().unwrap();
        Request::new(&self.origin, &format!("POST {target}"))
            .header("content-type", "application/x-www-form-urlencoded")
            .body(format!("token={token}&{fields}"))
    }

    pub(super) fn post(&self, path: &str, fields: &str) -> Request {
        Request::new(&self.origin, &format!("POST {path}"))
            .header("content-type", "application/x-www-form-urlencoded")
            .header("cookie", &self.cookie)
            .body(fields)
    }

    pub(super) fn fill(&self, path: &str, fields: &str) -> Request {
        self.anonymous(path, path, fields).header("cookie", &self.cookie)
    }
}

#[track_caller]
pub(super) fn contains(page: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| page.contains(part)), "{parts:?} in {page}");
}

#[test]
fn dev_saves_only_valid_current_and_authorized_edits() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let file = rules(home.path(), "rules");
    fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
    let mut fleet = Server::dev(home.path(), "rules", "--nodes 1");
    let browser = Browser::open(&fleet.process);
    contains(&browser.get("/"), &["Edit rules…", "Disable a rule"]);
    contains(&browser.get("/edit"), &[PARAM]);

    let rejected = |fields| browser.fill(PARAM, fields).returns(400).text();
    contains(
        &rejected("default=12"),
        &["id=\"default-fault\">12 is outside 0 to 9", "value=\"12\""],
    );
    contains(&rejected("default=0"), &["FAIL  something spawns", "value=\"0\""]);
    browser.anonymous(PARAM, PARAM, "default=4").returns(403);
    browser
        .fill(PARAM, "default=4")
        .header("sec-fetch-site", "cross-site")
        .header("origin", "null")
        .returns(403);
    let misplaced = browser.anonymous(&format!("{PARAM}?override=new"), PARAM, "default=4");
    misplaced.header("cookie", &browser.cookie).returns(409);
    assert_eq!(fs::read_to_string(&file).unwrap(), RULES);

    let stale = browser.fill(PARAM, "default=5");
    let stale_override = browser.fill(&format!("{PARAM}?override=new"), "value=7&zone=eu");
    browser.fill(PARAM, "default=4").returns(303);
    contains(&stale.returns(409).text(), &["Default value: 5", "value=\"4\""]);
    contains(&stale_override.returns(409).text(), &["value=\"7\"", "value=\"eu\""]);
    assert_eq!(fs::read_to_string(&file).unwrap(), RULES.replace("= 3", "= 4"));
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o640);
    fleet.process.until(&["activated", "0.0.2"]);
    contains(&browser.get(PLAN), &["<del>3</del>", "<ins>4</ins>"]);
}

#[test]
fn console_commits_and_publishes_what_the_plan_showed() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let [_, file] = ["live", "draft"].map(|folder| rules(home.path(), folder));
    let fleet = Server::dev(home.path(), "live", "--nodes 1");
    // Unlike other subcommands with --rules, the console uses the current context.
    let cli = cairn().dir(home.path()).env("CAIRN_CONTEXTS", home.path().join("contexts.toml"));
    let ready = fleet.process.ready_file();
    cli.ok(&[
        "context",
        "set",
        "here",
        "--addr",
        &fleet.api,
        "--keys",
        ready["keys"].as_str().unwrap(),
    ]);
    cli.ok("context use here");
    // The second commit fails.
    let commit = r#"mkdir ../once && echo "$CAIRN_MESSAGE in $CAIRN_FILE" > ../once/log"#;
    let console = cli.spawn(&["console", "--port=0", "--rules=draft", "--commit", commit]);
    let browser = Browser::open(&console);

    let scheduled =
        "value=6&new_audience=early&new_share=5&from=2099-01-09+18:00&time_zone=Asia/Tokyo";
    browser.fill(&format!("{PARAM}?override=new"), scheduled).returns(303);
    contains(&fs::read_to_string(&file).unwrap(), &["2099-01-09T18:00:00+09:00", "share = 0.05"]);
    contains(&browser.get("/edit/plan?saved"), &["and committed", "early", "value=\"0.0.2\""]);
    let log = fs::read_to_string(home.path().join("once/log")).unwrap();
    assert_eq!(log, "Change param spawns in a.rules.hcl\n");

    let stale = browser.fill(PLAN, "version=1.0.0");
    browser.fill("/edit/audience/early", "share=20").returns(303);
    contains(&browser.get("/edit/plan?saved"), &["the commit command failed", "mkdir"]);
    stale.returns(409);
    contains(&browser.fill(PLAN, "version=0.0.1").returns(409).text(), &["Publishing failed"]);
    contains(&browser.fill(PLAN, "version=1.0.0").returns(200).text(), &["Published tiny 1.0.0"]);
    contains(&cli.ok("publish draft --version 1.0.0"), &["already published"]);

    let plain = cli.spawn("console --port=0");
    let plain = Browser::open(&plain);
    Request::new(&plain.origin, "GET /edit").header("cookie", &plain.cookie).returns(404);
    cli.fails(2, "console --port=0 --rules=missing", &["missing"]);
}

#[test]
fn a_form_shows_who_gets_which_value_before_it_saves() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let file = rules(home.path(), "rules");
    let console =
        cairn().dir(home.path()).agent("unix:absent").spawn("console --port 0 --rules rules");
    let browser = Browser::open(&console);
    browser.fill(&format!("{PARAM}?override=new"), "value=1&zone=brazil").returns(303);
    let saved = fs::read_to_string(&file).unwrap();
    let form = "/edit/new/experiment?param=spawns";
    let arms = "try=yes&name=trial&share=100&arm-1=a&weight-1=1&value-1=3&arm-2=b&weight-2=1";
    contains(&browser.fill(form, arms).returns(200).text(), &["No values yet"]);
    let page = browser.fill(form, &format!("{arms}&value-2=4")).returns(200).text();
    contains(
        &page,
        &[
            "in zone brazil in arm trial.b: </span><del>1</del> → <ins>4</ins>",
            ">4.0x<",
            "spawn.amount",
        ],
    );
    assert_eq!(fs::read_to_string(&file).unwrap(), saved);
}
