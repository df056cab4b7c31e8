//! The `tanist` binary.

use std::process::ExitCode;

fn main() -> ExitCode {
    tanist::cli::main().into()
}
