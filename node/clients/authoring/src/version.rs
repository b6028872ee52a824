//! Opens a version for inspection: a directory of rules, a bundle file, or an agent's live version.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use cairn_cli::flags::{ChannelArgs, NodeArgs};
use cairn_client::{Client, escape};
use cairn_gossip::BundleRef;
use cairn_merkle::Digest;
use cairn_ruleset::bundle_error::BundleError;
use cairn_ruleset::contents::Contents;
use cairn_ruleset::envelope::MANIFEST_DOMAIN;
use cairn_ruleset::image::ImageError;
use cairn_ruleset::ir::{FieldDef, Loot, On};
use cairn_ruleset::lang::Source;
use cairn_ruleset::manifest::Manifest;
use cairn_ruleset::plan::review::EnteredTimes;
use cairn_ruleset::plan::{Machine, Reference};
use cairn_ruleset::reads::Reads;
use cairn_ruleset::upload::{UPLOAD_BYTES_MAX, Upload};
use cairn_ruleset::value::parse_instant;
use cairn_runtime::live::{Live, Runner};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use hyper::Method;

use super::compile::Compilation;
use super::local;

pub struct Version {
    /// The display name.
    pub label: String,
    /// The manifest's digest.
    pub digest: Digest,
    pub contents: Contents,
    /// The publisher's `--revision`; empty if there is none, or it is unknown.
    pub revision: String,
    /// Empty without sources.
    pub times: EnteredTimes,
}

impl Version {
    /// A published version, without its revision.
    pub fn of(bundle: &BundleRef, contents: Contents) -> Version {
        let (label, revision, times) = (bundle.version.clone(), String::new(), EnteredTimes::new());
        Version { label, digest: bundle.digest, contents, revision, times }
    }

    /// Opens a folder of rules, a rule file, or a bundle file from `cairn build --out`.
    ///
    /// # Errors
    /// Exit code 3 for invalid rules or bundles, 2 for missing input.
    pub fn open(path: &Path) -> Result<Version, Failure> {
        Version::open_with(path, local::check)
    }

    /// Like [`Version::open`], for the old side of a comparison.
    pub fn open_earlier(path: &Path) -> Result<Version, Failure> {
        Version::open_with(path, local::check_earlier)
    }

    fn open_with(
        path: &Path,
        check: fn(&Path) -> Result<Compilation, Failure>,
    ) -> Result<Version, Failure> {
        let mut version = match is_rules(path) {
            true => Version::compiled(path, check(path)?)?,
            false => Version::bundle(&read_file(path)?, &path.display().to_string())?,
        };
        version.label = path.display().to_string();
        Ok(version)
    }

    /// Like [`Version::open`], for rules that are already compiled. The label is empty.
    pub fn compiled(path: &Path, compiled: Compilation) -> Result<Version, Failure> {
        let (outline, times) = (compiled.outline.clone(), entered_times(&compiled.sources));
        let (program, built) =
            compiled.bundle("0.0.0", "").map_err(|error| local::compile_failure(path, &error))?;
        let digest = digest(&built.manifest);
        let contents =
            Contents::of_sources(program, outline, &built).map_err(|e| invalid_image(&e))?;
        Ok(Version { label: String::new(), digest, contents, revision: String::new(), times })
    }

    fn bundle(bytes: &[u8], label: &str) -> Result<Version, Failure> {
        let upload = decode(bytes, label)?;
        let contents =
            Contents::of_bundle(&upload.manifest, &upload.blobs).map_err(|e| invalid_image(&e))?;
        let (digest, revision) = (digest(&upload.manifest), upload.manifest.provenance.revision);
        Ok(Version {
            label: label.to_owned(),
            digest,
            contents,
            revision,
            times: EnteredTimes::new(),
        })
    }

    /// Downloads an agent's live version.
    ///
    /// # Errors
    /// Exit code 6 if the agent is unreachable, or the agent's error.
    pub async fn live(node: &NodeArgs, channel: &ChannelArgs) -> Result<Version, Failure> {
        let mut version = Version::bundle(&fetch_live(node, channel).await?, LIVE)?;
        let contents = &version.contents;
        version.label = format!("{} {} (live)", contents.schema.ruleset, contents.version);
        Ok(version)
    }

