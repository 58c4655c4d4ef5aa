//! The filter of a group. It changes only while the group has no members, so all members apply the same one.

use super::call::{CallId, Now, Output, Rules};
use super::offsets::is_position;
use super::topics::ImageTopics;
use super::{Shard, wire};
use thalweg_group_rules::UNCHOSEN_FILTER;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::v1;
use thalweg_types::group::GroupId;
use thalweg_types::{ErrorCode, Refusal};

impl Shard {
    /// Serves ConfigureGroup. The broker has checked the filter.
    pub(super) fn configure_group(
        &mut self,
        call: CallId,
        request: v1::ConfigureGroupRequest,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let id = match wire::group_id(&request.group_id) {
            Ok(id) => id,
            Err(refusal) => return out.replies.push((call, Err(refusal))),
        };
        let changes = match request.filter.filter(|filter| *filter != self.group(&id).filter) {
            None => self.known_group(&id).map(|_| Vec::new()),
            Some(filter) => self
                .check_not_classic(&id)
                .and_then(|()| self.room_for_group(&id))
                .and_then(|()| self.group(&id).set_filter(filter)),
        };
        match changes {
            Ok(changes) => self.apply(&id, changes, topics, now, out),
            Err(refusal) => return self.respond(&id, call, Err(refusal), out),
        }
        let group = self.group(&id);
        let offsets = group
            .offsets
            .iter()
            .filter(|((name, _), offset)| is_position(name, offset, topics))
            .map(|((name, partition), offset)| wire::committed(name, *partition, offset, Rules::Own));
        let response =
            v1::ConfigureGroupResponse { filter: group.filter.clone(), offsets: offsets.collect() };
        self.respond(&id, call, Ok(Reply::ConfigureGroup(response)), out);
    }

    /// Checks that the group's filter is known.
    ///
    /// Errors: `INVALID_REQUEST`.
    pub(super) fn check_filter_chosen(&self, id: &GroupId) -> Result<(), Refusal> {
        let Some(later) = self.group(id).filter.strip_prefix(UNCHOSEN_FILTER) else { return Ok(()) };
        let message = format!(
            "the group {id} has lost its offsets and must begin again, but the filter with which it read its first \
             records was never saved; set the filter with which it should begin with `thalweg group configure`; its \
             later one was {later:?}"
        );
        Err(Refusal::new(ErrorCode::InvalidRequest, message))
    }

    /// Checks that a client that gets whole batches may read for this group.
    ///
    /// Errors: `INVALID_REQUEST`.
    pub(super) fn check_unfiltered(&self, id: &GroupId) -> Result<(), Refusal> {
        self.check_filter_chosen(id)?;
        if self.group(id).filter.is_empty() {
            return Ok(());
        }
        let message = format!(
            "the group {id} has a filter, and this client would get all records; read plain records with Subscribe or \
             Poll, as the libraries for Python, Go and Node.js do, or remove the filter"
        );
        Err(Refusal::new(ErrorCode::InvalidRequest, message))
    }
}
