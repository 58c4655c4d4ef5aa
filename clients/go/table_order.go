package thalweg

import (
	"fmt"
	"slices"
)

// The causes of a doubt, with their remedies.
const (
	doubtNoCounts = "the key is also in another partition; if the topic has grown, list its earlier numbers of partitions in its " +
		"setting former.partition.counts"
	doubtAgainstMoves = "its timestamp contradicts the key's moves between partitions; write the key again, or set " +
		"message.timestamp.type=LogAppendTime to let timestamps decide"
	doubtDeleted = "the key belongs to another partition, whose first records are deleted; write the key again"
)

// tableOrder decides between the records that a key has in different partitions, and remembers the keys for which it
// cannot. See docs/internals/design/tables.md.
type tableOrder struct {
	topic          string
	counts         []int32
	hasBrokerTimes bool
	doubts         map[string]doubt
}

// doubt has the newest record of an undecided key.
type doubt struct {
	record *Record
	cause  string
}

func newTableOrder(topic string, first *bounds) *tableOrder {
	return &tableOrder{topic: topic, counts: first.counts, hasBrokerTimes: first.hasBrokerTimes, doubts: map[string]doubt{}}
}

// later returns the later of two records of a key in different partitions. If that is unknown, it notes a doubt and
// returns nil.
func (o *tableOrder) later(one, other *Record) *Record {
	homes := o.homes(one.Key)
	older, newer := one, other
	if isNewer(one, other, homes[len(homes)-1]) {
		older, newer = other, one
	}
	if !o.hasGrown() {
		o.doubt(newer, doubtNoCounts)
		return nil
	}
	if !o.hasBrokerTimes && !canFollow(homes, older.Partition, newer.Partition) {
		o.doubt(newer, doubtAgainstMoves)
		return nil
	}
	return newer
}

// noteStored ends the doubt about a key if this record is newer, and in the key's present partition.
func (o *tableOrder) noteStored(record *Record) {
	doubted, isDoubted := o.doubts[string(record.Key)]
	if isDoubted && o.hasGrown() && !record.Timestamp.Before(doubted.record.Timestamp) && o.isAtHome(record) {
		delete(o.doubts, string(record.Key))
	}
}

// noteLoaded doubts the records whose successor in another partition may be deleted.
func (o *tableOrder) noteLoaded(records map[string]*Record, starts map[int32]int64) {
	if !o.hasGrown() {
		return
	}
	for _, record := range records {
		hasDeletions := func(home int32) bool { return home != record.Partition && starts[home] > 0 }
		if !o.isAtHome(record) && slices.ContainsFunc(o.homes(record.Key), hasDeletions) {
			o.doubt(record, doubtDeleted)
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

func (o *tableOrder) doubt(record *Record, cause string) {
	known, isKnown := o.doubts[string(record.Key)]
	if !isKnown || known.record.Timestamp.Before(record.Timestamp) {
		o.doubts[string(record.Key)] = doubt{record, cause}
	}
}

func (o *tableOrder) hasGrown() bool { return len(o.counts) > 1 }

func (o *tableOrder) isAtHome(record *Record) bool {
	return record.Partition == PartitionForKey(record.Key, o.counts[len(o.counts)-1])
}

// homes returns the partitions that a key has had, with its present one last.
func (o *tableOrder) homes(key []byte) []int32 {
	homes := make([]int32, len(o.counts))
	for at, count := range o.counts {
		homes[at] = PartitionForKey(key, count)
	}
	return homes
}

// isNewer compares the timestamps. If they are equal, the record in the key's present partition is newer.
func isNewer(one, other *Record, home int32) bool {
	if !one.Timestamp.Equal(other.Timestamp) {
		return one.Timestamp.After(other.Timestamp)
	}
	return one.Partition == home || (other.Partition != home && one.Partition > other.Partition)
}

// canFollow tells whether a key with these partitions can be written to later after earlier.
func canFollow(homes []int32, earlier, later int32) bool {
	first := slices.Index(homes, earlier)
	return later == homes[len(homes)-1] || (first >= 0 && slices.Contains(homes[first:], later))
}
