package thalweg

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
)

const readRetryPause = 200 * time.Millisecond

// Start is where a reader starts in each partition. The zero value is the first record.
type Start struct {
	spec     pb.OffsetSpec
	isOffset bool
	// The offset, or the time in milliseconds.
	value int64
}

// AtLatest starts at the end.
func AtLatest() Start { return Start{spec: pb.OffsetSpec_OFFSET_SPEC_LATEST} }

// AtOffset starts at an offset.
func AtOffset(offset int64) Start { return Start{isOffset: true, value: offset} }

// AtTime starts at the first record with this time or a later one.
func AtTime(t time.Time) Start {
	return Start{spec: pb.OffsetSpec_OFFSET_SPEC_TIMESTAMP, value: t.UnixMilli()}
}

func (s Start) check() *Error {
	if s.spec != pb.OffsetSpec_OFFSET_SPEC_TIMESTAMP {
		return nil
	}
	return checkTime("the start", s.value)
}

// ReadOptions are the options of [Client.Read].
type ReadOptions struct {
	Start Start
	// Bookmark is where the read resumes. If it is empty, the read begins at Start. It passes a record when the loop
	// asks for the next one, so a resumed read repeats the record that was being handled. To store it together with a
	// record's result, store a copy with cloned Offsets, in which the record's partition has record.Offset + 1.
	Bookmark *Bookmark
	// Partitions are the partitions to read. Default: all, including those that are added later.
	Partitions []int32
	// UntilEnd stops at the end that the topic has when reading begins. Default: wait for new records.
	// It first waits for the transactions that are open then, and fails with WAIT_TIMED_OUT after the client's Timeout.
	UntilEnd bool
	// ReadUncommitted also gives the records of open and aborted transactions.
	ReadUncommitted bool
	// Filter lets the broker skip the records that fail it, such as "key=order-7". Default: none.
	Filter string
}

