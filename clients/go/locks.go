package thalweg

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
)

const (
	settlementsPerRequest = 1_000
	// A handler that still runs this long after its timeout is stuck. Its job must not block the worker for ever.
	stuckAfter = time.Second
	// Only so many stuck handlers do not count towards the concurrency.
	maxStuck = 100
)

// lock is the lock of one job.
type lock struct {
	TopicPartition
	offset int64
	// Tells the records of a recreated topic apart.
	timestamp     time.Time
	deliveryCount uint32
	id            uint64
	renewInterval time.Duration
	// Zero while a renewal is unanswered, and after one was refused.
	renewAt time.Time
	// Zero without a job timeout.
	timeoutAt time.Time
	// Ends the context of the handler. Nil if the job has not begun.
	cancel context.CancelCauseFunc
}

// pendingSettlement is a settlement that the server has not confirmed.
type pendingSettlement struct {
	*pb.Settlement
	lock *lock
	// Whether it was sent before. That attempt may have ended the lock.
	isRepeated bool
}

// locks is the state of a queue's worker: its locks, their settlements, and its credit. It does no I/O.
type locks struct {
	log         *slog.Logger
	concurrency int
	// Whether the current stream has started.
	isConnected bool
	// The locks of running jobs.
	held       map[*lock]bool
	stuck      map[*lock]bool
	unsent     []pendingSettlement
	unanswered map[uint64][]pendingSettlement
	// The next tick sends these settlements again.
	failed        []pendingSettlement
	missingTopics []string
	credit        int
	settleID      uint64
}

func newLocks(log *slog.Logger, concurrency int) locks {
	return locks{
		log: log, concurrency: concurrency,
		held: map[*lock]bool{}, stuck: map[*lock]bool{}, unanswered: map[uint64][]pendingSettlement{},
	}
}

// connect begins to use a new stream.
func (s *locks) connect(started *pb.WorkStarted) {
	s.isConnected, s.credit = true, 0
	if len(started.MissingTopics) > 0 && !slices.Equal(started.MissingTopics, s.missingTopics) {
		s.log.Warn("thalweg: waiting for topics that do not exist", "topics", started.MissingTopics)
	}
	s.missingTopics = started.MissingTopics
}

// disconnect keeps the unanswered settlements for the next stream. Running jobs go on.
func (s *locks) disconnect() {
	s.isConnected = false
	for _, pending := range s.unanswered {
		for _, one := range pending {
			s.unsent = append(s.unsent, pendingSettlement{one.Settlement, one.lock, true})
		}
	}
	clear(s.unanswered)
}

// hold adds the lock of a delivered record. If the handler of an earlier delivery still runs and has not timed out, it
// gets the lock, and hold returns nil.
func (s *locks) hold(delivery *pb.Delivery, record *Record, now time.Time) *lock {
	s.credit--
	interval := time.Duration(delivery.LockMs) * time.Millisecond / 3
	l := &lock{
		TopicPartition: TopicPartition{record.Topic, record.Partition}, offset: record.Offset, timestamp: record.Timestamp,
		deliveryCount: delivery.DeliveryCount, id: delivery.LockId, renewInterval: interval, renewAt: now.Add(interval),
	}
	if earlier := s.earlierDelivery(l, now); earlier != nil {
		earlier.id, earlier.renewInterval, earlier.renewAt = l.id, l.renewInterval, l.renewAt
		return nil
	}
	if delivery.TimeoutMs != nil {
		l.timeoutAt = now.Add(time.Duration(*delivery.TimeoutMs) * time.Millisecond)
	}
	s.held[l] = true
	return l
}

func (s *locks) earlierDelivery(next *lock, now time.Time) *lock {
	if next.deliveryCount == 1 {
		return nil
	}
	for l := range s.held {
		isSame := l.offset == next.offset && l.TopicPartition == next.TopicPartition && l.timestamp.Equal(next.timestamp)
		isInTime := l.timeoutAt.IsZero() || now.Before(l.timeoutAt)
		if isSame && isInTime && l.deliveryCount < next.deliveryCount {
			return l
		}
	}
	return nil
}

