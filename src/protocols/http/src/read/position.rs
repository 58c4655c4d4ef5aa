//! A reader's position as text: `0:12,1:40`, perhaps with `@` and the topic's id.

use std::fmt::Write;
use thalweg_proto::v1::TailPosition;

/// Parses a position. `None` if the text is none, or names a partition twice.
pub(super) fn parse(text: &str) -> Option<TailPosition> {
    let (offsets, topic_id) = match text.split_once('@') {
        Some((offsets, id)) if id.len() == 32 => {
            (offsets, u128::from_str_radix(id, 16).ok()?.to_be_bytes().to_vec())
        }
        Some(_) => return None,
        None => (text, Vec::new()),
    };
    let mut position = TailPosition { topic_id: topic_id.into(), ..Default::default() };
    for pair in offsets.split(',') {
        let (partition, offset) = pair.split_once(':')?;
        if position.offsets.insert(partition.trim().parse().ok()?, offset.trim().parse().ok()?).is_some() {
            return None;
        }
    }
    Some(position)
}

pub(super) fn print(position: &TailPosition) -> String {
    let mut text = String::new();
    for (partition, offset) in &position.offsets {
        let _ = write!(text, "{}{partition}:{offset}", if text.is_empty() { "" } else { "," });
    }
    text.push('@');
    for byte in &position.topic_id {
        let _ = write!(text, "{byte:02x}");
    }
    text
}
