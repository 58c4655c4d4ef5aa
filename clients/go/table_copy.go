package thalweg

import (
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"slices"
)

// The bytes that a record and a header count in a table beside their data.
const tableRecordBytes, tableHeaderBytes = 256, 128

const tableFullRemedy = "raise MaxBytes. Deleted keys count too, until compaction removes their tombstones. A topic that has grown keeps " +
	"them: to drop them, write all keys again, trim the earlier records, and then remove the setting " +
	"former.partition.counts. " +
	"With cleanup.policy=compact, first set compact,delete together with retention.ms=-1 and retention.bytes=-1"

// Change is a change of one key of a [Table].
type Change struct {
	Key []byte
	// Record is the key's new record. It is nil if the key is deleted.
	Record *Record
	// Previous is the key's record until now. It is nil if the key is new.
	Previous *Record
}

// tableCopy has the latest record of each key, from one pass over a topic. See docs/internals/design/tables.md.
type tableCopy struct {
	topic   string
	log     *slog.Logger
	order   *tableOrder
	records map[string]*Record
	// The keys that are deleted, or in several partitions.
	candidates      map[string]candidates
	round           int
	bytes, maxBytes int
	hasWarned       bool
	// The offsets that were read before the running round, and before the last complete one. All unread records were
	// written after those below the settled offsets.
	beforeRound, settled map[int32]int64
}

// candidates has the last record of a key in each partition, and the round of the last change.
type candidates struct {
	records []*Record
	round   int
}

func tableSize(record *Record) int {
	size := tableRecordBytes + len(record.Key) + len(record.Value)
	for _, header := range record.Headers {
		size += tableHeaderBytes + len(header.Key) + len(header.Value)
	}
	return size
}

// apply applies the next records of a partition. It appends the changes, unless the list is nil.
func (c *tableCopy) apply(records []Record, changes *[]Change) *Error {
	for at := range records {
		// A pointer into the list would keep all its records in memory.
		record := new(records[at])
		if record.Key == nil {
			c.warnOfMissingKey(record)
			continue
		}
		key := string(record.Key)
		previous := c.records[key]
		c.bytes += tableSize(record)
		latest := record
		hasMoved := previous != nil && previous.Partition != record.Partition
		if hasMoved || record.Value == nil || c.candidates[key].records != nil {
			var err *Error
			if latest, err = c.choose(key, record, c.note(key, record, previous)); err != nil {
				return err
			}
		} else if previous != nil {
			c.bytes -= tableSize(previous)
		}
		if c.bytes > c.maxBytes {
			text := fmt.Sprintf("the table of %s needs more than %d bytes; %s", c.topic, c.maxBytes, tableFullRemedy)
			return &Error{Code: "TABLE_FULL", Message: text}
		}
		if latest == nil || latest == previous {
			continue
		}
		if latest.Value == nil {
			delete(c.records, key)
		} else {
			c.records[key] = latest
		}
		if changes != nil && (previous != nil || latest.Value != nil) {
			*changes = append(*changes, Change{record.Key, c.records[key], previous})
		}
	}
	return nil
}

// note makes a record the last one of its key in its partition. It returns the last ones of all partitions.
func (c *tableCopy) note(key string, record, previous *Record) []*Record {
	before := c.candidates[key].records
	if before == nil && previous != nil {
		before = []*Record{previous}
	}
	known := []*Record{record}
	for _, one := range before {
		if one.Partition == record.Partition {
			c.bytes -= tableSize(one)
		} else {
			known = append(known, one)
		}
	}
	if len(known) > 1 || record.Value == nil {
		c.candidates[key] = candidates{known, c.round}
	} else {
		delete(c.candidates, key)
	}
	return known
}

// choose returns the latest candidate, or nil if that is unknown. It refuses one that was written before the record
// just read.
func (c *tableCopy) choose(key string, read *Record, known []*Record) (*Record, *Error) {
	if len(known) == 1 {
		return read, nil
	}
	latest := c.order.latest(key, known)
	if latest == nil || latest.Offset >= c.settled[latest.Partition] || hasSameData(latest, read) {
		return latest, nil
	}
	text := "offset %d of %s-%d has an older timestamp than an earlier record of its key in another partition; " +
		"write the right value with a newer timestamp"
	return nil, &Error{Code: "INVALID_RECORD", Message: fmt.Sprintf(text, read.Offset, c.topic, read.Partition)}
}

func (c *tableCopy) warnOfMissingKey(record *Record) {
	if !c.hasWarned {
		c.hasWarned = true
		c.log.Warn("thalweg: a table ignores records without a key", "partition", place{c.topic, record.Partition}.String(), "offset", record.Offset)
	}
}

// dropBefore removes the records that the topic no longer has. A candidate with the same data takes the place of one.
func (c *tableCopy) dropBefore(starts map[int32]int64) (changes []Change) {
	for key, previous := range c.records {
		if previous.Offset >= starts[previous.Partition] {
			continue
		}
		if c.candidates[key].records == nil {
			c.bytes -= tableSize(previous)
		}
		twins := slices.DeleteFunc(slices.Clone(c.candidates[key].records), func(one *Record) bool {
			return one.Offset < starts[one.Partition] || !hasSameData(one, previous)
		})
		if len(twins) > 0 {
			c.records[key] = slices.MaxFunc(twins, func(one, other *Record) int { return one.Timestamp.Compare(other.Timestamp) })
		} else {
			delete(c.records, key)
		}
		changes = append(changes, Change{previous.Key, c.records[key], previous})
	}
	for key, known := range c.candidates {
		var kept []*Record
		for _, one := range known.records {
			if one.Offset < starts[one.Partition] {
				c.bytes -= tableSize(one)
			} else {
				kept = append(kept, one)
			}
		}
		if kept == nil {
			delete(c.candidates, key)
		} else {
			c.candidates[key] = candidates{kept, known.round}
		}
	}
	return changes
}

// beginRound notes that the ends of a new round were looked up after all records so far.
func (c *tableCopy) beginRound(read map[int32]int64) {
	c.round++
	c.beforeRound = maps.Clone(read)
}

// endRound forgets the tombstones from before this round, unless the topic has grown and keeps them too.
func (c *tableCopy) endRound() {
	c.settled = c.beforeRound
	if c.order.hasGrown() {
		return
	}
	for key, known := range c.candidates {
		if known.round < c.round {
			delete(c.candidates, key)
			for _, one := range known.records {
				c.bytes -= tableSize(one)
			}
		}
	}
}

// differences yields the changes that lead from the old records to the new ones.
func differences(old, current map[string]*Record) iter.Seq[Change] {
	return func(yield func(Change) bool) {
		for key, previous := range old {
			if current[key] == nil && !yield(Change{previous.Key, nil, previous}) {
				return
			}
		}
		for key, record := range current {
			if !isSameRecord(old[key], record) && !yield(Change{record.Key, record, old[key]}) {
				return
			}
		}
	}
}

func isSameRecord(old, record *Record) bool {
	return old != nil && old.Partition == record.Partition && old.Offset == record.Offset && old.Timestamp.Equal(record.Timestamp) &&
		hasSameData(old, record)
}
