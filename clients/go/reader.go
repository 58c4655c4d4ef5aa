package thalweg

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"iter"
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
// order. An error is the last value; that of the context is one too. The options may be nil.
func (c *Client) Read(ctx context.Context, topic string, options *ReadOptions) iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		r := reader{client: c, topic: topic, options: orZero(options)}
		err := r.begin(ctx)
		for err == nil && len(r.positions) > 0 {
			var records []Record
			records, err = r.poll(ctx)
			for at := range records {
				if !yield(&records[at], nil) {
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
	client  *Client
	topic   string
	options ReadOptions
	topicID []byte
	// The partitions that have not reached their end.
	positions    []*pb.FetchPartition
	ends         map[int32]int64
	failingSince map[int32]time.Time
	lookedUpAt   time.Time
}

func (r *reader) begin(ctx context.Context) *Error {
	if err := r.options.Start.check(); err != nil {
		return err
	}
	known, err := r.client.metadata(ctx, r.client.timeout, r.topic)
	if err != nil {
		return err
	}
	// A wrong id makes the next call fail.
	r.topicID, _ = hex.DecodeString(known.TopicId)
	r.lookedUpAt, r.failingSince = r.client.clock.now(), map[int32]time.Time{}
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
	firsts, err := r.offsets(ctx, start, false, partitions...)
	if err != nil {
		return err
	}
	for _, index := range partitions {
		offset := firsts[index]
		if start.isOffset {
			if start.value < offset || (r.options.UntilEnd && start.value > r.ends[index]) {
				text := fmt.Sprintf("%s-%d has the offsets %d to %d, not %d", r.topic, index, offset, r.ends[index], start.value)
				return &Error{Code: "OFFSET_OUT_OF_RANGE", Message: text}
			}
			offset = start.value
		} else if offset < 0 {
			offset = r.ends[index]
		}
		r.add(index, offset)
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

func (r *reader) add(index int32, offset int64) {
	r.positions = append(r.positions, &pb.FetchPartition{Topic: r.topic, TopicId: r.topicID, Partition: index, Offset: offset})
}

func (r *reader) hasEnded(position *pb.FetchPartition) bool {
	return r.options.UntilEnd && position.Offset >= r.ends[position.Partition]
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
		for _, result := range answer.Results {
			err = cmp.Or(err, fromField(result.Error))
			offsets[result.Partition] = result.Offset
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
func (r *reader) poll(ctx context.Context) (records []Record, err *Error) {
	if len(r.options.Partitions) == 0 && !r.options.UntilEnd && r.client.clock.since(r.lookedUpAt) > metadataAge {
		known, err := r.client.metadata(ctx, r.client.timeout, r.topic)
		if err != nil {
			return nil, err
		}
		for r.lookedUpAt = r.client.clock.now(); len(r.positions) < len(known.Partitions); {
			r.add(int32(len(r.positions)), 0)
		}
	}
	request := &pb.FetchRequest{
		Partitions: r.positions, MaxWaitMs: new(uint32(1000)), IsolationLevel: isolation(r.options.ReadUncommitted), Filter: r.options.Filter,
	}
	var answer pb.FetchResponse
	if err = r.client.call(ctx, r.client.timeout, pb.ConsumerService_Fetch_FullMethodName, request, &answer); err != nil {
		if len(r.positions) == 1 && !err.Retriable {
			err = r.recover(ctx, r.positions[0], err)
		}
		return nil, err
	}
	if r.options.Filter != "" && !answer.IsFiltered {
		return nil, &Error{Code: "UNSUPPORTED", Message: "the broker is too old to filter a read; upgrade it"}
	}
	answered := map[int32]*pb.PartitionData{}
	for _, data := range answer.Partitions {
		answered[data.Partition] = data
	}
	// The next answer serves the other partitions first.
	var waiting, served []*pb.FetchPartition
	for _, position := range r.positions {
		data := answered[position.Partition]
		if data.GetError() != nil {
			err = cmp.Or(err, r.recover(ctx, position, fromField(data.Error)))
		} else {
			delete(r.failingSince, position.Partition)
		}
		if data == nil || data.Error != nil {
			waiting = append(waiting, position)
			continue
		}
		for _, gap := range data.Lost {
			warnSkipped(r.client.log, place{r.topic, data.Partition}, gap.FirstOffset, gap.NextOffset)
		}
		isLate := func(one Record) bool { return r.options.UntilEnd && one.Offset >= r.ends[one.Partition] }
		records = append(records, slices.DeleteFunc(decode(data), isLate)...)
		position.Offset, position.LastLeaderEpoch = data.NextOffset, cmp.Or(data.LastLeaderEpoch, position.LastLeaderEpoch)
		served = append(served, position)
	}
	r.positions = slices.DeleteFunc(append(waiting, served...), r.hasEnded)
	if len(r.failingSince) > 0 && len(records) == 0 {
		sleep(ctx, readRetryPause)
	}
	return records, err
}

// recover continues after deleted records, and after passing errors. It returns all other errors.
func (r *reader) recover(ctx context.Context, position *pb.FetchPartition, err *Error) *Error {
	index := position.Partition
	if err.is("OFFSET_OUT_OF_RANGE") {
		firsts, lookupErr := r.offsets(ctx, Start{}, false, index)
		if lookupErr != nil {
			return lookupErr
		}
		if position.Offset < firsts[index] {
			warnSkipped(r.client.log, place{r.topic, index}, position.Offset, firsts[index])
			position.Offset, position.LastLeaderEpoch = firsts[index], nil
			return nil
		}
	}
	if _, isKnown := r.failingSince[index]; !isKnown && err.is("STORAGE_ERROR") {
		r.client.log.Warn("thalweg: cannot read a partition; retrying", "partition", place{r.topic, index}.String(), "error", err)
	}
	r.failingSince[index] = cmp.Or(r.failingSince[index], r.client.clock.now())
	if !err.Retriable || r.client.clock.since(r.failingSince[index]) > r.client.timeout {
		return err
	}
	return nil
}
