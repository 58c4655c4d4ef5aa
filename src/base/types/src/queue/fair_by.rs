//! [`FairBy`]: the part of a record that names its tenant.

use super::NO_TENANT;
use crate::batch::RecordView;
use crate::partitioner::murmur2;
use std::fmt;

/// The start of a value that names a header.
const HEADER_PREFIX: &str = "header.";

/// The value of the setting `share.fair.by`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FairBy {
    /// The key.
    Key,
    /// The last header with this name.
    Header(String),
}

impl FairBy {
    /// Parses `key` or `header.NAME`.
    pub fn parse(text: &str) -> Option<FairBy> {
        if text == "key" {
            return Some(FairBy::Key);
        }
        let name = text.strip_prefix(HEADER_PREFIX).filter(|name| !name.is_empty())?;
        Some(FairBy::Header(name.to_owned()))
    }

    /// The hash by which a queue knows a record's tenant. The log stores it, so it must never change.
    pub fn hash_of(&self, record: &RecordView<'_>) -> u32 {
        let tenant = match self {
            FairBy::Key => record.key,
            FairBy::Header(name) => {
                let named = record.headers.iter().filter(|header| header.key == name.as_bytes());
                named.last().and_then(|header| header.value)
            }
        };
        tenant.map_or(NO_TENANT, |tenant| murmur2(tenant).cast_unsigned().max(NO_TENANT + 1))
    }
}

impl fmt::Display for FairBy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FairBy::Key => f.write_str("key"),
            FairBy::Header(name) => write!(f, "{HEADER_PREFIX}{name}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_names_the_key_or_a_header() {
        for text in ["key", "header.tenant", "header.a.b"] {
            assert_eq!(FairBy::parse(text).unwrap().to_string(), text);
        }
        for text in ["", "tenant", "header.", "value.tenant"] {
            assert_eq!(FairBy::parse(text), None);
        }
    }
}
