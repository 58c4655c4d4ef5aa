//! The credit of a FetchStream or Subscribe: how much data the client still accepts.

use thalweg_proto::v1;

/// How much data the client still accepts. The last message may exceed the credit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Credit {
    bytes: i64,
    records: Option<i64>,
    // Whether a credit of the stream has set bytes. Until then a client that limits the number of records has
    // unlimited bytes.
    limits_bytes: bool,
}

impl Credit {
    /// Whether the client accepts another message.
    pub fn is_left(self) -> bool {
        self.bytes > 0 && self.records.is_none_or(|records| records > 0)
    }

    /// How many records the client still accepts. `None` if it does not limit them.
    pub fn records(self) -> Option<i64> {
        self.records
    }

    /// Adds what the client has granted.
    pub fn add(&mut self, more: v1::FetchStreamCredit) {
        if !self.limits_bytes && more.bytes > 0 {
            // Replaces the unlimited bytes.
            self.limits_bytes = true;
            self.bytes = 0;
        }
        let only_records = !self.limits_bytes && more.records.is_some_and(|records| records > 0);
        let bytes = if only_records { u64::MAX } else { more.bytes };
        self.bytes = self.bytes.saturating_add(signed(bytes));
        self.records = more.records.map(|records| self.records.unwrap_or(0).saturating_add(signed(records)));
    }

    /// Subtracts a message. `records` counts its records. It is only called if the client limits them.
    pub fn spend(&mut self, bytes: usize, records: impl FnOnce() -> u64) {
        self.bytes = self.bytes.saturating_sub(signed(bytes as u64));
        if let Some(left) = &mut self.records {
            *left = left.saturating_sub(signed(records()));
        }
    }
}

fn signed(n: u64) -> i64 {
    i64::try_from(n).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credits_are_spent_and_the_last_message_may_exceed_them() {
        let mut credit = Credit::default();
        assert!(!credit.is_left());
        credit.add(v1::FetchStreamCredit { bytes: 10, records: Some(1) });
        assert!(credit.is_left());
        credit.spend(4, || 1);
        assert!(!credit.is_left(), "no records left");
        credit.add(v1::FetchStreamCredit { bytes: 0, records: Some(5) });
        credit.spend(100, || 1);
        assert_eq!(credit, Credit { bytes: -94, records: Some(4), limits_bytes: true });
        credit.add(v1::FetchStreamCredit { bytes: 94, records: None });
        assert!(!credit.is_left(), "the overdraft is paid first");
        credit.add(v1::FetchStreamCredit { bytes: u64::MAX, records: None });
        assert_eq!(credit, Credit { bytes: i64::MAX, records: None, limits_bytes: true });
    }

    #[test]
    fn a_client_that_only_counts_records_gets_them() {
        let mut credit = Credit::default();
        credit.add(v1::FetchStreamCredit { bytes: 0, records: Some(2) });
        credit.spend(1 << 20, || 1);
        assert!(credit.is_left());
        credit.spend(1 << 20, || 1);
        assert!(!credit.is_left(), "no records left");
        credit.add(v1::FetchStreamCredit { bytes: 0, records: Some(1) });
        assert!(credit.is_left());
    }
}
