//! Converts key directory errors to command failures.

use cairn_trust::directory::TrustDirError;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

pub fn to_failure(error: &TrustDirError) -> Failure {
    let exit = match error {
        TrustDirError::NotEmpty { .. }
        | TrustDirError::Exists { .. }
        | TrustDirError::Busy { .. } => Exit::Conflict,
        TrustDirError::File { .. }
        | TrustDirError::Exposed { .. }
        | TrustDirError::ReadOnly { .. }
        | TrustDirError::NoRoot { .. } => Exit::Usage,
        TrustDirError::Content { .. } => Exit::Findings,
    };
    Failure::new(exit, error.to_string()).hint(error.hint())
}
