//! Shared files and out-of-sync documents, from an editor's point of view.

use serde_json::json;

use super::editor::{Editor, ZONES, main_rules};

#[test]
fn diagnostics_survive_closing_a_related_document() {
    let mut editor = Editor::new();
    let (hunt, zones) = (editor.uri("hunt/hunt.rules.hcl"), editor.uri("shared/zones.rules.hcl"));
    let bad = main_rules("hunt").replace("\"crypt\"", "\"nowhere\"");
    editor.open(&hunt, &bad);
    let found = editor.codes(&hunt);
    assert_eq!(found.len(), 1, "{found:?}");
    editor.open(&zones, ZONES);
    assert_eq!(editor.codes(&hunt), found);
    editor.notify("textDocument/didSave", json!({ "textDocument": { "uri": hunt } }));
    assert_eq!(editor.codes(&hunt), found);
    editor.close(&zones);
    assert_eq!(editor.codes(&hunt), found);
    // Conversely, the shared file keeps its diagnostics when an importer is closed.
    editor.open(&zones, "enum \"zone\" { values = [\"crypt\", \"crypt\"] }\n");
    let shared = editor.codes(&zones);
    assert_eq!(shared.len(), 1, "duplicates must be merged: {shared:?}");
    editor.close(&hunt);
    assert_eq!(editor.codes(&zones), shared);
    editor.close(&zones);
    assert_eq!(editor.codes(&zones), [""; 0]);
    assert!(editor.diagnostics.values().all(Vec::is_empty), "{:?}", editor.diagnostics);
}

#[test]
fn shared_file_change_affects_every_importer() {
    let mut editor = Editor::new();
    let (hunt, raid) = (editor.uri("hunt/hunt.rules.hcl"), editor.uri("raid/raid.rules.hcl"));
    let zones = editor.uri("shared/zones.rules.hcl");
    editor.open(&zones, ZONES);
    assert_eq!(editor.codes(&zones), [""; 0]);
    editor.change(&zones, 2, json!([{ "text": "enum \"zone\" { values = [\"meadow\"] }\n" }]));
    let found = editor.codes(&hunt);
    assert_eq!((found.len(), &editor.codes(&raid)), (1, &found));
    editor.change(&zones, 3, json!([{ "text": ZONES }]));
    assert_eq!(editor.codes(&hunt), [""; 0]);
    assert_eq!(editor.codes(&raid), [""; 0]);
}

#[test]
fn rename_edits_all_importers_or_none() {
    let mut editor = Editor::new();
    let names = ["hunt/hunt.rules.hcl", "raid/raid.rules.hcl", "shared/zones.rules.hcl"];
    let [hunt, raid, zones] = names.map(|name| editor.uri(name));
    editor.open(&hunt, &main_rules("hunt"));
    // From a use in one rule set, and from the declaration, which is not open.
    for (from, line, character) in [(&hunt, 6, 20), (&zones, 0, 7)] {
        let response = editor.rename(from, line, character, "area");
        let changes = response["result"]["changes"].as_object().unwrap();
        let edited: Vec<&str> = changes.keys().map(String::as_str).collect();
        let mut expected = [hunt.as_str(), raid.as_str(), zones.as_str()];
        expected.sort_unstable();
        assert_eq!(edited, expected, "{response}");
        for edits in changes.values() {
            assert_eq!(edits.as_array().unwrap().len(), 1, "{response}");
        }
    }
    // The other rule set has the new name already.
    let taken = main_rules("raid") + "enum \"area\" { values = [\"a\"] }\n";
    editor.put("raid/raid.rules.hcl", &taken);
    editor.notify("workspace/didChangeWatchedFiles", json!({ "changes": [] }));
    let refused = editor.rename(&hunt, 6, 20, "area");
    let message = refused["error"]["message"].as_str().unwrap();
    assert!(message.contains("/raid: ") && message.contains("is refused"), "{message}");
}

