//! Reads the assignments of Kafka's consumers, to show which member has which partition.

use crate::group::bytes::Reader;
use crate::group::records::RecordError;

/// The protocol type of consumers, and of Kafka Streams.
pub const CONSUMER_PROTOCOL_TYPE: &str = "consumer";

/// The topics and partitions in the assignment of a consumer. Empty if the bytes are no such assignment: the
/// leader can send any bytes, and only the members must understand them.
pub fn assigned_partitions(assignment: &[u8]) -> Vec<(&str, Vec<i32>)> {
    read(&mut Reader::new(assignment)).unwrap_or_default()
}

/// All versions begin with the version and the partitions. Each entry takes bytes, so a wrong count fails soon.
fn read<'a>(bytes: &mut Reader<'a>) -> Result<Vec<(&'a str, Vec<i32>)>, RecordError> {
    let number = |bytes: &mut Reader<'_>| bytes.take().map(i32::from_be_bytes);
    let _version: [u8; 2] = bytes.take()?;
    let mut topics = Vec::new();
    for _ in 0..number(bytes)? {
        let topic = bytes.text()?;
        topics.push((topic, (0..number(bytes)?).map(|_| number(bytes)).collect::<Result<_, _>>()?));
    }
    Ok(topics)
}
