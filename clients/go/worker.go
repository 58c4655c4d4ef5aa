package thalweg

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
)

const (
	maxPause = 24 * time.Hour
	// The server keeps so many bytes of a reason.
	reasonBytes = 256
)

var (
	errJobTimedOut = &Error{Code: "JOB_TIMED_OUT", Message: "the job has timed out", cause: context.DeadlineExceeded}
	errNoReturn    = errors.New("the handler has ended without returning")
)

// WorkerOptions are the options of a [Worker]. Zero values mean the defaults.
type WorkerOptions struct {
	// Concurrency is the most calls of the handler at the same time. Default 1.
	Concurrency int
	// Lock is the duration of a lock, from 1 s to 12 h. The records of a worker that has vanished are delivered again
	// after that time. Default: the queue's setting.
	Lock time.Duration
}

// Job is a record of a queue, which is locked for this worker.
type Job struct {
	Record
	// DeliveryCount is how often the record has been delivered, this time included.
	DeliveryCount int
	// IsLastDelivery tells whether the record is dead if this delivery fails.
	IsLastDelivery bool
}

// Worker handles the records of a queue, and renews their locks meanwhile.
type Worker struct {
	client  *Client
	group   string
	topics  []string
	options WorkerOptions
	log     *slog.Logger
}

// Worker returns a worker of the queue with this group id. The workers share the single records of the topics. The
// options may be nil.
func (c *Client) Worker(group string, topics []string, options *WorkerOptions) *Worker {
	return &Worker{client: c, group: group, topics: slices.Clone(topics), options: orZero(options), log: c.log.With("group", group)}
}

// Run calls the handler for each job until the context ends. It then finishes the running jobs, gives back the others,
// and returns nil.
//
// If the handler returns nil, the record is accepted. After an error, the queue delivers the record again, or the
// record is dead if that was its last delivery. [Reject] makes it dead at once, and [Retry] chooses the pause. With
// [Snooze], the delivery does not count. A panic or [runtime.Goexit] counts as an error, and the worker goes on.
//
// The handler's context has the record's trace, and outlives ctx. It ends at the queue's job timeout, if the lock is
// lost, and if the worker fails. [context.Cause] then returns an [Error], such as JOB_TIMED_OUT or LOCK_LOST.
func (w *Worker) Run(ctx context.Context, handler func(context.Context, *Job) error) error {
	start := &pb.WorkStart{GroupId: w.group, Topics: w.topics, ClientId: "thalweg-go"}
	switch o := w.options; {
	case handler == nil:
		return &Error{Code: "INVALID_REQUEST", Message: "the handler is nil"}
	case o.Concurrency < 0:
		return &Error{Code: "INVALID_REQUEST", Message: "Concurrency must not be negative"}
	case o.Lock != 0 && (o.Lock < time.Second || o.Lock > 12*time.Hour):
		return &Error{Code: "INVALID_REQUEST", Message: "Lock must be from 1 s to 12 h"}
	case o.Lock != 0:
		start.LockMs = new(uint32(o.Lock.Milliseconds()))
	}
	s := &workStream{client: w.client, start: start, locks: newLocks(w.log, max(w.options.Concurrency, 1))}
	s.handle = func(ctx context.Context, job *Job, settle func(*pb.Settlement)) { w.handle(ctx, handler, job, settle) }
	return s.run(ctx)
}

// handle calls the handler, and settles the job however the handler ends.
func (w *Worker) handle(ctx context.Context, handler func(context.Context, *Job) error, job *Job, settle func(*pb.Settlement)) {
	records := []Record{job.Record}
	warn := func(text string, cause error, more ...any) {
		w.log.With("delivery", job.DeliveryCount, "error", handlerFailed(records, cause)).Warn(text, more...)
	}
	// A handler that hangs appears in the log too.
	defer context.AfterFunc(ctx, func() {
		if context.Cause(ctx) == errJobTimedOut {
			warn("thalweg: a job has reached the job timeout", errJobTimedOut)
		}
	})()
	var settlement *pb.Settlement
	defer func() {
		if settlement == nil {
			cause := errNoReturn
			if value := recover(); value != nil {
				cause = fmt.Errorf("panic: %v", value)
			}
			warn("thalweg: the handler has failed", cause, "stack", string(debug.Stack()))
			settlement = w.settlementFor(cause)
		}
		if settlement.Outcome == pb.Outcome_OUTCOME_RELEASE && context.Cause(ctx) == errJobTimedOut {
			settlement.Reason = errJobTimedOut.Message
		}
		settle(settlement)
	}()
	call := handlerCall{records: records, group: w.group, deliveryCount: job.DeliveryCount}
	cause := w.client.traced(ctx, call, func(ctx context.Context) error { return handler(ctx, job) })
	settlement = w.settlementFor(cause)
	if cause != nil && settlement.DurationMs == nil {
		warn("thalweg: the handler has failed", cause)
	}
}

// Reject returns an error with which the handler of a queue makes the record dead at once. [Permanent] has the same
// effect.
func Reject(reason string) error { return permanent{errors.New(reason)} }

// Retry returns an error with which the handler of a queue chooses the pause before the next delivery, up to 24 h. This
// delivery counts. For a pause between 0 and 1 ms, which lacks its unit, it returns INVALID_REQUEST.
func Retry(delay time.Duration) error { return newRetry(delay, pb.Outcome_OUTCOME_RELEASE) }

// Snooze is like [Retry], but this delivery does not count. Use it for a job that is too early, or over a rate limit.
func Snooze(delay time.Duration) error { return newRetry(delay, pb.Outcome_OUTCOME_SNOOZE) }

type retry struct {
	delay   time.Duration
	outcome pb.Outcome
}

func newRetry(delay time.Duration, outcome pb.Outcome) error {
	if err := checkUnit("the pause", delay); err != nil {
		return err
	}
	return retry{delay, outcome}
}

func (retry) Error() string { return "the handler has asked for a retry" }

// settlementFor converts the result of a handler.
func (w *Worker) settlementFor(cause error) *pb.Settlement {
	if cause == nil {
		return &pb.Settlement{Outcome: pb.Outcome_OUTCOME_ACCEPT}
	}
	text := cause.Error()
	settlement := &pb.Settlement{Outcome: pb.Outcome_OUTCOME_RELEASE, Reason: strings.ToValidUTF8(text[:min(len(text), reasonBytes)], "")}
	if _, isPermanent := errors.AsType[permanent](cause); isPermanent {
		settlement.Outcome = pb.Outcome_OUTCOME_REJECT
	} else if asked, ok := errors.AsType[retry](cause); ok {
		if asked.delay > maxPause {
			w.log.Warn("thalweg: the pause of a job is shortened to the limit of 24 h", "pause", asked.delay)
		}
		settlement.Outcome = asked.outcome
		settlement.DurationMs = new(uint32(min(max(asked.delay, 0), maxPause).Milliseconds()))
	}
	return settlement
}
