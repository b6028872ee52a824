//! `cairn keys show`: lists the keys of a directory, the operations that it allows, and its problems.

use std::fmt;
use std::path::{Path, PathBuf};

use cairn_client::keys::to_failure;
use cairn_merkle::Digest;
use cairn_ruleset::key::PublicKey;
use cairn_ruleset::trust::{Keyring, Role, digest_of};
use cairn_trust::directory::{self, ClusterSecrets, TrustDirError};
use serde::{Serialize, Serializer};

use super::{Exit, Failure, Format, Key};
use crate::output;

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
struct Shown {
    dir: String,
    cluster: Digest,
    serial: u64,
    root: Root,
    next_root: Option<Root>,
    keys: Vec<Listed>,
    revoked: Vec<Revoked>,
    /// Names that tell nothing about the secrets; the first is presented.
    cluster_secrets: Vec<String>,
    can: Vec<Job>,
    problems: Vec<Problem>,
}

/// Something that is wrong with a key directory.
pub struct Problem {
    /// What.
    pub cause: String,
    /// What to do about it.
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
    /// The key's id; of the next root its digest, which every directory knows.
    id: String,
    /// The file with the secret key; none when it is kept elsewhere.
    file: Option<String>,
}

#[derive(Serialize)]
struct Listed {
    #[serde(flatten)]
    key: Key,
    file: Option<String>,
}

#[derive(Serialize)]
struct Revoked {
    #[serde(flatten)]
    key: Key,
    valid: Vec<Digest>,
}

#[derive(Serialize)]
struct Job {
    job: &'static str,
    ready: bool,
    /// The file that makes it possible, or what is missing.
    with: String,
}

