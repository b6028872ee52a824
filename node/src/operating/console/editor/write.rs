//! Writes an edit of one or several files, if the rules then pass their tests.

use std::fs;
use std::path::Path;

use cairn_authoring::replace::replace;
use cairn_console::editor::{Rewrite, pages};
use cairn_ruleset::lang::Source;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::text::name_list;
use maud::{Html, html};
use tokio::runtime::Handle;

use super::{Editor, commit};

impl Editor {
    /// Writes a submission, and remembers it so that it can be discarded.
    pub(super) fn save(
        &mut self,
        sources: &[Source],
        files: Vec<Rewrite>,
        message: String,
    ) -> Result<(), Failure> {
        if files.iter().all(|file| file.new == file.old) {
            return Err(Failure::usage("no value was changed"));
        }
        self.saved = self.write(sources, &files, ("Saved", &message))?;
        self.saves.add(message, files);
        Ok(())
    }

    /// Writes and commits `files` in their order. Returns the outcome, which begins with `verb`.
    pub(super) fn write(
        &mut self,
        sources: &[Source],
        files: &[Rewrite],
        (verb, message): (&str, &str),
    ) -> Result<Html, Failure> {
        self.verify(Rewrite::apply(files, sources))?;
        let names = files.iter().map(|file| file.name.as_str()).collect::<Vec<_>>().join(", ");
        let folder = cairn_sources::base(&self.workspace.rules)
            .map_err(|error| Failure::internal(format!("cannot find {names}: {error}")))?;
        // A commit of such a file would include edits that nobody has asked to include.
        let tracked = self.workspace.git.as_ref().and_then(|git| {
            let names =
                Vec::from_iter(files.iter().filter_map(|file| git.name_of_input(&file.name)));
            (!names.is_empty()).then(|| (git.clone(), git.changed(&names), names))
        });
        replace_all(&folder, files)?;
        self.previous = self.workspace.is_watched.then(|| sources.to_vec());
        let commit = |command| {
            let names: Vec<&str> = files.iter().map(|file| file.name.as_str()).collect();
            Handle::current().block_on(commit::run(command, &folder, &names, message))
        };
        let committed = tracked.and_then(|(git, edited, names)| {
            let result = edited.and_then(|edited| match &edited[..] {
                // This leaves out ignored files.
                [] => git.changed(&names).and_then(|names| match &names[..] {
                    [] => Ok(None),
                    names => git.commit(names, message).map(Some),
                }),
                edited => Err(Failure::new(
                    Exit::Conflict,
                    format!("{} has other changes that are not committed", name_list(edited)),
                )),
            });
            let hint = "the edit is saved, and the review offers to commit it";
            result.map_err(|failure| failure.hint(hint)).transpose()
        });
        Ok(match committed.or_else(|| self.workspace.commit.as_deref().map(commit)) {
            Some(Err(failure)) => pages::alert(&format!("{verb} {names}, but"), &failure),
            done => html! {
                p class="notice well" role="status" { "✓ " (verb) " " @if done.is_some() { "and committed " } code { (names) } }
            },
        })
    }
}

/// If a file cannot be replaced, those before it get their old text back.
fn replace_all(folder: &Path, files: &[Rewrite]) -> Result<(), Failure> {
    for (index, file) in files.iter().enumerate() {
        let path = folder.join(&file.name);
        let Err(mut failure) = replace(&path, &file.name, &file.old, &file.new) else { continue };
        // A file whose folder could not be synced is written, and may need those before it.
        let is_written = fs::read(&path).is_ok_and(|text| text == file.new.as_bytes());
        let mut written = &files[..index];
        while let [before @ .., last] = written
            && !is_written
            && replace(&folder.join(&last.name), &last.name, &last.new, &last.old).is_ok()
        {
            written = before;
        }
        failure.message.extend(written.iter().map(|file| format!("; {} has the edit", file.name)));
        return Err(failure);
    }
    Ok(())
}
