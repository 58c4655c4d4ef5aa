package thalweg

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
)

const (
	// The most records of one transaction.
	transactionRecords = 500
	// A transaction takes no further record after this time.
	transactionTime = time.Second
	// After so many transactions in a row have timed out, the next one would too.
	maxTimeouts = 3
)

// ConsumerOptions are the options of a member of a group. Zero values mean the defaults.
type ConsumerOptions struct {
	// StartAtLatest starts a partition without a committed offset at its end. Default: at its first record.
	StartAtLatest bool
	// ReadUncommitted also gives the records of open and aborted transactions.
	ReadUncommitted bool
	// CommitInterval is the time between two commits. Default 5 s.
	CommitInterval time.Duration
	// JobTimeout limits the handling of one record. After it the consumer leaves the group and fails. Default 1 h.
	JobTimeout time.Duration
	// SessionTimeout is how long the group waits for a member that has vanished. Default: the coordinators' setting.
	SessionTimeout time.Duration
	// InstanceID makes the member static: it keeps its partitions through a restart within the session timeout.
	InstanceID string
}

// RunOptions are the options of [Consumer.Run]. Zero values mean the defaults.
type RunOptions struct {
	// Concurrency is the most partitions that are handled at the same time. Default 1.
	Concurrency int
	// Attempts is how often the handler is called for a record that fails. Default 3.
	Attempts int
	// DeadLetter is the topic for records that have failed in all attempts. Without it the consumer stops at such a record.
	DeadLetter string
}

// Consumer reads topics as a member of a group, and commits only finished records.
//
// Each call of its methods joins the group. When the context of the call ends, the member finishes its current records,
// commits and leaves. That is not an error.
type Consumer struct {
	client  *Client
	group   string
	topics  []string
	options ConsumerOptions
}

// Consumer returns a consumer of the topics. The members of the group share their partitions. The options may be nil.
func (c *Client) Consumer(group string, topics []string, options *ConsumerOptions) *Consumer {
	o := orZero(options)
	o.CommitInterval, o.JobTimeout = cmp.Or(o.CommitInterval, 5*time.Second), cmp.Or(o.JobTimeout, time.Hour)
	return &Consumer{c, group, slices.Clone(topics), o}
}

func (c *Consumer) memberOptions() *pb.MemberOptions {
	options := &pb.MemberOptions{
		GroupId: c.group, MemberId: rand.Text(), InstanceId: c.options.InstanceID, ClientId: "thalweg-go",
		Subscription:   &pb.GroupSubscription{Topics: c.topics},
		OffsetReset:    pb.OffsetReset_OFFSET_RESET_EARLIEST,
		IsolationLevel: isolation(c.options.ReadUncommitted),
		// This also limits how long a rebalance waits for a job.
		MaxPollIntervalMs: new(uint32(c.options.JobTimeout.Milliseconds())),
	}
	if c.options.StartAtLatest {
		options.OffsetReset = pb.OffsetReset_OFFSET_RESET_LATEST
	}
	if c.options.SessionTimeout != 0 {
		options.SessionTimeoutMs = new(uint32(c.options.SessionTimeout.Milliseconds()))
	}
	return options
}

// Records yields records until the context ends. An error is the last value. A record is finished when the loop asks
// for the next one. So a break, a return or a panic leaves the current record uncommitted, and the group gets it again.
func (c *Consumer) Records(ctx context.Context) iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		s := c.subscribe(ctx, false)
		j := s.next(nil, 1)
		defer func() {
			if j == nil {
				return
			}
			s.abandon(j, nil)
			if err := s.wait(); err != nil {
				s.member.log.Error("thalweg: the consumer has failed", "error", err)
			}
		}()
		for ; j != nil; j = s.next(j, 1) {
			if len(j.records) > 0 && !yield(&j.records[0], nil) {
				return
			}
		}
		if err := s.wait(); err != nil {
			yield(nil, err)
		}
	}
}

// Run calls the handler for each record until the context ends. A record is finished when the handler returns nil. If
// it fails in all attempts and there is no dead-letter topic, Run returns HANDLER_FAILED. The options may be nil.
//
// The handler's context has the record's trace. It outlives ctx, and ends after the JobTimeout.
func (c *Consumer) Run(ctx context.Context, handler func(context.Context, *Record) error, options *RunOptions) error {
	r := runner{handler: handler, options: orZero(options), deadLetters: newSender(c.client, ProducerOptions{Linger: -1, BufferBytes: 64 << 20}, "")}
	if r.options.Concurrency < 0 || r.options.Attempts < 0 {
		return &Error{Code: "INVALID_REQUEST", Message: "Concurrency and Attempts must not be negative"}
	}
	if slices.Contains(c.topics, r.options.DeadLetter) {
		return &Error{Code: "INVALID_REQUEST", Message: "the consumer reads its dead-letter topic, so a failed record would come back for ever"}
	}
	if r.options.DeadLetter != "" {
		if err := r.deadLetters.lookUp(ctx, r.options.DeadLetter); err != nil {
			err.Message = "the dead-letter topic: " + err.Message
			return unlessStopped(ctx, err)
		}
	}
	r.subscription = c.subscribe(ctx, false)
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	for range max(r.options.Concurrency, 1) {
		go r.work(ctx)
	}
	return r.wait()
}

