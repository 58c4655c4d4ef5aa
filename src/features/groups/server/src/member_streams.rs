//! The members that have a Subscribe stream on this broker. A second stream of the same member replaces the
//! first one.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use thalweg_types::access::Principal;
use thalweg_types::group::{GroupId, MemberId};
use tokio::sync::oneshot;

/// With the caller, so that nobody ends the stream of another principal's member.
type Key = (GroupId, MemberId, Option<Principal>);

/// The members with a stream.
#[derive(Debug, Clone, Default)]
pub struct MemberStreams {
    live: Arc<Mutex<Live>>,
}

#[derive(Debug, Default)]
struct Live {
    last: u64,
    // Dropping the sender ends the stream.
    streams: HashMap<Key, (u64, oneshot::Sender<()>)>,
}

/// The registration of one stream. It ends when the guard is dropped.
#[derive(Debug)]
pub struct StreamGuard {
    streams: MemberStreams,
    key: Key,
    number: u64,
    replaced: oneshot::Receiver<()>,
}

impl MemberStreams {
    /// Registers a stream. An earlier stream of the same member ends.
    pub fn register(&self, group: GroupId, member: MemberId, caller: Option<Principal>) -> StreamGuard {
        let key = (group, member, caller);
        let (sender, replaced) = oneshot::channel();
        let number = {
            let mut live = self.live.lock();
            live.last += 1;
            let number = live.last;
            live.streams.insert(key.clone(), (number, sender));
            number
        };
        StreamGuard { streams: self.clone(), key, number, replaced }
    }
}

impl StreamGuard {
    /// Waits until another stream replaces this one. It is safe to drop the future and call again, until it
    /// has completed.
    pub async fn replaced(&mut self) {
        let _ = (&mut self.replaced).await;
    }
}

impl Drop for StreamGuard {
    fn drop(&mut self) {
        let mut live = self.streams.live.lock();
        if live.streams.get(&self.key).is_some_and(|(number, _)| *number == self.number) {
            live.streams.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn the_later_stream_of_a_member_ends_the_earlier_one() {
        let streams = MemberStreams::default();
        let id = |member| (GroupId::new("g").unwrap(), MemberId::new(member).unwrap());
        let register = |member| {
            let (group, member) = id(member);
            streams.register(group, member, None)
        };
        let mut first = register("a");
        let mut other = register("b");
        assert!(first.replaced().now_or_never().is_none());
        let mut second = register("a");
        assert!(first.replaced().now_or_never().is_some());
        drop(first);
        assert!(second.replaced().now_or_never().is_none() && other.replaced().now_or_never().is_none());
        drop((second, other));
        assert!(streams.live.lock().streams.is_empty());
    }
}
