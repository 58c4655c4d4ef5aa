package thalweg

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
)

const (
	tick = 100 * time.Millisecond
	// The broker sends a heartbeat every 3 s. A stream that is silent for this long is replaced.
	silence = 12 * time.Second
	// The time limit for leaving, and for a commit that will be repeated.
	shortTimeout = 3 * time.Second
	// After a stop, a job waits so long for its dead letter or its transaction.
	lastWait            = 5 * time.Second
	chunkBytes          = 256 << 10
	maxCommitPartitions = 10_000
)

var notAMember = []string{"UNKNOWN_MEMBER", "FENCED_MEMBER_EPOCH", "STALE_MEMBER_EPOCH"}

// stream is one Subscribe call. The subscription's lock guards it.
type stream struct {
	ctx    context.Context
	cancel context.CancelFunc
	// The commands to send. Nil half-closes the stream.
	commands    []*pb.SubscribeRequest
	hasCommands chan struct{}
	silentTicks int
}

func (st *stream) send(command *pb.SubscribeRequest) {
	st.commands = append(st.commands, command)
	select {
	case st.hasCommands <- struct{}{}:
	default:
	}
}

// subscription keeps a member in its group, and gives out its jobs. One goroutine reads the stream. Another one commits,
// watches the time, and leaves.
type subscription struct {
	client        *Client
	options       ConsumerOptions
	memberOptions *pb.MemberOptions
	// When it ends, no further job begins.
	running context.Context
	stop    context.CancelFunc
	// Ends when the last commit is done.
	receiving     context.Context
	stopReceiving context.CancelFunc
	// Closed when the member has left.
	ended chan struct{}

	mu      sync.Mutex
	changed sync.Cond
	member  member
	stream  *stream
	failure error
	hasLeft bool
	// While a failed batch is handled record by record: those that the handler has got so far.
	handedSingly []*Record

	// Whether several handlers run at the same time.
	hasManyWorkers bool

	// The number of offsets that the group has refused, because the member had lost their partitions.
	refusals   atomic.Int64
	committing turn
	commits    uint64
}

// subscribe joins the group. The member stops when the context ends.
func (c *Consumer) subscribe(ctx context.Context, isTransactional, hasManyWorkers bool) *subscription {
	s := &subscription{client: c.client, options: c.options, memberOptions: c.memberOptions(), ended: make(chan struct{})}
	s.hasManyWorkers, s.committing = hasManyWorkers, make(turn, 1)
	s.member = newMember(c.client.log.With("group", c.group), c.options, isTransactional)
	s.changed.L = &s.mu
	s.running, s.stop = context.WithCancel(ctx)
	s.receiving, s.stopReceiving = context.WithCancel(context.Background())
	c.track(s, true)
	received := make(chan struct{})
	go func() {
		defer close(received)
		if err := s.receive(); err != nil {
			s.abandon(nil, err)
		}
	}()
	go func() {
		defer close(s.ended)
		defer c.track(s, false)
		s.abandon(nil, s.watch())
		s.abandon(nil, s.commit(c.client.ctx, c.client.timeout).orNil())
		s.leave(received)
	}()
	return s
}

// asMember repeats a step until the cluster answers, or the member stops. The step runs only while the member has its
// place in the group.
func (s *subscription) asMember(step func(context.Context) *Error) *Error {
	for st := s.joinedStream(); st != nil; st = s.joinedStream() {
		ctx, cancel := outliving(s.running, st.ctx, 0)
		err := untilAnswered(ctx, step)
		isInterrupted := ctx.Err() != nil
		cancel()
		if err == nil || !isInterrupted {
			return err
		}
	}
	return nil
}

// joinedStream waits until the member is in its group. It returns nil after a stop.
func (s *subscription) joinedStream() *stream {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; s.running.Err() == nil; s.changed.Wait() {
		if s.member.isJoined && s.stream.ctx.Err() == nil {
			return s.stream
		}
	}
	return nil
}

