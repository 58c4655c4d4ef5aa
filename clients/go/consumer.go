package thalweg

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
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
	// ManualCommit lets only [Consumer.Commit] commit the records that the application gets. By default, finished records
	// are committed.
	ManualCommit bool
	// OnAssigned gets the member's new partitions, before their first record. It may call [Consumer.SeekTo].
	OnAssigned PartitionsFunc
	// OnRevoked gets the partitions that the member gives back or has lost, after their last record. It may commit.
	OnRevoked PartitionsFunc
}

// PartitionsFunc gets a change of a member's partitions. It runs where the handler or the loop runs. An error stops the
// consumer.
type PartitionsFunc func(context.Context, []TopicPartition) error

// Health is the state of a consumer, for a health check.
type Health struct {
	// Problem tells why the consumer is not a working member of its group. It is nil if it is one.
	Problem error
	// Partitions are those that it reads. A healthy member has none if the group has more members than partitions.
	Partitions []TopicPartition
}

// Consumer reads topics as a member of a group, and commits only finished records.
//
// Each call of Records, Run, RunBatches or Transform joins the group. When the context of the call ends, the member finishes its current records,
// commits and leaves. That is not an error.
type Consumer struct {
	client  *Client
	group   string
	topics  []string
	options ConsumerOptions

	mu sync.Mutex
	// The members of the calls that run.
	members []*subscription
}

// Consumer returns a consumer of the topics. The members of the group share their partitions. The options may be nil.
func (c *Client) Consumer(group string, topics []string, options *ConsumerOptions) *Consumer {
	o := orZero(options)
	o.JobTimeout = cmp.Or(o.JobTimeout, time.Hour)
	return &Consumer{client: c, group: group, topics: slices.Clone(topics), options: o}
}

// check refuses options that are mistakes.
func (c *Consumer) check(isTransactional bool) *Error {
	o := c.options
	if isTransactional && o.CommitInterval != 0 {
		return invalid("CommitInterval has no effect in Transform, whose transactions commit the offsets")
	}
	return cmp.Or(checkUnit("CommitInterval", o.CommitInterval), checkUnit("JobTimeout", o.JobTimeout), checkUnit("SessionTimeout", o.SessionTimeout))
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
		if err := c.check(false); err != nil {
			yield(nil, err)
			return
		}
		s, ctx := c.subscribe(ctx, false, false), context.WithoutCancel(ctx)
		j := s.next(ctx, nil, 1, -1)
		defer func() {
			if j == nil {
				return
			}
			s.abandon(j, nil)
			if err := s.wait(); err != nil {
				s.member.log.Error("thalweg: the consumer has failed", "error", err)
			}
		}()
		for ; j != nil; j = s.next(ctx, j, 1, -1) {
			if len(j.records) > 0 && !yield(&j.records[0], nil) {
				return
			}
		}
		if err := s.wait(); err != nil {
			yield(nil, err)
		}
	}
}

// Transform calls the handler for each record until the context ends, so that the messages it sends count exactly once.
//
// Each transaction commits the sent messages together with the offsets of their input. After an aborted transaction,
// the handler gets that input again. If the handler fails, the transaction is aborted, and Transform returns HANDLER_FAILED.
// After a retriable [Error] other than UNKNOWN_TOPIC, it goes on.
//
// Of two processes with the same ids, one goes on. With an InstanceID, the later one gets FENCED_INSTANCE. Otherwise the
// earlier one gets PRODUCER_FENCED.
func (c *Consumer) Transform(ctx context.Context, producer *TransactionalProducer, handler func(context.Context, *Record, *Transaction) error) error {
	if handler == nil || producer == nil {
		return &Error{Code: "INVALID_REQUEST", Message: "the producer or the handler is nil"}
	}
	if err := cmp.Or(c.check(true), producer.sender.mistake); err != nil {
		return err
	}
	s := c.subscribe(ctx, true, false)
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	go func() {
		// Taking the id over fences its last process, so the group must first have accepted this one.
		if err := s.asMember(producer.takeOver); err != nil {
			s.abandon(nil, err)
		}
		timeouts := 0
		for j := s.next(ctx, nil, transactionRecords, -1); j != nil; j = s.next(ctx, j, transactionRecords, -1) {
			err := transformJob(ctx, s, j, producer, handler)
			failure, _ := errors.AsType[*Error](err)
			if failure.is("TRANSACTION_TIMED_OUT") {
				timeouts++
			} else if err == nil {
				timeouts = 0
			}
			isStopped := errors.Is(err, context.Canceled) && !failure.is("HANDLER_FAILED")
			if isStopped || (failure != nil && failure.Retriable && timeouts < maxTimeouts) {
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
			records := j.records[handled : handled+1]
			handle := func(ctx context.Context) error { return handler(ctx, &records[0], transaction) }
			if err := s.client.traced(ctx, handlerCall{records: records, group: s.memberOptions.GroupId}, handle); err != nil {
				// A transient error, as of a Send, is retried.
				if isTransient(err) {
					return err
				}
				return handlerFailed(records, err)
			}
		}
		return nil
	}, func() *pb.CommitOffsetsRequest { return s.offsetsOf(j, handled) }, func() (context.Context, context.CancelFunc) { return s.untilStop(ctx) })
}

