//! `cairn build`: compiles rules to a bundle file.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Instant;

use cairn_cli::flags::KeyArgs;
use cairn_cli::output::{self, Format};
use cairn_client::keys;
use cairn_merkle::Digest;
use cairn_platform::{Readers, Replacement};
use cairn_ruleset::content::chunk;
use cairn_ruleset::emit::Built;
use cairn_ruleset::envelope::Envelope;
use cairn_ruleset::key::SecretKey;
use cairn_ruleset::lang::Options;
use cairn_ruleset::trust::Role;
use cairn_ruleset::upload::Upload;
use cairn_trust::directory;
use cairn_types::duration;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::text::plural;
use serde::Serialize;

use super::compile::Compilation;
use super::follow::follow;
use super::local;

const EXAMPLES: &str = "Examples:
  cairn build rules/ --version 1.4.2                          # print the digest only
  cairn build rules/ --version 1.4.2 --out hunt-1.4.2.bundle  # write a bundle to publish later
  cairn build rules/ --watch --out hunt.bundle                # rebuild on save for a running game";

/// The `kind` reported for content chunks.
const CONTENT: &str = "content";

/// Compile rules to a reproducible bundle
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Directory of *.rules.hcl files, or a single rule file
    rules: PathBuf,
    /// Semantic version of the bundle, such as 1.4.2
    #[arg(long, value_name = "VERSION", default_value = "0.0.0")]
    version: String,
    /// Write the bundle to this file; it is signed if --keys is given
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Rebuild after every edit, until Ctrl-C; a game that opened the --out file reloads it
    #[arg(long, requires = "out")]
    watch: bool,
    /// Source revision to record, such as a git commit
    #[arg(long, env = "CAIRN_REVISION", value_name = "TEXT", default_value = "")]
    revision: String,
    #[command(flatten)]
    keys: KeyArgs,
}

#[derive(Serialize)]
struct Report {
    ruleset: String,
    version: String,
    digest: Digest,
    fragments: Vec<Fragment>,
    total_bytes: u64,
    took_ms: f64,
    signed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<String>,
}

#[derive(Serialize)]
struct Fragment {
    name: String,
    kind: String,
    digest: Digest,
    bytes: u32,
}

/// Fails with exit code 3 for compile errors.
pub fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    check_version(&args.version)?;
    if let Some(out) = args.out.as_deref().filter(|_| args.watch) {
        return watch(args, out, format);
    }
    let started = Instant::now();
    let compiled = local::check(&args.rules)?;
    check_output_path(args, &compiled)?;
    let built = local::bundle(&args.rules, compiled, &args.version, &args.revision)?;
    let key = publisher_key(args)?;
    finish(args, built, key.as_ref(), started, format, |path, bytes| fs::write(path, bytes))
}

/// Rebuilds `out` after every edit. Errors in the rules are printed, and leave the last good bundle in place.
fn watch(args: &Args, out: &Path, format: Format) -> Result<Exit, Failure> {
    let key = publisher_key(args)?;
    if out.exists() && !out.is_file() {
        return Err(Failure::usage(format!("{} is not a regular file", out.display()))
            .hint("pass --out the name of the bundle file"));
    }
    follow(&args.rules, cairn_sources::read, Options::default(), |compiled, started| {
        if let Ok(compiled) = &compiled {
            check_output_path(args, compiled)?;
        }
        let bundle = |compiled| local::bundle(&args.rules, compiled, &args.version, &args.revision);
        match compiled.and_then(bundle) {
            Ok(built) => {
                finish(args, built, key.as_ref(), started, format, write_atomically).map(drop)
            }
            Err(failure) => {
                output::failure(format, &failure);
                Ok(())
            }
        }
    })
}

/// Rejects an output that is also an input: it would overwrite a source, or embed each bundle in the next.
fn check_output_path(args: &Args, compiled: &Compilation) -> Result<(), Failure> {
    let Some(out) = &args.out else { return Ok(()) };
    let real = fs::canonicalize(out).unwrap_or_else(|_| out.clone());
    let mut inputs = compiled.inputs.paths().chain(compiled.inputs.plain_files());
    if cairn_sources::is_ours(&real) || inputs.any(|path| path == real) {
        return Err(Failure::usage(format!(
            "--out {} names an input of a rule set",
            out.display()
        ))
        .hint("choose another file, outside the folders of `files` blocks"));
    }
    Ok(())
}

