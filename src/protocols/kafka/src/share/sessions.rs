//! Share sessions: the partitions that a member fetches from this broker. A session owns the locks that it has got, and
//! ends with the connection that has opened it.

use super::usage::Usage;
use crate::codes;
use crate::session::{Call, Settings};
use parking_lot::Mutex;
use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use thalweg_types::access::{OWNED_BY_OTHER, Operation, Principal, Reader, Resource};
use thalweg_types::queue::Holder;

/// The most sessions of one connection.
const MAX_SESSIONS: usize = 16;
/// The most partitions in one session.
const MAX_PARTITIONS: usize = 10_000;

/// The epoch that opens a session.
pub(super) const OPEN: i32 = 0;
/// The epoch that closes it.
pub(super) const CLOSE: i32 = -1;

/// A group and a member.
pub(super) type Key = (String, String);
/// A topic's id and a partition.
pub(super) type Partition = ([u8; 16], i32);

/// The share sessions of one port.
#[derive(Default)]
pub struct ShareSessions(Mutex<All>);

#[derive(Default)]
struct All {
    sessions: BTreeMap<Key, Session>,
    usage: Usage,
    last_opening: u64,
}

struct Session {
    holder: Holder,
    /// Nobody else may use the session.
    owner: Option<Reader>,
    next_epoch: i32,
    partitions: BTreeSet<Partition>,
    /// The number of the request that has opened it.
    opening: u64,
    /// Ends the session's locks when it is dropped.
    guard: Box<dyn Any + Send>,
}

impl Session {
    fn principal(&self) -> Option<&Principal> {
        self.owner.as_ref().map(|owner| &owner.principal)
    }
}

/// The state of a session after a request.
pub(super) struct Step {
    pub(super) holder: Holder,
    pub(super) partitions: Vec<Partition>,
    /// Set if the request closes the session. Keep it until the request's acknowledgements are done.
    pub(super) closed: Option<Box<dyn Any + Send>>,
}

/// What one connection knows about share groups.
#[derive(Debug)]
pub(crate) struct OfConnection {
    settings: Arc<Settings>,
    opened: Mutex<BTreeMap<Key, u64>>,
    /// The member that has last sent its topics, and these topics. A new coordinator needs them.
    pub(super) subscription: Mutex<Option<(Key, Vec<String>)>>,
}

impl OfConnection {
    pub(crate) fn new(settings: Arc<Settings>) -> OfConnection {
        OfConnection { settings, opened: Mutex::default(), subscription: Mutex::default() }
    }
}

impl Drop for OfConnection {
    fn drop(&mut self) {
        let mut all = self.settings.share_sessions.0.lock();
        for (key, opening) in &*self.opened.lock() {
            if all.is_open(key, *opening) {
                all.remove(key);
            }
        }
    }
}

impl All {
    fn is_open(&self, key: &Key, opening: u64) -> bool {
        self.sessions.get(key).is_some_and(|session| session.opening == opening)
    }

    fn remove(&mut self, key: &Key) -> Option<Session> {
        self.sessions
            .remove(key)
            .inspect(|session| self.usage.remove(session.principal(), session.partitions.len()))
    }
}

/// Opens, continues or closes a session, and changes its partitions.
///
/// Errors: Kafka's code.
pub(super) fn step(
    call: &Call,
    key: &Key,
    epoch: i32,
    added: &[Partition],
    forgotten: &[Partition],
) -> Result<Step, i16> {
    let (caller, mut all) = (call.operations.reader(), call.settings.share_sessions.0.lock());
    if all
        .sessions
        .get(key)
        .zip(caller)
        .is_some_and(|(session, caller)| !caller.may_act_for(session.owner.as_ref()))
    {
        drop(all);
        call.operations.audit_refusal(Operation::Read, Resource::group(&key.0), OWNED_BY_OTHER);
        return Err(codes::GROUP_AUTHORIZATION_FAILED);
    }
    let mut session = match all.sessions.get(key).map(|session| session.next_epoch) {
        _ if epoch == OPEN => open(call, &mut all, key)?,
        Some(expected) if epoch != expected && epoch != CLOSE => {
            return Err(codes::INVALID_SHARE_SESSION_EPOCH);
        }
        _ => all.remove(key).ok_or(codes::SHARE_SESSION_NOT_FOUND)?,
    };
    if epoch == CLOSE {
        return Ok(Step { holder: session.holder, partitions: Vec::new(), closed: Some(session.guard) });
    }
    session.next_epoch = epoch.checked_add(1).unwrap_or(1);
    session.partitions.extend(added);
    forgotten.iter().for_each(|partition| _ = session.partitions.remove(partition));
    if session.partitions.len() > MAX_PARTITIONS
        || !all.usage.add(session.principal(), session.partitions.len())
    {
        return Err(codes::SHARE_SESSION_LIMIT_REACHED);
    }
    let step = Step {
        holder: session.holder,
        partitions: session.partitions.iter().copied().collect(),
        closed: None,
    };
    all.sessions.insert(key.clone(), session);
    Ok(step)
}

/// A new session. It takes over the locks of the member's session, if that still exists.
fn open(call: &Call, all: &mut All, key: &Key) -> Result<Session, i16> {
    let (before, mut opened) = (all.remove(key), call.share.opened.lock());
    opened.retain(|key, opening| all.is_open(key, *opening));
    if opened.len() >= MAX_SESSIONS {
        return Err(codes::SHARE_SESSION_LIMIT_REACHED);
    }
    let (holder, guard) = before.map_or_else(
        || {
            let holder = Holder::new(&key.1, call.operations.random() as u64);
            (holder, call.operations.share_session(&key.0, holder))
        },
        |before| (before.holder, before.guard),
    );
    all.last_opening += 1;
    opened.insert(key.clone(), all.last_opening);
    Ok(Session {
        holder,
        owner: call.operations.reader(),
        next_epoch: OPEN,
        partitions: BTreeSet::new(),
        opening: all.last_opening,
        guard,
    })
}

impl fmt::Debug for ShareSessions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShareSessions").finish_non_exhaustive()
    }
}
