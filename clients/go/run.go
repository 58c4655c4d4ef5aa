package thalweg

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// RunOptions are the options of [Consumer.Run]. Zero values mean the defaults.
type RunOptions struct {
	// Concurrency is the most calls of the handler at the same time. Each partition is in one call at a time. Default 1.
	Concurrency int
	// Attempts is how often the handler is called for a record that fails. Default 3.
	Attempts int
	// DeadLetter is the topic for records that have failed in all attempts. Without it the consumer stops at such a record.
	DeadLetter string
	// RetryPause is the pause before the second attempt. Each further pause is twice as long. Default 200 ms. Negative: none.
	RetryPause time.Duration
	// MaxRetryPause is the longest pause between two attempts. Default: 10 s, or RetryPause if that is longer.
	MaxRetryPause time.Duration
}

// BatchOptions are the options of [Consumer.RunBatches]. Zero values mean the defaults.
type BatchOptions struct {
	RunOptions
	// MaxRecords is the most records of one call. Default 500.
	MaxRecords int
	// MaxWait is how long records wait for more. Default 1 s. Negative: no wait.
	MaxWait time.Duration
}

// Run calls the handler for each record until the context ends. A record is finished when the handler returns nil. If
// it fails in all attempts, or with a [Permanent] error, and there is no dead-letter topic, Run returns HANDLER_FAILED.
// The options may be nil.
//
// The handler's context has the record's trace. It outlives ctx, and ends after the JobTimeout.
func (c *Consumer) Run(ctx context.Context, handler func(context.Context, *Record) error, options *RunOptions) error {
	r := &runner{options: BatchOptions{orZero(options), 1, -1}}
	if handler != nil {
		r.handler = func(ctx context.Context, records []Record) error { return handler(ctx, &records[0]) }
	}
	return r.run(ctx, c)
}

// RunBatches is like [Consumer.Run], but the handler gets records of any partitions together. All are finished when it
// returns nil. If they fail in all attempts and there is a dead-letter topic, the handler gets each of them alone.
func (c *Consumer) RunBatches(ctx context.Context, handler func(context.Context, []*Record) error, options *BatchOptions) error {
	r := &runner{options: orZero(options)}
	r.options.MaxRecords, r.options.MaxWait = cmp.Or(r.options.MaxRecords, 500), max(cmp.Or(r.options.MaxWait, time.Second), 0)
	if handler != nil {
		r.handler = func(ctx context.Context, records []Record) error {
			pointers := make([]*Record, len(records))
			for at := range records {
				pointers[at] = &records[at]
			}
			return handler(ctx, pointers)
		}
	}
	return r.run(ctx, c)
}

// runner calls the handler of [Consumer.Run] or [Consumer.RunBatches].
type runner struct {
	*subscription
	handler     func(context.Context, []Record) error
	options     BatchOptions
	deadLetters *sender
}

func (r *runner) run(ctx context.Context, c *Consumer) error {
	switch o := r.options; {
	case r.handler == nil:
		return &Error{Code: "INVALID_REQUEST", Message: "the handler is nil"}
	case o.Concurrency < 0 || o.Attempts < 0 || o.MaxRecords < 0:
		return &Error{Code: "INVALID_REQUEST", Message: "Concurrency, Attempts and MaxRecords must not be negative"}
	case slices.Contains(c.topics, o.DeadLetter):
		return &Error{Code: "INVALID_REQUEST", Message: "the consumer reads its dead-letter topic, so a failed record would come back for ever"}
	case o.Attempts == 1 && (o.RetryPause != 0 || o.MaxRetryPause != 0):
		return invalid("RetryPause and MaxRetryPause have no effect with one attempt")
	}
	pauses := cmp.Or(checkUnit("RetryPause", r.options.RetryPause), checkUnit("MaxRetryPause", r.options.MaxRetryPause))
	if err := cmp.Or(c.check(false), pauses, checkUnit("MaxWait", r.options.MaxWait)); err != nil {
		return err
	}
	r.deadLetters = newSender(c.client, ProducerOptions{Linger: -1, BufferBytes: 64 << 20}, "")
	// Nothing waits for the dead letters that are left. Their records are not committed.
	defer r.deadLetters.giveUp(&Error{Code: "CLOSED", Message: "the consumer has stopped"})
	if topic := r.options.DeadLetter; topic != "" {
		if err := untilAnswered(ctx, func(ctx context.Context) *Error { return r.deadLetters.lookUp(ctx, topic) }); err != nil {
			err.Message = "the dead-letter topic: " + err.Message
			return unlessStopped(ctx, err)
		}
	}
	r.subscription = c.subscribe(ctx, false, r.options.Concurrency > 1)
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	for range max(r.options.Concurrency, 1) {
		go r.work(ctx)
	}
	return r.wait()
}

