//! A state directory with the example, written as an agent writes it.

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt;
use std::path::Path;

use cairn_ruleset::ir::Program;
use cairn_ruleset::lang::{self, Source};
use cairn_ruleset::manifest::FragmentKind;
use cairn_sdk::live::{LiveRecord, generation_path, image_path, record_path};
use cairn_sdk::{code_path, seal_code};

use crate::support::{build, image_of, write_private};

pub(crate) const CHANNEL: &str = "treasure_hunt/prod";

/// The example of the README, without its content, which the rules do not read.
pub(crate) fn example() -> Program {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/treasure-hunt");
    let mut found = Vec::new();
    let mut folders = vec![root.clone()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).expect("the example's folder").flatten() {
            let path = entry.path();
            if path.is_dir() {
                folders.push(path);
            } else if path.to_string_lossy().ends_with(lang::SUFFIX)
                && !path.ends_with("content.rules.hcl")
            {
                let text = std::fs::read_to_string(&path).expect("readable text");
                let name = path.strip_prefix(&root).expect("a subpath").display().to_string();
                found.push(Source { name, text });
            }
        }
    }
    lang::check(&found).program.expect("the example compiles")
}

/// Activates a version as an agent does: writes the machine code, image, live record and generation file.
pub(crate) fn activate(
    state: &Path,
    compiler: &wasmtime::Engine,
    program: &Program,
    generation: u64,
) {
    for name in ["images", "live"] {
        std::fs::create_dir_all(state.join(name)).expect("a directory");
    }
    let built = build(program);
    for entry in built.manifest.fragments.iter().filter(|e| e.kind == FragmentKind::Code) {
        let path = code_path(state, &entry.digest);
        if !path.exists() {
            let code = compiler.precompile_module(&built.blobs[&entry.digest]).expect("a module");
            std::fs::create_dir_all(path.parent().expect("a folder")).expect("a writable folder");
            write_private(&path, &seal_code(&entry.digest, &code));
        }
    }
    let image = image_of(&built);
    let digest = cairn_ruleset::image::Image::open(image.as_slice()).expect("an image").bundle();
    let name = format!("{digest}.img");
    write_private(&image_path(state, &name), &image);
    let record = LiveRecord {
        channel: CHANNEL.into(),
        generation,
        digest,
        version: format!("1.0.{generation}"),
        image: name,
    };
    let new = state.join("live/new");
    write_private(&new, &record.encode());
    std::fs::rename(new, record_path(state, CHANNEL)).expect("a rename");
    let gen_file = generation_path(state, CHANNEL);
    if !gen_file.exists() {
        write_private(&gen_file, &[0; 8]);
    }
    let gen_file = OpenOptions::new().write(true).open(gen_file).expect("the generation file");
    gen_file.write_all_at(&generation.to_le_bytes(), 0).expect("eight bytes");
}
