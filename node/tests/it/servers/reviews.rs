//! Reviews against the live version, with and without its sources in Git.

use std::fs;

use cairn_harness::files::folder;
use cairn_harness::slot;
use serde_json::Value;

use super::editor::{Browser, contains};
use super::launch::{Server, solo};

const RULES: &str = r#"ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
trigger "kill" { fields = { level = int(1, 100) } }
data_table "items" {
  from = "../sheets/items.csv"
  key  = "id"
  column "id" { type = symbol }
  column "name" { type = text }
}
loot_table "barrel" {
  id = "world/barrel"
  on = kill
  entry "dirt" { weight = 9 }
  entry "wings" {
    weight = 1
    when   = trigger.level * 2 >= 90
  }
}
"#;
const WORDED: &str = "trigger.level * 2 >= 90 → trigger.level * 2 >= 9\n";

#[test]
fn a_review_uses_the_sources_of_the_recorded_revision_or_of_head() {
    let _slot = slot::take();
    let home = folder(&[("rules/a.rules.hcl", RULES), ("sheets/items.csv", "id,name\naxe,Axe\n")]);
    let server = Server::agent(home.path(), &solo(home.path(), "hunt/prod"));
    let cli = server.cli.dir(home.path());
    let git = cli.program("git").env("GIT_CONFIG_GLOBAL", "/dev/null");
    let commit = || {
        git.ok("add rules sheets");
        git.ok("-c user.name=a -c user.email=a@example.com commit -m x");
        git.ok("rev-parse HEAD").trim().to_owned()
    };
    let write = |text: &str| fs::write(home.path().join("rules/a.rules.hcl"), text).unwrap();
    let changes = || {
        let plan: Value = serde_json::from_str(&cli.exits(3, "plan rules -o json")).unwrap();
        plan["changes"][0]["details"].clone()
    };
    cli.ok("publish rules --version 1.0.0");
    cli.ok("rollout 1.0.0 --reason launch");
    let edited = RULES.replace(">= 90", ">= 9");
    write(&edited);
    contains(&cli.exits(3, "plan rules"), &["entry barrel.wings", "false before, true now"]);
    let without_git = changes();

    git.ok("init");
    write(RULES);
    let first = commit();
    let console = cli.spawn("console --port 0 --rules rules");
    let browser = Browser::open(&console);
    contains(&browser.get("/edit/plan"), &[&format!("name=\"revision\" value=\"{first}\"")]);
    write(&edited);
    contains(&cli.exits(3, "plan rules"), &[WORDED]);
    assert_eq!(changes(), without_git);
    let review = ["<del>trigger.level * 2 &gt;= 90</del>", "name=\"revision\" value=\"\""];
    contains(&browser.get("/edit/plan"), &review);
    assert_eq!(git.ok("status --porcelain rules sheets"), " M rules/a.rules.hcl\n");

    // No other commit is searched.
    commit();
    assert!(!cli.exits(3, "plan rules").contains(WORDED));
    write(RULES);
    cli.ok(&format!("publish rules --version 1.0.1 --revision {first}"));
    cli.ok("rollout 1.0.1 --reason again");
    write(&edited);
    contains(&cli.exits(3, "plan rules"), &[WORDED]);

    // Two published versions: the commands find the rules in the repository, and the console has them.
    let second = git.ok("rev-parse HEAD");
    cli.ok(&format!("publish rules --version 1.0.2 --revision {}", second.trim()));
    write(&RULES.replace(">= 90", ">= 50"));
    commit();
    contains(&cli.exits(3, "history 1.0.1 1.0.2"), &[WORDED]);
    contains(&cli.ok("rollout 1.0.2 --plan"), &[WORDED]);
    let quoted = ["<del>trigger.level * 2 &gt;= 90</del>", "<ins>trigger.level * 2 &gt;= 9</ins>"];
    contains(&browser.get("/do/release?channel=hunt%2Fprod&version=1.0.2"), &quoted);
    contains(&browser.get("/changes?channel=hunt%2Fprod&old=1.0.1&new=1.0.2"), &quoted);
    let elsewhere = tempfile::tempdir().unwrap();
    let plan = cli.dir(elsewhere.path()).exits(3, "history 1.0.1 1.0.2");
    contains(&plan, &["the source is missing", "can drop on 5", "of 10000 generated inputs → 9"]);
}

#[test]
fn a_large_table_is_browsed_and_searched_by_page() {
    let _slot = slot::take();
    let name = |number| if number == 5 { "Épée" } else { "<b>Name" };
    let rows = (0..100_000).map(|number| format!("item{number},{} {number}\n", name(number)));
    let sheet = String::from_iter(["id,name\n".to_owned()].into_iter().chain(rows));
    let home = folder(&[("rules/a.rules.hcl", RULES), ("sheets/items.csv", &sheet)]);
    let server = Server::agent(home.path(), &solo(home.path(), "hunt/prod"));
    let cli = server.cli.dir(home.path());
    cli.ok("publish rules --version 1.0.0");
    cli.ok("rollout 1.0.0 --reason launch");
    let console = cli.spawn("console --port 0 --rules rules");
    let browser = Browser::open(&console);
    contains(&browser.get("/edit/data"), &["../sheets/items.csv", "100,000"]);
    let last = browser.get("/edit/data?table=items&page=9999");
    contains(&last, &["page 2,000 of 2,000", "&lt;b&gt;Name 99999"]);
    assert_eq!(last.matches("<tr>").count(), 51);
    let found = browser.get("/edit/data?table=items&q=item7777");
    contains(&found, &["11 of 100,000 rows", "<tbody><tr><td>item7777<"]);
    contains(&browser.get("/edit/data?table=items&q=NAME+54321"), &["1 of 100,000 rows"]);
    for query in ["epee", "%C3%89p%C3%A8e"] {
        contains(&browser.get(&format!("/edit/data?table=items&q={query}")), &["<td>Épée 5<"]);
    }
    contains(&browser.request("/edit/data?table=nothing").returns(400).text(), &["no data table"]);
}
