//! Do the canaries run the version's own files? A server that runs an edit is no evidence for the version, least of
//! all if someone has corrected a crash by hand.
//!
//! **Reads** the [`Integrity`] of each canary's managed files.
//!
//! **Holds** while a file is edited, and for one bake time after its repair. **Never fails** the step.

use cairn_core::files::Integrity;
use cairn_types::text::name_list;

use crate::rollout::facts::edits::Edits;
use crate::rollout::verdict::{Verdict, Wait};

pub(crate) fn verdict(edits: &Edits) -> Verdict {
    let worst = edits.worst();
    let names = name_list(&edits.names(worst));
    match worst {
        Integrity::Intact => Verdict::pass(""),
        Integrity::Repaired => {
            Verdict::hold(Wait::Evidence, format!("the repaired files bake again on {names}"))
        }
        Integrity::Edited => Verdict::hold(
            Wait::Health,
            format!("files were edited on {names}: run `cairn repair` there"),
        ),
    }
}
