//! Compiles the output of `codegen` in each language, with warnings as errors.
//!
//! A driver program in each language fills contexts with the same values, including boundary values, and
//! prints their bytes. These must match this crate's encoder, and out-of-range values must be rejected. The
//! drivers also decode outcomes and read parameters. A second rule set consists of names that could collide
//! with a language's own.

pub(crate) mod compilers;

use std::fmt::Write as _;
use std::path::Path;
use std::process::Command;

use cairn_bundle::inputs::Input;
use cairn_bundle::{guard, slot_names};
use cairn_ruleset::codegen::{Language, generate, java, schema_hash};
use cairn_ruleset::contents::Contents;
use cairn_ruleset::context::MadeFor;
use cairn_ruleset::image::Image;
use cairn_ruleset::ir::{FieldDef, INSTANT_MAX, Type};
use cairn_ruleset::lang::{self, Source};
use cairn_ruleset::manifest::Provenance;
use cairn_ruleset::meta::Schema;
use cairn_ruleset::plan::{Interpreted, Machine as _};
use cairn_ruleset::schema_hash::shape;
use cairn_ruleset::{emit, layout};
use compilers::run;

fn contents(text: &str) -> Contents {
    let source = Source { name: "hunt.rules.hcl".to_owned(), text: text.to_owned() };
    let checked = lang::check(&[source]);
    let program = checked
        .program
        .unwrap_or_else(|| panic!("{:#?}", checked.diagnostics.iter().take(3).collect::<Vec<_>>()));
    let built = emit::bundle(&program, "1.0.0", Provenance::default()).unwrap();
    Contents::of_sources(program, checked.outline, &built).unwrap()
}

fn hunt() -> Contents {
    contents(include_str!("codegen/hunt.rules.hcl"))
}

fn write(folder: &Path, file: &str, text: &str) {
    let path = folder.join(file);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, text).unwrap();
}

/// A request to a driver, and the expected response.
struct Exchange {
    request: String,
    response: String,
}

const SEEDS: [u64; 4] = [0, (1 << 53) + 1, 1 << 63, u64::MAX];
const TIMES: [i64; 4] = [0, 1_796_083_200_000, INSTANT_MAX, INSTANT_MAX + 1];

fn edges(min: i64, max: i64) -> Vec<i64> {
    let mut values = vec![min, max, min.saturating_sub(1), max.saturating_add(1)];
    values.extend([0, 1, -1, (1 << 53) + 1, -(1 << 53) - 1, 1_000_001, i64::MIN, i64::MAX]);
    values.sort_unstable();
    values.dedup();
    values
}

/// Name and type of a field, and its enum's name.
fn shape_field<'a>(schema: &'a Schema, field: &'a FieldDef) -> (&'a str, Type, &'a str) {
    let of = match field.slot.ty {
        Type::Enum(of) => schema.enums[usize::from(of)].name.as_str(),
        _ => "",
    };
    (&field.name, field.slot.ty, of)
}

