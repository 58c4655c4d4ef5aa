//! [`Replacement`]: makes the state of mirror topics equal to that of their sources.

use crate::TopicCopy;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use thalweg_proto::ApiError;
use thalweg_types::TopicId;

/// The mirror topics whose state is replaced.
#[derive(Debug, Clone, Copy)]
pub struct Mirrored<'a> {
    /// The name of their mirror.
    pub mirror: &'a str,
    /// The topics. Only the number of their ends is known.
    pub topics: &'a [TopicCopy],
    /// Whether they are being promoted.
    pub is_final: bool,
    /// Whether they stand for their whole cluster, so that the groups and queues without a topic follow too.
    pub is_whole: bool,
}

/// The difference between one kind of state here and at the source.
pub trait Replacement: Send {
    /// Takes the next part of the source's export. Changes nothing in the cluster.
    fn add(&mut self, part: Bytes) -> Result<(), ApiError>;

    /// Stores the difference. Call it after the last part, when the topics have the records up to their ends at the
    /// source, which were read after the export. If it stops halfway, work may be repeated, but none is lost.
    fn apply<'a>(self: Box<Self>, topics: &'a [TopicCopy]) -> BoxFuture<'a, Replaced>
    where
        Self: 'a;
}

/// What still differs after a [`Replacement`].
#[derive(Debug, Default)]
pub struct Replaced {
    /// What has failed.
    pub errors: Vec<ApiError>,
    /// Sentences about what this cluster keeps on purpose.
    pub notes: Vec<String>,
    /// Sentences about topics that an operator must see, also after the next round.
    pub warnings: Vec<(TopicId, String)>,
}

impl FromIterator<Result<Vec<String>, ApiError>> for Replaced {
    fn from_iter<I: IntoIterator<Item = Result<Vec<String>, ApiError>>>(results: I) -> Replaced {
        let mut replaced = Replaced::default();
        for result in results {
            match result {
                Ok(notes) => replaced.notes.extend(notes),
                Err(error) => replaced.errors.push(error),
            }
        }
        replaced
    }
}
