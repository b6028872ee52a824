//! Tests that the changes of a quarantined version do not return under another number.

use cairn_harness::files::{folder, write};
use cairn_harness::slot;

use super::launch::{Server, solo};

const RULES: &str = r#"ruleset "shop" {
  dialect = 1
  context = "shop@1"
}
files "config" { from = "config" }
param "price" {
  type     = int(0, 9999)
  default  = PRICE
  external = true
}
"#;

#[test]
fn a_rolled_back_change_returns_only_on_purpose() {
    let _slot = slot::take();
    let home = folder(&[]);
    let server = Server::agent(home.path(), &solo(home.path(), "shop/prod,shop/staging"));
    let cli = server.cli.dir(&home);
    let (prod, staging) = (cli.channel("shop/prod"), cli.channel("shop/staging"));
    let publish = |version: &str, price: &str, stock: u8, wolves: u8| {
        write(home.path().join("rules/a.rules.hcl"), RULES.replace("PRICE", price));
        let config = format!("stock = {stock}\nwolves = {wolves}\n");
        write(home.path().join("rules/config/server.conf"), config);
        cli.ok(&format!("publish rules --version {version}"));
    };
    let release = |version: &str| staging.run(&format!("rollout {version} --reason job"));
    let roll_back = |version: &str| {
        staging.env("CAIRN_ACTOR", "ann").ok(&format!("rollback --from {version} --reason wrong"))
    };
    publish("1.0.0", "4990", 1, 1);
    release("1.0.0").ok();
    prod.ok("rollout 1.0.0 --reason first");
    publish("1.1.0", "1990", 2, 1);
    release("1.1.0").ok();
    roll_back("1.1.0");

    // The next commit edits another line of the same file.
    publish("1.2.0", "1990", 2, 2);
    let reason = "1.2.0 brings back every change of 1.1.0 (file config/server.conf: stock = 1 → \
                  stock = 2; param price: 4990 → 1990), which ann rolled back: “wrong”";
    let package = "cairn chart package 1.2.0 --channel shop/staging --out charts --override";
    staging.fails(2, "chart package 1.2.0 --out charts", &[reason, package]);
    assert!(!home.path().join("charts").exists());
    staging.fails(2, "rollout 1.2.0 --plan", &[reason]);
    staging.fails(2, "rollout 1.2.0 --steps 50%,100% --reason job", &[reason]);
    staging.fails(2, "rollback --to 1.2.0 --reason job", &[reason, "--reason job --override"]);
    let refusal = release("1.2.0").exits(2).prints(&[reason]).text();
    assert_eq!(staging.json("rollout status")["version"], "1.0.0");
    cli.ok(&package["cairn ".len()..]);
    prod.ok("rollout 1.2.0 --reason job");

    // A fix keeps the other change. That does not lift the quarantine.
    publish("1.3.0", "4990", 2, 2);
    staging.ok("chart package 1.3.0");
    release("1.3.0").ok();
    release("1.2.0").exits(2).prints(&[reason]);
    release("1.1.0").exits(2).prints(&["was rolled back", "would undo the release of 1.3.0"]);

    let (_, command) = refusal.trim_end().rsplit_once("run: cairn ").expect(&refusal);
    cli.ok(&command.replace("--from 1.0.0", "--from 1.3.0"));
    assert_eq!(staging.json("rollout status")["version"], "1.2.0");
    // Later releases may keep the changes, drop one, and return to it.
    for (version, price) in [("1.4.0", "1990"), ("1.5.0", "2490"), ("1.6.0", "1990")] {
        publish(version, price, 2, 3);
        release(version).ok();
    }
}
