package thalweg

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"
)

const (
	tableLookupInterval = 2 * time.Second
	// The most loads in a row that may miss tombstones, or leave keys undecided.
	maxFailedLoads = 3
)

// tableFeed is the goroutine that keeps a table up to date. If its copy may be wrong, it loads a new one, which then
// replaces it.
type tableFeed struct {
	table       *Table
	options     TableOptions
	outage      outage
	failedLoads int
	// The parts of the current pass over the topic.
	held     *tableCopy
	progress *tableProgress
	fetcher  fetcher
	isServed bool
}

func (f *tableFeed) run(ctx context.Context, first *bounds) {
	t := f.table
	// The error stays if the callback panics, or ends the goroutine.
	err := &Error{Code: "HANDLER_FAILED", Message: "OnChange of the table of " + t.topic + " has not returned"}
	defer func() {
		if value := recover(); value != nil {
			err.Message += fmt.Sprintf(": panic: %v", value)
		}
		if ctx.Err() != nil {
			err = errTableClosed
		} else if t.isOpen {
			t.client.log.Error("thalweg: a table has failed", "topic", t.topic, "error", err)
		}
		t.fail(err)
	}()
	err = f.follow(ctx, first)
}

// follow makes one pass over the topic after the other, until it fails.
func (f *tableFeed) follow(ctx context.Context, found *bounds) *Error {
	t := f.table
	for {
		err := f.read(ctx, found)
		if err.is(codeMissedTombstones) || err.is(codeUnknownOrder) {
			if f.failedLoads++; f.failedLoads > maxFailedLoads {
				if err.is(codeUnknownOrder) {
					return &Error{Code: "INVALID_RECORD", Message: err.Message}
				}
				return &Error{Code: "INVALID_CONFIG", Message: "loading " + t.topic + " takes longer than its delete.retention.ms; raise that setting"}
			}
		} else if !err.is(codeOutdated) {
			return err
		}
		t.client.log.Warn("thalweg: a table loads again", "topic", t.topic, "reason", err.Message)
		t.update(func() { t.problem, t.visible = "it loads again: "+err.Message, map[int32]int64{} })
		sleep(ctx, pauseAfter(1))
		for found = nil; found == nil; {
			var failure *Error
			if found, failure = t.client.lookUp(ctx, t.topic); failure != nil {
				if err := f.outage.endure(ctx, []*Error{failure}, false); err != nil {
					return err
				}
			}
		}
	}
}

// read reads the topic from its beginning into a new copy, until that is outdated.
func (f *tableFeed) read(ctx context.Context, first *bounds) *Error {
	t := f.table
	f.held = &tableCopy{
		topic: t.topic, log: t.client.log, maxBytes: f.options.MaxBytes, records: map[string]*Record{}, candidates: map[string]candidates{},
		order: newTableOrder(t.topic, first),
	}
	f.progress, f.isServed = newTableProgress(t.topic, first), false
	f.fetcher = fetcher{client: t.client, topic: t.topic, topicID: idBytes(first.topicID)}
	for index := range int32(len(first.starts)) {
		f.fetcher.add(index, first.starts[index])
	}
	err := f.takeBounds(first)
	for hasFailed := false; err == nil; {
		hasFailed, err = f.step(ctx, hasFailed)
	}
	return err
}

