//! The subscriptions and assignments of Kafka's classic consumers. A member can send any bytes in their place.

use bytes::Bytes;
use thalweg_types::TopicName;
use thalweg_types::access::Reader as Owner;
use thalweg_types::group::{NO_TOPIC, Subscription};
use thalweg_types::shard::RecordError;
use thalweg_types::shard::bytes::{Reader, put_text};

/// Topics by name, each with some of its partitions.
pub type NamedPartitions<'a> = Vec<(&'a str, Vec<i32>)>;

/// What a consumer sends when it joins, without the data of its assignor.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ConsumerSubscription<'a> {
    /// The topics that it wants.
    pub topics: Vec<&'a str>,
    /// The partitions that it keeps while it joins.
    pub owned: NamedPartitions<'a>,
}

impl<'a> ConsumerSubscription<'a> {
    /// `None` if the bytes are no subscription.
    pub fn decode(bytes: &'a [u8]) -> Option<ConsumerSubscription<'a>> {
        let bytes = &mut Reader::new(bytes);
        let version = i16::from_be_bytes(bytes.take().ok()?);
        let topics = list(bytes, Reader::text).ok()?;
        let owned =
            if version >= 1 { user_data(bytes).and_then(|_| partitions(bytes)).ok()? } else { Vec::new() };
        Some(ConsumerSubscription { topics, owned })
    }

    /// Encodes it in version 1.
    pub fn encode(&self) -> Bytes {
        let mut bytes = 1_i16.to_be_bytes().to_vec();
        put_list(&mut bytes, &self.topics, |bytes, topic| put_text(bytes, topic));
        bytes.extend(NULL);
        put_partitions(&mut bytes, &self.owned);
        bytes.into()
    }

    /// The topics whose names are possible.
    pub fn topic_names(&self) -> impl Iterator<Item = TopicName> {
        self.topics.iter().filter_map(|name| TopicName::new(name).ok())
    }

    /// The subscription for a group that the coordinator assigns.
    pub fn to_subscription(&self, reader: Option<Owner>) -> Subscription {
        let pattern = self.topic_names().next().is_none().then(|| NO_TOPIC.to_owned());
        Subscription { topics: self.topic_names().collect(), pattern, reader, ..Subscription::default() }
    }
}

/// What the leader has assigned to a consumer.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ConsumerAssignment<'a> {
    /// Its partitions.
    pub partitions: NamedPartitions<'a>,
    /// Whether the assignor has added data that only it understands.
    pub has_user_data: bool,
}

impl<'a> ConsumerAssignment<'a> {
    /// `None` if the bytes are no assignment. Without any bytes, nothing is assigned.
    pub fn decode(bytes: &'a [u8]) -> Option<ConsumerAssignment<'a>> {
        if bytes.is_empty() {
            return Some(ConsumerAssignment::default());
        }
        let bytes = &mut Reader::new(bytes);
        let _version: [u8; 2] = bytes.take().ok()?;
        let partitions = partitions(bytes).ok()?;
        Some(ConsumerAssignment {
            partitions,
            has_user_data: user_data(bytes).is_ok_and(|data| !data.is_empty()),
        })
    }

    /// Encodes an assignment of these partitions in version 0.
    pub fn encode(partitions: &NamedPartitions<'_>) -> Bytes {
        let mut bytes = 0_i16.to_be_bytes().to_vec();
        put_partitions(&mut bytes, partitions);
        bytes.extend(NULL);
        bytes.into()
    }
}

/// The length of bytes that are null.
const NULL: [u8; 4] = (-1_i32).to_be_bytes();

fn number(bytes: &mut Reader<'_>) -> Result<i32, RecordError> {
    bytes.take().map(i32::from_be_bytes)
}

/// Each entry takes bytes, so a wrong count fails soon.
fn list<'a, T>(
    bytes: &mut Reader<'a>,
    entry: impl Fn(&mut Reader<'a>) -> Result<T, RecordError>,
) -> Result<Vec<T>, RecordError> {
    (0..number(bytes)?).map(|_| entry(bytes)).collect()
}

fn user_data<'a>(bytes: &mut Reader<'a>) -> Result<&'a [u8], RecordError> {
    let len = number(bytes)?;
    bytes.bytes(len.try_into().unwrap_or(0))
}

fn partitions<'a>(bytes: &mut Reader<'a>) -> Result<NamedPartitions<'a>, RecordError> {
    list(bytes, |bytes| Ok((bytes.text()?, list(bytes, number)?)))
}

fn put_list<T>(bytes: &mut Vec<u8>, entries: &[T], put: impl Fn(&mut Vec<u8>, &T)) {
    bytes.extend(i32::try_from(entries.len()).unwrap_or(i32::MAX).to_be_bytes());
    entries.iter().for_each(|entry| put(bytes, entry));
}

fn put_partitions(bytes: &mut Vec<u8>, topics: &NamedPartitions<'_>) {
    put_list(bytes, topics, |bytes, (topic, partitions)| {
        put_text(bytes, topic);
        put_list(bytes, partitions, |bytes, partition| bytes.extend(partition.to_be_bytes()));
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_encoded_decodes_and_cut_bytes_do_not() {
        let wanted = ConsumerSubscription { topics: vec!["a", "b"], owned: vec![("a", vec![0, 2])] };
        let bytes = wanted.encode();
        assert!((0..bytes.len()).all(|len| ConsumerSubscription::decode(&bytes[..len]).is_none()));
        assert_eq!(ConsumerSubscription::decode(&bytes).as_ref(), Some(&wanted));
        let bytes = ConsumerAssignment::encode(&wanted.owned);
        let assigned = ConsumerAssignment { partitions: wanted.owned, has_user_data: false };
        assert_eq!(ConsumerAssignment::decode(&bytes), Some(assigned));
    }
}