#[test]
fn unsaved_import_takes_effect() {
    let mut editor = Editor::new();
    let head = "ruleset \"quest\" {\n  dialect = 1\n  context = \"quest@1\"\n}\n";
    editor.put("quest/quest.rules.hcl", head);
    let quest = editor.uri("quest/quest.rules.hcl");
    editor.open(&quest, head);
    assert_eq!(editor.codes(&quest), [""; 0]);
    let rest = main_rules("quest").split_off(head.len());
    let end = json!({ "line": 4, "character": 0 });
    editor.change(&quest, 2, json!([{ "range": { "start": end, "end": end }, "text": rest }]));
    assert_eq!(editor.codes(&quest), [""; 0]);
    let gone = main_rules("quest").replace("zones.rules", "gone.rules");
    editor.change(&quest, 3, json!([{ "text": gone }]));
    assert!(editor.codes(&quest).contains(&"C1003".to_owned()));
}

#[test]
fn stray_file_does_not_include_subfolders() {
    let mut editor = Editor::new();
    let stray = editor.uri("stray.rules.hcl");
    editor.open(&stray, ZONES);
    assert!(!editor.codes(&stray).is_empty());
    assert_eq!(editor.diagnostics.keys().collect::<Vec<_>>(), [&stray], "{:?}", editor.diagnostics);
}

#[test]
fn responses_use_the_editors_uri_spelling() {
    let mut editor = Editor::new();
    let canonical = editor.uri("hunt/hunt.rules.hcl");
    let unescaped = canonical.replace("%2B", "+");
    assert_ne!(canonical, unescaped);
    let bad = main_rules("hunt").replace("\"crypt\"", "\"nowhere\"");
    editor.open(&unescaped, &bad);
    assert_eq!(editor.codes(&unescaped).len(), 1);
    assert!(!editor.diagnostics.contains_key(&canonical), "{:?}", editor.diagnostics);
    let response = editor.rename(&unescaped, 5, 10, "slain");
    assert!(response["result"]["changes"][&unescaped].is_array(), "{response}");
    // Another spelling opens the same document, and clears the diagnostics under the old one.
    editor.open(&canonical, &bad);
    assert_eq!((editor.codes(&canonical).len(), editor.codes(&unescaped).len()), (1, 0));
    editor.close(&unescaped);
    assert_eq!(editor.codes(&canonical), [""; 0]);
}

#[test]
fn out_of_sync_document_is_dropped_until_reopened() {
    let mut editor = Editor::new();
    let hunt = editor.uri("hunt/hunt.rules.hcl");
    let start = json!({ "line": 0, "character": 0 });
    let insert = |text: &str| json!([{ "range": { "start": start, "end": start }, "text": text }]);
    for (version, changes) in [
        (
            2,
            json!([{ "range": { "start": start, "end": { "line": 0, "character": -1 } }, "text": "#" }]),
        ),
        (1, insert("# x\n")),
    ] {
        editor.open(&hunt, &main_rules("hunt"));
        editor.messages.clear();
        editor.change(&hunt, version, changes);
        assert_eq!(editor.messages.len(), 1);
        assert!(editor.messages[0].contains("open it again"), "{:?}", editor.messages);
        // The warning appears once, and later changes are ignored.
        editor.change(&hunt, 3, insert("@@@"));
        assert_eq!((editor.codes(&hunt).len(), editor.messages.len()), (0, 1));
        editor.close(&hunt);
    }
    editor.open(&hunt, &main_rules("hunt"));
    editor.change(&hunt, 2, insert("@@@"));
    assert!(!editor.codes(&hunt).is_empty());
}