fn exchanges(contents: &Contents) -> Vec<Exchange> {
    let schema = &contents.schema;
    let mut all = Vec::new();
    let mut push = |request: String, response: String| all.push(Exchange { request, response });
    let first = format!("{} hunt@1 drop_bonus,where,on meadow,crypt,type", schema_hash(contents));
    push(String::new(), first);
    let image = Image::open(&contents.image[..]).unwrap();
    let fragments: Vec<_> = contents.fragments.iter().map(|code| &code.meta).collect();
    let mut request = |trigger: usize, now: i64, round: usize, fields: &[i64]| {
        let (seed, player) = (SEEDS[round % 4], SEEDS[(round / 4) % 4]);
        let (rate, active) = ([0, 4, 1_000_000, 1_000_001, u64::MAX][round % 5], round % 2);
        let def = &schema.triggers[trigger];
        let in_range = (0..=INSTANT_MAX).contains(&now)
            && def.fields.iter().zip(fields).all(|(f, v)| (f.slot.min..=f.slot.max).contains(v));
        let mut slots = fields.to_vec();
        let max = u64::try_from(schema.counters[0].max).unwrap();
        slots.push(i64::try_from(rate.min(max)).unwrap());
        slots.push(active as i64);
        let guard =
            [slot_names::words(&image), guard::words(&image, &fragments, trigger as u16)].concat();
        slots.extend(guard.iter().map(|word| *word as i64));
        let mut bytes = Vec::new();
        cairn_ruleset::context::write(&mut bytes, trigger as u32, now, seed, player, &slots);
        // Generated code also marks the timer as set, and records the layout that it was generated for.
        bytes[layout::SET_AT as usize] = 1;
        let shape = shape(&def.name, def.fields.iter().map(|field| shape_field(schema, field)));
        let made_for =
            MadeFor { counters: 1, timers: 1 + guard.len() as u16, shape }.word().to_le_bytes();
        bytes[layout::MADE_FOR_AT as usize..][..8].copy_from_slice(&made_for);
        // The drivers call every setter, and each clears its own mark.
        for input in [Input::Seed, Input::Time, Input::Player, Input::Counter(0)] {
            let (from_end, mask) = input.mark();
            let at = bytes.len() - from_end;
            bytes[at] &= !mask;
        }
        let name = ["boss", "empty"][trigger];
        let mut line = format!("{name} {now} {seed} {player} {rate} {active}");
        fields.iter().for_each(|value| write!(line, " {value}").unwrap());
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        push(line, if in_range { hex } else { "refused".to_owned() });
        (in_range, bytes)
    };
    let usual = [40, 1, 1, 90_000, -250_000, 1_796_083_200_000, -7];
    let mut round = 0;
    for (at, field) in schema.triggers[0].fields.iter().enumerate() {
        // Not every language can represent an out-of-range boolean or enum.
        let values = match field.name.as_str() {
            "first" => vec![0, 1],
            "zone" => vec![0, 1, 2, 3],
            _ => edges(field.slot.min, field.slot.max),
        };
        for value in values {
            let mut fields = usual;
            fields[at] = value;
            request(0, TIMES[1], round, &fields);
            round += 1;
        }
    }
    for now in TIMES.into_iter().chain([-1, i64::MIN, i64::MAX]) {
        for round in 0..20 {
            request(0, now, round, &usual);
            request(1, now, round, &[]);
        }
    }
    // Check that fragments can read the expected bytes: the rule fires with these values.
    let (_, bytes) = request(0, TIMES[1], 1, &usual);
    let slots = Interpreted(contents).run(0, &bytes).unwrap();
    assert_eq!(slots.first(), Some(&0b11), "{slots:?}");
    for value in [80, 1, 90_000, -250_000] {
        assert!(slots.contains(&value), "{value} in {slots:?}");
    }
    for (line, response) in [
        ("drop n=80 where=1 other=9", "80 crypt - - - -"),
        (
            "drop n=-9223372036854775808 where=2 first=1 took=0 share=-1000000 mood=3",
            "-9223372036854775808 type true 0 -1000000 3",
        ),
        ("drop n=9007199254740993 first=0", "9007199254740993 - false - - -"),
        ("drop n=9223372036854775807 where=3", "9223372036854775807 - - - - -"),
        ("drop n=1 where=-1", "1 - - - - -"),
        ("drop n=1 where=4294967296", "1 - - - - -"),
        ("drop n=1 where=9223372036854775807", "1 - - - - -"),
        ("drop where=1", "refused"),
        ("params 1250000 1 1", "1250000 crypt true"),
        ("params -9007199254740993 0 0", "-9007199254740993 meadow false"),
        ("params - - -", "- - -"),
        ("params 5 3 -", "5 - -"),
        ("spawn", "dragon.spawn"),
    ] {
        all.push(Exchange { request: line.to_owned(), response: response.to_owned() });
    }
    all
}

fn requests(all: &[Exchange]) -> String {
    all.iter().skip(1).fold(String::new(), |text, exchange| text + &exchange.request + "\n")
}

/// Runs a compiled driver and checks every response.
#[track_caller]
fn check_driver(all: &[Exchange], command: &mut Command) {
    let printed = run(command, &requests(all));
    for (exchange, response) in all.iter().zip(printed.lines()) {
        assert_eq!(response, exchange.response, "{}", exchange.request);
    }
    assert_eq!(printed.lines().count(), all.len());
    assert!(all.len() > 250 && all.iter().filter(|one| one.response == "refused").count() > 50);
}

#[test]
fn rust_agrees_on_the_layout() {
    let (dir, contents) = (tempfile::tempdir().unwrap(), hunt());
    write(dir.path(), "hunt.rs", &generate(&contents, Language::Rust));
    write(dir.path(), "main.rs", include_str!("codegen/driver.rs"));
    compilers::rustc(dir.path(), &["main.rs", "-o", "main"]);
    check_driver(&exchanges(&contents), &mut Command::new(dir.path().join("main")));
}

#[test]
#[ignore = "needs c++"]
fn cpp_agrees_on_the_layout() {
    let (dir, contents) = (tempfile::tempdir().unwrap(), hunt());
    write(dir.path(), "hunt.hpp", &generate(&contents, Language::Cpp));
    write(dir.path(), "main.cpp", include_str!("codegen/driver.cpp"));
    compilers::cpp(dir.path(), "-std=c++17", &["main.cpp", "-o", "main"]);
    check_driver(&exchanges(&contents), &mut Command::new(dir.path().join("main")));
}

