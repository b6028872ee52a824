//! **Get changes**: merges the upstream branch outside the checkout, tests the result, and then moves to it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use cairn_authoring::compile::Compilation;
use cairn_authoring::draft::Draft;
use cairn_authoring::local;
use cairn_authoring::merge::{self, Conflict, Resolver, Unmergeable};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::text::name_list;

use super::{Repository, Upstream, signed};

/// Imports may name further files, to this depth.
const EXPORT_ROUNDS_MAX: usize = 8;

pub(in crate::operating::console) enum Merged {
    Done,
    /// Nothing has changed. Each conflict has the authors of our value and of theirs.
    NeedsChoices(Vec<(Conflict, [String; 2])>),
}

/// One merge. The commits are fixed at its start, because a fetch may run meanwhile.
struct Merge<'a> {
    repository: &'a Repository,
    /// Our commit and theirs.
    commits: [String; 2],
    /// Holds an index of its own, and a copy of the rules.
    scratch: tempfile::TempDir,
}

impl Repository {
    /// Brings the fetched commits into the checkout. `current` is what the checkout compiles to, and `choices` says for
    /// each conflict whether to keep our value. After a failure the checkout is as it was.
    pub(in crate::operating::console) fn merge(
        &self,
        current: &Compilation,
        choices: BTreeMap<String, bool>,
    ) -> Result<Merged, Failure> {
        let Upstream { tracking, .. } = self.upstream()?;
        let commit = |name: &str| self.git("rev-parse --verify").args([name]).text();
        let scratch = tempfile::tempdir().map_err(|error| {
            Failure::internal(format!("cannot create a temporary folder: {error}"))
        })?;
        let merge =
            Merge { repository: self, commits: [commit("HEAD")?, commit(&tracking)?], scratch };
        let mut resolver = Resolver::new(choices);
        let tree = merge.tree(current, &mut resolver)?;
        if !resolver.is_decided() {
            let with_authors = |conflict: Conflict| {
                let authors = [0, 1].map(|side| merge.author(side, &conflict));
                (conflict, authors)
            };
            return Ok(Merged::NeedsChoices(
                resolver.conflicts.into_iter().map(with_authors).collect(),
            ));
        }
        merge.check_uncommitted(&tree)?;
        merge.verify(current).map_err(|failure| Failure {
            message: format!("together with the new commits, {}", failure.message),
            ..failure.hint(format!("ask {}", merge.authors(1, None)))
        })?;
        let [ours, theirs] = &merge.commits;
        let target = match self.git("merge-base --is-ancestor").args([ours, theirs]).bytes() {
            Ok(_) => theirs.clone(),
            Err(_) => {
                let message =
                    signed(&format!("Merge {}", tracking.trim_start_matches("refs/remotes/")));
                self.git("commit-tree")
                    .args([&tree, "-p", ours, "-p", theirs])
                    .input(message)
                    .text()?
            }
        };
        self.git("merge --quiet --ff-only --no-overwrite-ignore --no-autostash")
            .args([target])
            .bytes()?;
        Ok(Merged::Done)
    }
}

