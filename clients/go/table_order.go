package thalweg

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
)

// The causes of a doubt, with their remedies.
const (
	doubtNoCounts = "the key is also in another partition; if the topic has grown, list its earlier numbers of partitions in its " +
		"setting former.partition.counts"
	doubtAgainstMoves = "the key's moves between partitions do not confirm its timestamp; write the key again"
	doubtNoWitness    = "the key has moved back to a former partition, or a writer has another partitioner; set " +
		"message.timestamp.type=LogAppendTime to let timestamps decide, also those that writers gave the existing records"
	doubtDeleted          = "the key belongs to another partition, whose first records are deleted; write the key again"
	doubtDeletedNoWitness = "the key may have been in another partition, whose first records are deleted; write all keys again, " +
		"each to one partition, trim the earlier records, and then remove the setting former.partition.counts. " +
		"With cleanup.policy=compact, first set compact,delete together with retention.ms=-1 and retention.bytes=-1"
)

// tableOrder decides between the records that a key has in different partitions, and remembers the keys for which it
// cannot. See docs/internals/design/tables.md.
type tableOrder struct {
	topic          string
	counts         []int32
	hasBrokerTimes bool
	doubts         map[string]doubt
}

// doubt has a record of an undecided key.
type doubt struct {
	record *Record
	cause  string
}

func newTableOrder(topic string, first *bounds) *tableOrder {
	return &tableOrder{topic: topic, counts: first.counts, hasBrokerTimes: first.hasBrokerTimes, doubts: map[string]doubt{}}
}

// latest returns the latest of a key's last records in several partitions. If that is unknown, it notes a doubt and
// returns nil.
func (o *tableOrder) latest(key string, records []*Record) *Record {
	homes := o.homes([]byte(key))
	arrivals := map[int32]int{}
	for at, home := range homes {
		arrivals[home] = at + 1
	}
	newest := slices.MaxFunc(records, func(one, other *Record) int {
		byArrival := cmp.Compare(arrivals[one.Partition], arrivals[other.Partition])
		return cmp.Or(one.Timestamp.Compare(other.Timestamp), byArrival, cmp.Compare(one.Partition, other.Partition))
	})
	var partitions, rivals []int32
	for _, one := range records {
		partitions = append(partitions, one.Partition)
		isOlder := o.hasBrokerTimes && one.Timestamp.Before(newest.Timestamp)
		if !isOlder && !hasSameData(one, newest) {
			rivals = append(rivals, one.Partition)
		}
	}
	switch {
	case !o.hasGrown():
		o.doubts[key] = doubt{newest, doubtNoCounts}
	case follows(homes, newest.Partition, rivals):
		delete(o.doubts, key)
		return newest
	case o.hasBrokerTimes || follows(homes, homes[len(homes)-1], partitions):
		o.doubts[key] = doubt{newest, doubtAgainstMoves}
	default:
		o.doubts[key] = doubt{newest, doubtNoWitness}
	}
	return nil
}

// noteLoaded doubts the records whose successor in another partition may be deleted.
func (o *tableOrder) noteLoaded(records map[string]*Record, starts map[int32]int64) {
	var trimmed []int32
	for partition, start := range starts {
		if start > 0 {
			trimmed = append(trimmed, partition)
		}
	}
	if !o.hasGrown() || trimmed == nil {
		return
	}
	for key, record := range records {
		homes := o.homes(record.Key)
		// A writer with another partitioner may have used any partition.
		rivals := trimmed
		if slices.Contains(homes, record.Partition) {
			rivals = slices.DeleteFunc(slices.Clone(homes), func(home int32) bool { return starts[home] == 0 })
		}
		if follows(homes, record.Partition, rivals) {
			continue
		}
		if follows(homes, homes[len(homes)-1], append([]int32{record.Partition}, rivals...)) {
			o.doubts[key] = doubt{record, doubtDeleted}
		} else {
			o.doubts[key] = doubt{record, doubtDeletedNoWitness}
		}
	}
}

// check fails if there is a doubt.
func (o *tableOrder) check() *Error {
	for _, one := range o.doubts {
		text := "offset %d of %s-%d may not be the latest record of its key (undecided keys: %d): %s"
		message := fmt.Sprintf(text, one.record.Offset, o.topic, one.record.Partition, len(o.doubts), one.cause)
		return &Error{Code: codeUnknownOrder, Message: message}
	}
	return nil
}

func (o *tableOrder) hasGrown() bool { return len(o.counts) > 1 }

// homes returns the partitions that a key has had, with its present one last.
func (o *tableOrder) homes(key []byte) []int32 {
	homes := make([]int32, len(o.counts))
	for at, count := range o.counts {
		homes[at] = PartitionForKey(key, count)
	}
	return homes
}

// hasSameData tells whether both records are tombstones, or have the same value and headers.
func hasSameData(one, other *Record) bool {
	isSame := func(one, other []byte) bool { return (one == nil) == (other == nil) && bytes.Equal(one, other) }
	isSameHeader := func(one, other Header) bool { return one.Key == other.Key && isSame(one.Value, other.Value) }
	return isSame(one.Value, other.Value) && (one.Value == nil || slices.EqualFunc(one.Headers, other.Headers, isSameHeader))
}

// follows tells whether a key with these homes had left all other partitions for good when it came to the partition.
func follows(homes []int32, partition int32, others []int32) bool {
	arrival := max(slices.Index(homes, partition), 0)
	for _, other := range others {
		hasLeft := slices.Contains(homes[:arrival], other) && !slices.Contains(homes[arrival:], other)
		if other != partition && !hasLeft {
			return false
		}
	}
	return true
}
