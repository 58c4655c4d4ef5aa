//! Makes mimalloc the allocator of the program that links this crate.
//!
//! The compiler puts the functions that allocate into the crate that declares the allocator. The crate of the
//! binary is not optimised in the everyday build, and this one is (ADR 24).
#![forbid(unsafe_code)]

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
