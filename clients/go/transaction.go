package thalweg

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
)

const (
	// After so long without a transaction, the id may have expired.
	renewAfter = 10 * time.Minute
	// An abort waits only so long. The next transaction repeats it, or the cluster's timeout ends the transaction.
	abortTimeout = 3 * time.Second
	settled      = pb.TransactionOutcome_TRANSACTION_OUTCOME_UNSPECIFIED
	commit       = pb.TransactionOutcome_TRANSACTION_OUTCOME_COMMIT
	abort        = pb.TransactionOutcome_TRANSACTION_OUTCOME_ABORT
)

// TransactionOptions are the options of a [TransactionalProducer].
type TransactionOptions struct {
	ProducerOptions
	// TransactionTimeout is how long a transaction may be open before the cluster aborts it. Default 60 s.
	TransactionTimeout time.Duration
}

// TransactionalProducer runs one transaction at a time. A later producer with the same id ends this one: it gets
// PRODUCER_FENCED.
type TransactionalProducer struct {
	sender    *sender
	timeoutMs uint32
	// Guards the two fields below.
	mu       sync.Mutex
	open     *Transaction
	isClosed bool
	// Held from the beginning of a transaction until it has ended. It guards the fields below.
	turn     turn
	identity *identity
	usedAt   time.Time
	// The outcome that the last transaction must still get.
	unsettled pb.TransactionOutcome
	// When and why the last transaction could not begin.
	failedAt time.Time
	failure  *Error
}

// TransactionalProducer returns a producer of transactions. Each process needs its own id, which it keeps through
// restarts. The options may be nil.
func (c *Client) TransactionalProducer(id string, options *TransactionOptions) *TransactionalProducer {
	o := orZero(options)
	sender := newSender(c, o.ProducerOptions, id)
	sender.mistake = cmp.Or(sender.mistake, checkUnit("TransactionTimeout", o.TransactionTimeout))
	timeoutMs := uint32(cmp.Or(o.TransactionTimeout, time.Minute).Milliseconds())
	return &TransactionalProducer{sender: sender, timeoutMs: timeoutMs, turn: make(turn, 1)}
}

// Transaction is an open transaction.
type Transaction struct {
	sender   *sender
	hasEnded atomic.Bool
	// Each Send holds it for reading.
	mu sync.RWMutex
	// The first error of a Send.
	failure atomic.Pointer[error]
}

// Send adds a message, as [Producer.Send] does. If Send returns an error, or the broker refuses the message, the commit
// fails.
func (t *Transaction) Send(ctx context.Context, topic string, message Message) (Delivery, error) {
	return t.add(func() (Delivery, error) { return t.sender.send(ctx, topic, &message) })
}

// SendAll adds messages, as [Producer.SendAll] does. After a conflict, the commit fails.
func (t *Transaction) SendAll(ctx context.Context, topic string, expectedOffset int64, messages ...Message) (Delivery, error) {
	return t.add(func() (Delivery, error) { return t.sender.sendAll(ctx, topic, expectedOffset, messages) })
}

func (t *Transaction) add(send func() (Delivery, error)) (Delivery, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.hasEnded.Load() {
		return Delivery{}, &Error{Code: "CLOSED", Message: "the transaction has ended"}
	}
	delivery, err := send()
	if err != nil {
		t.failure.CompareAndSwap(nil, new(err))
	}
	return delivery, err
}

// isTransient tells whether a new transaction may succeed after this failure. A missing topic would fail each further
// one too.
func isTransient(err error) bool {
	failure, _ := errors.AsType[*Error](err)
	return failure != nil && failure.Retriable && !failure.is("UNKNOWN_TOPIC")
}

// Transact calls fill in a new transaction. It commits if fill returns nil, and otherwise aborts and returns that error.
// It also aborts if the context ends before the commit begins. It returns at once when the context ends.
//
// If the commit fails with [Error.MaybeWritten], the outcome is unknown. After all other errors nothing counts.
func (p *TransactionalProducer) Transact(ctx context.Context, fill func(*Transaction) error) error {
	return p.transact(ctx, fill, nil, func() (context.Context, context.CancelFunc) { return context.WithCancel(ctx) })
}