// next finishes a job and takes the next one with records. It runs the callbacks before that, and returns nil after a
// stop. With a maxWait of 0 or more, the job is a batch of several partitions.
func (s *subscription) next(ctx context.Context, j *job, limit int, maxWait time.Duration) *job {
	for {
		if j = s.nextJob(j, limit, maxWait); j == nil || j.notice == nil {
			return j
		}
		if err := j.notice(ctx); err != nil {
			s.abandon(j, err)
		}
	}
}

func (s *subscription) nextJob(finished *job, limit int, maxWait time.Duration) *job {
	s.mu.Lock()
	defer s.mu.Unlock()
	if finished != nil {
		if s.member.finish(finished); finished.notice != nil || len(finished.others) > 0 {
			s.changed.Broadcast()
		}
	}
	for s.running.Err() == nil {
		j := s.member.takeNotice()
		if j == nil && maxWait < 0 {
			j = s.member.take(limit)
		} else if j == nil {
			due := s.member.batchDue
			if j = s.member.takeBatch(limit, maxWait, s.client.clock.now()); j != nil {
				// Another worker must watch the time of the remaining records.
				s.changed.Broadcast()
			} else if due.IsZero() && !s.member.batchDue.IsZero() {
				time.AfterFunc(maxWait, s.wake)
			}
		}
		if j != nil {
			return j
		}
		s.changed.Wait()
	}
	s.member.stop()
	return s.member.takeNotice()
}

func (s *subscription) wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed.Broadcast()
}

// untilStop returns a context for the last waits of a job. It ends some seconds after a stop.
func (s *subscription) untilStop(ctx context.Context) (context.Context, context.CancelFunc) {
	return outliving(ctx, s.running, lastWait)
}

// commitByHand commits for the application. It tells whether the group has confirmed all records.
func (s *subscription) commitByHand(ctx context.Context, records []*Record, commitsAll bool) (bool, error) {
	if commitsAll && s.hasManyWorkers {
		return false, &Error{Code: "INVALID_REQUEST", Message: "with a Concurrency above 1, name the records to commit"}
	}
	s.mu.Lock()
	if commitsAll && s.handedSingly != nil {
		records, commitsAll = s.handedSingly, false
	}
	hasAll, refusals := s.member.mark(records, commitsAll), s.refusals.Load()
	s.mu.Unlock()
	waiting, cancel := s.untilStop(ctx)
	defer cancel()
	err := s.commit(waiting, s.client.timeout)
	if err != nil && ctx.Err() == nil && (err.Retriable || waiting.Err() != nil) {
		s.member.log.Warn("thalweg: cannot commit; retrying", "error", err)
		return false, nil
	}
	return err == nil && hasAll && refusals == s.refusals.Load(), err.orNil()
}

// handSingly notes a record of a failed batch that the handler gets alone. Nil ends the batch.
func (s *subscription) handSingly(record *Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.handedSingly = append(s.handedSingly, record); record == nil {
		s.handedSingly = nil
	}
}

// abandon stops the member, and leaves the job uncommitted. Both arguments may be nil.
func (s *subscription) abandon(j *job, failure error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stop()
	if s.failure == nil {
		s.failure = failure
	}
	s.member.abandon(j)
	s.member.dropNotices()
	s.changed.Broadcast()
}

// undoSeeks takes back the seeks of a failed attempt.
func (s *subscription) undoSeeks(records []Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.member.undoSeeks(records)
}

// rewind leaves the job unfinished, and reads all partitions again from their committed offsets.
func (s *subscription) rewind(j *job) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.member.abandon(j)
	s.disconnect()
}

// offsetsOf returns the commit of the first records of a job, and leaves the others to a later job. The group refuses
// the commit if another member has had the partition since.
func (s *subscription) offsetsOf(j *job, handled int) *pb.CommitOffsetsRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.member.shorten(j, handled)
	return s.commitRequest(j.memberEpoch, j.partition.offsetToCommit(j.nextOffset, j.leaderEpoch))
}

// wait returns the first failure after the member has left.
func (s *subscription) wait() error {
	<-s.ended
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failure
}

