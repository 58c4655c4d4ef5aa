//! Splits a JSON object for an encoder.

use super::Fault;
use std::collections::BTreeMap;
use thalweg_json::walk;

/// The JSON of an object's members, by name.
pub(crate) type Members<'j> = BTreeMap<String, &'j str>;

/// Refuses a name that occurs twice, because parsers differ in which value they take.
pub(crate) fn members(object: &str) -> Result<Members<'_>, Fault> {
    let mut members = Members::new();
    let mut repeated = None;
    let walked = walk::fields(object, |name, json| {
        if members.insert(name.to_owned(), json).is_some() {
            repeated.get_or_insert_with(|| Fault::new("it is given twice").in_field(name));
        }
        Ok(())
    });
    walked.map_err(Fault::new)?;
    repeated.map_or(Ok(members), Err)
}
