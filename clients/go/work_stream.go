package thalweg

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
)

// workStream keeps a worker connected to its queue. One goroutine reads the stream, and one writes it. The goroutine of
// [Worker.Run] watches the time, and ends the stream.
type workStream struct {
	client *Client
	start  *pb.WorkStart
	// Runs a job, and calls settle once. It does not return if the handler ends its goroutine.
	handle func(ctx context.Context, job *Job, settle func(*pb.Settlement))
	// Ends when no further job may begin.
	taking context.Context
	// The parent of the handlers' contexts. It ends if the worker fails.
	handling context.Context

	mu          sync.Mutex
	hasRequests sync.Cond
	locks       locks
	// Whether the stream must be half-closed.
	isLeaving bool
}

func (s *workStream) run(ctx context.Context) error {
	taking, stop := context.WithCancel(ctx)
	defer stop()
	handling, fail := context.WithCancelCause(context.WithoutCancel(ctx))
	defer fail(nil)
	receiving, disconnect := context.WithCancel(s.client.ctx)
	defer disconnect()
	s.taking, s.handling, s.hasRequests.L = taking, handling, &s.mu
	received := make(chan struct{})
	go func() {
		defer close(received)
		if err := s.receive(receiving); err != nil {
			stop()
			fail(err)
		}
	}()

	s.tickUntil(func() bool { return taking.Err() != nil && !s.locks.isBusy() })
	limit, cancel := s.client.clock.withDeadline(handling, s.client.clock.now().Add(s.client.timeout))
	defer cancel()
	s.tickUntil(func() bool { return s.locks.unsettled() == 0 || limit.Err() != nil })
	s.mu.Lock()
	unsettled, isConnected := s.locks.unsettled(), s.locks.isConnected
	s.isLeaving = true
	s.hasRequests.Broadcast()
	s.mu.Unlock()
	if isConnected {
		select {
		case <-received:
		case <-limit.Done():
		}
	}
	if unsettled > 0 {
		text := fmt.Sprintf("%d job(s) are not settled, and may be delivered again; the last failure: %v", unsettled, s.client.lastFailure.Load())
		fail(&Error{Code: "CONNECTION_FAILED", Message: text, Retriable: true, MaybeWritten: true})
	}
	return context.Cause(handling)
}

// tickUntil calls isOver with the lock.
func (s *workStream) tickUntil(isOver func() bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for !isOver() {
		s.locks.tick(time.Now())
		s.hasRequests.Broadcast()
		s.mu.Unlock()
		time.Sleep(tick)
		s.mu.Lock()
	}
}

// receive replaces broken streams until the worker leaves. It returns an error that is not retriable.
func (s *workStream) receive(ctx context.Context) *Error {
	for failures := 0; ; {
		began := s.client.clock.now()
		err := s.readStream(ctx)
		s.mu.Lock()
		s.locks.disconnect()
		s.hasRequests.Broadcast()
		isLeaving := s.isLeaving
		s.mu.Unlock()
		if isLeaving {
			return nil
		}
		if ctx.Err() != nil {
			return &Error{Code: "CLOSED", Message: "the client is closed"}
		}
		if err != nil && !err.Retriable {
			return err
		}
		if failures++; s.client.clock.since(began) > shortTimeout {
			failures = 1
		}
		if failures%30 == 1 {
			s.locks.log.Warn("thalweg: reconnecting", "error", err)
		}
		sleep(ctx, pauseAfter(failures))
	}
}

func (s *workStream) readStream(ctx context.Context) *Error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	authorized, err := s.client.authorize(withItemErrors(ctx))
	if err != nil {
		return err
	}
	at := s.client.link()
	call, status := pb.NewQueueServiceClient(at).Work(authorized)
	if status != nil {
		return s.client.failed(at, status, nil)
	}
	go s.writeStream(ctx, call)
	for {
		event, status := call.Recv()
		// A call that the worker has cancelled says nothing about the address.
		if errors.Is(status, io.EOF) || ctx.Err() != nil {
			return nil
		}
		if status != nil {
			return s.client.failed(at, status, call.Trailer())
		}
		if err := s.apply(event); err != nil {
			return err
		}
	}
}

func (s *workStream) apply(response *pb.WorkResponse) *Error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch event := response.Event.(type) {
	case *pb.WorkResponse_Started:
		s.locks.connect(event.Started)
		s.hasRequests.Broadcast()
	case *pb.WorkResponse_Delivered:
		for _, delivery := range event.Delivered.Deliveries {
			for _, record := range decodeRecords(delivery.Topic, delivery.Partition, delivery.Records) {
				l := s.locks.hold(delivery, &record, time.Now())
				if l == nil {
					continue
				}
				if s.taking.Err() == nil {
					s.begin(l, &Job{record, int(delivery.DeliveryCount), delivery.IsLastDelivery})
				} else {
					s.locks.finish(l, &pb.Settlement{Outcome: pb.Outcome_OUTCOME_RETURN})
				}
			}
		}
	case *pb.WorkResponse_Settled:
		return s.locks.settled(event.Settled, time.Now())
	}
	return nil
}

// begin starts the handler of a job. It needs the lock.
func (s *workStream) begin(l *lock, job *Job) {
	ctx, cancel := context.WithCancelCause(s.handling)
	l.cancel = cancel
	go func() {
		defer cancel(nil)
		if !l.timeoutAt.IsZero() {
			var stopTimer context.CancelFunc
			ctx, stopTimer = context.WithDeadlineCause(ctx, l.timeoutAt, errJobTimedOut)
			defer stopTimer()
		}
		s.handle(ctx, job, func(settlement *pb.Settlement) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.locks.finish(l, settlement)
			s.hasRequests.Broadcast()
		})
	}()
}

// writeStream sends messages that each have all that is ready. After an error, Recv tells the cause.
func (s *workStream) writeStream(ctx context.Context, call pb.QueueService_WorkClient) {
	for request := (&pb.WorkRequest{Start: s.start}); request != nil; request = s.nextRequest(ctx) {
		if call.Send(request) != nil {
			return
		}
	}
	if ctx.Err() == nil {
		_ = call.CloseSend()
	}
}

// nextRequest returns nil if the worker leaves, or the stream has ended.
func (s *workStream) nextRequest(ctx context.Context) *pb.WorkRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; ctx.Err() == nil && !s.isLeaving; s.hasRequests.Wait() {
		if request := s.locks.request(s.taking.Err() != nil); request != nil {
			return request
		}
	}
	return nil
}