#[test]
#[ignore = "needs node and npm"]
fn typescript_agrees_on_the_layout() {
    let (dir, contents) = (tempfile::tempdir().unwrap(), hunt());
    write(dir.path(), "hunt.ts", &generate(&contents, Language::TypeScript));
    write(dir.path(), "main.ts", include_str!("codegen/driver.ts"));
    compilers::tsc(dir.path(), &["main.ts"]);
    let all = exchanges(&contents);
    check_driver(
        &all,
        compilers::node().current_dir(&dir).env("LINES", requests(&all)).arg("main.js"),
    );
}

#[test]
#[ignore = "needs go"]
fn go_agrees_on_the_layout() {
    let (dir, contents) = (tempfile::tempdir().unwrap(), hunt());
    write(dir.path(), "time/hunt.go", &generate(&contents, Language::Go));
    write(dir.path(), "main.go", include_str!("codegen/driver.go"));
    compilers::go(dir.path(), &["vet", "./..."]);
    compilers::go(dir.path(), &["build", "-o", "main", "."]);
    check_driver(&exchanges(&contents), &mut Command::new(dir.path().join("main")));
}

#[test]
#[ignore = "needs mono"]
fn csharp_agrees_on_the_layout() {
    let (dir, contents) = (tempfile::tempdir().unwrap(), hunt());
    write(dir.path(), "Hunt.cs", &generate(&contents, Language::CSharp));
    write(dir.path(), "Main.cs", include_str!("codegen/driver.cs"));
    compilers::mcs(dir.path(), &["-out:main.exe", "Hunt.cs", "Main.cs"]);
    check_driver(&exchanges(&contents), compilers::mono().current_dir(&dir).arg("main.exe"));
}

/// Keywords of each language, names used by the generated code, standard library macros, and names that
/// collide after case conversion.
const WORDS: &str = "abstract array as assert async await become big_int binary_primitives bool \
    break byte case catch chan char check class clone const continue copy crate data_view debug decimal \
    decode decoded default defer del delegate delete do double drop dynamic else enum eq equals errno \
    error explicit export extern fallthrough far final finalize fixed flag float fn for foreach format \
    friend func get_hash_code get_type go gob_encode goto guid hash i_read_only_dictionary i_read_only_list \
    impl implicit import index inline instanceof interface internal into_iterator is iterator label \
    length let linux lock long loop macro main major map marshal_json match math max min minor mod move \
    mut name namespace near new none null nullptr number object ok operator option out_of_range override \
    package params param_names param private prototype public put range range_error raw read read_byte \
    read_param readonly readonly_map ref register require result return schema scan seek select self \
    set sizeof small some some_x_y static std string struct super switch symbol system template \
    then this throw to_string trait try type typedef typeof uint uint8_array union unix unsafe \
    unsigned using value value_of values var vec virtual void where while xor yield zone_names";

/// Returns a rule set that uses [`WORDS`] as the names of enums, values, triggers, fields, parameters,
/// counters, timers, outcomes and payload values. Names that the rule language reserves are skipped.
fn reserved_names() -> Contents {
    reserved_names_with("")
}

