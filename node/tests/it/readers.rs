//! Build scripts and `cairn build` agree on a matrix of directory layouts: both produce the same bundle, or
//! both fail.

use std::path::Path;

use cairn_harness::files;

use crate::cairn;

const MAIN: &str = "ruleset \"hunt\" {\n  dialect = 1\n  context = \"hunt@1\"\n}\n\
    trigger \"kill\" { fields = {} }\nrule \"r\" {\n  on = kill\n  emit \"a\" {}\n}\n";
const MORE: &str = "rule \"more\" {\n  on = kill\n  emit \"b\" {}\n}\n";

/// A directory layout: the case name, its files, and its symlinks as name and target.
type Layout = (&'static str, Vec<(&'static str, String)>, Vec<(&'static str, &'static str)>);

fn layouts() -> Vec<Layout> {
    let main = || ("rules/a.rules.hcl", MAIN.to_owned());
    let more = |name| (name, MORE.to_owned());
    let importing = |path: &str| ("rules/a.rules.hcl", format!("{MAIN}import \"{path}\" {{}}\n"));
    vec![
        ("one file", vec![main()], vec![]),
        ("nested", vec![main(), more("rules/deep/er/b.rules.hcl")], vec![]),
        ("hidden file", vec![main(), more("rules/.wip.rules.hcl")], vec![]),
        ("hidden folder", vec![main(), more("rules/.git/b.rules.hcl")], vec![]),
        ("import", vec![importing("../shared/b.rules.hcl"), more("shared/b.rules.hcl")], vec![]),
        ("missing import", vec![importing("../shared/b.rules.hcl")], vec![]),
        ("link", vec![main(), more("b.rules.hcl")], vec![("rules/b.rules.hcl", "../b.rules.hcl")]),
        (
            "imported link",
            vec![importing("../shared/b.rules.hcl"), more("shared/c.rules.hcl")],
            vec![("shared/b.rules.hcl", "c.rules.hcl")],
        ),
        ("linked folder", vec![main(), more("other/b.rules.hcl")], vec![("rules/in", "../other")]),
        ("no rules", vec![("rules/README.md", String::new())], vec![]),
        ("too long", vec![main(), ("rules/b.rules.hcl", "#".repeat((1 << 20) + 1))], vec![]),
        ("invalid rule", vec![main(), ("rules/b.rules.hcl", "rule \"x\" {}\n".to_owned())], vec![]),
    ]
}

/// Returns the digest from `cairn build`, or `None` if it fails.
fn cli_digest(rules: &Path) -> Option<String> {
    let output = cairn().args("build --version 1.0.0 -o json").run(&[rules]);
    let report = output.json();
    output.status.success().then(|| report["digest"].as_str().unwrap().to_owned())
}

fn build_script_digest(rules: &Path) -> Option<String> {
    use cairn_merkle::Digest;
    use cairn_ruleset::envelope::MANIFEST_DOMAIN;
    let program = cairn_build::program(rules).ok()?;
    let built = cairn_authoring::compile::bundle(&program, "1.0.0", "").unwrap();
    Some(Digest::derive(MANIFEST_DOMAIN, &[&built.manifest.encode()]).to_string())
}

#[test]
fn build_script_and_cli_read_the_same_files() {
    let mut accepted = Vec::new();
    for (case, files, links) in layouts() {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in files {
            files::write(dir.path().join(name), text);
        }
        for (name, target) in links {
            std::os::unix::fs::symlink(target, dir.path().join(name)).unwrap();
        }
        let rules = dir.path().join("rules");
        let command = cli_digest(&rules);
        assert_eq!(build_script_digest(&rules), command, "{case}");
        accepted.extend(command.map(|digest| (case, digest)));
    }
    let names: Vec<&str> = accepted.iter().map(|(case, _)| *case).collect();
    assert_eq!(
        names,
        ["one file", "nested", "hidden file", "hidden folder", "import", "linked folder"]
    );
    // Hidden files do not affect the digest; imported files do.
    let digest =
        |label: &str| accepted.iter().find(|(case, _)| *case == label).map(|(_, d)| d.as_str());
    assert_eq!(digest("hidden file"), digest("one file"));
    assert_ne!(digest("import"), digest("one file"));
}