func unlessStopped(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// runner calls the handler of [Consumer.Run].
type runner struct {
	*subscription
	handler     func(context.Context, *Record) error
	options     RunOptions
	deadLetters *sender
}

func (r *runner) work(ctx context.Context) {
	for j := r.next(nil, 1); j != nil; j = r.next(j, 1) {
		if len(j.records) == 0 {
			continue
		}
		if isFinished, err := r.handle(j.records[0].TraceContext(ctx), &j.records[0]); !isFinished {
			r.abandon(j, err)
			return
		}
	}
}

// handle retries the record until it is finished, or the member stops.
func (r *runner) handle(ctx context.Context, record *Record) (isFinished bool, _ error) {
	for attempt := 1; ; attempt++ {
		cause := r.handler(ctx, record)
		if cause == nil {
			return true, nil
		}
		r.member.log.Warn("thalweg: the handler has failed", "attempt", attempt, "error", handlerFailed(record, cause))
		if attempt >= cmp.Or(r.options.Attempts, 3) {
			err := r.giveUp(ctx, record, cause)
			return err == nil, err
		}
		if !sleep(r.running, min(100*time.Millisecond<<min(attempt, 7), 10*time.Second)) {
			return false, nil
		}
	}
}

// giveUp writes the record to the dead-letter topic, and waits for the acknowledgement.
func (r *runner) giveUp(ctx context.Context, record *Record, cause error) error {
	if r.options.DeadLetter == "" {
		return handlerFailed(record, cause)
	}
	text := cause.Error()
	headers := append(slices.Clone(record.Headers),
		Header{"thalweg-dead-letter-topic", []byte(record.Topic)},
		Header{"thalweg-dead-letter-partition", fmt.Append(nil, record.Partition)},
		Header{"thalweg-dead-letter-offset", fmt.Append(nil, record.Offset)},
		Header{"thalweg-dead-letter-error", []byte(strings.ToValidUTF8(text[:min(len(text), 1000)], ""))})
	delivery, err := r.deadLetters.send(ctx, r.options.DeadLetter, &Message{Key: record.Key, Value: record.Value, Headers: headers})
	if err == nil {
		_, err = delivery.Wait(ctx)
	}
	return err
}

func handlerFailed(record *Record, cause error) error {
	text := fmt.Sprintf("%s-%d at offset %d: %v", record.Topic, record.Partition, record.Offset, cause)
	return &Error{Code: "HANDLER_FAILED", Message: text, cause: cause}
}

// Transform calls the handler for each record until the context ends, so that the messages it sends count exactly once.
//
// Each transaction commits the sent messages together with the offsets of their input. After an aborted transaction,
// the handler gets that input again. If the handler fails, the transaction is aborted, and Transform returns HANDLER_FAILED.
func (c *Consumer) Transform(ctx context.Context, producer *TransactionalProducer, handler func(context.Context, *Record, *Transaction) error) error {
	// This ends a transaction of an earlier process, which would hold back the offsets.
	producer.mu.Lock()
	err := producer.prepare(ctx)
	producer.mu.Unlock()
	if err != nil {
		return unlessStopped(ctx, err)
	}
	s := c.subscribe(ctx, true)
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	go func() {
		timeouts := 0
		for j := s.next(nil, transactionRecords); j != nil; j = s.next(j, transactionRecords) {
			err := transformJob(ctx, s, j, producer, handler)
			failure, _ := errors.AsType[*Error](err)
			if failure.is("TRANSACTION_TIMED_OUT") {
				timeouts++
			} else if err == nil {
				timeouts = 0
			}
			if failure != nil && failure.Retriable && timeouts < maxTimeouts {
				s.member.log.Warn("thalweg: a transaction has failed; continuing at the committed offsets", "error", err)
				s.rewind(j)
			} else if err != nil {
				s.abandon(j, err)
			}
		}
	}()
	return s.wait()
}

func transformJob(ctx context.Context, s *subscription, j *job, producer *TransactionalProducer, handler func(context.Context, *Record, *Transaction) error) error {
	handled := 0
	return producer.transact(ctx, func(transaction *Transaction) error {
		for began := time.Now(); handled < len(j.records) && (handled == 0 || time.Since(began) < transactionTime); handled++ {
			record := &j.records[handled]
			if err := handler(record.TraceContext(ctx), record, transaction); err != nil {
				return handlerFailed(record, err)
			}
		}
		return nil
	}, func() *pb.CommitOffsetsRequest { return s.offsetsOf(j, handled) })
}
