//! The `tanist-lab` binary.

use std::process::ExitCode;

fn main() -> ExitCode {
    tanist_lab::cli::run()
}