#[test]
fn rename_warns_when_draws_change() {
    let supported = json!({ "workspace": { "workspaceEdit": {
        "documentChanges": true, "changeAnnotationSupport": {} } } });
    for capabilities in [json!({}), supported.clone()] {
        let annotates = capabilities == supported;
        let mut editor = Editor::with(capabilities);
        let hunt = editor.uri("hunt/hunt.rules.hcl");
        let plain = main_rules("hunt");
        for (text, draws) in [
            (plain.replace("\"crypt\"", "\"crypt\" && chance(0.5)"), true),
            (plain.replace("\"crypt\"", "\"crypt\" && bucket(2) == 0"), true),
            (plain, false),
        ] {
            editor.open(&hunt, &text);
            assert_eq!(editor.codes(&hunt), [""; 0]);
            editor.messages.clear();
            let response = editor.rename(&hunt, 8, 7, "prize");
            let annotation = &response["result"]["changeAnnotations"]["redraws"];
            let confirms = annotation["needsConfirmation"] == json!(true);
            assert_eq!(confirms, draws && annotates, "{response}");
            let warned =
                editor.messages.iter().any(|text| text.contains("`reward` is now `prize`"));
            assert_eq!(warned, draws && !annotates, "{:?}", editor.messages);
            if confirms {
                let edit = &response["result"]["documentChanges"][0]["edits"][0];
                assert_eq!(edit["annotationId"], "redraws", "{response}");
            }
        }
    }
}

#[test]
fn references_and_definitions_span_rule_sets() {
    let mut editor = Editor::new();
    let names = ["hunt/hunt.rules.hcl", "raid/raid.rules.hcl", "shared/zones.rules.hcl"];
    let [hunt, raid, zones] = names.map(|name| editor.uri(name));
    let common = "rule \"common\" {\n  on = kill\n  emit \"common\" {}\n}\n";
    let shared = ZONES.to_owned() + common;
    editor.put("shared/zones.rules.hcl", &shared);
    editor.open(&zones, &shared);
    let mut query = |method: &str, uri: &str, line: u32, character: u32, declared: bool| {
        let at = json!({ "line": line, "character": character });
        let params = json!({ "textDocument": { "uri": uri }, "position": at,
            "context": { "includeDeclaration": declared } });
        let response = editor.request(&format!("textDocument/{method}"), params);
        let locations: Vec<(String, u64)> =
            (response["result"].as_array().expect("an array").iter())
                .map(|location| {
                    let line = location["range"]["start"]["line"].as_u64().unwrap();
                    (location["uri"].as_str().unwrap().to_owned(), line)
                })
                .collect();
        locations
    };
    let at = |locations: &[(&String, u64)]| -> Vec<(String, u64)> {
        locations.iter().map(|(uri, line)| ((*uri).clone(), *line)).collect()
    };
    // Query the enum from its declaration and from a use in each rule set's own file.
    for (uri, line, character) in [(&zones, 0, 7), (&hunt, 6, 20), (&raid, 6, 20)] {
        let all = query("references", uri, line, character, true);
        assert_eq!(all, at(&[(&hunt, 6), (&raid, 6), (&zones, 0)]), "{uri}");
        let uses = query("references", uri, line, character, false);
        assert_eq!(uses, at(&[(&hunt, 6), (&raid, 6)]), "{uri}");
        assert_eq!(query("definition", uri, line, character, true), at(&[(&zones, 0)]));
    }
    // Each rule set declares its own trigger, and the shared file's use resolves to both.
    let own = |uri| at(&[(uri, 5), (uri, 9), (&zones, 2)]);
    assert_eq!(query("references", &hunt, 5, 10, true), own(&hunt));
    assert_eq!(query("references", &raid, 5, 10, true), own(&raid));
    let both = at(&[(&hunt, 5), (&hunt, 9), (&raid, 5), (&raid, 9), (&zones, 2)]);
    assert_eq!(query("references", &zones, 2, 8, true), both);
    assert_eq!(query("definition", &zones, 2, 8, true), at(&[(&hunt, 5), (&raid, 5)]));
    // An otherwise unused name in the shared file is listed once.
    assert_eq!(query("references", &zones, 1, 8, true), at(&[(&zones, 1)]));
}

#[test]
fn tests_on_disk_belong_to_rules_that_are_not_saved_yet() {
    let mut editor = Editor::new();
    editor.put("fair/a.test.hcl", "test \"t\" {\n  on    = kill\n  fired = [nothing]\n}\n");
    let (rules, tests) = (editor.uri("fair/fair.rules.hcl"), editor.uri("fair/a.test.hcl"));
    editor.open(&rules, &main_rules("fair"));
    assert_eq!(editor.codes(&rules), [""; 0]);
    assert_eq!(editor.codes(&tests), ["C1201"]);
}