// transact also commits the offsets, if that function is given. The beginning and the commit each get a context from waiting.
func (p *TransactionalProducer) transact(
	ctx context.Context, fill func(*Transaction) error, offsets func() *pb.CommitOffsetsRequest,
	waiting func() (context.Context, context.CancelFunc),
) error {
	beginning, cancel := waiting()
	defer cancel()
	transaction, err := p.begin(beginning)
	if err != nil {
		return err
	}
	// This does nothing once the commit has begun. It also runs after a panic.
	defer p.abort(ctx, transaction)
	if err := fill(transaction); err != nil {
		return err
	}
	committing, cancel := waiting()
	defer cancel()
	return p.commit(committing, transaction, offsets)
}

var errClosedProducer = Error{Code: "CLOSED", Message: "the producer or its client is closed, which aborts an open transaction"}

func (p *TransactionalProducer) begin(ctx context.Context) (*Transaction, *Error) {
	if err := p.takeTurn(ctx); err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	// Shutdown sets its flag before it looks for producers.
	p.sender.client.transacting.Store(p, nil)
	if p.isClosed || p.sender.client.isClosed.Load() {
		p.turn.release()
		return nil, errClosedProducer.copy()
	}
	p.sender.beginTransaction(p.identity)
	p.open, p.unsettled = &Transaction{sender: p.sender}, abort
	return p.open, nil
}

// takeTurn waits for earlier transactions, and gets the identity for the next one. Calls at the same time share one failure.
func (p *TransactionalProducer) takeTurn(ctx context.Context) *Error {
	clock := &p.sender.client.clock
	began := clock.now()
	if !p.turn.take(ctx) {
		return p.sender.client.endedWithCause(ctx)
	}
	err := p.failure
	if !p.failedAt.After(began) {
		if err = p.prepare(ctx); err == nil {
			return nil
		}
		if err.MaybeWritten = false; ctx.Err() == nil {
			p.failedAt, p.failure = clock.now(), err
		}
	}
	p.turn.release()
	return err.copy()
}

// takeOver ends a transaction of an earlier process with this id, which would hold back the offsets of a group.
func (p *TransactionalProducer) takeOver(ctx context.Context) *Error {
	err := p.takeTurn(ctx)
	if err == nil {
		p.turn.release()
	}
	return err
}

// claim refuses further sends of a transaction. It tells whether the caller must call release; Close may have done that.
func (p *TransactionalProducer) claim(t *Transaction) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open != t {
		return false
	}
	p.open = nil
	t.hasEnded.Store(true)
	return true
}

// awaitSends waits until no Send is under way, or the context ends.
func (t *Transaction) awaitSends(ctx context.Context) {
	for !t.mu.TryLock() {
		if !sleep(ctx, time.Millisecond) {
			return
		}
	}
	t.mu.Unlock()
}

func (p *TransactionalProducer) commit(ctx context.Context, t *Transaction, offsets func() *pb.CommitOffsetsRequest) error {
	if !p.claim(t) {
		return errClosedProducer.copy()
	}
	defer p.release(ctx, t)
	t.awaitSends(ctx)
	if cause := t.failure.Load(); cause != nil {
		text := "a Send has failed: " + (*cause).Error()
		return &Error{Code: "TRANSACTION_ABORTED", Message: text, Retriable: isTransient(*cause), cause: *cause}
	}
	flushed := p.sender.flush(ctx)
	if ctx.Err() != nil {
		return p.sender.explain(ctx.Err())
	}
	err, _ := errors.AsType[*Error](flushed)
	if err == nil && offsets != nil {
		err = p.addOffsets(ctx, offsets())
	}
	if err == nil {
		p.unsettled = commit
		if err = p.end(ctx, p.sender.options.DeliveryTimeout); err == nil {
			return nil
		}
	}
	result := err.copy()
	// With these codes, the coordinator may have forgotten an earlier attempt.
	result.MaybeWritten = p.unsettled == commit && (err.Retriable || err.is("PRODUCER_FENCED", "UNKNOWN_TRANSACTIONAL_ID", "CLOSED"))
	result.Retriable = err.Retriable || err.is(notAMember...) ||
		err.is("TRANSACTION_ABORTED", "TRANSACTION_TIMED_OUT", "INVALID_PRODUCER_EPOCH", "OUT_OF_ORDER_SEQUENCE", "UNKNOWN_PRODUCER_ID")
	if !result.MaybeWritten {
		p.unsettled = abort
	}
	return result
}

