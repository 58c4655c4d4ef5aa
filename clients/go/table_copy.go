package thalweg

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"slices"
)

// The bytes that a record and a header count in a table beside their data.
const tableRecordBytes, tableHeaderBytes = 256, 128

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
	// The recent tombstones. Another partition may still bring an older value.
	tombstones      map[string]tombstone
	round           int
	bytes, maxBytes int
	hasWarned       bool
	// The offsets that were read before the running round, and before the last complete one. All unread records were
	// written after those below the settled offsets.
	beforeRound, settled map[int32]int64
}

type tombstone struct {
	record *Record
	round  int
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
		if latest := cmp.Or(previous, c.tombstones[key].record); latest != nil {
			if latest.Partition != record.Partition {
				if replaces, err := c.replaces(record, latest); err != nil {
					return err
				} else if !replaces {
					continue
				}
			}
			c.order.noteStored(record)
			c.bytes -= tableSize(latest)
			delete(c.tombstones, key)
		}
		if c.bytes += tableSize(record); c.bytes > c.maxBytes {
			text := fmt.Sprintf("the table of %s needs more than %d bytes; raise MaxBytes", c.topic, c.maxBytes)
			return &Error{Code: "TABLE_FULL", Message: text}
		}
		if record.Value == nil {
			c.tombstones[key] = tombstone{record, c.round}
			delete(c.records, key)
		} else {
			c.records[key] = record
		}
		if changes != nil && (previous != nil || record.Value != nil) {
			*changes = append(*changes, Change{record.Key, c.records[key], previous})
		}
	}
	return nil
}

// replaces tells whether a record replaces one of another partition. It refuses to drop one that was written later.
func (c *tableCopy) replaces(record, held *Record) (bool, *Error) {
	later := c.order.later(record, held)
	if later != held || held.Offset >= c.settled[held.Partition] {
		return later == record, nil
	}
	text := "offset %d of %s-%d has an older timestamp than an earlier record of its key in another partition; " +
		"write the right value with a newer timestamp"
	return false, &Error{Code: "INVALID_RECORD", Message: fmt.Sprintf(text, record.Offset, c.topic, record.Partition)}
}

func (c *tableCopy) warnOfMissingKey(record *Record) {
	if !c.hasWarned {
		c.hasWarned = true
		c.log.Warn("thalweg: a table ignores records without a key", "partition", place{c.topic, record.Partition}.String(), "offset", record.Offset)
	}
}

// dropBefore removes the records that the topic no longer has.
func (c *tableCopy) dropBefore(starts map[int32]int64) (gone []Change) {
	for key, record := range c.records {
		if record.Offset < starts[record.Partition] {
			delete(c.records, key)
			c.bytes -= tableSize(record)
			gone = append(gone, Change{record.Key, nil, record})
		}
	}
	return gone
}

// beginRound notes that the ends of a new round were looked up after all records so far.
func (c *tableCopy) beginRound(read map[int32]int64) {
	c.round++
	c.beforeRound = maps.Clone(read)
}

// endRound forgets the tombstones from before this round. All older values have been read.
func (c *tableCopy) endRound() {
	c.settled = c.beforeRound
	for key, one := range c.tombstones {
		if one.round < c.round {
			delete(c.tombstones, key)
			c.bytes -= tableSize(one.record)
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
	isSameHeader := func(one, other Header) bool { return one.Key == other.Key && bytes.Equal(one.Value, other.Value) }
	return old != nil && old.Partition == record.Partition && old.Offset == record.Offset && old.Timestamp.Equal(record.Timestamp) &&
		bytes.Equal(old.Value, record.Value) && slices.EqualFunc(old.Headers, record.Headers, isSameHeader)
}
