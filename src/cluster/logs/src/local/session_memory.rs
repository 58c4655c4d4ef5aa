//! [`SessionMemory`]: limits what a broker remembers between the fetches of Kafka's clients, and between
//! polls.

use crate::caller::Caller;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use thalweg_runtime::byte_budget::{ByteBudget, Charge};
use thalweg_types::access::Principal;

/// One caller may use 1 / `CALLER_PART` of the memory.
const CALLER_PART: usize = 4;

/// A caller: its principal, or without one its address.
type Owner = Result<Principal, Option<IpAddr>>;

/// The memory of all fetch sessions.
#[derive(Debug)]
pub struct SessionMemory {
    all: Arc<ByteBudget>,
    by_caller: Mutex<HashMap<Owner, usize>>,
}

impl SessionMemory {
    /// A memory of `limit` bytes.
    pub fn new(limit: usize) -> Arc<SessionMemory> {
        Arc::new(SessionMemory { all: ByteBudget::new(limit), by_caller: Mutex::default() })
    }

    /// The count of all callers together.
    pub fn budget(&self) -> &ByteBudget {
        &self.all
    }

    /// A share without bytes, for one connection of a caller.
    pub fn share(self: &Arc<Self>, caller: &Caller) -> Share {
        let owner = caller.access.principal().cloned().ok_or(caller.address);
        Share { memory: Arc::clone(self), owner, charge: self.all.charge(0) }
    }
}

/// The bytes of one connection. They count until this is dropped.
#[derive(Debug)]
pub struct Share {
    memory: Arc<SessionMemory>,
    owner: Owner,
    charge: Charge,
}

impl Share {
    /// Sets the size. Returns `false` and changes nothing if it grows beyond the limit of the caller, or that
    /// of all.
    pub fn resize(&mut self, bytes: usize) -> bool {
        let before = self.charge.bytes();
        let all = &self.memory.all;
        if bytes == before {
            return true;
        }
        let mut by_caller = self.memory.by_caller.lock();
        let own = by_caller.get(&self.owner).map_or(bytes, |own| own - before + bytes);
        if bytes > before && (own > all.limit() / CALLER_PART || all.used() - before + bytes > all.limit()) {
            all.refuse();
            return false;
        }
        match own {
            0 => by_caller.remove(&self.owner),
            own => by_caller.insert(self.owner.clone(), own),
        };
        self.charge = all.charge(bytes);
        true
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::caller::Access;

    #[test]
    fn one_caller_cannot_fill_the_memory() {
        let memory = SessionMemory::new(400);
        let share =
            |host: u8| memory.share(&Caller::client(Access::Unlimited, Some([10, 0, 0, host].into()), None));
        let mut first = share(1);
        let mut second = share(1);
        assert!(first.resize(70) && !second.resize(31) && second.resize(30));
        let mut others = [2, 3, 4].map(share);
        assert!(others.iter_mut().all(|other| other.resize(100)));
        assert!(!share(5).resize(1) && first.resize(60) && share(5).resize(10));
        drop((first, second, others));
        assert_eq!((memory.budget().used(), memory.by_caller.lock().len()), (0, 0));
    }
}
