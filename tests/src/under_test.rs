//! The `thalweg` program for the tests: the same `main` and the same allocator as the released binary.

use std::process::ExitCode;

fn main() -> ExitCode {
    thalweg::main()
}