impl Merge<'_> {
    fn index(&self) -> PathBuf {
        self.scratch.path().join("index")
    }

    /// Returns the merged tree, which the scratch index then has too.
    fn tree(&self, current: &Compilation, resolver: &mut Resolver) -> Result<String, Failure> {
        let git = |fixed| self.repository.git(fixed).index(&self.index());
        let output = self
            .repository
            .git("merge-tree --write-tree --no-messages -z")
            .args(&self.commits)
            .output()?;
        let listing = String::from_utf8_lossy(&output.stdout);
        let mut items = listing.split_terminator('\0');
        let tree = items
            .next()
            .filter(|_| matches!(output.code, Some(0 | 1)))
            .ok_or_else(|| output.failure("merge-tree"))?;
        git("read-tree").args([tree]).bytes()?;
        // Each conflicted file has its mode and its blob in the ancestor, in ours and in theirs.
        let mut files = BTreeMap::<&str, Vec<(&str, &str)>>::new();
        for (about, name) in items.filter_map(|item| item.split_once('\t')) {
            let mut words = about.split(' ');
            files.entry(name).or_default().extend(words.next().zip(words.next()));
        }
        if files.is_empty() && output.code != Some(0) {
            let message = "Git cannot merge the new commits, because both sides have moved files";
            return Err(Failure::new(Exit::Conflict, message)
                .hint(format!("ask {}", self.authors(1, None))));
        }
        let conflicted = BTreeSet::from_iter(files.keys().copied());
        let modified = self.modified_by_both()?;
        for (name, stages) in &modified {
            let stages = stages.iter().map(|(mode, blob)| (mode.as_str(), blob.as_str()));
            files.entry(name).or_insert_with(|| stages.collect());
        }
        for (name, stages) in files {
            name.clone_into(&mut resolver.file);
            let known_count = resolver.conflicts.len();
            let merged = self.file(name, &stages, current, resolver)?;
            // Git's own result stays unless it combines two halves of one value, such as an event's start and end.
            let needs_choice = merged.is_ok() && resolver.conflicts.len() > known_count;
            if !conflicted.contains(name) && !needs_choice {
                resolver.conflicts.truncate(known_count);
                continue;
            }
            let (mode, merged) = merged.map_err(|Unmergeable(reason)| {
                Failure::new(
                    Exit::Conflict,
                    format!("your changes of {name} cannot be merged with the new ones: {reason}"),
                )
                .hint(format!(
                    "ask {} to merge it with you, by `git pull`",
                    self.authors(1, Some(name))
                ))
            })?;
            let blob = git("hash-object -w --stdin").input(merged).text()?;
            git("update-index -z --index-info")
                .input(format!("{mode} {blob}\t{name}\0"))
                .bytes()?;
        }
        git("write-tree").text()
    }

    /// Returns the rule files that both sides have modified, with their stages as in a conflict.
    fn modified_by_both(&self) -> Result<BTreeMap<String, [(String, String); 3]>, Failure> {
        let base = self.repository.git("merge-base").args(&self.commits).text()?;
        let modified = |commit: &String| {
            let diff = self.repository.git("diff-tree -r -z --no-renames --diff-filter=M");
            diff.args([&base, commit]).items()
        };
        let (ours, theirs) = (modified(&self.commits[0])?, modified(&self.commits[1])?);
        let [ours, theirs] = [&ours, &theirs].map(|items| {
            // Each file has `:OLD_MODE NEW_MODE OLD_BLOB NEW_BLOB M`, and then its name.
            BTreeMap::from_iter(
                items
                    .as_chunks()
                    .0
                    .iter()
                    .map(|[fields, path]| (path, Vec::from_iter(fields.split(' ')))),
            )
        });
        let rules = ours.iter().filter(|(name, _)| cairn_sources::is_ours(Path::new(name)));
        let stages = rules.filter_map(|(name, ours)| {
            let (&[_, mode, base, ours, _], &[.., theirs, _]) = (&ours[..], &theirs.get(name)?[..])
            else {
                return None;
            };
            Some((
                (*name).clone(),
                [base, ours, theirs].map(|blob| (mode.to_owned(), blob.to_owned())),
            ))
        });
        Ok(stages.collect())
    }

    /// Merges a file by its values. Returns its mode and its content.
    fn file(
        &self,
        name: &str,
        stages: &[(&str, &str)],
        current: &Compilation,
        resolver: &mut Resolver,
    ) -> Result<Result<(String, Vec<u8>), Unmergeable>, Failure> {
        let refuse = |reason: &str| Ok(Err(Unmergeable(reason.to_owned())));
        let [(_, base), (mode @ ("100644" | "100755"), ours), (_, theirs)] = stages else {
            return refuse("it was added, moved or deleted");
        };
        let read = |blob: &str| self.repository.git("cat-file blob").args([blob]).bytes();
        let blobs = [read(base)?, read(ours)?, read(theirs)?];
        let is_file = |from: &str| {
            self.repository.name_of_input(from.trim_start_matches("./")).as_deref() == Some(name)
        };
        let merged = match (
            merge::key_columns(&current.sources, is_file),
            blobs.each_ref().map(|blob| str::from_utf8(blob)),
        ) {
            (Some(key), _) => merge::table(blobs.each_ref().map(Vec::as_slice), &key, resolver),
            (None, [Ok(base), Ok(ours), Ok(theirs)]) if cairn_sources::is_ours(Path::new(name)) => {
                merge::rules([base, ours, theirs], resolver).map(String::into_bytes)
            }
            _ => return refuse("both have changed the same lines"),
        };
        Ok(merged.map(|content| ((*mode).to_owned(), content)))
    }

    /// Names who has made the commits that only one side has, as far as they change `file`.
    fn authors(&self, side: usize, file: Option<&str>) -> String {
        let range = format!("{}..{}", self.commits[1 - side], self.commits[side]);
        let log = self
            .repository
            .git("log --no-show-signature --no-merges -z --format=%an")
            .args([&range, "--"])
            .args(file);
        let names = BTreeSet::from_iter(log.items().unwrap_or_default());
        if names.is_empty() { "a colleague".to_owned() } else { name_list(&Vec::from_iter(names)) }
    }

    /// Names who has written one side's value.
    fn author(&self, side: usize, Conflict { file, values, .. }: &Conflict) -> String {
        let blamed = values[side + 1].as_ref().and_then(|value| {
            let range = format!("{}..{}", self.commits[1 - side], self.commits[side]);
            let blame = self.repository.git("blame --porcelain").args([
                &format!("-L{},+1", value.line),
                &range,
                "--",
                file,
            ]);
            let blame = blame.text().ok().filter(|text| !text.contains("\nboundary\n"))?;
            blame.lines().find_map(|line| line.strip_prefix("author ")).map(str::to_owned)
        });
        blamed.unwrap_or_else(|| self.authors(side, Some(file)))
    }

    /// Refuses to replace a file with uncommitted changes, before the test that would leave them out.
    fn check_uncommitted(&self, tree: &str) -> Result<(), Failure> {
        let incoming = self
            .repository
            .git("diff-tree -r -z --name-only --no-renames")
            .args([&self.commits[0], tree])
            .items()?;
        let mut changed = self.repository.changed(&[])?;
        changed.retain(|name| incoming.contains(name));
        if changed.is_empty() {
            return Ok(());
        }
        Err(Failure::new(
            Exit::Conflict,
            format!(
                "the new commits change {}, where you have uncommitted changes",
                name_list(&changed)
            ),
        )
        .hint("commit those first, so that both can be merged"))
    }

    /// Compiles and tests a copy of what the checkout would be: the merged tree, and the files that are not committed.
    fn verify(&self, current: &Compilation) -> Result<(), Failure> {
        let Repository { root, rules, folder, .. } = self.repository;
        let git = |fixed| self.repository.git(fixed).index(&self.index());
        let copy = self.scratch.path().join("copy");
        let failed =
            |error: std::io::Error| Failure::internal(format!("cannot copy the rules: {error}"));
        let own = self.repository.name_of(folder).unwrap_or_default();
        let mut path = copy.join(&own);
        fs::create_dir_all(&path).map_err(failed)?;
        let tracked =
            BTreeSet::from_iter(self.repository.git("ls-tree -r -z --name-only HEAD").items()?);
        let inputs = self.repository.inputs(current);
        let untracked =
            inputs.iter().filter(|name| !tracked.contains(*name) && root.join(name).is_file());
        let local =
            BTreeSet::from_iter(untracked.cloned().chain(self.repository.uncommitted(current)?));

        let (merged, mut exported) = (git("ls-files -z").items()?, BTreeSet::new());
        let mut wanted = BTreeSet::from([own]);
        for _ in 0..EXPORT_ROUNDS_MAX {
            let is_new = |name: &&String| {
                wanted.iter().any(|one| Path::new(name).starts_with(one))
                    && !exported.contains(name)
            };
            let names = Vec::from_iter(merged.iter().filter(is_new));
            if names.is_empty() {
                break;
            }
            let list = String::from_iter(names.iter().map(|name| format!("{name}\0")));
            git("checkout-index --force -z --stdin")
                .args([format!("--prefix={}/", copy.display())])
                .input(list)
                .bytes()?;
            // Rules may name tables, files and other rules beside their folder.
            let texts = names.iter().filter(|name| cairn_sources::is_ours(Path::new(name)));
            let texts =
                Vec::from_iter(texts.filter_map(|name| fs::read_to_string(copy.join(name)).ok()));
            let quoted = texts
                .iter()
                .flat_map(|text| text.split('"'))
                .filter(|text| text.starts_with("../"));
            wanted.extend(quoted.filter_map(|name| self.repository.name_of_input(name)));
            exported.extend(names);
        }
        for name in local {
            let (from, to) = (root.join(&name), copy.join(&name));
            if from.exists() {
                to.parent()
                    .map_or(Ok(()), fs::create_dir_all)
                    .and_then(|()| fs::copy(from, to))
                    .map_err(failed)?;
            } else if to.exists() {
                fs::remove_file(to).map_err(failed)?;
            }
        }
        path.extend(rules.file_name().filter(|_| rules.is_file()));
        let sources = cairn_sources::read_with_tests(&path)
            .map_err(|error| local::unreadable(&path, &error))?;
        Draft::verify(&path, sources, None).map(drop)
    }
}