/// Atomically replaces a file, or the target of a symlink.
fn write_atomically(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let path = fs::canonicalize(path).or_else(|_| std::path::absolute(path))?;
    // The game may run as another user.
    Replacement::new(&path, bytes, Readers::Usual)?.commit()
}

fn publisher_key(args: &Args) -> Result<Option<SecretKey>, Failure> {
    let key = args.keys.path().map(|dir| directory::secret(dir, Role::Publisher));
    key.transpose().map_err(|error| keys::to_failure(&error))
}

/// Signs a bundle, writes it if a file is named, and prints the report.
fn finish(
    args: &Args,
    built: Built,
    key: Option<&SecretKey>,
    started: Instant,
    format: Format,
    write: fn(&Path, &[u8]) -> io::Result<()>,
) -> Result<Exit, Failure> {
    let envelope = Envelope::seal(&built.manifest, key.as_slice())
        .map_err(|error| Failure::new(Exit::Findings, error.to_string()).hint(error.hint()))?;
    if let Some(path) = &args.out {
        let upload = Upload::new(envelope.clone(), built.blobs)
            .map_err(|error| Failure::new(Exit::Findings, error.to_string()).hint(error.hint()))?;
        write(path, &upload.encode()).map_err(|error| {
            Failure::internal(format!("cannot write {}: {error}", path.display()))
        })?;
    }
    let report = Report {
        ruleset: built.manifest.ruleset.clone(),
        version: built.manifest.version.clone(),
        digest: envelope.digest(),
        total_bytes: built.manifest.total_bytes(),
        fragments: built
            .manifest
            .fragments
            .iter()
            .map(|entry| Fragment {
                name: entry.name.clone(),
                kind: match chunk::is_chunk(entry) {
                    true => CONTENT.to_owned(),
                    false => format!("{:?}", entry.kind).to_lowercase(),
                },
                digest: entry.digest,
                bytes: entry.length_bytes,
            })
            .collect(),
        took_ms: started.elapsed().as_secs_f64() * 1_000.0,
        signed: key.is_some(),
        file: args.out.as_ref().map(|path| path.display().to_string()),
    };
    match format {
        Format::Json => output::json(&report)?,
        Format::Table => {
            let (chunks, others): (Vec<_>, Vec<_>) =
                report.fragments.iter().partition(|fragment| fragment.kind == CONTENT);
            let mut rows: Vec<Vec<String>> = others
                .iter()
                .map(|fragment| {
                    vec![
                        fragment.name.clone(),
                        fragment.kind.clone(),
                        fragment.bytes.to_string(),
                        fragment.digest.short().to_string(),
                    ]
                })
                .collect();
            if !chunks.is_empty() {
                let bytes: u32 = chunks.iter().map(|chunk| chunk.bytes).sum();
                let name = format!("({})", plural(chunks.len(), "chunk"));
                rows.push(vec![name, CONTENT.to_owned(), bytes.to_string(), "-".to_owned()]);
            }
            if !args.watch {
                output::line(&output::table(&["FRAGMENT", "KIND", "BYTES", "DIGEST"], &rows));
            }
            output::line(&format!(
                "{} {} is {} ({} bytes in {} fragments, {})",
                report.ruleset,
                report.version,
                report.digest,
                report.total_bytes,
                report.fragments.len(),
                duration::show(started.elapsed())
            ));
        }
    }
    Ok(Exit::Ok)
}

/// Fails with exit code 2 unless `version` is a semantic version.
pub fn check_version(version: &str) -> Result<(), Failure> {
    if cairn_ruleset::manifest::version_is_valid(version) {
        return Ok(());
    }
    Err(Failure::usage(format!("`{version}` is not a version"))
        .hint("use a semantic version, such as 1.4.2 or 1.5.0-rc.1"))
}