// untilAnswered repeats a step before the start until the cluster answers, or the context ends.
func untilAnswered(ctx context.Context, step func(context.Context) *Error) *Error {
	for {
		if err := step(ctx); err == nil || !err.Retriable || err.is("UNKNOWN_TOPIC") || !sleep(ctx, tick) {
			return err
		}
	}
}

func unlessStopped(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func (c *Consumer) track(s *subscription, isRunning bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.members = slices.DeleteFunc(c.members, func(one *subscription) bool { return one == s }); isRunning {
		c.members = append(c.members, s)
	}
}

// controlled returns the member for a commit or a seek.
func (c *Consumer) controlled() (*subscription, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.members) != 1 || c.members[0].receiving.Err() != nil {
		return nil, &Error{Code: "CLOSED", Message: "commits and seeks work only while exactly one call of the consumer runs; at a stop, commit in OnRevoked"}
	}
	if c.members[0].member.isTransactional {
		return nil, &Error{Code: "INVALID_REQUEST", Message: "commits and seeks do not work in Transform, whose transactions decide the offsets"}
	}
	return c.members[0], nil
}

// Commit commits these records and all before them, and waits for the answer. It logs and returns false if some may be
// read again: because the member no longer has their partition, or because the cluster does not answer. In that case it
// goes on trying.
func (c *Consumer) Commit(ctx context.Context, records ...*Record) (bool, error) {
	s, err := c.controlled()
	if err != nil {
		return false, err
	}
	return s.commitByHand(ctx, records, false)
}

// CommitAll is like [Consumer.Commit] for all records that the application has got.
func (c *Consumer) CommitAll(ctx context.Context) (bool, error) {
	s, err := c.controlled()
	if err != nil {
		return false, err
	}
	return s.commitByHand(ctx, nil, true)
}

// SeekTo lets a partition of this member continue at an offset. Call it in a handler, a loop or OnAssigned.
func (c *Consumer) SeekTo(topic string, partition int32, offset int64) error {
	s, err := c.controlled()
	if err != nil {
		return err
	}
	if offset < 0 {
		return &Error{Code: "INVALID_REQUEST", Message: fmt.Sprintf("an offset is 0 or more, not %d", offset)}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.member.seek(place{topic, partition}, offset).orNil()
}

// Health tells whether the consumer is a working member of its group. Any goroutine may call it.
func (c *Consumer) Health() (health Health) {
	c.mu.Lock()
	defer c.mu.Unlock()
	isJoined := len(c.members) > 0
	for _, s := range c.members {
		s.mu.Lock()
		if s.running.Err() != nil {
			health.Problem = cmp.Or(s.failure, errors.New("the consumer is stopping"))
		}
		isJoined, health.Partitions = isJoined && s.member.isJoined, append(health.Partitions, s.member.assignment()...)
		s.mu.Unlock()
	}
	if cause := c.client.lastFailure.Load(); !isJoined && health.Problem == nil {
		if health.Problem = errors.New("the consumer is not in its group"); cause != nil {
			health.Problem = fmt.Errorf("%w: %w", health.Problem, cause)
		}
	}
	return health
}
