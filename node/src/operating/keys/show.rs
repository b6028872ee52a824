//! `cairn keys show`: lists the keys of a directory, the operations that it allows, and its problems.

use std::fmt;
use std::path::{Path, PathBuf};

use cairn_cli::output;
use cairn_client::keys::to_failure;
use cairn_merkle::Digest;
use cairn_ruleset::key::PublicKey;
use cairn_ruleset::trust::{Keyring, Role, digest_of};
use cairn_trust::directory::{self, ClusterSecrets, TrustDirError};
use serde::{Serialize, Serializer};

use super::approval::Rule;
use super::{Exit, Failure, Format, Key};

const EXAMPLES: &str = "Examples:
  cairn keys show keys/          # list keys, roles and possible operations
  cairn keys show keys/ -o json  # for scripts";

/// Show the keys and roles in a directory, what it can be used for, and any problems
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub(super) struct ShowArgs {
    /// Key directory, or an agent's trust directory
    dir: PathBuf,
}

#[derive(Serialize)]
struct Report {
    dir: String,
    cluster: Digest,
    /// The part after `#` in a controller's address.
    fingerprint: Digest,
    serial: u64,
    root: Root,
    next_root: Option<Root>,
    keys: Vec<ActiveKey>,
    revoked: Vec<RevokedKey>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    approval: Vec<Rule>,
    /// Fingerprints of the secrets. Nodes authenticate with the first.
    cluster_secrets: Vec<String>,
    #[serde(rename = "can")]
    capabilities: Vec<Capability>,
    problems: Vec<Problem>,
}

pub struct Problem {
    pub cause: String,
    pub fix: String,
}

impl Problem {
    fn of(error: &TrustDirError) -> Problem {
        Problem { cause: error.to_string(), fix: error.hint() }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.cause, self.fix)
    }
}

impl Serialize for Problem {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[derive(Serialize)]
struct Root {
    /// The key's ID. For the next root this is its digest, which is in every key list.
    id: String,
    /// The file with the secret key; `None` if the key is stored elsewhere.
    file: Option<String>,
}

#[derive(Serialize)]
struct ActiveKey {
    #[serde(flatten)]
    key: Key,
    file: Option<String>,
}

#[derive(Serialize)]
struct RevokedKey {
    #[serde(flatten)]
    key: Key,
    valid: Vec<Digest>,
}

#[derive(Serialize)]
struct Capability {
    job: &'static str,
    ready: bool,
    /// The files that enable the operation, or the missing prerequisite.
    with: String,
}

impl Capability {
    /// The label in the table. `job` is a JSON value, which cannot change.
    fn label(&self) -> &'static str {
        match self.job {
            "let it lead" => "run a controller",
            "roll out and back" => "roll out and roll back",
            "list and revoke keys" => "add and revoke keys",
            job => job,
        }
    }
}

/// Runs `cairn keys show`. Returns exit code 3 after the report if the directory has problems.
pub(super) fn run(args: &ShowArgs, format: Format) -> Result<Exit, Failure> {
    let keyring = directory::open_with(&args.dir, None).map_err(|error| to_failure(&error))?;
    let report = examine(&args.dir, &keyring)?;
    match format {
        Format::Json => output::json(&report)?,
        Format::Table => output::line(&text(&report)),
    }
    Ok(if report.problems.is_empty() { Exit::Ok } else { Exit::Findings })
}

/// Returns the problems of a key directory. Fails if the directory cannot be read at all.
pub fn problems(dir: &Path) -> Result<Vec<Problem>, Failure> {
    let keyring = directory::open_with(dir, None).map_err(|error| to_failure(&error))?;
    Ok(examine(dir, &keyring)?.problems)
}

/// A secret key in the directory.
struct LocalKey {
    file: String,
    key: PublicKey,
}

