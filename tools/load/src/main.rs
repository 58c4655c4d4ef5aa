//! The `thalweg-load` binary. All code is in the library crate.

use std::process::ExitCode;

fn main() -> ExitCode {
    thalweg_load::main()
}
