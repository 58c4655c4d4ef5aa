//! Checks a `.txnindex` file against the markers in its `.log` file.

use super::finding::{FindingKind, Report};
use super::index::IndexEntries;
use super::segment::{BatchEntry, HeaderWalk, Step};
use super::verify::{log_beside, trailing_bytes};
use super::{DumpError, Entry, FileKind};
use crate::storage::Storage;
use std::collections::HashMap;
use std::path::Path;
use thalweg_types::transaction::Outcome;
use thalweg_types::{Offset, ProducerId};

/// An aborted transaction in the `.log`.
struct Abort {
    producer_id: ProducerId,
    /// The first record of the transaction in this segment. `None` if there is none, for example because all
    /// its records are in earlier segments. Then it may have an entry.
    first_record: Option<Offset>,
    marker: Offset,
}

/// A walk through the abort markers of a segment.
struct Aborts {
    walk: HeaderWalk,
    /// The first records of the transactions that are open at this point.
    open: HashMap<ProducerId, Offset>,
    /// A marker that was found and not compared yet.
    next: Option<Abort>,
}

impl Aborts {
    /// Moves to the next abort marker, if the last one was taken.
    fn peek(&mut self) -> Result<Option<&Abort>, DumpError> {
        while self.next.is_none() {
            let Step::Batch(position, header) = self.walk.next()? else { break };
            let (id, is_control) = (header.producer_id, header.attributes.is_control());
            if header.attributes.is_transactional() && !is_control && header.record_count > 0 {
                self.open.entry(id).or_insert(header.base_offset);
            }
            if !is_control {
                continue;
            }
            let bytes = self.walk.read(position, &header)?;
            if let Some(marker) = (BatchEntry { position, header, bytes }).marker() {
                let first_record = self.open.remove(&id);
                if marker.outcome == Outcome::Abort {
                    self.next = Some(Abort { producer_id: id, first_record, marker: header.base_offset });
                }
            }
        }
        Ok(self.next.as_ref())
    }

    /// Reports the aborted transactions up to `offset` that have records and no entry.
    fn skip_below(&mut self, offset: Offset, at: u64, report: &mut Report) -> Result<(), DumpError> {
        while self.peek()?.is_some_and(|abort| abort.marker < offset) {
            if let Some(Abort { producer_id, first_record: Some(from), marker: to }) = self.next.take() {
                report.add(at, FindingKind::UnlistedAbort { producer_id, from, to });
            }
        }
        Ok(())
    }
}

pub(super) fn verify_aborted(storage: &dyn Storage, path: &Path) -> Result<Report, DumpError> {
    let index = IndexEntries::open(storage, path, FileKind::AbortedTransactions)?;
    let mut report = Report { bytes: index.len(), ..Report::default() };
    let log = log_beside(storage, path, &mut report)?;
    let mut aborts = log.map(|walk| Aborts { walk, open: HashMap::new(), next: None });
    trailing_bytes(&index, &mut report);
    let end = index.len();
    let mut last = None;
    for entry in index {
        let entry = entry?;
        let Entry::Aborted { version, producer_id, first_offset, last_offset, .. } = entry.shown else {
            continue;
        };
        report.entries += 1;
        if version != 0 {
            report.add(entry.at, FindingKind::EntryVersion(version));
            continue;
        }
        if last.is_some_and(|last| last_offset <= last) {
            report.add(entry.at, FindingKind::NotRising);
            continue; // the walk through the log only goes forward
        }
        last = Some(last_offset);
        let Some(aborts) = &mut aborts else { continue };
        aborts.skip_below(last_offset, entry.at, &mut report)?;
        match aborts.peek()? {
            Some(abort) if abort.marker == last_offset && abort.producer_id == producer_id => {
                if let Some(from) = abort.first_record.filter(|from| *from < first_offset) {
                    let to = abort.marker;
                    report.add(entry.at, FindingKind::UnlistedAbort { producer_id, from, to });
                }
                aborts.next = None;
            }
            _ => report.add(entry.at, FindingKind::NoAbortMarker { offset: last_offset, producer_id }),
        }
    }
    if let Some(aborts) = &mut aborts {
        aborts.skip_below(Offset(i64::MAX), end, &mut report)?;
    }
    Ok(report)
}
