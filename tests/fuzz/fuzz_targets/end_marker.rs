//! Fuzzes the decoder of transaction markers with batches as a log file holds them.
#![no_main]

use libfuzzer_sys::fuzz_target;
use thalweg_types::Timestamp;
use thalweg_types::batch::BatchIter;
use thalweg_types::transaction::EndMarker;

fuzz_target!(|data: &[u8]| {
    for batch in BatchIter::new(data).map_while(Result::ok) {
        let Ok(marker) = EndMarker::decode(&batch) else { continue };
        let again = marker.encode(Timestamp(0));
        let again = BatchIter::new(&again).next().expect("one batch was encoded").expect("it is whole");
        assert_eq!(EndMarker::decode(&again).expect("it was just encoded"), marker);
    }
});
