//! `cairn console --git`: two designers with clones of one bare repository.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use cairn_harness::blocking::{Cli, Process, until};
use cairn_harness::files::{folder, write};
use cairn_harness::http::Request;
use cairn_harness::slot;
use tempfile::TempDir;

use super::editor::{Browser, contains};
use super::launch::{Server, solo};
use crate::cairn;

const RULES: &str = r#"ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
trigger "login" { fields = { level = int(1, 100) } }
param "spawns" {
  type    = int(0, 999)
  default = 3 # tuned
}
param "elites" {
  type    = int(0, 999)
  default = 1
}
loot_table "chest" {
  entry "coin" { weight = 90 }
  entry "crown" { weight = 10 }
}
data_table "prices" {
  from = "prices.csv"
  key  = "id"
  column "id" { type = symbol }
  column "price" { type = int }
}
rule "spawn" {
  on   = login
  when = param.spawns > param.elites
  emit "mobs" { amount = param.spawns }
}
test "something spawns" {
  on      = login
  trigger = { level = 1 }
  fired   = [spawn]
}
"#;
const PRICES: &str = "id,price\r\naxe,10\r\nbow,20\r\n";
const FILE: &str = "rules/a.rules.hcl";
const TABLE: &str = "rules/prices.csv";
/// A valid name of a branch, which a shell would expand.
const BRANCH: &str = "main;$(touch${IFS}x)";
const SPAWNS: &str = "/edit/param/spawns";
const GIT: &str = "/edit/git";
const PLAN: &str = "/edit/plan";

/// A fleet that needs a second person for each release, `origin.git`, and the clones `alice` and `bob`.
pub(super) struct Studio {
    pub(super) server: Server,
    home: TempDir,
}

impl Studio {
    pub(super) fn new() -> Studio {
        let ignore = ("alice/.gitignore", "*.local.rules.hcl\n");
        let home = folder(&[ignore]);
        let cli = cairn().dir(home.path());
        cli.ok("keys new keys");
        for name in ["alice", "bob"] {
            for role in ["publisher", "operator"] {
                let out = format!("{name}-keys/{role}.key");
                cli.ok(&format!(
                    "keys add keys {name}-{role} --role {role} --holder {name} --out {out}"
                ));
            }
        }
        cli.ok("keys approval keys --channel hunt/prod");
        let server = Server::agent(home.path(), &solo(home.path(), "hunt/prod"));
        let studio = Studio { server, home };
        let (outside, alice) = (studio.git("."), studio.git("alice"));
        outside.ok(&["init", "--bare", "--initial-branch", BRANCH, "origin.git"]);
        alice.ok(&["init", "--initial-branch", BRANCH]);
        write(studio.path("alice").join(FILE), RULES);
        write(studio.path("alice").join(TABLE), PRICES);
        alice.ok("add .");
        alice.ok("commit --message Start");
        alice.ok("remote add origin ../origin.git");
        alice.ok("push --set-upstream origin HEAD");
        outside.ok("clone origin.git bob");
        let revision = alice.ok("rev-parse HEAD");
        studio.cli("alice").ok(&format!("publish rules --version 1.0.0 --revision {revision}"));
        studio.cli("bob").ok("rollout 1.0.0 --reason launch");
        studio
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// The CLI of a designer, in that designer's clone.
    pub(super) fn cli(&self, name: &str) -> Cli {
        let cli = self.server.cli.dir(self.path(name)).keys(self.path(&format!("{name}-keys")));
        let cli = cli.env("CAIRN_ACTOR", name).env("GIT_CONFIG_GLOBAL", "/dev/null");
        ["AUTHOR", "COMMITTER"].iter().fold(cli, |cli, role| {
            let cli = cli.env(format!("GIT_{role}_NAME"), name);
            cli.env(format!("GIT_{role}_EMAIL"), format!("{name}@example.com"))
        })
    }

    fn git(&self, name: &str) -> Cli {
        self.cli(name).program("git")
    }

    pub(super) fn console(&self, name: &str) -> Process {
        self.cli(name).spawn("console --port 0 --rules rules --git")
    }

    pub(super) fn rules(&self, name: &str) -> String {
        fs::read_to_string(self.path(name).join(FILE)).unwrap()
    }

    /// Edits a file outside the console, and pushes it.
    fn push(&self, name: &str, file: &str, text: &str) {
        write(self.path(name).join(file), text);
        self.git(name).ok("commit --all --message Edit");
        self.git(name).ok("push");
    }

    #[track_caller]
    pub(super) fn assert_clean(&self, name: &str) {
        assert_eq!(self.git(name).ok("status --porcelain"), "");
        assert!(!self.path(name).join(".git/MERGE_HEAD").exists());
    }
}

fn script(path: &Path, text: &str) {
    write(path, format!("#!/bin/sh\n{text}\n"));
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

/// Returns the value of the attribute that follows `before`.
fn after<'a>(page: &'a str, before: &str) -> &'a str {
    page.split_once(before).expect(page).1.split('"').next().unwrap()
}