impl Job {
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

/// Shows it.
///
/// # Errors
/// Exit code 3 when something is wrong with a file, after everything was shown.
pub(super) fn run(args: &ShowArgs, format: Format) -> Result<Exit, Failure> {
    let keyring = directory::open_with(&args.dir, None).map_err(|error| to_failure(&error))?;
    let shown = examine(&args.dir, &keyring)?;
    match format {
        Format::Json => output::json(&shown)?,
        Format::Table => output::line(&text(&shown)),
    }
    Ok(if shown.problems.is_empty() { Exit::Ok } else { Exit::Findings })
}

/// What is wrong with a key directory, beside what keeps it from being read at all.
///
/// # Errors
/// What keeps it from being read.
pub fn problems(dir: &Path) -> Result<Vec<Problem>, Failure> {
    let keyring = directory::open_with(dir, None).map_err(|error| to_failure(&error))?;
    Ok(examine(dir, &keyring)?.problems)
}

/// A secret key in the directory.
struct Held {
    file: String,
    key: PublicKey,
}

fn examine(dir: &Path, keyring: &Keyring) -> Result<Shown, Failure> {
    let mut problems = Vec::new();
    let mut held = Vec::new();
    for path in directory::key_files(dir).map_err(|error| to_failure(&error))? {
        match directory::read_key(&path) {
            Ok(key) => held.push(Held { file: file_name(&path), key: key.public() }),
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
    let file_of = |wanted: &dyn Fn(&PublicKey) -> bool| {
        held.iter().find(|held| wanted(&held.key)).map(|held| held.file.clone())
    };
    for held in &held {
        let revoked = keyring.revoked().iter().find(|revoked| revoked.entry.key == held.key);
        let cause = match revoked {
            Some(revoked) => format!("{} is revoked, as {}", held.file, revoked.entry.name),
            None if keyring.is_former_root(&held.key) => {
                format!("{} is a former root's key", held.file)
            }
            None => continue,
        };
        problems.push(Problem { cause, fix: "delete it".to_owned() });
    }
    let root = keyring.root();
    let root = Root { id: root.id().to_string(), file: file_of(&|key| *key == root) };
    let next_root = keyring.next_root().map(|next| {
        let here = held.iter().find(|held| digest_of(&held.key) == next);
        Root { id: next.to_string(), file: here.map(|held| held.file.clone()) }
    });
    let listed = keyring.list().entries.iter().map(|entry| Listed {
        key: Key::listed(entry, keyring),
        file: file_of(&|key| *key == entry.key),
    });
    let revoked = keyring
        .revoked()
        .iter()
        .map(|revoked| Revoked { key: Key::of(&revoked.entry), valid: revoked.valid.clone() });
    let (keys, revoked) = (listed.collect(), revoked.collect());
    let mut can = vec![Job {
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
        can.push(signing(job, role, keyring, &held));
    }
    for (job, root) in
        [("list and revoke keys", Some(&root)), ("replace the root", next_root.as_ref())]
    {
        let file = root.and_then(|root| root.file.clone());
        let elsewhere = || match root {
            Some(_) => "its key is kept elsewhere: --root FILE".to_owned(),
            None => "announce a next root first: cairn keys root DIR --announce".to_owned(),
        };
        can.push(Job { job, ready: file.is_some(), with: file.unwrap_or_else(elsewhere) });
    }
    Ok(Shown {
        dir: dir.display().to_string(),
        cluster: keyring.cluster(),
        serial: keyring.list().serial,
        root,
        next_root,
        keys,
        revoked,
        cluster_secrets: secrets,
        can,
        problems,
    })
}

/// The verbs look for a role's key under one name: another file would not be found.
fn signing(job: &'static str, role: Role, keyring: &Keyring, held: &[Held]) -> Job {
    let file = directory::key_file(role);
    let job = |ready, with: String| Job { job, ready, with };
    let Some(held) = held.iter().find(|held| held.file == file) else {
        return job(false, format!("{file} is missing"));
    };
    let entry = keyring.list().entries.iter().find(|entry| entry.key == held.key);
    match entry {
        Some(entry) if entry.roles.contains(&role) => job(true, file.to_owned()),
        Some(entry) => job(false, format!("{file} belongs to {}, without the role", entry.name)),
        None => job(false, format!("{file} is not in the key list")),
    }
}

fn file_name(path: &Path) -> String {
    path.file_name().map_or_else(String::new, |name| name.to_string_lossy().into_owned())
}

fn text(shown: &Shown) -> String {
    let place = |file: &Option<String>| file.clone().unwrap_or_else(|| "elsewhere".to_owned());
    let mut rows = vec![vec![
        "root".to_owned(),
        shown.root.id.clone(),
        "signs the key list".to_owned(),
        place(&shown.root.file),
    ]];
    if let Some(next) = &shown.next_root {
        let id = next.id.chars().take(32).collect();
        rows.push(vec!["next root".into(), id, "replaces the root".into(), place(&next.file)]);
    }
    for listed in &shown.keys {
        rows.push([listed.key.row(), vec![place(&listed.file)]].concat());
    }
    for revoked in &shown.revoked {
        let may = format!("revoked; {} signed before stay valid", revoked.valid.len());
        rows.push(vec![revoked.key.name.clone(), revoked.key.id.clone(), may]);
    }
    let secrets = match shown.cluster_secrets.len() {
        0 => "no cluster secret".to_owned(),
        1 => "1 cluster secret".to_owned(),
        count => format!("{count} cluster secrets"),
    };
    let mut text = format!(
        "cluster {}, key list {}, {secrets}\n\n{}\n\n",
        shown.cluster,
        shown.serial,
        output::table(&["KEY", "ID", "ROLES", "SECRET KEY"], &rows)
    );
    let jobs = shown.can.iter().map(|job| {
        let ready = if job.ready { "yes" } else { "no" };
        vec![job.label().to_owned(), ready.to_owned(), job.with.clone()]
    });
    text.push_str(&output::table(&["WITH THIS DIRECTORY", "", ""], &jobs.collect::<Vec<_>>()));
    for problem in &shown.problems {
        text.push_str("\n\n! ");
        text.push_str(&problem.to_string());
    }
    text
}
