//! `cairn lsp`: the language server on stdin and stdout.

use std::io::{self, BufReader};

use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

const EXAMPLES: &str = "Examples:
  cairn lsp  # started by an editor; see ruleset/editors/README.md

Settings (the editor's initialization options):
  { \"rules\": [\"rules\"] }    rule set directories; the default is the nearest directory
                            at or above a file that has the `ruleset` block";

/// Run the language server: diagnostics, hover, completion, rename and more
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Accepted for editors that pass it; stdio is the only transport
    #[arg(long)]
    stdio: bool,
}

/// Serves until the client exits. As LSP specifies, the exit code is 0 after a `shutdown` request and 1
/// otherwise. Protocol and I/O errors also exit with 1.
pub fn run(_: &Args) -> Result<Exit, Failure> {
    let input = BufReader::new(io::stdin());
    match cairn_lsp::run(input, &mut io::stdout().lock()) {
        Ok(true) => Ok(Exit::Ok),
        Ok(false) => Ok(Exit::Internal),
        // Stdout is reserved for protocol messages.
        Err(error) => {
            eprintln!("cairn lsp: {error}");
            Ok(Exit::Internal)
        }
    }
}