func (r *runner) work(ctx context.Context) {
	for j := (*job)(nil); ; {
		if j = r.next(ctx, j, r.options.MaxRecords, r.options.MaxWait); j == nil {
			return
		}
		if len(j.records) == 0 {
			continue
		}
		if isFinished, err := r.handle(ctx, j.records); !isFinished {
			r.abandon(j, err)
			return
		}
	}
}

// handle retries the records until they are finished, or the member stops.
func (r *runner) handle(ctx context.Context, records []Record) (isFinished bool, _ error) {
	pause := max(cmp.Or(r.options.RetryPause, 200*time.Millisecond), 0)
	longest := cmp.Or(r.options.MaxRetryPause, max(10*time.Second, pause))
	for attempt := 1; ; attempt, pause = attempt+1, min(2*pause, longest) {
		call := handlerCall{records: records, group: r.memberOptions.GroupId}
		cause := r.client.traced(ctx, call, func(ctx context.Context) error { return r.handler(ctx, records) })
		if cause == nil {
			return true, nil
		}
		r.undoSeeks(records)
		r.member.log.Warn("thalweg: the handler has failed", "attempt", attempt, "error", handlerFailed(records, cause))
		if _, isPermanent := errors.AsType[permanent](cause); isPermanent || attempt >= cmp.Or(r.options.Attempts, 3) {
			return r.giveUp(ctx, records, cause)
		}
		if !sleep(r.running, min(pause, longest)) {
			return false, nil
		}
	}
}

// giveUp deals with records that have failed in all attempts.
func (r *runner) giveUp(ctx context.Context, records []Record, cause error) (isFinished bool, err error) {
	if r.options.DeadLetter == "" {
		return false, handlerFailed(records, cause)
	}
	if len(records) == 1 {
		ctx, cancel := r.untilStop(records[0].TraceContext(ctx))
		defer cancel()
		err = r.writeLetter(ctx, &records[0], cause)
		return err == nil, unlessStopped(ctx, err)
	}
	defer r.handSingly(nil)
	for at := range records {
		if r.handSingly(&records[at]); r.running.Err() != nil {
			return false, nil
		}
		if isFinished, err = r.handle(ctx, records[at:at+1]); !isFinished {
			break
		}
	}
	return isFinished, err
}

// deadLetter returns a copy of the record that names its origin and its failure.
func deadLetter(record *Record, cause error) *Message {
	text := cause.Error()
	origin := []Header{
		{"thalweg-dead-letter-topic", []byte(record.Topic)},
		{"thalweg-dead-letter-partition", fmt.Append(nil, record.Partition)},
		{"thalweg-dead-letter-offset", fmt.Append(nil, record.Offset)},
		{"thalweg-dead-letter-error", []byte(strings.ToValidUTF8(text[:min(len(text), 1000)], ""))},
	}
	return &Message{Key: record.Key, Value: record.Value, Headers: slices.Concat(record.Headers, origin)}
}

// writeLetter waits for the cluster until the context ends.
func (r *runner) writeLetter(ctx context.Context, record *Record, cause error) error {
	for {
		delivery, err := r.deadLetters.send(ctx, r.options.DeadLetter, deadLetter(record, cause))
		if err == nil {
			_, err = delivery.Wait(ctx)
		}
		failure, _ := errors.AsType[*Error](err)
		if failure.is("MESSAGE_TOO_LARGE") {
			const text = "the dead letter of %s does not fit; raise max.message.bytes of %s: %s"
			return &Error{Code: failure.Code, Message: fmt.Sprintf(text, placeOf(record), r.options.DeadLetter, failure.Message)}
		}
		if failure == nil || !failure.Retriable || failure.is("UNKNOWN_TOPIC") || !sleep(ctx, time.Second) {
			return err
		}
	}
}

func placeOf(record *Record) string {
	return fmt.Sprintf("%s-%d at offset %d", record.Topic, record.Partition, record.Offset)
}

func handlerFailed(records []Record, cause error) error {
	text := placeOf(&records[0])
	if len(records) > 1 {
		text += fmt.Sprintf(" and %d more", len(records)-1)
	}
	return &Error{Code: "HANDLER_FAILED", Message: fmt.Sprintf("%s: %v", text, cause), cause: cause}
}