// isBusy tells whether a handler runs that is not stuck.
func (s *locks) isBusy() bool { return len(s.held) > len(s.stuck) }

// settled applies an answer. It returns an error that ends the worker.
func (s *locks) settled(answer *pb.WorkSettled, now time.Time) *Error {
	sent := s.unanswered[answer.SettleId]
	if answer.Error != nil && !answer.Error.Retriable {
		return fromField(answer.Error)
	}
	failures := map[int]*pb.Error{}
	for _, failure := range answer.Failures {
		failures[int(failure.Index)] = failure.Error
	}
	for index, one := range sent {
		switch err := fromField(cmp.Or(answer.Error, failures[index])); {
		case err != nil && err.Retriable:
			s.failed = append(s.failed, pendingSettlement{one.Settlement, one.lock, true})
		case err == nil:
			one.lock.renewAt = now.Add(one.lock.renewInterval)
		case !s.isObsolete(one):
			write := s.log.Warn
			if one.isRepeated && !s.held[one.lock] {
				write = s.log.Info
			}
			write("thalweg: cannot renew or settle a job", "topic", one.Topic, "partition", one.Partition, "offset", one.Offset, "error", err)
			if err.is("LOCK_LOST") && one.lock.cancel != nil {
				one.lock.cancel(err)
			}
		}
	}
	delete(s.unanswered, answer.SettleId)
	return nil
}

// isObsolete tells whether the settlement is a renewal whose job has ended, or has got a new lock.
func (s *locks) isObsolete(one pendingSettlement) bool {
	return one.Outcome == pb.Outcome_OUTCOME_RENEW && (!s.held[one.lock] || one.LockId != one.lock.id)
}

// finish ends a job with its outcome.
func (s *locks) finish(l *lock, settlement *pb.Settlement) {
	delete(s.held, l)
	delete(s.stuck, l)
	s.add(l, settlement)
}

func (s *locks) add(l *lock, settlement *pb.Settlement) {
	settlement.Topic, settlement.Partition, settlement.Offset, settlement.LockId = l.Topic, l.Partition, l.offset, l.id
	s.unsent = append(s.unsent, pendingSettlement{settlement, l, false})
}

// tick adds the renewals that are due, and the settlements to repeat.
func (s *locks) tick(now time.Time) {
	s.unsent, s.failed = append(s.unsent, s.failed...), nil
	for l := range s.held {
		if !l.timeoutAt.IsZero() && now.Sub(l.timeoutAt) >= stuckAfter {
			s.stuck[l] = true
		}
		if !l.renewAt.IsZero() && !l.renewAt.After(now) {
			l.renewAt = time.Time{}
			s.add(l, &pb.Settlement{Outcome: pb.Outcome_OUTCOME_RENEW})
		}
	}
}

// request returns the next message for the stream, or nil.
func (s *locks) request(isStopping bool) *pb.WorkRequest {
	if !s.isConnected {
		return nil
	}
	request := &pb.WorkRequest{}
	capacity := s.concurrency + min(len(s.stuck), maxStuck)
	if free := capacity - len(s.held) - s.credit; free > 0 && !isStopping {
		request.Credit, s.credit = uint32(free), s.credit+free
	}
	s.unsent = slices.DeleteFunc(s.unsent, s.isObsolete)
	if count := min(len(s.unsent), settlementsPerRequest); count > 0 {
		s.settleID++
		request.SettleId = s.settleID
		s.unanswered[s.settleID], s.unsent = s.unsent[:count:count], s.unsent[count:]
		for _, one := range s.unanswered[s.settleID] {
			request.Settlements = append(request.Settlements, one.Settlement)
		}
	} else if request.Credit == 0 {
		return nil
	}
	return request
}

// unsettled returns the number of jobs whose outcome the server has not confirmed.
func (s *locks) unsettled() (count int) {
	all := slices.Concat(s.unsent, s.failed)
	for _, pending := range s.unanswered {
		all = append(all, pending...)
	}
	for _, one := range all {
		if one.Outcome != pb.Outcome_OUTCOME_RENEW {
			count++
		}
	}
	return count
}