// Read reads a topic without a group until the context ends, and commits nothing. Each partition's records come in
// order. Once it has begun, it waits for the end of any outage. An error is the last value; that of the context is one
// too. The options may be nil.
func (c *Client) Read(ctx context.Context, topic string, options *ReadOptions) iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		r := reader{options: orZero(options), outage: outage{client: c, topic: topic}}
		r.fetcher = fetcher{client: c, topic: topic, readUncommitted: r.options.ReadUncommitted, filter: r.options.Filter}
		err := r.begin(ctx)
		for err == nil && len(r.positions) > 0 {
			var chunks []fetched
			chunks, err = r.poll(ctx)
			for _, chunk := range chunks {
				if !r.deliver(chunk, yield) {
					return
				}
			}
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// reader reads partitions with long polls.
type reader struct {
	// It has the partitions that have not reached their end.
	fetcher
	options    ReadOptions
	outage     outage
	ends       map[int32]int64
	lookedUpAt time.Time
	// The leader epochs of the latest lookup of offsets.
	epochs map[int32]int32
	// The partitions whose stored epoch no fetch has checked yet.
	unchecked map[int32]bool
}

// deliver yields the records of a chunk, and keeps the bookmark at the one that the loop handles. It returns false if
// the loop has ended.
func (r *reader) deliver(chunk fetched, yield func(*Record, error) bool) bool {
	bookmark := r.options.Bookmark
	for at := range chunk.records {
		if bookmark != nil {
			bookmark.advance(chunk, at)
		}
		if !yield(&chunk.records[at], nil) {
			return false
		}
	}
	if bookmark != nil {
		bookmark.advance(chunk, len(chunk.records))
	}
	return true
}

func (r *reader) begin(ctx context.Context) *Error {
	if err := r.options.Start.check(); err != nil {
		return err
	}
	known, err := r.client.metadata(ctx, r.client.timeout, r.topic)
	if err != nil {
		return err
	}
	bookmark := r.options.Bookmark
	if err := bookmark.check(known); err != nil {
		return err
	}
	r.topicID, r.lookedUpAt = idBytes(known.TopicId), r.client.clock.now()
	partitions := slices.Compact(slices.Sorted(slices.Values(r.options.Partitions)))
	if len(partitions) == 0 {
		for _, one := range known.Partitions {
			partitions = append(partitions, one.Partition)
		}
	}
	if r.ends, err = r.stableEnds(ctx, partitions); err != nil {
		return err
	}
	start := r.options.Start
	if !bookmark.isEmpty() {
		start = AtOffset(0)
	}
	r.unchecked = map[int32]bool{}
	firsts, err := r.offsets(ctx, start, false, partitions...)
	if err != nil {
		return err
	}
	for _, index := range partitions {
		offset := firsts[index]
		if start.isOffset {
			wanted := start.value
			if !bookmark.isEmpty() {
				wanted = bookmark.Offsets[index]
				r.unchecked[index] = true
			}
			if wanted < offset || (r.options.UntilEnd && wanted > r.ends[index]) {
				text := fmt.Sprintf("%s-%d has the offsets %d to %d, not %d", r.topic, index, offset, r.ends[index], wanted)
				return &Error{Code: "OFFSET_OUT_OF_RANGE", Message: text}
			}
			offset = wanted
		} else if offset < 0 {
			offset = r.ends[index]
		}
		r.add(index, offset)
	}
	if bookmark != nil {
		bookmark.complete(known.TopicId, r.positions, r.epochs)
	}
	r.positions = slices.DeleteFunc(r.positions, r.hasEnded)
	return nil
}

// stableEnds returns the ends of the partitions. With UntilEnd, these are the ends of all acknowledged records, once they
// are replicated and no open transaction hides them.
func (r *reader) stableEnds(ctx context.Context, partitions []int32) (map[int32]int64, *Error) {
	ends, err := r.offsets(ctx, AtLatest(), r.options.UntilEnd, partitions...)
	if err != nil || !r.options.UntilEnd {
		return ends, err
	}
	for began := r.client.clock.now(); ; sleep(ctx, readRetryPause) {
		stable, err := r.offsets(ctx, AtLatest(), false, partitions...)
		held := slices.IndexFunc(partitions, func(index int32) bool { return stable[index] < ends[index] })
		if err != nil || held < 0 {
			return ends, err
		}
		if r.client.clock.since(began) > r.client.timeout {
			cause := "an open transaction hides them, or they are not replicated yet"
			text := fmt.Sprintf("records of %s-%d cannot be read: %s; read again later", r.topic, partitions[held], cause)
			return nil, &Error{Code: "WAIT_TIMED_OUT", Message: text, Retriable: true}
		}
	}
}

func (r *reader) hasEnded(position *pb.FetchPartition) bool {
	return r.options.UntilEnd && position.Offset >= r.ends[position.Partition] && !r.unchecked[position.Partition]
}

// offsets looks a start up. For a start at an offset, it returns the first offsets. With acknowledged, the end
// includes the records that cannot be read yet.
func (r *reader) offsets(ctx context.Context, start Start, acknowledged bool, partitions ...int32) (map[int32]int64, *Error) {
	request := &pb.ListOffsetsRequest{IsolationLevel: isolation(acknowledged || r.options.ReadUncommitted)}
	for _, index := range partitions {
		one := &pb.ListOffsetsPartition{Topic: r.topic, TopicId: r.topicID, Partition: index, Spec: cmp.Or(start.spec, pb.OffsetSpec_OFFSET_SPEC_EARLIEST)}
		if !start.isOffset {
			one.TimestampMs = start.value
		}
		request.Partitions = append(request.Partitions, one)
	}
	for began := r.client.clock.now(); ; {
		var answer pb.ListOffsetsResponse
		err := r.client.call(ctx, r.client.timeout, pb.ConsumerService_ListOffsets_FullMethodName, request, &answer)
		offsets := map[int32]int64{}
		r.epochs = map[int32]int32{}
		for _, result := range answer.Results {
			err = cmp.Or(err, fromField(result.Error))
			offsets[result.Partition] = result.Offset
			r.epochs[result.Partition] = result.LeaderEpoch
			if acknowledged {
				offsets[result.Partition] = max(result.Offset, result.GetAcknowledgedEndOffset())
			}
		}
		if err == nil || !err.Retriable || r.client.clock.since(began) > r.client.timeout || !sleep(ctx, readRetryPause) {
			return offsets, err
		}
	}
}

// poll returns the next records, or none after a second.
func (r *reader) poll(ctx context.Context) ([]fetched, *Error) {
	r.addNewPartitions(ctx)
	maxWaitMs := uint32(1000)
	if len(r.unchecked) > 0 {
		maxWaitMs = 0
	}
	chunks, refusals := r.fetch(ctx, maxWaitMs)
	maps.DeleteFunc(r.unchecked, func(index int32, _ bool) bool {
		return !slices.ContainsFunc(refusals, func(one refusal) bool { return one.position.Partition == index })
	})
	isLate := func(one Record) bool { return r.options.UntilEnd && one.Offset >= r.ends[one.Partition] }
	hasRecords := false
	for at := range chunks {
		chunk := &chunks[at]
		for _, gap := range chunk.lost {
			warnSkipped(r.client.log, place{r.topic, chunk.partition}, gap.FirstOffset, gap.NextOffset)
		}
		if late := slices.IndexFunc(chunk.records, isLate); late >= 0 {
			chunk.next = chunk.records[late].Offset
			chunk.records = chunk.records[:late]
		}
		hasRecords = hasRecords || len(chunk.records) > 0
	}
	var failures []*Error
	for _, one := range refusals {
		if err := r.skipDeleted(ctx, one.position, one.err); err != nil {
			failures = append(failures, err)
		}
	}
	r.positions = slices.DeleteFunc(r.positions, r.hasEnded)
	return chunks, r.outage.endure(ctx, failures, hasRecords)
}

func (r *reader) addNewPartitions(ctx context.Context) {
	if len(r.options.Partitions) > 0 || r.options.UntilEnd || r.client.clock.since(r.lookedUpAt) <= metadataAge {
		return
	}
	r.lookedUpAt = r.client.clock.now()
	// The next fetch reports a failure that lasts.
	known, _ := r.client.metadata(ctx, r.client.timeout, r.topic)
	for len(r.positions) < len(known.GetPartitions()) {
		r.add(int32(len(r.positions)), 0)
	}
}

// skipDeleted continues after deleted records, if they have caused the error. Otherwise it returns an error.
func (r *reader) skipDeleted(ctx context.Context, position *pb.FetchPartition, err *Error) *Error {
	if !err.is("OFFSET_OUT_OF_RANGE") {
		return err
	}
	index := position.Partition
	firsts, lookupErr := r.offsets(ctx, Start{}, false, index)
	if lookupErr != nil || position.Offset >= firsts[index] {
		return cmp.Or(lookupErr, err)
	}
	warnSkipped(r.client.log, place{r.topic, index}, position.Offset, firsts[index])
	position.Offset, position.LastLeaderEpoch = firsts[index], nil
	return nil
}