// disconnect needs the lock.
func (s *subscription) disconnect() {
	if s.stream != nil {
		s.stream.cancel()
	}
	s.stream = nil
	s.member.disconnect()
	s.changed.Broadcast()
}

func (s *subscription) receive() error {
	for failures := 0; ; {
		began := s.client.clock.now()
		err := s.readStream()
		if s.receiving.Err() != nil {
			return nil
		}
		if err != nil {
			if !err.Retriable && !err.is(notAMember...) {
				return err
			}
			if failures++; s.client.clock.since(began) > shortTimeout {
				failures = 1
			}
			if failures%30 == 1 {
				s.member.log.Warn("thalweg: reconnecting", "error", err)
			}
		}
		// The new stream begins at the committed offsets.
		if err := s.tryCommit(); err != nil || !sleep(s.receiving, pauseAfter(failures)) {
			return err
		}
	}
}

func (s *subscription) readStream() *Error {
	ctx, cancel := context.WithCancel(s.client.ctx)
	defer cancel()
	st := &stream{ctx: ctx, cancel: cancel, hasCommands: make(chan struct{}, 1)}
	start := &pb.SubscribeStart{Options: s.memberOptions, MaxChunkBytes: new(uint32(chunkBytes))}
	st.send(&pb.SubscribeRequest{Command: &pb.SubscribeRequest_Start{Start: start}})
	s.mu.Lock()
	if s.receiving.Err() != nil {
		s.mu.Unlock()
		return nil
	}
	s.stream = st
	s.member.connect(st.send)
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.disconnect()
	}()

	ctx, err := s.client.authorize(withItemErrors(ctx))
	if err != nil {
		return err
	}
	at := s.client.link()
	call, status := pb.NewGroupServiceClient(at).Subscribe(ctx)
	if status != nil {
		return s.client.failed(at, status, nil)
	}
	go s.writeStream(ctx, st, call)
	for {
		event, status := call.Recv()
		s.mu.Lock()
		isCurrent := s.stream == st
		if isCurrent && status == nil {
			st.silentTicks = 0
			if s.receiving.Err() == nil {
				err = s.member.handle(event)
			}
			s.changed.Broadcast()
		}
		s.hasLeft = errors.Is(status, io.EOF)
		s.mu.Unlock()
		if err != nil || !isCurrent || errors.Is(status, io.EOF) {
			return err
		}
		if status != nil {
			return s.client.failed(at, status, call.Trailer())
		}
	}
}

// writeStream sends the commands. After an error, Recv tells the cause.
func (s *subscription) writeStream(ctx context.Context, st *stream, call pb.GroupService_SubscribeClient) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-st.hasCommands:
		}
		s.mu.Lock()
		commands := st.commands
		st.commands = nil
		s.mu.Unlock()
		for _, command := range commands {
			if command == nil {
				_ = call.CloseSend()
				return
			}
			if call.Send(command) != nil {
				return
			}
		}
	}
}

// watch runs until the member stops and no job runs.
func (s *subscription) watch() error {
	committedAt, aliveAt := s.client.clock.now(), s.client.clock.now()
	for {
		time.Sleep(tick)
		now := s.client.clock.now()
		s.mu.Lock()
		jobs := s.member.jobs()
		isStopping := s.running.Err() != nil
		if isStopping {
			s.member.stop()
		}
		// This also covers a batch's timer that has fired while the process was frozen.
		if isStopping || !s.member.batchDue.IsZero() {
			s.changed.Broadcast()
		}
		isIdle, err := isStopping && len(jobs) == 0 && len(s.member.notices) == 0, s.checkJobs(jobs, now)
		needsCommit := s.member.giveBack()
		if st := s.stream; st != nil {
			if st.silentTicks++; time.Duration(st.silentTicks)*tick > silence {
				st.cancel()
			} else if now.Sub(aliveAt) > min(s.options.JobTimeout/4, 10*time.Second) {
				aliveAt = now
				st.send(&pb.SubscribeRequest{Command: &pb.SubscribeRequest_Alive{Alive: &pb.SubscribeAlive{}}})
			}
		}
		s.mu.Unlock()
		if isIdle || err != nil {
			return err
		}
		if needsCommit || now.Sub(committedAt) >= cmp.Or(s.options.CommitInterval, 5*time.Second) {
			committedAt = now
			if err := s.tryCommit(); err != nil {
				return err
			}
		}
	}
}