fn reserved_names_with(more: &str) -> Contents {
    let refused = ["bool", "decimal", "int", "instant", "duration", "symbol", "trigger", "param"];
    let words: Vec<&str> = WORDS
        .split_whitespace()
        .chain(more.split_whitespace())
        .filter(|word| !refused.contains(word))
        .collect();
    let list =
        |words: &[&str]| -> String { words.iter().map(|word| format!("\"{word}\", ")).collect() };
    let mut text = "ruleset \"class\" {\n  dialect = 1\n  context = \"class@1\"\n}\n".to_owned();
    let letters = "abcdefghjkmnpqrstuvw";
    let many: Vec<String> = letters
        .chars()
        .flat_map(|a| letters.chars().map(move |b| format!("many_{a}{b}")))
        .collect();
    for (at, word) in words.iter().enumerate() {
        let values = match at {
            0 => list(&words),
            1 => list(&many.iter().map(String::as_str).chain([*word]).collect::<Vec<_>>()),
            _ => list(&[word]),
        };
        writeln!(text, "enum \"{word}\" {{ values = [{values}] }}").unwrap();
        writeln!(
            text,
            "param \"{word}\" {{\n  type    = {word}\n  default = \"{word}\"\n  doc     = \"?? \\\\ \\u00e9 */ <b> & {word}\"\n}}"
        )
        .unwrap();
    }
    for (number, words) in words.chunks(64).enumerate() {
        let fields: String = words
            .iter()
            .enumerate()
            .map(|(at, word)| match at % 3 {
                0 => format!("    {word} = bool\n"),
                1 => format!("    {word} = int(-9223372036854775807, 9223372036854775807)\n"),
                _ => format!("    {word} = {word}\n"),
            })
            .collect();
        let trigger = words[number];
        writeln!(text, "trigger \"{trigger}\" {{\n  fields = {{\n{fields}  }}\n}}").unwrap();
        for (at, payload) in words.chunks(32).enumerate() {
            let values: String =
                payload.iter().map(|word| format!("    {word} = trigger.{word}\n")).collect();
            let label = payload[0];
            writeln!(
                text,
                "rule \"r{number}_{at}x\" {{\n  on = {trigger}\n  emit \"{label}\" {{\n{values}  }}\n  broadcast \"{label}.x\" {{ {label} = true }}\n}}"
            )
            .unwrap();
        }
    }
    for word in words.iter().step_by(9) {
        writeln!(
            text,
            "counter \"{word}\" {{\n  on = {}\n  per = player\n  window = \"1m\"\n}}",
            words[0]
        )
        .unwrap();
        writeln!(text, "timer \"{word}\" {{ every = \"1d\" }}").unwrap();
    }
    contents(&text)
}

#[test]
fn reserved_names_compile_in_rust() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "hunt.rs", &generate(&reserved_names(), Language::Rust));
    compilers::rustc(dir.path(), &["--crate-type=rlib", "hunt.rs"]);
}

#[test]
#[ignore = "needs c++"]
fn reserved_names_compile_in_cpp() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "hunt.hpp", &generate(&reserved_names(), Language::Cpp));
    // Templates are checked when they are used; macros of the platform exist in GNU mode.
    let main = "#include <cassert>\n#include <cerrno>\n#include <cstdio>\n#include <sys/sysmacros.h>\n\
        #include \"hunt.hpp\"\ntemplate class cairn::class_::Params<std::optional<std::int64_t> (*)(std::uint16_t)>;\n\
        int main() {}\n";
    write(dir.path(), "main.cpp", main);
    for standard in ["-std=c++17", "-std=gnu++17", "-std=c++20"] {
        compilers::cpp(dir.path(), standard, &["-fsyntax-only", "main.cpp"]);
    }
}

#[test]
#[ignore = "needs node and npm"]
fn reserved_names_compile_in_typescript() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "hunt.ts", &generate(&reserved_names(), Language::TypeScript));
    compilers::tsc(dir.path(), &["hunt.ts"]);
    // Some redeclarations are detected only when the module is loaded.
    run(compilers::node().current_dir(&dir).arg("hunt.js"), "");
}

#[test]
#[ignore = "needs go"]
fn reserved_names_compile_in_go() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "class/hunt.go", &generate(&reserved_names(), Language::Go));
    compilers::go(dir.path(), &["vet", "./..."]);
    compilers::go(dir.path(), &["build", "./..."]);
}

#[test]
#[ignore = "needs mono"]
fn reserved_names_compile_in_csharp() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "Hunt.cs", &generate(&reserved_names(), Language::CSharp));
    compilers::mcs(dir.path(), &["-target:library", "-out:hunt.dll", "Hunt.cs"]);
}

/// One compilation covers the layout, reserved names and the largest enum, because `javac` starts slowly.
#[test]
#[ignore = "needs a JDK"]
fn java_agrees_on_the_layout_and_compiles_reserved_names() {
    let (dir, hunt) = (tempfile::tempdir().unwrap(), hunt());
    let reserved = "boolean cairn context get_class hash_code java list optional outcome wait";
    let values = (0..4096).map(|at| format!("v{at}")).collect::<Vec<_>>();
    let largest = format!(
        "ruleset \"list\" {{\n  dialect = 1\n  context = \"list@1\"\n}}\n\
         enum \"item\" {{ values = {values:?} }}\n"
    );
    let files = ["Time.java", "Class.java", "List_.java"];
    for (file, rules) in
        files.iter().zip([&hunt, &reserved_names_with(reserved), &contents(&largest)])
    {
        write(dir.path(), file, &java(rules, None, None).unwrap());
    }
    let driver = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/codegen/Driver.java");
    compilers::javac(dir.path(), &[&files[..], &[driver]].concat());
    check_driver(
        &exchanges(&hunt),
        compilers::jdk("java").current_dir(&dir).args(["-cp", ".", "Driver"]),
    );
}