/// Prepares the last form of a page, because Git's forms precede it.
fn submit(browser: &Browser, path: &str, fields: &str) -> Request {
    let page = browser.get(path);
    let token = after(&page[page.rfind("<form").unwrap()..], "name=\"token\" value=\"");
    browser.post(path, &format!("token={token}&{fields}"))
}

fn publish(browser: &Browser, fields: &str) -> Request {
    submit(browser, PLAN, fields)
}

/// Prepares **Get changes**, once the console has fetched.
fn get_changes(browser: &Browser, choices: &str) -> Request {
    until(|| browser.get(GIT).contains("id=\"incoming\""));
    browser.fill(GIT, &format!("do=get{choices}"))
}

#[test]
fn rows_are_merged_by_key_and_only_chosen_inputs_are_committed() {
    let _slot = slot::take();
    let studio = Studio::new();
    let console = studio.console("bob");
    let (browser, bob) = (Browser::open(&console), studio.path("bob"));
    studio.push("alice", TABLE, "id,price\r\naxe,11\r\nbow,21\r\ncap,1\r\n");
    write(bob.join(TABLE), "id,price\r\naxe,10\r\nbow,22\r\nhat,2\r\n");
    write(bob.join("rules/try.local.rules.hcl"), "audience \"me\" { players = [1] }\n");
    write(bob.join("rules/notes.txt"), "private");
    contains(&get_changes(&browser, "").returns(409).text(), &["uncommitted changes", TABLE]);
    submit(&browser, "/edit/audience/me", "players=2").returns(303);
    let review = browser.get("/edit/plan?saved");
    assert!(!review.contains("failed") && !review.contains("and committed"), "{review}");
    contains(&review, &["name=\"file-rules/prices.csv\"", "1 commit behind"]);
    assert!(!review.contains("file-rules/try") && !review.contains("notes.txt"), "{review}");
    let chosen = "file-rules/prices.csv=yes&file-rules/notes.txt=yes&message=--amend+$(touch+x)";
    browser.fill(GIT, &format!("do=commit&{chosen}")).returns(303);
    let commit = studio.git("bob").ok("show --format=%s --name-only");
    assert_eq!(commit, "--amend $(touch x)\n\nrules/prices.csv\n");

    let page = get_changes(&browser, "").returns(200).text();
    contains(
        &page,
        &["row bow, price", "22</code></strong> by bob", "21</code></strong> by alice"],
    );
    get_changes(&browser, &format!("&keep-{}=theirs", after(&page, "name=\"keep-"))).returns(303);
    let merged = fs::read_to_string(bob.join(TABLE)).unwrap();
    assert_eq!(merged, "id,price\r\naxe,11\r\nbow,21\r\ncap,1\r\nhat,2\r\n");
    assert_eq!(studio.git("bob").ok("status --porcelain"), "?? rules/notes.txt\n");

    // A commit from a terminal is pushed only after a confirmation.
    fs::remove_file(bob.join("rules/try.local.rules.hcl")).unwrap();
    studio.git("bob").ok("commit --allow-empty --message <draft>");
    let page = publish(&browser, "version=1.0.1").returns(409).text();
    contains(&page, &["Commit by bob: &lt;draft&gt;"]);
    let head = studio.git("bob").ok("rev-parse HEAD");
    assert!(after(&page, "name=\"revision\" value=\"").starts_with(&head[..8]), "{page}");
    assert_ne!(studio.git("origin.git").ok("rev-parse HEAD"), head);
    let consent = after(&page, "name=\"include\" value=\"");
    publish(&browser, &format!("version=1.0.1&include={consent}")).returns(200);
    assert_eq!(studio.git("origin.git").ok("rev-parse HEAD"), head);
    assert!(!bob.join("x").exists());
}