func (s *subscription) checkJobs(jobs []*job, now time.Time) error {
	for _, j := range jobs {
		if j.firstSeen = cmp.Or(j.firstSeen, now); now.Sub(j.firstSeen) > s.options.JobTimeout {
			text := fmt.Sprintf("%v at offset %d was not finished within the JobTimeout of %v", j.partition.place, j.partition.done, s.options.JobTimeout)
			err := &Error{Code: "JOB_TIMED_OUT", Message: text}
			s.member.log.Error("thalweg: leaving the group", "error", err)
			return err
		}
	}
	return nil
}

func (s *subscription) commitRequest(epoch int32, offsets ...*pb.OffsetToCommit) *pb.CommitOffsetsRequest {
	o := s.memberOptions
	return &pb.CommitOffsetsRequest{GroupId: o.GroupId, MemberId: o.MemberId, InstanceId: o.InstanceId, MemberEpoch: epoch, Offsets: offsets}
}

func (s *subscription) tryCommit() error {
	err := s.commit(s.client.ctx, shortTimeout)
	if err != nil && err.Retriable {
		s.member.log.Warn("thalweg: cannot commit; retrying", "error", err)
		return nil
	}
	return err.orNil()
}

// commit commits all finished records. Partitions that the member has lost cause only a warning.
func (s *subscription) commit(ctx context.Context, timeout time.Duration) *Error {
	if !s.committing.take(ctx) {
		return s.client.endedWithCause(ctx)
	}
	defer s.committing.release()
	s.mu.Lock()
	epoch, uncommitted := s.member.epoch, s.member.uncommitted()
	s.mu.Unlock()
	for offsets := range slices.Chunk(uncommitted, maxCommitPartitions) {
		request := s.commitRequest(epoch)
		for _, one := range offsets {
			request.Offsets = append(request.Offsets, one.offset)
		}
		// The numbers keep a late request from replacing a newer one.
		s.commits++
		request.CommitNumber, request.CommitLife = new(s.commits), new(uint64(1))
		var answer pb.CommitOffsetsResponse
		errs := []*Error{s.client.call(ctx, timeout, pb.GroupService_CommitOffsets_FullMethodName, request, &answer)}
		for _, result := range answer.Results {
			errs = append(errs, fromField(result.Error))
		}
		for _, err := range errs {
			if err.is(notAMember...) || err.is("UNKNOWN_TOPIC") {
				s.member.log.Warn("thalweg: finished records will be read again", "error", err)
				s.refusals.Add(1)
			} else if err != nil {
				return err
			}
		}
		s.mu.Lock()
		s.member.markCommitted(offsets)
		s.mu.Unlock()
	}
	return nil
}

// leave half-closes the stream. If that does not work, it makes a call.
func (s *subscription) leave(received <-chan struct{}) {
	s.mu.Lock()
	s.stopReceiving()
	s.member.disconnect()
	if s.stream != nil {
		s.stream.send(nil)
	}
	s.mu.Unlock()
	select {
	case <-received:
	case <-time.After(shortTimeout):
	}
	s.mu.Lock()
	s.disconnect()
	hasLeft := s.hasLeft
	s.mu.Unlock()
	if o := s.memberOptions; !hasLeft {
		request := &pb.LeaveRequest{GroupId: o.GroupId, MemberId: o.MemberId, InstanceId: o.InstanceId, ForNow: o.InstanceId != ""}
		// After a failure, the member leaves when its session ends.
		_ = s.client.call(s.client.ctx, shortTimeout, pb.GroupService_Leave_FullMethodName, request, &pb.LeaveResponse{})
	}
}