fn examine(dir: &Path, keyring: &Keyring) -> Result<Report, Failure> {
    let mut problems = Vec::new();
    let mut local = Vec::new();
    for path in directory::key_files(dir).map_err(|error| to_failure(&error))? {
        match directory::read_key(&path) {
            Ok(key) => local.push(LocalKey { file: file_name(&path), key: key.public() }),
            Err(error) => problems.push(Problem::of(&error)),
        }
    }
    let secrets = match ClusterSecrets::open(dir) {
        Ok(secrets) => secrets.map(|secrets| secrets.fingerprints()).unwrap_or_default(),
        Err(error) => {
            problems.push(Problem::of(&error));
            Vec::new()
        }
    };
    if let Ok(Some(exposed)) = cairn_platform::exposed_dir(dir) {
        let cause = format!("{} {}: others can replace its files", dir.display(), exposed.found);
        problems.push(Problem { cause, fix: exposed.fix });
    }
    let file_of = |predicate: &dyn Fn(&PublicKey) -> bool| {
        local.iter().find(|local| predicate(&local.key)).map(|local| local.file.clone())
    };
    for local in &local {
        let revoked = keyring.revoked().iter().find(|revoked| revoked.entry.key == local.key);
        let cause = match revoked {
            Some(revoked) => format!("{} is revoked, as {}", local.file, revoked.entry.name),
            None if keyring.is_former_root(&local.key) => {
                format!("{} is a former root's key", local.file)
            }
            None => continue,
        };
        problems.push(Problem { cause, fix: "delete it".to_owned() });
    }
    let root = keyring.root();
    let root = Root { id: root.id().to_string(), file: file_of(&|key| *key == root) };
    let next_root = keyring.next_root().map(|next| {
        let here = local.iter().find(|local| digest_of(&local.key) == next);
        Root { id: next.to_string(), file: here.map(|local| local.file.clone()) }
    });
    let listed = keyring.list().entries.iter().map(|entry| ActiveKey {
        key: Key::with_scope(entry, keyring),
        file: file_of(&|key| *key == entry.key),
    });
    let revoked = keyring
        .revoked()
        .iter()
        .map(|revoked| RevokedKey { key: Key::of(&revoked.entry), valid: revoked.valid.clone() });
    let (keys, revoked) = (listed.collect(), revoked.collect());
    let mut capabilities = vec![Capability {
        job: "run an agent",
        ready: true,
        with: match secrets.len() {
            0 => "root.pub, keys.list; loopback only without cluster.key".to_owned(),
            _ => "root.pub, keys.list, cluster.key".to_owned(),
        },
    }];
    for (job, role) in [
        ("let it lead", Role::Controller),
        ("publish versions", Role::Publisher),
        ("roll out and back", Role::Operator),
    ] {
        capabilities.push(signing(job, role, keyring, &local));
    }
    for (job, root) in
        [("list and revoke keys", Some(&root)), ("replace the root", next_root.as_ref())]
    {
        let file = root.and_then(|root| root.file.clone());
        let elsewhere = || match root {
            Some(_) => "its key is kept elsewhere: --root FILE".to_owned(),
            None => "announce a next root first: cairn keys root DIR --announce".to_owned(),
        };
        capabilities.push(Capability {
            job,
            ready: file.is_some(),
            with: file.unwrap_or_else(elsewhere),
        });
    }
    Ok(Report {
        dir: dir.display().to_string(),
        cluster: keyring.cluster(),
        fingerprint: keyring.cluster(),
        serial: keyring.list().serial,
        root,
        next_root,
        keys,
        revoked,
        approval: Rule::all(keyring),
        cluster_secrets: secrets,
        capabilities,
        problems,
    })
}

/// Checks whether `role`'s key is usable under its standard file name, where subcommands look for it.
fn signing(job: &'static str, role: Role, keyring: &Keyring, local: &[LocalKey]) -> Capability {
    let file = directory::key_file(role);
    let job = |ready, with: String| Capability { job, ready, with };
    let Some(local) = local.iter().find(|local| local.file == file) else {
        return job(false, format!("{file} is missing"));
    };
    let entry = keyring.list().entries.iter().find(|entry| entry.key == local.key);
    match entry {
        Some(entry) if entry.roles.contains(&role) => job(true, file.to_owned()),
        Some(entry) => job(false, format!("{file} belongs to {}, without the role", entry.name)),
        None => job(false, format!("{file} is not in the key list")),
    }
}

fn file_name(path: &Path) -> String {
    path.file_name().map_or_else(String::new, |name| name.to_string_lossy().into_owned())
}

fn text(report: &Report) -> String {
    let location = |file: &Option<String>| file.clone().unwrap_or_else(|| "elsewhere".to_owned());
    let mut rows = vec![vec![
        "root".to_owned(),
        report.root.id.clone(),
        "signs the key list".to_owned(),
        location(&report.root.file),
    ]];
    if let Some(next) = &report.next_root {
        let id = next.id.chars().take(32).collect();
        rows.push(vec!["next root".into(), id, "replaces the root".into(), location(&next.file)]);
    }
    for listed in &report.keys {
        rows.push([listed.key.row(), vec![location(&listed.file)]].concat());
    }
    for revoked in &report.revoked {
        let state = format!("revoked; signatures kept valid: {}", revoked.valid.len());
        rows.push(vec![revoked.key.name.clone(), revoked.key.id.clone(), state]);
    }
    let secrets = match report.cluster_secrets.len() {
        0 => "no cluster secret".to_owned(),
        1 => "1 cluster secret".to_owned(),
        count => format!("{count} cluster secrets"),
    };
    let mut text = format!(
        "cluster {0}, key list {1}, {secrets}\nfingerprint {0}\n\n{2}\n\n",
        report.cluster,
        report.serial,
        output::table(&["KEY", "ID", "ROLES", "SECRET KEY"], &rows)
    );
    text.extend(report.approval.iter().map(|rule| rule.line() + "\n\n"));
    let capabilities = report.capabilities.iter().map(|job| {
        let ready = if job.ready { "yes" } else { "no" };
        vec![job.label().to_owned(), ready.to_owned(), job.with.clone()]
    });
    text.push_str(&output::table(
        &["WITH THIS DIRECTORY", "", ""],
        &capabilities.collect::<Vec<_>>(),
    ));
    for problem in &report.problems {
        text.push_str("\n\n! ");
        text.push_str(&problem.to_string());
    }
    text
}
