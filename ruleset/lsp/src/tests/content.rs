//! Table sources and plain files, as an editor sees them.

use serde_json::json;

use super::editor::{Editor, main_rules};

#[test]
fn problems_appear_in_file_and_block_until_fixed() {
    let blocks = "files \"config\" { from = \"config\" }\ndata_table \"t\" {\n  from = \"t.csv\"\n  \
                  key = \"id\"\n  column \"id\" { type = int }\n}\n";
    let mut editor = Editor::new();
    editor.put("hunt/config/a.yaml", "a: 1\na: 2\n");
    editor.put("hunt/t.csv", "id\n1\nx\n");
    let names = ["hunt/hunt.rules.hcl", "hunt/config/a.yaml", "hunt/t.csv"];
    let uris = names.map(|name| editor.uri(name));
    editor.open(&uris[0], &(main_rules("hunt") + blocks));
    assert_eq!(uris.each_ref().map(|uri| editor.codes(uri).len()), [2, 1, 1]);
    editor.put("hunt/config/a.yaml", "a: 1\n");
    editor.put("hunt/t.csv", "id\n1\n");
    editor.notify("workspace/didChangeWatchedFiles", json!({ "changes": [] }));
    assert_eq!(uris.each_ref().map(|uri| editor.codes(uri).len()), [0, 0, 0]);
}