func (p *TransactionalProducer) abort(ctx context.Context, t *Transaction) {
	if p.claim(t) {
		p.release(ctx, t)
	}
}

// release settles the transaction, and lets the next one begin. If the context ends, that goes on in the background.
func (p *TransactionalProducer) release(ctx context.Context, t *Transaction) {
	client, released := p.sender.client, make(chan struct{})
	go func() {
		defer close(released)
		aborted := &Error{Code: "TRANSACTION_ABORTED", Message: "the transaction was aborted"}
		// The first call makes room for the sends that wait, and the second one ends their messages.
		p.sender.giveUp(aborted)
		t.awaitSends(context.Background())
		p.sender.giveUp(aborted)
		if err := p.settle(client.ctx, abortTimeout); err != nil {
			client.log.Warn("thalweg: cannot end a transaction; it ends after its timeout", "error", err)
		}
		client.transacting.Delete(p)
		p.turn.release()
	}()
	select {
	case <-released:
	case <-ctx.Done():
	}
}

// Close aborts an open transaction, and refuses further ones. It waits for a running commit until the context ends.
func (p *TransactionalProducer) Close(ctx context.Context) error {
	p.mu.Lock()
	open := p.open
	p.isClosed = true
	p.mu.Unlock()
	if open != nil {
		p.sender.client.log.Warn("thalweg: closing aborts an open transaction", "id", p.sender.transactionalID)
		p.abort(ctx, open)
	}
	if !p.turn.take(ctx) {
		return p.sender.client.endedWithCause(ctx)
	}
	p.turn.release()
	return nil
}

// prepare ends the last transaction if necessary, and gets the identity for the next one.
func (p *TransactionalProducer) prepare(ctx context.Context) *Error {
	if p.sender.transactionalID == "" {
		return &Error{Code: "INVALID_REQUEST", Message: "the transactional id is empty"}
	}
	if p.sender.mistake != nil {
		return p.sender.mistake.copy()
	}
	timeout := p.sender.options.DeliveryTimeout
	if err := p.settle(ctx, timeout); err != nil || time.Since(p.usedAt) < renewAfter {
		return err
	}
	return p.renew(ctx, timeout)
}

// renew gets the next identity. The request names the current one, so it never fences a successor.
func (p *TransactionalProducer) renew(ctx context.Context, timeout time.Duration) *Error {
	next, err := p.sender.initProducer(ctx, timeout, p.identity, &p.timeoutMs)
	if err == nil {
		p.identity, p.usedAt, p.unsettled = next, time.Now(), settled
	}
	return err
}

func (p *TransactionalProducer) settle(ctx context.Context, timeout time.Duration) *Error {
	if p.unsettled == settled {
		return nil
	}
	if err := p.end(ctx, timeout); err == nil || err.Retriable || err.is("CLOSED") {
		return err
	}
	return p.renew(ctx, timeout)
}

func (p *TransactionalProducer) end(ctx context.Context, timeout time.Duration) *Error {
	request := &pb.EndTransactionRequest{
		TransactionalId: p.sender.transactionalID, ProducerId: p.identity.id, ProducerEpoch: p.identity.epoch, Outcome: p.unsettled,
	}
	var answer pb.EndTransactionResponse
	err := p.sender.client.call(ctx, timeout, pb.TransactionService_EndTransaction_FullMethodName, request, &answer)
	if err == nil {
		p.identity, p.usedAt, p.unsettled = &identity{answer.ProducerId, answer.ProducerEpoch}, time.Now(), settled
	}
	return err
}

func (p *TransactionalProducer) addOffsets(ctx context.Context, offsets *pb.CommitOffsetsRequest) *Error {
	request := &pb.AddOffsetsRequest{
		TransactionalId: p.sender.transactionalID, ProducerId: p.identity.id, ProducerEpoch: p.identity.epoch, Commit: offsets,
	}
	var answer pb.AddOffsetsResponse
	err := p.sender.client.call(ctx, p.sender.options.DeliveryTimeout, pb.TransactionService_AddOffsets_FullMethodName, request, &answer)
	for _, result := range answer.Results {
		err = cmp.Or(err, fromField(result.Error))
	}
	return err
}
