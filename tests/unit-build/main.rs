//! An empty program that lets `just unit` reuse the build of the workspace.
//!
//! Cargo takes the features of libraries from the selected packages, so `cargo test -p CRATE` compiles many
//! libraries again with fewer features. This package depends on the whole program and has no tests. So
//! `cargo test --tests -p thalweg-unit-build -p CRATE` has the program's features, and builds only the tests of
//! CRATE.

use thalweg as _;

fn main() {}
