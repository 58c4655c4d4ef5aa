//! [`Chunk`]: whole batches of one partition, as they are stored.

use bytes::Bytes;
use thalweg_types::batch::{
    BatchError, BatchIter, BatchRef, HEADER_LEN, RecordView, Records, RecordsPosition,
};
use thalweg_types::compression::Compression;
use thalweg_types::{Offset, PartitionId, TopicName};

/// The largest decompressed size of one batch, in bytes.
const MAX_INFLATED: usize = 64 << 20;

/// Records of one partition, in order, as whole batches.
///
/// ```no_run
/// # use thalweg_client::PartitionReader;
/// # async fn example(mut reader: PartitionReader) -> Result<(), Box<dyn std::error::Error>> {
/// let mut scratch = Vec::new();
/// let chunk = reader.next().await?;
/// chunk.for_each_record(&mut scratch, |record| println!("{}: {:?}", record.offset, record.value))?;
/// println!("continue at offset {}", chunk.next_offset);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Chunk {
    /// The topic.
    pub topic: ChunkTopic,
    /// The partition.
    pub partition: PartitionId,
    /// Whole record batches (version 2), one after the other. The first batch may start below `first_wanted`.
    pub data: Bytes,
    /// The first offset to process. `data` may contain earlier records, which [`records`](Self::records)
    /// leaves out.
    pub first_wanted: Offset,
    /// The offset at which the next chunk starts. To continue later, store a [`Bookmark`](crate::Bookmark).
    pub next_offset: Offset,
    /// The partition's high watermark when the leader sent the chunk.
    pub high_watermark: Offset,
}

/// A topic's name. It dereferences to `str`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ChunkTopic(pub TopicName);

impl std::ops::Deref for ChunkTopic {
    type Target = str;

    fn deref(&self) -> &str {
        self.0.as_str()
    }
}

impl std::fmt::Display for ChunkTopic {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// Iterates over the records of a [`Chunk`]. Each record is borrowed until the next call, because all
/// compressed batches use the same scratch buffer.
#[derive(Debug)]
pub struct ChunkRecords<'a> {
    batches: BatchIter<'a>,
    current: Option<Current<'a>>,
    first_wanted: Offset,
    scratch: &'a mut Vec<u8>,
}

/// The batch whose records are being returned.
#[derive(Debug, Clone, Copy)]
struct Current<'a> {
    batch: BatchRef<'a>,
    inflated: bool,
    position: RecordsPosition,
}

impl Chunk {
    /// The batches. The first may contain records below `first_wanted`.
    pub fn batches(&self) -> BatchIter<'_> {
        BatchIter::new(&self.data)
    }

    /// The records from `first_wanted` on. `scratch` holds decompressed batches; reuse it for the next chunk.
    pub fn records<'a>(&'a self, scratch: &'a mut Vec<u8>) -> ChunkRecords<'a> {
        ChunkRecords { batches: self.batches(), current: None, first_wanted: self.first_wanted, scratch }
    }

    /// Calls `each` for every record from `first_wanted` on, in order. This is faster than
    /// [`records`](Self::records).
    pub fn for_each_record(
        &self,
        scratch: &mut Vec<u8>,
        mut each: impl FnMut(RecordView<'_>),
    ) -> Result<(), BatchError> {
        for batch in self.batches() {
            let batch = batch?;
            // Control batches are written by brokers and contain no application records.
            if batch.header.attributes.is_control() {
                continue;
            }
            for record in batch.records(scratch, MAX_INFLATED)? {
                let record = record?;
                if record.offset >= self.first_wanted {
                    each(record);
                }
            }
        }
        Ok(())
    }
}

impl ChunkRecords<'_> {
    /// The next record. `None` at the end, and after an error.
    pub fn next_record(&mut self) -> Option<Result<RecordView<'_>, BatchError>> {
        loop {
            if let Some(mut current) = self.current {
                let header = &current.batch.header;
                let body = if current.inflated {
                    self.scratch.as_slice()
                } else {
                    &current.batch.bytes[HEADER_LEN..]
                };
                let mut records = Records::resume(header, body, current.position);
                let next = records.next();
                current.position = records.position();
                match next {
                    None => self.current = None,
                    Some(Ok(record)) if record.offset < self.first_wanted => self.current = Some(current),
                    Some(_) => break,
                }
                continue;
            }
            match self.batches.next()? {
                Err(error) => return Some(Err(error)),
                // Control batches are written by brokers and contain no application records.
                Ok(batch) if batch.header.attributes.is_control() => {}
                Ok(batch) => match batch.records(self.scratch, MAX_INFLATED) {
                    Ok(records) => {
                        let position = records.position();
                        let inflated =
                            !matches!(batch.header.attributes.compression(), Ok(Compression::None));
                        self.current = Some(Current { batch, inflated, position });
                    }
                    Err(error) => {
                        self.batches = BatchIter::new(&[]);
                        return Some(Err(error));
                    }
                },
            }
        }
        // The loop above only finds the record. The borrow checker does not allow to return the record from
        // inside the loop.
        let current = self.current.as_mut()?;
        let body =
            if current.inflated { self.scratch.as_slice() } else { &current.batch.bytes[HEADER_LEN..] };
        let mut records = Records::resume(&current.batch.header, body, current.position);
        let record = records.next()?;
        current.position = records.position();
        if record.is_err() {
            self.current = None;
            self.batches = BatchIter::new(&[]);
        }
        Some(record)
    }
}
