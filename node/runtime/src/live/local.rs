//! Evaluation on a bundle that was just built, without an agent: what `cairn eval --rules` uses.

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_bundle::image;
use cairn_bundle::ir::On;
use cairn_bundle::manifest::{FragmentKind, Manifest};
use cairn_core::ActivationRecord;
use cairn_merkle::Digest;
use cairn_sdk::{Code, Engine, Evaluator, Kills, Version};
use cairn_types::text::with_sources;
use prometheus_client::metrics::histogram::Histogram;

use super::{Heard, Live};
use crate::stage::Loaded;

/// The channel and generation that such a version answers with: it is on no record.
const CHANNEL: &str = "local";

impl Live {
    /// Loads a bundle. `evaluates` compiles its fragments to machine code, in this process; without
    /// it only tables and parameters can be read.
    ///
    /// # Errors
    /// What failed, in words. Its temporary files are gone either way.
    pub fn local(
        manifest: &Manifest,
        blobs: &BTreeMap<Digest, Vec<u8>>,
        digest: Digest,
        evaluates: bool,
    ) -> Result<Live, String> {
        let bytes = image::build(manifest, &|digest| blobs.get(digest).cloned())
            .map_err(|error| format!("cannot build the image: {error}"))?;
        let code = manifest.fragments.iter();
        let code = code.filter(|entry| entry.kind == FragmentKind::Code);
        let wasm = |digest| blobs.get(digest).map_or(&[][..], Vec::as_slice);
        let code: Vec<_> = code.map(|e| (e.digest, wasm(&e.digest))).collect();
        Live::of_image(bytes, evaluates.then_some(&code), &manifest.version, digest)
    }

    /// Loads an image. With `code`, the WebAssembly of its fragments by digest, it can evaluate.
    ///
    /// # Errors
    /// As [`Live::local`].
    pub fn of_image(
        image: Vec<u8>,
        code: Option<&[(Digest, &[u8])]>,
        version: &str,
        digest: Digest,
    ) -> Result<Live, String> {
        let engine = Engine::new().map_err(|error| error.to_string())?;
        let loaded = match code {
            #[cfg(windows)]
            Some(_) => return Live::interpreted(image, version, digest),
            #[cfg(unix)]
            Some(code) => compiled(code, &image, &engine)?,
            None => {
                let version = Version::open(0, image).map_err(|error| error.to_string())?;
                Loaded::assemble(engine, version, Code::new())
            }
        };
        Ok(Live::on_no_record(Arc::new(loaded), version, digest))
    }

    /// The same without machine code, for whoever evaluates little: the SDK's own interpreter runs it.
    /// Every fragment is tried once, as before a version goes live.
    pub fn interpreted(image: Vec<u8>, version: &str, digest: Digest) -> Result<Live, String> {
        let failed = |error: cairn_sdk::Error| with_sources(&error);
        let opened = Version::open(0, image).map_err(failed)?;
        let code = Code::interpreted(&opened).map_err(failed)?;
        let loaded = Loaded::assemble(Engine::new().map_err(failed)?, opened, code);
        loaded.smoke(None).map_err(|error| with_sources(&error))?;
        Ok(Live::on_no_record(Arc::new(loaded), version, digest))
    }

    pub(super) fn on_no_record(loaded: Arc<Loaded>, version: &str, digest: Digest) -> Live {
        let version = version.to_owned();
        Live {
            channel: CHANNEL.to_owned(),
            record: ActivationRecord { generation: 0, digest, version },
            heard: Arc::new(Heard::new()),
            latency: Histogram::new([]),
            figures: Arc::default(),
            kills: Kills::default(),
            loaded,
            traffic: None,
            digests: Arc::default(),
        }
    }
}

impl Live {
    /// What every fragment of a trigger or timer writes for a context's bytes and for parameters of
    /// the caller's own: its name and its output, see [`cairn_bundle::layout`].
    ///
    /// # Errors
    /// When a fragment cannot run on them.
    pub fn outputs(
        &self,
        on: On,
        context: &[u8],
        params: &[i64],
    ) -> Result<Vec<(String, Vec<i64>)>, String> {
        let version = self.loaded.version();
        let ran = self.loaded.with(self.home(), &self.kills, |evaluator| {
            evaluator.set_params(params)?;
            let mut outputs = Vec::new();
            for fragment in version.fragments_on(on) {
                let out = evaluator.eval_raw(fragment, context)?;
                let words = out
                    .chunks_exact(8)
                    .map(|word| i64::from_le_bytes(word.try_into().unwrap_or_default()));
                let name = version.fragments().get(usize::from(fragment));
                let name = name.map_or_else(String::new, |meta| meta.name.clone());
                outputs.push((name, words.collect()));
            }
            Ok(outputs)
        });
        ran.and_then(|outputs| outputs).map_err(|error: cairn_sdk::Error| error.to_string())
    }
}

/// One version in a sandbox of its own, fragment by fragment.
pub struct Runner(Evaluator);

impl Runner {
    /// The output slots of a fragment by name, see `cairn_bundle::layout`.
    ///
    /// # Errors
    /// In words.
    pub fn run(&mut self, fragment: &str, context: &[u8]) -> Result<Vec<i64>, String> {
        let mut fragments = self.0.version().fragments().iter().zip(0u16..);
        let found = fragments.find(|(meta, _)| meta.name == fragment).map(|(_, index)| index);
        let index = found.ok_or_else(|| format!("unknown fragment `{fragment}`"))?;
        let out = self.0.eval_raw(index, context).map_err(|error| with_sources(&error))?;
        let words = out.chunks_exact(8).filter_map(|word| word.try_into().ok());
        Ok(words.map(i64::from_le_bytes).collect())
    }
}

impl Live {
    /// Runs an image's version on the SDK's interpreter, which starts at once.
    ///
    /// # Errors
    /// What failed, in words.
    pub fn runner(image: &[u8]) -> Result<Runner, String> {
        let version = Version::open(0, image.to_vec()).map(Arc::new);
        let evaluator = version.and_then(|version| Evaluator::interpreted(&version));
        evaluator.map(Runner).map_err(|error| with_sources(&error))
    }
}

#[cfg(unix)]
fn compiled(
    fragments: &[(Digest, &[u8])],
    image: &[u8],
    engine: &Engine,
) -> Result<Loaded, String> {
    use std::collections::BTreeSet;
    use std::path::PathBuf;
    use std::process::ExitCode;

    use crate::stage::{self, Lacking};

    let failed = |error: std::io::Error| format!("cannot write a temporary file: {error}");
    let dir = tempfile::Builder::new().prefix("cairn-eval-").tempdir().map_err(failed)?;
    let mut jobs: Vec<PathBuf> = Vec::new();
    for (digest, wasm) in fragments {
        let (from, to) =
            (dir.path().join(format!("{digest}.wasm")), dir.path().join(format!("{digest}.cwasm")));
        // Equal rules of two files are one fragment, compiled once.
        if jobs.contains(&to) {
            continue;
        }
        std::fs::write(&from, wasm).map_err(failed)?;
        jobs.extend([from, to]);
    }
    if !jobs.is_empty() && stage::compile_main(&jobs) != ExitCode::SUCCESS {
        return Err("the fragments do not compile to machine code".to_owned());
    }
    let path = dir.path().join("image");
    std::fs::write(&path, image).map_err(failed)?;
    // The mapping outlives the file's name.
    let (checked, home) = (BTreeSet::new(), cairn_sdk::Scope::default());
    Loaded::open(engine, &path, dir.path(), &checked, home, Lacking::Refused)
        .map_err(|error| error.to_string())
}
