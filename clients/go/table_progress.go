package thalweg

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
)

const (
	defaultTombstoneLife = 24 * time.Hour
	// The codes of errors after which a table loads again. The application never gets them.
	codeOutdated         = "OUTDATED"
	codeMissedTombstones = "MISSED_TOMBSTONES"
	codeUnknownOrder     = "UNKNOWN_ORDER"
)

// bounds is the state of a topic, from after the time at.
type bounds struct {
	at            time.Time
	topicID       string
	tombstoneLife time.Duration
	// The numbers of partitions that the topic has had, with the present one last.
	counts         []int32
	hasBrokerTimes bool
	// The ends are those of the acknowledged records.
	starts, ends map[int32]int64
}

// wallClock returns a time whose differences count a suspension of the machine too.
func wallClock() time.Time { return time.Now().Round(0) }

// lookUp returns the bounds of the topic that has this name now.
func (c *Client) lookUp(ctx context.Context, topic string) (*bounds, *Error) {
	found := &bounds{at: wallClock(), tombstoneLife: defaultTombstoneLife, starts: map[int32]int64{}, ends: map[int32]int64{}}
	known, err := c.metadata(ctx, c.timeout, topic)
	if err != nil {
		return nil, err
	}
	if err := checkRetention(topic, known.Configs); err != nil {
		return nil, err
	}
	found.topicID = known.TopicId
	if ms, err := strconv.ParseInt(known.Configs["delete.retention.ms"], 10, 64); err == nil {
		// A duration has at most 292 years.
		found.tombstoneLife = time.Duration(min(ms, 1<<42)) * time.Millisecond
	}
	for text := range strings.SplitSeq(known.Configs["former.partition.counts"], ",") {
		if count, err := strconv.ParseInt(text, 10, 32); err == nil {
			found.counts = append(found.counts, int32(count))
		}
	}
	found.counts = append(found.counts, int32(len(known.Partitions)))
	found.hasBrokerTimes = known.Configs["message.timestamp.type"] == "LogAppendTime"
	request, id := &pb.ListOffsetsRequest{IsolationLevel: isolation(true)}, idBytes(known.TopicId)
	for _, one := range known.Partitions {
		request.Partitions = append(request.Partitions, &pb.ListOffsetsPartition{Topic: topic, TopicId: id, Partition: one.Partition})
	}
	var answer pb.ListOffsetsResponse
	if err := c.callOnce(ctx, pb.ConsumerService_ListOffsets_FullMethodName, request, &answer); err != nil {
		return nil, err
	}
	for _, one := range answer.Results {
		if one.Error != nil {
			return nil, fromField(one.Error)
		}
		found.starts[one.Partition], found.ends[one.Partition] = one.GetLogStartOffset(), max(one.Offset, one.GetAcknowledgedEndOffset())
	}
	return found, nil
}

// checkRetention refuses a topic whose retention deletes the latest records of keys, unless "compact,delete" asks for that.
func checkRetention(topic string, configs map[string]string) *Error {
	policy, hasPolicy := configs["cleanup.policy"]
	size, hasSize := configs["retention.bytes"]
	hasLimit := configs["retention.ms"] != "-1" || (hasSize && !strings.HasPrefix(size, "-"))
	if hasLimit && (!hasPolicy || policy == "delete") {
		text := "a table of %s would lack the keys that retention deletes; set cleanup.policy=compact on the topic, " +
			"or keep its records for ever with retention.ms=-1 and retention.bytes=-1"
		return &Error{Code: "INVALID_CONFIG", Message: fmt.Sprintf(text, topic)}
	}
	return nil
}

// hasReached tells whether each of these partitions is read up to its end.
func hasReached(offsets, ends map[int32]int64) bool {
	for index, end := range ends {
		if offset, isKnown := offsets[index]; !isKnown || offset < end {
			return false
		}
	}
	return true
}

// tableProgress decides when a pass over a topic has caught up, and when it is outdated. A round reads up to the ends
// of one lookup. See docs/internals/design/tables.md.
type tableProgress struct {
	topic   string
	bounds  *bounds
	round   *bounds
	offsets map[int32]int64
	begun   map[int32]bool
	// No tombstone from before this time is missing.
	completeAt time.Time
	// The shortest life of tombstones since then, and how long after that time a gap in the offsets was read.
	tombstoneLife, gapAfter time.Duration
}

func newTableProgress(topic string, first *bounds) *tableProgress {
	return &tableProgress{
		topic: topic, bounds: first, offsets: maps.Clone(first.starts), begun: map[int32]bool{}, completeAt: first.at, tombstoneLife: first.tombstoneLife,
	}
}

// noteBounds takes the result of a lookup, and begins a round if none runs.
func (p *tableProgress) noteBounds(found *bounds) *Error {
	if found.topicID != p.bounds.topicID {
		return &Error{Code: codeOutdated, Message: "the topic was deleted and created again"}
	}
	if !slices.Equal(found.counts, p.bounds.counts) {
		return &Error{Code: codeOutdated, Message: "the topic has more partitions"}
	}
	if found.hasBrokerTimes != p.bounds.hasBrokerTimes {
		return &Error{Code: codeOutdated, Message: "the topic has another message.timestamp.type"}
	}
	if !hasReached(found.ends, p.offsets) {
		return &Error{Code: codeOutdated, Message: "the topic has lost records that were read"}
	}
	p.bounds = found
	p.tombstoneLife = min(p.tombstoneLife, found.tombstoneLife)
	if p.round == nil {
		p.round = &bounds{at: found.at, ends: maps.Clone(found.ends)}
	}
	// A new leader may lack records that only the previous one had.
	for index, end := range p.round.ends {
		p.round.ends[index] = min(end, found.ends[index])
	}
	return p.checkGaps()
}

// noteChunk takes the next data of a partition.
func (p *tableProgress) noteChunk(read fetched) *Error {
	if len(read.lost) > 0 {
		text := "the object store has lost records of %s-%d, so values may be outdated; trim the partition to offset %d"
		return &Error{Code: "STORAGE_ERROR", Message: fmt.Sprintf(text, p.topic, read.partition, read.lost[len(read.lost)-1].NextOffset)}
	}
	if p.begun[read.partition] && int64(len(read.records)) < read.next-read.first {
		p.gapAfter = wallClock().Sub(p.completeAt)
	}
	p.begun[read.partition], p.offsets[read.partition] = true, read.next
	return p.checkGaps()
}

func (p *tableProgress) checkGaps() *Error {
	if p.gapAfter > p.tombstoneLife {
		return &Error{Code: codeMissedTombstones, Message: "it was behind for longer than delete.retention.ms, and may have missed tombstones"}
	}
	return nil
}

// endRound ends the round if all its records are read, and tells whether it has.
func (p *tableProgress) endRound() bool {
	if p.round == nil || !hasReached(p.offsets, p.round.ends) {
		return false
	}
	p.completeAt, p.round = p.round.at, nil
	p.tombstoneLife, p.gapAfter = p.bounds.tombstoneLife, 0
	return true
}
