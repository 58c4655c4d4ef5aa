//! The `thalweg` binary. All code is in the library crate.

use std::process::ExitCode;
use thalweg_allocator as _;

fn main() -> ExitCode {
    thalweg::main()
}
