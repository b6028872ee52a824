//! Hytale's containers keep their odds, and every difference is reported.

use serde_json::{Value, json};

use super::*;

fn inputs(lists: &[(&str, Value)]) -> Vec<Input> {
    let input = |(id, container): &(&str, Value)| Input {
        path: format!("Drops/{id}.json"),
        id: (*id).to_owned(),
        text: json!({"Container": container}).to_string(),
    };
    lists.iter().map(input).collect()
}

fn convert(lists: &[(&str, Value)]) -> Imported {
    let inputs = inputs(lists);
    let imported = hytale(&inputs, &target(), &[]).unwrap();
    for input in inputs {
        random::check_coverage(&imported, &input.path, &input.text.parse().unwrap()).unwrap();
    }
    imported
}

fn single(item: &str, weight: f64) -> Value {
    json!({"Type": "Single", "Weight": weight, "Item": {"ItemId": item}})
}

fn group(kind: &str, children: &[Value]) -> Value {
    json!({"Type": kind, "Containers": children})
}

fn reference(id: &str) -> Value {
    json!({"Type": "Droplist", "DroplistId": id})
}

#[test]
fn weights_are_relative_in_a_choice_and_percentages_in_a_multiple() {
    let choice = json!({"Type": "Choice", "Weight": 50, "RollsMin": 0, "RollsMax": 4, "Containers": [
        single("a", 12.5), {"Type": "Empty", "Weight": 87.5}, single("never", 0.0),
        {"Type": "Single", "Item": {"ItemId": "b", "QuantityMin": 0, "QuantityMax": 3}},
    ]});
    let imported = convert(&[
        (
            "Chest",
            group("Multiple", &[choice, single("c", 0.05), single("d", 250.0), reference("Gems")]),
        ),
        ("Gems", group("Choice", &[single("e", 1.0), single("f", 3.0)])),
    ]);
    assert_eq!(
        means(&program(&imported)),
        "Chest: a 0.0625, b 0.75, c 0.0005, d 1, e 0.25, f 0.75; Gems: e 0.25, f 0.75"
    );
    assert_eq!(omissions(&imported), [""; 0]);
}

#[test]
fn the_ends_of_a_repeat_count_are_half_as_likely() {
    let list = json!({"Type": "Multiple", "MinCount": 0, "MaxCount": 2, "Containers": [single("a", 100.0)]});
    let program = program(&convert(&[("A", list)]));
    assert_eq!(means(&program), "A: a 1");
    let own = program.tables.iter().find(|table| table.id.is_some()).unwrap();
    let entries: Vec<_> = own.entries.iter().map(|entry| (entry.weight, entry.count)).collect();
    assert_eq!(entries, [(1, (0, 1)), (1, (1, 2))]);
}

#[test]
fn long_containers_are_split() {
    let children = vec![single("a", 1.0); 150];
    let imported =
        convert(&[("A", group("Multiple", &children)), ("B", group("Choice", &children))]);
    assert!(means(&program(&imported)).starts_with("A: a 1.5; B: a 1;"));
}

#[test]
fn an_omitted_container_keeps_its_share() {
    for broken in [
        reference("Missing"),
        reference("A"),
        json!({"Type": "Script"}),
        json!({"Type": "Single", "Item": {"ItemId": "b", "QuantityMin": 5, "QuantityMax": 2}}),
    ] {
        let imported = convert(&[("A", group("Choice", &[single("a", 100.0), broken]))]);
        assert_eq!(means(&program(&imported)), "A: a 0.5");
        assert_eq!(omissions(&imported), ["odds /Container/Containers/1"]);
    }
}

#[test]
fn metadata_and_repeated_references_are_reported() {
    let imported = convert(&[
        ("A", group("Multiple", &[reference("B"), reference("C")])),
        ("B", group("Choice", &[reference("C"), reference("C")])),
        ("C", json!({"Type": "Single", "Item": {"ItemId": "a", "Metadata": {"Quality": 3}}})),
    ]);
    assert_eq!(
        omissions(&imported),
        ["odds /Container/Containers/1/Type", "item /Container/Item/Metadata"]
    );
}

#[test]
fn only_the_list_over_a_compiler_limit_is_omitted() {
    let nest =
        |inner, _| json!({"Type": "Choice", "RollsMin": 0, "RollsMax": 2, "Containers": [inner]});
    let deep = |inner| (0..10).fold(inner, nest);
    let imported = convert(&[("A", deep(reference("B"))), ("B", deep(single("b", 1.0)))]);
    assert_eq!(imported.report.missing, ["Drops/A.json"]);
    assert_eq!(means(&program(&imported)), "B: b 1");
}

#[test]
fn many_lists_share_files_and_later_imports_refer_to_them() {
    let ids: Vec<String> = (0..1_100).map(|n| format!("List_{n}")).collect();
    let lists: Vec<_> = ids.iter().map(|id| (id.as_str(), single("a", 1.0))).collect();
    let first = hytale(&inputs(&lists), &target(), &[]).unwrap();
    let again = hytale(&inputs(&lists), &target(), &first.files).unwrap();
    assert_eq!((again.report.table_count, &again.report), (1_100, &first.report));
    let more = hytale(&inputs(&[("Mod", reference("List_7"))]), &target(), &first.files).unwrap();
    assert!(more.files[0].text.contains("= list_7\n"), "{:?}", more.files);
}