    /// Downloads any version that an agent stores.
    ///
    /// # Errors
    /// Exit code 6 if the agent is unreachable, or the agent's error.
    pub async fn download(client: &Client, version: &BundleRef) -> Result<Version, Failure> {
        let path = format!("/v1/bundle?digest={}", version.digest);
        let response =
            client.send(Method::GET, &path, &[], bytes::Bytes::new()).await?.success()?;
        Version::bundle(&response.body, &version.version)
    }

    /// Loads the version into the runtime that games use. `evaluates` also compiles its fragments.
    ///
    /// # Errors
    /// Exit code 1 if loading or compiling fails.
    pub fn evaluator(&self, evaluates: bool) -> Result<Live, Failure> {
        let Contents { image, fragments, version, .. } = &self.contents;
        let code: Vec<_> = fragments.iter().map(|code| (code.digest, &code.wasm[..])).collect();
        Live::from_image(image.clone(), evaluates.then_some(&code), version, self.digest)
            .map_err(Failure::internal)
    }

    /// Returns the source text of a loot entry's condition, if the sources are available.
    pub fn condition(&self, table: &str, entry: &str) -> Option<&str> {
        let outline = &self.contents.source.as_ref()?.outline;
        outline.entries.get(&(table.to_owned(), entry.to_owned())).map(String::as_str)
    }

    /// Returns the inputs that a loot entry's condition reads on `trigger`, if the sources are available.
    pub fn reads(&self, trigger: &str, table: &str, entry: &str) -> Option<Reads> {
        let program = &self.contents.source.as_ref()?.program;
        let (on, mut reads) = (self.resolve_trigger(trigger)?, Reads::default());
        for mask in program.fragments.iter().filter(|def| def.on == on).flat_map(|def| &def.masks) {
            let def = program.tables.get(usize::from(mask.table)).filter(|def| def.name == table);
            let entries = def.map_or(&[][..], |def| &def.entries);
            let at = entries.iter().position(|known| known.name == entry);
            if let Some(condition) = at.and_then(|at| mask.entries.get(at)) {
                reads.add(condition);
            }
        }
        Some(reads)
    }

    /// Returns the inputs that the conditions of a table and its nested tables read on `trigger`, if the
    /// sources are available.
    pub fn reads_of_table(&self, trigger: &str, table: &str) -> Option<Reads> {
        let program = &self.contents.source.as_ref()?.program;
        let (on, mut reads) = (self.resolve_trigger(trigger)?, Reads::default());
        let tables = &program.tables;
        let (mut seen, mut stack) = (vec![false; tables.len()], Vec::new());
        stack.extend(tables.iter().position(|def| def.name == table));
        while let Some(at) = stack.pop() {
            if seen.get_mut(at).is_none_or(|seen| std::mem::replace(seen, true)) {
                continue;
            }
            let entries = tables.get(at).map_or(&[][..], |def| &def.entries);
            stack.extend(entries.iter().filter_map(|entry| match &entry.loot {
                Loot::Table(inner) => Some(usize::from(*inner)),
                Loot::Item(_) => None,
            }));
        }
        for mask in program.fragments.iter().filter(|def| def.on == on).flat_map(|def| &def.masks) {
            if seen.get(usize::from(mask.table)).is_some_and(|seen| *seen) {
                mask.entries.iter().for_each(|condition| reads.add(condition));
            }
        }
        Some(reads)
    }

    /// The fields of a trigger, by slot; a timer has none.
    pub fn fields(&self, trigger: &str) -> Option<&[FieldDef]> {
        let On::Trigger(at) = self.resolve_trigger(trigger)? else { return None };
        self.contents.schema.triggers.get(usize::from(at)).map(|def| &def.fields[..])
    }

    /// Resolves a trigger name, or `timer.NAME`.
    fn resolve_trigger(&self, name: &str) -> Option<On> {
        let (schema, timers) = (&self.contents.schema, &self.contents.timers);
        let found = match name.strip_prefix("timer.") {
            Some(timer) => timers.iter().position(|def| def.name == timer),
            None => schema.triggers.iter().position(|def| def.name == name),
        };
        let at = u16::try_from(found?).ok()?;
        Some(if name.starts_with("timer.") { On::Timer(at) } else { On::Trigger(at) })
    }

