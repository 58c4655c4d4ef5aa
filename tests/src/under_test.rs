//! The `thalweg` program for the tests: the same `main` and the same allocator as the released binary.

use std::process::ExitCode;
use thalweg_allocator as _;

fn main() -> ExitCode {
    thalweg::main()
}
