//! Evaluation of a freshly built bundle without an agent, for `cairn eval --rules`.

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

use super::{LastContact, Live};
use crate::stage::Loaded;

/// Placeholder channel name for a version that is not deployed.
const CHANNEL: &str = "local";

impl Live {
    /// Loads a bundle. With `compile`, its fragments are compiled to machine code in this process; reading
    /// tables and parameters does not need that. Temporary files are always removed.
    pub fn local(
        manifest: &Manifest,
        blobs: &BTreeMap<Digest, Vec<u8>>,
        digest: Digest,
        compile: bool,
    ) -> Result<Live, String> {
        let bytes = image::build(manifest, &|digest| blobs.get(digest).cloned())
            .map_err(|error| format!("cannot build the image: {error}"))?;
        let code = manifest.fragments.iter();
        let code = code.filter(|entry| entry.kind == FragmentKind::Code);
        let wasm = |digest| blobs.get(digest).map_or(&[][..], Vec::as_slice);
        let code: Vec<_> = code.map(|e| (e.digest, wasm(&e.digest))).collect();
        Live::from_image(bytes, compile.then_some(&code), &manifest.version, digest)
    }

    /// Loads an image, and compiles `code`, the WebAssembly of its fragments by digest, if given.
    pub fn from_image(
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
            Some(code) => compile_and_load(code, &image, &engine)?,
            None => {
                let version = Version::open(0, image).map_err(|error| error.to_string())?;
                Loaded::assemble(engine, version, Code::new())
            }
        };
        Ok(Live::detached(Arc::new(loaded), version, digest))
    }

    /// Loads an image for the SDK's interpreter, which suits callers that evaluate rarely. Every fragment is
    /// smoke-tested, as during staging.
    pub fn interpreted(image: Vec<u8>, version: &str, digest: Digest) -> Result<Live, String> {
        let failed = |error: cairn_sdk::Error| with_sources(&error);
        let opened = Version::open(0, image).map_err(failed)?;
        let code = Code::interpreted(&opened).map_err(failed)?;
        let loaded = Loaded::assemble(Engine::new().map_err(failed)?, opened, code);
        loaded.smoke_test(None).map_err(|error| with_sources(&error))?;
        Ok(Live::detached(Arc::new(loaded), version, digest))
    }

    pub(super) fn detached(loaded: Arc<Loaded>, version: &str, digest: Digest) -> Live {
        let version = version.to_owned();
        Live {
            channel: CHANNEL.to_owned(),
            record: ActivationRecord { generation: 0, digest, version },
            contact: Arc::new(LastContact::new()),
            latency: Histogram::new([]),
            metrics: Arc::default(),
            kills: Kills::default(),
            is_strict: true,
            served: loaded.version().clone(),
            loaded,
            traffic: None,
            etags: Default::default(),
            digests: Arc::default(),
        }
    }
}

impl Live {
    /// Runs every fragment of a trigger or timer on a raw context with custom parameters. Returns each
    /// fragment's name and output slots; see [`cairn_bundle::layout`].
    pub fn outputs(
        &self,
        on: On,
        context: &[u8],
        params: &[i64],
    ) -> Result<Vec<(String, Vec<i64>)>, String> {
        let version = self.loaded.version();
        let result = self.loaded.with_sandbox(self.default_scope(), &self.kills, |evaluator| {
            evaluator.set_params(params)?;
            let mut outputs = Vec::new();
            for fragment in version.fragments_on(on) {
                let out = evaluator.eval_raw(fragment, context)?;
                let words = out.as_chunks().0.iter().copied().map(i64::from_le_bytes);
                let name = version.fragments().get(usize::from(fragment));
                let name = name.map_or_else(String::new, |meta| meta.name.clone());
                outputs.push((name, words.collect()));
            }
            Ok(outputs)
        });
        result.and_then(|outputs| outputs).map_err(|error: cairn_sdk::Error| error.to_string())
    }
}

/// Runs individual fragments of a version in a dedicated sandbox.
pub struct Runner(Evaluator);

impl Runner {
    /// Runs a fragment by name, and returns its output slots; see `cairn_bundle::layout`.
    pub fn run(&mut self, fragment: &str, context: &[u8]) -> Result<Vec<i64>, String> {
        let mut fragments = self.0.version().fragments().iter().zip(0u16..);
        let found = fragments.find(|(meta, _)| meta.name == fragment).map(|(_, index)| index);
        let index = found.ok_or_else(|| format!("unknown fragment `{fragment}`"))?;
        let out = self.0.eval_raw(index, context).map_err(|error| with_sources(&error))?;
        let words = out.as_chunks().0.iter().copied();
        Ok(words.map(i64::from_le_bytes).collect())
    }
}

impl Live {
    /// Creates a runner on the SDK's interpreter, which needs no compilation.
    pub fn runner(image: &[u8]) -> Result<Runner, String> {
        let version = Version::open(0, image.to_vec()).map(Arc::new);
        let evaluator = version.and_then(|version| Evaluator::interpreted(&version));
        evaluator.map(Runner).map_err(|error| with_sources(&error))
    }
}

#[cfg(unix)]
fn compile_and_load(
    fragments: &[(Digest, &[u8])],
    image: &[u8],
    engine: &Engine,
) -> Result<Loaded, String> {
    use std::collections::BTreeSet;
    use std::path::PathBuf;
    use std::process::ExitCode;

    use crate::stage::{self, OnMissingCode};

    let failed = |error: std::io::Error| format!("cannot write a temporary file: {error}");
    let dir = tempfile::Builder::new().prefix("cairn-eval-").tempdir().map_err(failed)?;
    let mut jobs: Vec<PathBuf> = Vec::new();
    for (digest, wasm) in fragments {
        let (from, to) =
            (dir.path().join(format!("{digest}.wasm")), dir.path().join(format!("{digest}.cwasm")));
        // Identical rules in two files share one fragment, which is compiled once.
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
    // The mapping stays valid after the file is deleted.
    let (checked, home) = (BTreeSet::new(), cairn_sdk::Scope::default());
    Loaded::open(engine, &path, dir.path(), &checked, home, OnMissingCode::Fail)
        .map_err(|error| error.to_string())
}