    /// Returns the execution backend: the reference interpreter if the sources are available, otherwise the
    /// compiled fragments in the SDK's sandbox.
    pub fn machine(&self) -> Box<dyn Machine + '_> {
        match &self.contents.source {
            Some(_) => Box::new(Reference::new(&self.contents)),
            None => Box::new(Sandboxed { contents: &self.contents, runner: None }),
        }
    }
}

/// Label of the live version until its manifest is decoded.
const LIVE: &str = "the live version";

/// Finds the quoted instants in the sources, except those that are written in two ways.
fn entered_times(sources: &[Source]) -> EnteredTimes {
    let quoted = sources.iter().flat_map(|file| file.text.split('"'));
    let mut all = BTreeMap::<_, BTreeSet<_>>::new();
    for text in quoted.filter(|text| text.get(10..11) == Some("T")) {
        if let Ok(ms) = parse_instant(text) {
            all.entry(ms).or_default().insert(text);
        }
    }
    let unique = all.into_iter().filter(|(_, texts)| texts.len() == 1);
    unique.map(|(ms, texts)| (ms, String::from_iter(texts))).collect()
}

pub(crate) fn is_rules(path: &Path) -> bool {
    path.is_dir() || path.to_string_lossy().ends_with(".hcl")
}

/// Reads a bundle file. Returns `None` if the path refers to rule sources.
///
/// # Errors
/// Exit code 3 for an invalid bundle, 2 for an unreadable file.
pub fn read_bundle(path: &Path) -> Result<Option<Upload>, Failure> {
    if is_rules(path) {
        return Ok(None);
    }
    decode(&read_file(path)?, &path.display().to_string()).map(Some)
}

fn read_file(path: &Path) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(UPLOAD_BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| {
            Failure::usage(format!("cannot read {}: {error}", path.display())).hint(
                "name a folder with *.rules.hcl files, or a file that `cairn build --out` wrote",
            )
        })?;
    Ok(bytes)
}

async fn fetch_live(node: &NodeArgs, channel: &ChannelArgs) -> Result<bytes::Bytes, Failure> {
    let mut path = "/v1/bundle".to_owned();
    if let Some(channel) = &channel.channel {
        path.push_str(&format!("?channel={}", escape(channel)));
    }
    let client = node.client()?;
    let response = client.send(Method::GET, &path, &[], bytes::Bytes::new()).await?.success()?;
    Ok(response.body)
}

fn decode(bytes: &[u8], label: &str) -> Result<Upload, Failure> {
    Upload::decode(bytes).map_err(|error: BundleError| {
        Failure::new(Exit::Findings, format!("{label} is not a bundle: {error}")).hint(error.hint())
    })
}

fn digest(manifest: &Manifest) -> Digest {
    Digest::derive(MANIFEST_DOMAIN, &[&manifest.encode()])
}

fn invalid_image(error: &ImageError) -> Failure {
    Failure::new(Exit::Findings, format!("a node would reject this version: {error}"))
        .hint("build it again with this version of cairn")
}

/// The sandbox backend. It is instantiated lazily, because most plans run no fragment.
struct Sandboxed<'a> {
    contents: &'a Contents,
    runner: Option<Result<Runner, String>>,
}

impl Machine for Sandboxed<'_> {
    fn run(&mut self, fragment: usize, context: &[u8]) -> Result<Vec<i64>, String> {
        let contents = self.contents;
        let runner = self.runner.get_or_insert_with(|| Live::runner(&contents.image));
        let runner = runner.as_mut().map_err(|reason| reason.clone())?;
        let code = contents.fragments.get(fragment).ok_or("there is no such fragment")?;
        runner.run(&code.meta.name, context)
    }
}

/// Loads a folder, a rule file or a bundle file for local queries.
///
/// # Errors
/// Exit code 3 for invalid rules or an invalid bundle, 2 for missing input.
pub fn load(path: &Path, compile_fragments: bool) -> Result<Live, Failure> {
    if let Some(upload) = read_bundle(path)? {
        return local::load_upload(upload, compile_fragments);
    }
    let (_, built) = local::check(path)?
        .bundle("0.0.0", "")
        .map_err(|error| local::compile_failure(path, &error))?;
    let digest = digest(&built.manifest);
    Live::local(&built.manifest, &built.blobs, digest, compile_fragments).map_err(Failure::internal)
}
