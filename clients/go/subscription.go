package thalweg

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
)

const (
	tick = 100 * time.Millisecond
	// The broker sends a heartbeat every 3 s. A stream that is silent for this long is replaced.
	silence = 12 * time.Second
	// The time limit for leaving, and for a commit that will be repeated.
	shortTimeout        = 3 * time.Second
	chunkBytes          = 256 << 10
	maxCommitPartitions = 10_000
)

var notAMember = []string{"UNKNOWN_MEMBER", "FENCED_MEMBER_EPOCH", "STALE_MEMBER_EPOCH"}

// stream is one Subscribe call. The subscription's lock guards it.
type stream struct {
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

	commitMu sync.Mutex
	commits  uint64
}

// subscribe joins the group. The member stops when the context ends.
func (c *Consumer) subscribe(ctx context.Context, isTransactional bool) *subscription {
	s := &subscription{client: c.client, options: c.options, memberOptions: c.memberOptions(), ended: make(chan struct{})}
	s.member = newMember(c.client.log.With("group", c.group), isTransactional)
	s.changed.L = &s.mu
	s.running, s.stop = context.WithCancel(ctx)
	s.receiving, s.stopReceiving = context.WithCancel(context.Background())
	received := make(chan struct{})
	go func() {
		defer close(received)
		s.abandon(nil, s.receive())
	}()
	go func() {
		defer close(s.ended)
		s.abandon(nil, s.watch())
		s.abandon(nil, s.commit(c.client.timeout).orNil())
		s.leave(received)
	}()
	return s
}

// next finishes a job and takes the next one. It returns nil after a stop.
func (s *subscription) next(finished *job, limit int) *job {
	s.mu.Lock()
	defer s.mu.Unlock()
	if finished != nil {
		s.member.finish(finished)
	}
	for s.running.Err() == nil {
		if j := s.member.take(limit); j != nil {
			return j
		}
		s.changed.Wait()
	}
	return nil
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
	s.changed.Broadcast()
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
}

func (s *subscription) receive() error {
	for failures := 0; ; {
		began := time.Now()
		err := s.readStream()
		if s.receiving.Err() != nil {
			return nil
		}
		if err != nil {
			if !err.Retriable && !err.is(notAMember...) {
				return err
			}
			if failures++; time.Since(began) > shortTimeout {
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
	st := &stream{cancel: cancel, hasCommands: make(chan struct{}, 1)}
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

	ctx, err := s.client.authorize(ctx)
	if err != nil {
		return err
	}
	at := s.client.current.Load()
	call, status := pb.NewGroupServiceClient(s.client.connections[at]).Subscribe(ctx)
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
				s.member.handle(event)
			}
			s.changed.Broadcast()
		}
		s.hasLeft = errors.Is(status, io.EOF)
		s.mu.Unlock()
		if !isCurrent || errors.Is(status, io.EOF) {
			return nil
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
	committedAt, aliveAt := time.Now(), time.Now()
	for {
		time.Sleep(tick)
		now := time.Now()
		s.mu.Lock()
		jobs := s.member.jobs()
		isIdle, err := s.running.Err() != nil && len(jobs) == 0, s.checkJobs(jobs, now)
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
		if needsCommit || now.Sub(committedAt) >= s.options.CommitInterval {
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
	err := s.commit(shortTimeout)
	if err != nil && err.Retriable {
		s.member.log.Warn("thalweg: cannot commit; retrying", "error", err)
		return nil
	}
	return err.orNil()
}

// commit commits all finished records. Partitions that the member has lost cause only a warning.
func (s *subscription) commit(timeout time.Duration) *Error {
	s.commitMu.Lock()
	defer s.commitMu.Unlock()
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
		errs := []*Error{s.client.call(s.client.ctx, timeout, pb.GroupService_CommitOffsets_FullMethodName, request, &answer)}
		for _, result := range answer.Results {
			errs = append(errs, fromField(result.Error))
		}
		for _, err := range errs {
			if err.is(notAMember...) || err.is("UNKNOWN_TOPIC") {
				s.member.log.Warn("thalweg: finished records will be read again", "error", err)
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
