//! Fuzzes the decoder of `__transaction_state`. The first byte is the length of the key, the rest is the
//! value.
#![no_main]

use libfuzzer_sys::fuzz_target;
use thalweg_transaction_rules::TransactionRecord;

fuzz_target!(|data: &[u8]| {
    let Some((len, rest)) = data.split_first() else { return };
    let Some((key, value)) = rest.split_at_checked(usize::from(*len)) else { return };
    let _ = TransactionRecord::decode(key, None);
    if let Ok(record) = TransactionRecord::decode(key, Some(value)) {
        let (key, value) = record.encode();
        assert_eq!(TransactionRecord::decode(&key, value.as_deref()), Ok(record));
    }
});
