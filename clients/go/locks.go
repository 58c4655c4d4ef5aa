package thalweg

import (
	"context"
	"log/slog"
	"slices"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
)

const settlementsPerRequest = 1_000

// lock is the lock of one job.
type lock struct {
	TopicPartition
	offset        int64
	id            uint64
	renewInterval time.Duration
	// Zero while a renewal is unanswered, and after one was refused.
	renewAt time.Time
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
	unsent     []pendingSettlement
	unanswered map[uint64][]pendingSettlement
	// The next tick sends these settlements again.
	failed        []pendingSettlement
	missingTopics []string
	credit        int
	settleID      uint64
}

func newLocks(log *slog.Logger, concurrency int) locks {
	return locks{log: log, concurrency: concurrency, held: map[*lock]bool{}, unanswered: map[uint64][]pendingSettlement{}}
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

// hold adds the lock of a delivered record.
func (s *locks) hold(delivery *pb.Delivery, offset int64, now time.Time) *lock {
	interval := time.Duration(delivery.LockMs) * time.Millisecond / 3
	l := &lock{TopicPartition{delivery.Topic, delivery.Partition}, offset, delivery.LockId, interval, now.Add(interval), nil}
	s.held[l] = true
	s.credit--
	return l
}

// settled applies an answer. It returns an error that ends the worker.
func (s *locks) settled(answer *pb.WorkSettled, now time.Time) *Error {
	if answer.Error != nil && !answer.Error.Retriable {
		return fromField(answer.Error)
	}
	failures := map[int]*pb.Error{}
	for _, failure := range answer.Failures {
		failures[int(failure.Index)] = failure.Error
	}
	for index, one := range s.unanswered[answer.SettleId] {
		switch err := fromField(failures[index]); {
		case answer.Error != nil || err != nil && err.Retriable:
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

// isObsolete tells whether the settlement is a renewal whose job has ended.
func (s *locks) isObsolete(one pendingSettlement) bool {
	return one.Outcome == pb.Outcome_OUTCOME_RENEW && !s.held[one.lock]
}

// finish ends a job with its outcome.
func (s *locks) finish(l *lock, settlement *pb.Settlement) {
	delete(s.held, l)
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
	if free := s.concurrency - len(s.held) - s.credit; free > 0 && !isStopping {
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
