package thalweg

import (
	"context"
	"errors"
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
}

// Worker returns a worker of the queue with this group id. The workers share the single records of the topics. The
// options may be nil.
func (c *Client) Worker(group string, topics []string, options *WorkerOptions) *Worker {
	return &Worker{client: c, group: group, topics: slices.Clone(topics), options: orZero(options)}
}

// Run calls the handler for each job until the context ends. It then finishes the running jobs, gives back the others,
// and returns nil.
//
// If the handler returns nil, the record is accepted. After an error, the queue delivers the record again, or the
// record is dead if that was its last delivery. [Reject] makes it dead at once, and [Retry] chooses the pause.
//
// The handler's context has the record's trace, and outlives ctx. It ends if the lock is lost or the worker fails.
// [context.Cause] then returns an [Error], such as LOCK_LOST.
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
	log := w.client.log.With("group", w.group)
	s := &workStream{client: w.client, start: start, locks: newLocks(log, max(w.options.Concurrency, 1))}
	s.handle = func(ctx context.Context, job *Job) *pb.Settlement {
		record := job.Record
		cause := traced(ctx, []Record{record}, w.group, func(ctx context.Context) error { return handler(ctx, job) })
		settlement := settlementFor(cause)
		if cause != nil && settlement.DurationMs == nil {
			log.Warn("thalweg: the handler has failed", "delivery", job.DeliveryCount, "error", handlerFailed([]Record{record}, cause))
		}
		return settlement
	}
	return s.run(ctx)
}

// Reject returns an error with which the handler of a queue makes the record dead at once. [Permanent] has the same
// effect.
func Reject(reason string) error { return permanent{errors.New(reason)} }

// Retry returns an error with which the handler of a queue chooses the pause before the next delivery, up to 24 h. This
// delivery counts.
func Retry(delay time.Duration) error { return retry{min(max(delay, 0), maxPause)} }

type retry struct{ delay time.Duration }

func (retry) Error() string { return "the handler has asked for a retry" }

// settlementFor converts the result of a handler.
func settlementFor(cause error) *pb.Settlement {
	if cause == nil {
		return &pb.Settlement{Outcome: pb.Outcome_OUTCOME_ACCEPT}
	}
	text := cause.Error()
	settlement := &pb.Settlement{Outcome: pb.Outcome_OUTCOME_RELEASE, Reason: strings.ToValidUTF8(text[:min(len(text), reasonBytes)], "")}
	if _, isPermanent := errors.AsType[permanent](cause); isPermanent {
		settlement.Outcome = pb.Outcome_OUTCOME_REJECT
	} else if asked, ok := errors.AsType[retry](cause); ok {
		settlement.DurationMs = new(uint32(asked.delay.Milliseconds()))
	}
	return settlement
}