// step looks the topic up if that is due, and then applies one long poll.
func (f *tableFeed) step(ctx context.Context, hadFailed bool) (hasFailed bool, err *Error) {
	t := f.table
	var failures []*Error
	if hadFailed || wallClock().Sub(f.progress.bounds.at).Abs() >= tableLookupInterval {
		if found, failure := t.client.lookUp(ctx, t.topic); failure != nil {
			failures = append(failures, failure)
		} else if err := f.takeBounds(found); err != nil {
			return false, err
		}
	}
	maxWaitMs := uint32(1000)
	if f.progress.round != nil {
		// The broker does not end its wait for the marker of a transaction, which may be all that a round lacks.
		maxWaitMs = 100
	}
	chunks, refusals := f.fetcher.fetch(ctx, maxWaitMs)
	for _, one := range refusals {
		if one.err.is("OFFSET_OUT_OF_RANGE") {
			return false, &Error{Code: codeOutdated, Message: "the topic has lost records, or has deleted them before they were read"}
		}
		failures = append(failures, one.err)
	}
	if len(failures) > 0 {
		f.progress.round = nil
		t.update(func() {
			if t.problem == "" {
				clear(t.visible)
			}
			t.problem = failures[0].Error()
		})
	}
	if err := f.apply(chunks); err != nil {
		return false, err
	}
	return len(failures) > 0, f.outage.endure(ctx, failures, len(chunks) > 0)
}

func (f *tableFeed) apply(chunks []fetched) (err *Error) {
	offsets := map[int32]int64{}
	for _, one := range chunks {
		if err := f.progress.noteChunk(one); err != nil {
			return err
		}
		offsets[one.partition] = one.next
	}
	var changes *[]Change
	if f.isServed && f.options.OnChange != nil {
		changes = new([]Change)
	}
	for _, one := range chunks {
		if f.change(func() { err = f.held.apply(one.records, changes) }); err != nil {
			return err
		}
	}
	if f.isServed {
		if err := f.call(slices.Values(orZero(changes))); err != nil {
			return err
		}
		if err := f.held.order.check(); err != nil {
			return err
		}
		f.table.update(func() { maps.Copy(f.table.visible, offsets) })
	}
	return f.endRound()
}

// change changes the copy, with the table's lock if the application can read it.
func (f *tableFeed) change(edit func()) {
	if f.isServed {
		f.table.mutex.Lock()
		defer f.table.mutex.Unlock()
	}
	edit()
}

func (f *tableFeed) takeBounds(found *bounds) *Error {
	before := f.progress.bounds
	if f.progress.round == nil {
		f.held.beginRound(f.progress.offsets)
	}
	if err := f.progress.noteBounds(found); err != nil {
		return err
	}
	if !hasReached(before.starts, found.starts) {
		var gone []Change
		f.change(func() { gone = f.held.dropBefore(found.starts) })
		if err := f.call(slices.Values(gone)); err != nil {
			return err
		}
		if f.isServed {
			f.table.update(func() { f.table.starts = found.starts })
		}
	}
	return f.endRound()
}

// endRound serves a copy that has become complete.
func (f *tableFeed) endRound() *Error {
	if !f.progress.endRound() {
		return nil
	}
	f.held.endRound()
	t := f.table
	if !f.isServed {
		f.held.order.noteLoaded(f.held.records, f.progress.bounds.starts)
		if err := f.held.order.check(); err != nil {
			return err
		}
		var old map[string]*Record
		t.update(func() { old, t.records = t.records, f.held.records })
		f.isServed = true
		if err := f.call(differences(old, f.held.records)); err != nil {
			return err
		}
	}
	f.failedLoads = 0
	t.update(func() {
		t.topicID, t.visible = f.progress.bounds.topicID, maps.Clone(f.progress.offsets)
		t.starts = f.progress.bounds.starts
		t.caughtUpAt, t.problem, t.isOpen = f.progress.completeAt, "", true
	})
	return nil
}

// call hands the changes of a served copy to the application.
func (f *tableFeed) call(changes iter.Seq[Change]) *Error {
	if !f.isServed || f.options.OnChange == nil {
		return nil
	}
	for change := range changes {
		if f.table.ctx.Err() != nil {
			return errTableClosed
		}
		if err := f.options.OnChange(change); err != nil {
			return &Error{Code: "HANDLER_FAILED", Message: "OnChange of the table of " + f.table.topic + ": " + err.Error(), cause: err}
		}
	}
	return nil
}
