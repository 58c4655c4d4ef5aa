//! Decides when the spans of an appended batch end. The span of a follower ends when the follower has the
//! batch. The last span ends when the high watermark has passed the batch. `S` is the type of a span.

use thalweg_types::{BrokerId, Offset};

/// A batch with open spans.
#[derive(Debug)]
pub struct OpenSpans<S> {
    last: Offset,
    commit: S,
    followers: Vec<(BrokerId, S)>,
}

/// Why a span ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The follower has the batch, or the high watermark has passed it.
    Passed,
    /// The batch was committed without this follower, because the follower left the ISR.
    LeftBehind,
}

impl<S> OpenSpans<S> {
    /// A batch that ends at offset `last`, with one span for each follower and one for the commit.
    pub fn new(last: Offset, commit: S, followers: Vec<(BrokerId, S)>) -> OpenSpans<S> {
        OpenSpans { last, commit, followers }
    }

    /// The batch's last offset.
    pub fn last(&self) -> Offset {
        self.last
    }

    /// The span of a follower that does not have the batch yet.
    pub fn follower(&self, id: BrokerId) -> Option<&S> {
        self.followers.iter().find(|(follower, _)| *follower == id).map(|(_, span)| span)
    }

    /// The spans that are still open.
    pub fn into_spans(self) -> impl Iterator<Item = S> {
        self.followers.into_iter().map(|(_, span)| span).chain([self.commit])
    }

    /// Ends the spans that are due. `end_of` gives the offset below which a follower has everything. Returns
    /// whether the batch is committed; then all its spans have ended.
    pub fn update(
        &mut self,
        high_watermark: Offset,
        end_of: impl Fn(BrokerId) -> Option<Offset>,
        mut end_span: impl FnMut(&S, End),
    ) -> bool {
        let last = self.last;
        self.followers.retain(|(id, span)| {
            let passed = end_of(*id).is_some_and(|end| end > last);
            if passed {
                end_span(span, End::Passed);
            }
            !passed
        });
        if high_watermark <= last {
            return false;
        }
        for (_, span) in self.followers.drain(..) {
            end_span(&span, End::LeftBehind);
        }
        end_span(&self.commit, End::Passed);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch() -> OpenSpans<&'static str> {
        let followers = vec![(BrokerId(2), "to 2"), (BrokerId(3), "to 3")];
        OpenSpans::new(Offset(9), "commit", followers)
    }

    fn update(
        batch: &mut OpenSpans<&'static str>,
        high: i64,
        ends: [i64; 2],
    ) -> (bool, Vec<(&'static str, End)>) {
        let mut ended = Vec::new();
        let end_of = |id: BrokerId| Some(Offset(ends[usize::try_from(id.get()).unwrap() - 2]));
        let done = batch.update(Offset(high), end_of, |span, end| ended.push((*span, end)));
        (done, ended)
    }

    #[test]
    fn each_span_ends_once_when_the_batch_got_there() {
        let mut batch = batch();
        assert_eq!(update(&mut batch, 9, [9, 9]), (false, vec![]), "the last record is not there yet");
        assert_eq!(update(&mut batch, 9, [10, 9]), (false, vec![("to 2", End::Passed)]));
        assert_eq!((batch.follower(BrokerId(2)), batch.follower(BrokerId(3))), (None, Some(&"to 3")));
        assert_eq!(update(&mut batch, 9, [10, 9]), (false, vec![]));
        let rest = vec![("to 3", End::Passed), ("commit", End::Passed)];
        assert_eq!(update(&mut batch, 10, [10, 20]), (true, rest));
    }

    #[test]
    fn the_commit_ends_all_spans() {
        let mut batch = batch();
        let rest = vec![("to 2", End::Passed), ("to 3", End::LeftBehind), ("commit", End::Passed)];
        assert_eq!(update(&mut batch, 10, [10, 4]), (true, rest));
    }

    #[test]
    fn a_follower_without_a_position_lacks_the_batch() {
        let mut batch = batch();
        assert!(!batch.update(Offset(0), |_| None, |_, _| panic!("nothing ends")));
        assert_eq!(batch.into_spans().collect::<Vec<_>>(), ["to 2", "to 3", "commit"]);
    }
}
