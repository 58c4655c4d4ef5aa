//! The layers inside of the coordinator.

#[path = "../../../../tests/shared/imports.rs"]
mod imports;

#[test]
fn no_modules_import_each_other() {
    imports::assert_no_cycles("serving", "shard");
}
