package thalweg

import (
	"cmp"
	"context"
	"encoding/hex"
	"slices"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
)

// The time between two warnings of the same outage.
const outageWarnInterval = 30 * time.Second

// fetched has the records of one partition from the offset first up to next.
type fetched struct {
	partition   int32
	first, next int64
	records     []Record
	// The gaps whose records the object store has lost.
	lost []*pb.SkippedRecords
	// The leader epoch of the records, or -1 if it is not known.
	epoch int32
}

// refusal tells why a partition was not read.
type refusal struct {
	position *pb.FetchPartition
	err      *Error
}

// fetcher makes the long polls of a reader or a table, and keeps the positions.
type fetcher struct {
	client          *Client
	topic           string
	topicID         []byte
	readUncommitted bool
	filter          string
	positions       []*pb.FetchPartition
}

func idBytes(topicID string) []byte {
	// A wrong id makes the next call fail.
	id, _ := hex.DecodeString(topicID)
	return id
}

func (f *fetcher) add(index int32, offset int64) {
	f.positions = append(f.positions, &pb.FetchPartition{Topic: f.topic, TopicId: f.topicID, Partition: index, Offset: offset})
}

// callOnce makes a unary call without retries.
func (c *Client) callOnce(ctx context.Context, method string, request, response any) *Error {
	return c.attempt(withItemErrors(ctx), min(c.timeout, attemptTimeout), method, request, response)
}

// fetch makes one attempt, and advances the positions.
func (f *fetcher) fetch(ctx context.Context, maxWaitMs uint32) (chunks []fetched, refusals []refusal) {
	request := &pb.FetchRequest{Partitions: f.positions, MaxWaitMs: &maxWaitMs, IsolationLevel: isolation(f.readUncommitted), Filter: f.filter}
	var answer pb.FetchResponse
	err := f.client.callOnce(ctx, pb.ConsumerService_Fetch_FullMethodName, request, &answer)
	if err == nil && f.filter != "" && !answer.IsFiltered {
		err = &Error{Code: "UNSUPPORTED", Message: "the broker is too old to filter a read; upgrade it"}
	}
	answered := map[int32]*pb.PartitionData{}
	for _, data := range answer.Partitions {
		answered[data.Partition] = data
	}
	// The next answer serves the other partitions first.
	var waiting, served []*pb.FetchPartition
	for _, position := range f.positions {
		data := answered[position.Partition]
		failure := cmp.Or(err, fromField(data.GetError()))
		if failure != nil {
			refusals = append(refusals, refusal{position, failure})
		}
		if failure != nil || data == nil {
			waiting = append(waiting, position)
			continue
		}
		chunk := fetched{position.Partition, position.Offset, data.NextOffset, decode(data), data.Lost, -1}
		position.Offset, position.LastLeaderEpoch = data.NextOffset, cmp.Or(data.LastLeaderEpoch, position.LastLeaderEpoch)
		if position.LastLeaderEpoch != nil {
			chunk.epoch = *position.LastLeaderEpoch
		}
		chunks = append(chunks, chunk)
		served = append(served, position)
	}
	f.positions = append(waiting, served...)
	return chunks, refusals
}

// outage has the failures in a row of one reader or table.
type outage struct {
	client               *Client
	topic                string
	count                int
	warnAt, unknownSince time.Time
}

// endure notes the outcome of an attempt, and pauses if it has only failed. It returns a failure that does not pass.
func (o *outage) endure(ctx context.Context, failures []*Error, hasProgress bool) *Error {
	now := o.client.clock.now()
	unknown := slices.IndexFunc(failures, func(err *Error) bool { return err.is("UNKNOWN_TOPIC", "UNKNOWN_PARTITION") })
	if o.unknownSince = cmp.Or(o.unknownSince, now); unknown < 0 {
		o.unknownSince = time.Time{}
	}
	if len(failures) == 0 {
		o.count = 0
		return nil
	}
	if at := slices.IndexFunc(failures, func(err *Error) bool { return !err.Retriable }); at >= 0 {
		return failures[at]
	}
	if unknown >= 0 && now.Sub(o.unknownSince) > o.client.timeout {
		return failures[unknown]
	}
	if o.count++; o.count == 1 {
		o.warnAt = now.Add(warnAfter)
	}
	if now.After(o.warnAt) {
		o.warnAt = now.Add(outageWarnInterval)
		o.client.log.Warn("thalweg: cannot read a topic; retrying", "topic", o.topic, "error", failures[0])
	}
	if !hasProgress && !sleep(ctx, pauseAfter(o.count)) {
		failures[0].cause = ctx.Err()
		return failures[0]
	}
	return nil
}
