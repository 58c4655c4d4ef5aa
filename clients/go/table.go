package thalweg

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"
)

// The greatest age of the last round of a table that has caught up.
const maxTableAge = 10 * time.Second

var errTableClosed = &Error{Code: "CLOSED", Message: "the table is closed"}

// TableOptions are the options of [Client.Table].
type TableOptions struct {
	// OnChange gets each loaded key and each later change, in the table's goroutine. It must not wait for the table.
	// If it returns an error or panics, the table fails with HANDLER_FAILED.
	OnChange func(Change) error
	// MaxBytes limits the records. Above it, the table fails with TABLE_FULL. Default 256 MiB.
	MaxBytes int
}

// Table has the latest committed record of each key of a topic. Goroutines may share it, and must not change its
// records. In an outage, it keeps its records. After a failure, all reads and waits return that error.
type Table struct {
	client *Client
	topic  string
	// Ends when the table is closed or has failed.
	ctx    context.Context
	cancel context.CancelFunc

	mutex   sync.RWMutex
	records map[string]*Record
	isOpen  bool
	topicID string
	// The offsets below which all changes are visible. A problem empties them.
	visible map[int32]int64
	// The first offsets. The keys of all earlier records are gone.
	starts     map[int32]int64
	caughtUpAt time.Time
	problem    string
	failure    *Error
	// Is closed and replaced at each update.
	changed chan struct{}
}

// Table loads the latest record of each key into memory, and returns a table that follows the topic until it or the
// client is closed. The context limits only the load. The options may be nil.
func (c *Client) Table(ctx context.Context, topic string, options *TableOptions) (*Table, error) {
	feed := &tableFeed{options: orZero(options), outage: outage{client: c, topic: topic}}
	if feed.options.MaxBytes = cmp.Or(feed.options.MaxBytes, 256<<20); feed.options.MaxBytes < 0 {
		return nil, invalid("MaxBytes must be positive, not %d", feed.options.MaxBytes)
	}
	first, err := c.lookUpPatiently(ctx, topic)
	if err != nil {
		return nil, err
	}
	t := &Table{client: c, topic: topic, changed: make(chan struct{})}
	t.ctx, t.cancel = context.WithCancel(c.ctx)
	feed.table = t
	go feed.run(t.ctx, first)
	if err := t.wait(ctx, func() bool { return t.isOpen }); err != nil {
		t.Close()
		return nil, err
	}
	return t, nil
}

// lookUpPatiently retries a lookup until the client's timeout.
func (c *Client) lookUpPatiently(ctx context.Context, topic string) (*bounds, *Error) {
	for began, failures := c.clock.now(), 1; ; failures++ {
		found, err := c.lookUp(ctx, topic)
		if err == nil || !err.Retriable || err.is("UNKNOWN_TOPIC") || c.clock.since(began) >= c.timeout {
			return found, err
		}
		if !sleep(ctx, pauseAfter(failures)) {
			err.cause = ctx.Err()
			return nil, err
		}
	}
}

// Get returns the record of a key, or nil if the table has none.
func (t *Table) Get(key []byte) (*Record, error) {
	t.mutex.RLock()
	defer t.mutex.RUnlock()
	if err := t.err(); err != nil {
		return nil, err
	}
	return t.records[string(key)], nil
}

// Len returns the number of keys.
func (t *Table) Len() (int, error) {
	t.mutex.RLock()
	defer t.mutex.RUnlock()
	return len(t.records), t.err().orNil()
}

// All yields a snapshot of the records, in no order, or only the table's failure.
func (t *Table) All() iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		t.mutex.RLock()
		records, err := slices.AppendSeq(make([]*Record, 0, len(t.records)), maps.Values(t.records)), t.err()
		t.mutex.RUnlock()
		if err != nil {
			yield(nil, err)
			return
		}
		for _, record := range records {
			if !yield(record, nil) {
				return
			}
		}
	}
}

// IsCaughtUp tells whether the table follows its topic, and has every write that was acknowledged 10 s ago.
func (t *Table) IsCaughtUp() bool {
	t.mutex.RLock()
	defer t.mutex.RUnlock()
	return t.err() == nil && t.problem == "" && wallClock().Sub(t.caughtUpAt) < maxTableAge
}

// CatchUp waits until the table has all writes and commits that were acknowledged before this call. It returns a
// retriable error after the client's Timeout.
func (t *Table) CatchUp(ctx context.Context) error {
	return t.WaitFor(ctx, Position{Offset: -1})
}

// WaitFor waits until the table has this write to its topic. It returns a retriable error after the client's Timeout.
func (t *Table) WaitFor(ctx context.Context, position Position) error {
	if position.DelayID != "" {
		return invalid("a delayed record has no offset yet, so a table cannot wait for it")
	}
	if _, err := t.Len(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, t.client.timeout)
	defer cancel()
	target, err := t.target(ctx, position)
	if err != nil {
		return err
	}
	return t.wait(ctx, func() bool {
		return t.topicID == target.topicID && hasReached(t.starts, target.starts) && hasReached(t.visible, target.ends)
	}).orNil()
}

// target returns the offsets to wait for, with the topic's id. The table may still have a deleted topic.
func (t *Table) target(ctx context.Context, position Position) (*bounds, *Error) {
	if position.Offset < 0 {
		return t.client.lookUpPatiently(ctx, t.topic)
	}
	ends := map[int32]int64{position.Partition: position.Offset + 1}
	found, err := t.client.lookUp(ctx, t.topic)
	if err == nil {
		return &bounds{topicID: found.topicID, starts: found.starts, ends: ends}, nil
	}
	if !err.Retriable || ctx.Err() != nil {
		return nil, err
	}
	// Another partition may be offline, which must not hold up this wait.
	known, err := t.client.metadata(ctx, t.client.timeout, t.topic)
	return &bounds{topicID: known.GetTopicId(), ends: ends}, err
}

// Close stops following the topic, and frees the records. It does not wait for a running OnChange.
func (t *Table) Close() { t.fail(errTableClosed) }

// wait waits for a condition, which it tests with the lock.
func (t *Table) wait(ctx context.Context, holds func() bool) *Error {
	for {
		t.mutex.RLock()
		err, isOver, changed, problem := t.err(), holds(), t.changed, t.problem
		t.mutex.RUnlock()
		if err != nil || isOver {
			return err
		}
		select {
		case <-changed:
		case <-t.ctx.Done():
		case <-ctx.Done():
			if ctx.Err() == context.Canceled {
				return t.client.endedWithCause(ctx)
			}
			text := "the table of " + t.topic + " lacks the records: " + cmp.Or(problem, "it is behind, or an open transaction hides records")
			return &Error{Code: "WAIT_TIMED_OUT", Message: text, Retriable: true, cause: ctx.Err()}
		}
	}
}

// err returns the table's failure. The caller has the lock.
func (t *Table) err() *Error {
	if t.ctx.Err() == nil {
		return nil
	}
	return cmp.Or(t.failure, errTableClosed).copy()
}

// update changes the table with its lock, and wakes the waits.
func (t *Table) update(edit func()) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	edit()
	close(t.changed)
	t.changed = make(chan struct{})
}

func (t *Table) fail(err *Error) {
	t.update(func() {
		t.failure, t.records = cmp.Or(t.failure, err), nil
		t.cancel()
	})
}