#[test]
fn a_value_does_not_move_to_other_conditions_even_if_git_sees_no_conflict() {
    let _slot = slot::take();
    let studio = Studio::new();
    let with = |zone: &str, value: u32| {
        let lines = format!("zone = \"{zone}\"\n    shard = \"one\"\n    value = {value}");
        RULES.replace("# tuned", &format!("# tuned\n  override {{\n    {lines}\n  }}"))
    };
    studio.push("alice", FILE, &with("eu", 5));
    studio.git("bob").ok("pull");
    studio.push("alice", FILE, &with("us", 5));
    write(studio.path("bob").join(FILE), with("eu", 500));
    studio.git("bob").ok("commit --all --message Value");
    let console = studio.console("bob");
    let browser = Browser::open(&console);
    let page = get_changes(&browser, "").returns(200).text();
    get_changes(&browser, &format!("&keep-{}=theirs", after(&page, "name=\"keep-"))).returns(303);
    assert_eq!(studio.rules("bob"), with("us", 5));
}

#[test]
fn a_merge_that_fails_a_test_or_has_no_values_changes_nothing() {
    let _slot = slot::take();
    let studio = Studio::new();
    let console = studio.console("bob");
    let browser = Browser::open(&console);
    browser.fill(SPAWNS, "default=2").returns(303);
    let saved = studio.rules("bob");
    studio.push("alice", FILE, &RULES.replace("default = 1", "default = 2"));
    let refused = get_changes(&browser, "").call().text();
    contains(&refused, &["Your files are unchanged", "something spawns", "alice"]);
    // Git must not block a hotfix.
    contains(&browser.get(PLAN), &["Publish without pushing"]);

    studio.push("alice", TABLE, "id,cost\r\naxe,10\r\nbow,20\r\n");
    write(studio.path("bob").join(TABLE), PRICES.replace("10", "12"));
    studio.git("bob").ok("commit --all --message Prices");
    until(|| browser.get(GIT).contains("2 commits behind"));
    contains(&get_changes(&browser, "").returns(409).text(), &["cannot be merged", "alice"]);
    assert_eq!(studio.rules("bob"), saved);
    studio.assert_clean("bob");
}

#[test]
fn publishing_needs_a_push_unless_git_has_failed() {
    let _slot = slot::take();
    let studio = Studio::new();
    let console = studio.console("bob");
    let browser = Browser::open(&console);
    browser.fill(SPAWNS, "default=4").returns(303);
    let reviewed =
        ["", "&unpushed=yes"].map(|how| publish(&browser, &format!("version=1.0.1{how}")));
    studio.push("alice", TABLE, &PRICES.replace("10", "11"));
    for request in reviewed {
        contains(&request.returns(409).text(), &["has new commits", "Get changes"]);
    }
    get_changes(&browser, "").returns(303);

    // A remote that asks for a password gets none.
    let ssh = studio.path("ssh");
    script(&ssh, "\"$SSH_ASKPASS\" password: || exit 255");
    studio.git("bob").args("config core.sshCommand").ok(&[ssh]);
    studio.git("bob").ok("remote set-url origin ssh://127.0.0.1/origin.git");
    let page = publish(&browser, "version=1.0.1").returns(409).text();
    contains(&page, &["annot reach origin/", "Publish without pushing"]);
    contains(&publish(&browser, "version=1.0.1&unpushed=yes").returns(200).text(), &["not pushed"]);
    studio.git("bob").ok("remote set-url origin ../origin.git");
    browser.fill(GIT, "do=push").returns(303);
    studio.git("alice").ok("pull");
    assert_eq!(studio.rules("alice"), RULES.replace("= 3", "= 4"));

    studio.git("bob").ok("branch --unset-upstream");
    let start = "console --port 0 --rules rules --git";
    studio.cli("bob").fails(2, start, &["has no upstream", "--set-upstream"]);
    write(studio.path("rules/a.rules.hcl"), RULES);
    studio.cli(".").fails(2, start, &["not in a Git checkout"]);
}

#[test]
fn an_approver_fetches_the_sources_and_keeps_the_checkout() {
    let _slot = slot::take();
    let studio = Studio::new();
    studio.push("alice", FILE, &RULES.replace("> param.elites", "> trigger.level % 7"));
    let revision = studio.git("alice").ok("rev-parse HEAD");
    studio.cli("alice").ok(&format!("publish rules --version 1.0.1 --revision {revision}"));
    let plain = studio.cli("bob").spawn("console --port 0 --rules rules");
    contains(&Browser::open(&plain).get("/pending"), &["the source is missing"]);
    let console = studio.console("bob");
    let browser = Browser::open(&console);
    until(|| browser.get("/pending").contains("trigger.level % 7"));
    assert_eq!(studio.rules("bob"), RULES);
}

