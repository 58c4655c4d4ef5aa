//! Which messages of a file are the types of a subject's records.

use prost_reflect::{FileDescriptor, MessageDescriptor};
use std::collections::HashSet;

/// The message that a writer gets if it names none: the one that the subject names, or else the first one.
pub(super) fn default_message(file: &FileDescriptor, subject: &str) -> Option<MessageDescriptor> {
    let record = subject.rsplit('-').next().filter(|record| !["key", "value"].contains(record));
    let named = record.and_then(|record| file.parent_pool().get_message_by_name(record));
    named
        .filter(|named| named.parent_file() == *file && !named.is_map_entry())
        .or_else(|| file.messages().next())
}

/// The messages that full validation accepts under a subject `TOPIC-key` or `TOPIC-value`. Both can be the same.
pub(super) fn topic_messages(file: &FileDescriptor) -> impl Iterator<Item = MessageDescriptor> {
    file.messages().take(1).chain(first_whole_message(file))
}

/// The first outermost message that is no part of another one. Many files declare the parts first.
fn first_whole_message(file: &FileDescriptor) -> Option<MessageDescriptor> {
    let mut parts = HashSet::new();
    for outermost in file.messages() {
        let mut waiting = vec![outermost.clone()];
        while let Some(message) = waiting.pop() {
            let used = message.fields().filter_map(|field| field.kind().as_message().cloned());
            parts.extend(used.filter(|used| *used != outermost).map(|used| used.full_name().to_owned()));
            waiting.extend(message.child_messages());
        }
    }
    file.messages().find(|message| !parts.contains(message.full_name()))
}
