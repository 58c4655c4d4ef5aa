//! The outcomes of the records that `produce` sends.

use super::input::LineLocation;
use parking_lot::Mutex;
use std::io::{self, BufWriter, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use thalweg_cli_common::error::CliError;
use thalweg_client::{DelayedRecord, DeliveryError, Offset, PartitionId, RecordMetadata};
use thalweg_types::ErrorCode;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// With `-o json`, the maximum number of records whose acknowledgement is not printed yet. Sending waits at
/// this limit.
const PRINT_QUEUE: usize = 64 * 1024;

/// Counts acknowledged and failed records.
#[derive(Default)]
pub struct Results {
    delivered: AtomicU64,
    failed: AtomicU64,
    first_failure: Mutex<Option<UndeliveredRecord>>,
}

/// A record that was not delivered.
pub struct UndeliveredRecord {
    /// The reason.
    pub error: DeliveryError,
    /// The record's place in the input, if this record alone was refused: it is too large, or not valid.
    pub place: Option<LineLocation>,
}

/// The reason, if the error is that of an invalid record, and not of another one in its batch.
fn why_invalid(error: &DeliveryError) -> Option<&str> {
    if let DeliveryError::Refused(error) = error { Some(error.record()?.1) } else { None }
}

/// The text of an error, without a record's place in its batch.
pub fn reason(error: &DeliveryError) -> String {
    why_invalid(error).map_or_else(|| error.to_string(), str::to_owned)
}

impl Results {
    /// Counts one record, which was read at `place`.
    pub fn record(&self, outcome: Result<(), DeliveryError>, place: Option<LineLocation>) {
        match outcome {
            Ok(()) => {
                self.delivered.fetch_add(1, Ordering::Relaxed);
            }
            Err(error) => {
                let mut first = self.first_failure.lock();
                // Other errors concern a whole batch, or all records.
                let is_invalid = why_invalid(&error).is_some();
                let place = place.filter(|_| is_invalid || error.code() == Some(ErrorCode::MessageTooLarge));
                // The records before it in its batch have failed because of it.
                first.take_if(|first| {
                    is_invalid && first.error.code() == error.code() && why_invalid(&first.error).is_none()
                });
                first.get_or_insert(UndeliveredRecord { error, place });
                self.failed.fetch_add(1, Ordering::Release);
            }
        }
    }

    /// The number of acknowledged records.
    pub fn delivered(&self) -> u64 {
        self.delivered.load(Ordering::Relaxed)
    }

    /// The number of failed records.
    pub fn failed(&self) -> u64 {
        self.failed.load(Ordering::Acquire)
    }

    /// The first failed record.
    pub fn take_failure(&self) -> Option<UndeliveredRecord> {
        self.first_failure.lock().take()
    }
}

/// Prints acknowledgements on a separate thread, so that a slow terminal does not block the connection.
pub struct Printer {
    // Bounded by the number of tickets.
    sender: mpsc::UnboundedSender<Line>,
    tickets: Arc<Semaphore>,
    done: tokio::task::JoinHandle<io::Result<()>>,
}

/// A line to print. Dropping it returns its ticket.
struct Line {
    content: LineContent,
    _ticket: OwnedSemaphorePermit,
}

/// What has become of a record.
pub enum Acknowledged {
    /// It has this position.
    At(PartitionId, Offset),
    /// It waits.
    Delayed(DelayedRecord),
}

impl From<RecordMetadata> for Acknowledged {
    fn from(metadata: RecordMetadata) -> Acknowledged {
        Acknowledged::At(metadata.partition, metadata.offset)
    }
}

enum LineContent {
    Record(Acknowledged),
    Committed { records: u64 },
}

/// Permission to print one line.
pub struct Ticket {
    sender: mpsc::UnboundedSender<Line>,
    permit: OwnedSemaphorePermit,
}

impl Ticket {
    /// Prints the position or the id of a record.
    pub fn print(self, acknowledged: Acknowledged) {
        self.send(LineContent::Record(acknowledged));
    }

    /// Prints that a transaction with this number of records is committed.
    pub fn print_committed(self, records: u64) {
        self.send(LineContent::Committed { records });
    }

    fn send(self, content: LineContent) {
        // The printer ends early only if standard output fails, and reports that error itself.
        let _gone = self.sender.send(Line { content, _ticket: self.permit });
    }
}

impl Printer {
    /// Starts the thread.
    pub fn start() -> Printer {
        let (sender, receiver) = mpsc::unbounded_channel();
        let tickets = Arc::new(Semaphore::new(PRINT_QUEUE));
        let closes = Arc::clone(&tickets);
        let done = tokio::task::spawn_blocking(move || {
            let printed = print_all(receiver);
            closes.close();
            printed
        });
        Printer { sender, tickets, done }
    }

    /// Waits for a free ticket. Returns `None` if the printer has ended.
    pub async fn ticket(&self) -> Option<Ticket> {
        let permit = Arc::clone(&self.tickets).acquire_owned().await.ok()?;
        Some(Ticket { sender: self.sender.clone(), permit })
    }

    /// Prints the remaining lines.
    pub async fn finish(self) -> Result<(), CliError> {
        drop(self.sender);
        match self.done.await {
            Ok(result) => result.map_err(CliError::output),
            Err(_) => Err(CliError::failed("the thread that prints acknowledgements panicked")),
        }
    }
}

fn print_all(mut lines: mpsc::UnboundedReceiver<Line>) -> io::Result<()> {
    let mut out = BufWriter::new(io::stdout().lock());
    while let Some(mut next) = lines.blocking_recv() {
        loop {
            match next.content {
                LineContent::Record(Acknowledged::Delayed(record)) => {
                    writeln!(
                        out,
                        "{}",
                        serde_json::json!({"partition": record.partition.get(), "delay_id": record.id})
                    )?;
                }
                LineContent::Record(Acknowledged::At(partition, offset)) => {
                    writeln!(out, "{{\"partition\":{partition},\"offset\":{offset}}}")?;
                }
                LineContent::Committed { records } => {
                    writeln!(out, "{{\"transaction\":\"committed\",\"records\":{records}}}")?;
                }
            }
            match lines.try_recv() {
                Ok(more) => next = more,
                Err(_) => break,
            }
        }
        out.flush()?;
    }
    Ok(())
}