/// Kills Bob's console after the first call of Git that `prepare`'s request makes, then after the second, and so on,
/// until it is answered or `check` finds it done. Returns the number of kills.
fn kill_at_each_step(
    studio: &Studio,
    mut prepare: impl FnMut(&Browser) -> Request,
    mut check: impl FnMut() -> bool,
) -> usize {
    let countdown = studio.path("countdown");
    let wrapper = r#"PATH=${PATH#*:}; git "$@"; code=$?
case "$*" in *" fetch "*) exit $code;; esac
read -r left 2>/dev/null <"$COUNTDOWN" || exit $code
echo $((left - 1)) >"$COUNTDOWN"
[ "$left" != 0 ] || kill -9 $PPID
exit $code"#;
    script(&studio.path("bin/git"), wrapper);
    let path = format!("{}:{}", studio.path("bin").display(), std::env::var("PATH").unwrap());
    let cli = studio.cli("bob").env("PATH", path).env("COUNTDOWN", &countdown);
    let cli = cli.env("TMPDIR", studio.path("."));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let is_last = |step: &usize| {
        let console = cli.spawn("console --port 0 --rules rules --git");
        let request = prepare(&Browser::open(&console));
        write(&countdown, format!("{step}\n"));
        let is_answered = runtime.block_on(request.send()).is_ok();
        fs::remove_file(&countdown).unwrap();
        let is_done = check();
        assert!(is_done || !is_answered, "step {step}");
        is_done
    };
    (0..100).find(is_last).unwrap()
}

#[test]
fn a_console_that_is_killed_at_any_step_loses_no_edit() {
    let _slot = slot::take();
    let studio = Studio::new();
    let (bob, saved) = (studio.git("bob"), RULES.replace("= 3", "= 4"));
    let kills = kill_at_each_step(
        &studio,
        |browser| match studio.rules("bob") == saved {
            true => browser.fill(GIT, &format!("do=commit&file-{FILE}=yes")),
            false => browser.fill(SPAWNS, "default=4"),
        },
        || {
            assert!([RULES, &saved].contains(&studio.rules("bob").as_str()));
            bob.ok(&format!("show HEAD:{FILE}")) == saved
        },
    );
    assert!(kills >= 3, "{kills}");

    studio.push("alice", FILE, &RULES.replace("int(0, 999)", "int(0, 99)"));
    let merged = saved.replace("int(0, 999)", "int(0, 99)");
    let kills = kill_at_each_step(
        &studio,
        |browser| get_changes(browser, ""),
        || {
            studio.assert_clean("bob");
            assert!([&saved, &merged].contains(&&studio.rules("bob")));
            studio.rules("bob") == merged
        },
    );
    assert!(kills >= 20, "{kills}");

    let kills = kill_at_each_step(
        &studio,
        |browser| publish(browser, "version=1.0.1"),
        || {
            studio.assert_clean("bob");
            let is_pushed = studio.git("origin.git").ok(&format!("show HEAD:{FILE}")) == merged;
            let is_published = studio.cli("bob").ok("pending").contains("1.0.1");
            assert!(is_pushed || !is_published);
            is_published
        },
    );
    assert!(kills >= 5, "{kills}");
}

#[test]
fn cancelling_an_event_confirms_only_what_it_removed() {
    let _slot = slot::take();
    let studio = Studio::new();
    let during = "\n  override {\n    during = fair\n    value  = 2\n  }";
    let timer =
        "timer \"fair\" {\n  cron = \"0 0 29 FEB *\"\n  zone = \"UTC\"\n  duration = \"1m\"\n}\n";
    let own = RULES.replace("# tuned", &format!("# tuned{during}")) + timer;
    let release = |version: &str, rules: &str| {
        write(studio.path("alice").join(FILE), rules);
        studio.cli("alice").ok(&format!("publish rules --version {version}"));
        studio.cli("bob").ok(&format!("rollout {version} --reason fair"));
    };
    release("1.0.1", &own);
    write(studio.path("bob").join(FILE), &own);
    let console = studio.cli("bob").spawn("console --port 0 --rules rules");
    let browser = Browser::open(&console);
    browser.fill("/edit/cancel/fair", "").returns(303);
    assert!(!browser.get(PLAN).contains("id=\"reverts\""));
    release("1.0.2", &own.replace("default = 1", &format!("default = 1{during}")));
    let review = browser.get(PLAN);
    contains(&review, &["reverts 1.0.2"]);
    assert!(!review.contains("reverts 1.0.1"), "{review}");
}
