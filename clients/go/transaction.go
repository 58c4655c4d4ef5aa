package thalweg

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
)

const (
	// After so long without a transaction, the id may have expired.
	renewAfter = 10 * time.Minute
	settled    = pb.TransactionOutcome_TRANSACTION_OUTCOME_UNSPECIFIED
	commit     = pb.TransactionOutcome_TRANSACTION_OUTCOME_COMMIT
	abort      = pb.TransactionOutcome_TRANSACTION_OUTCOME_ABORT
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
	mu        sync.Mutex
	identity  *identity
	usedAt    time.Time
	// The outcome that the last transaction must still get.
	unsettled pb.TransactionOutcome
}

// TransactionalProducer returns a producer of transactions. Each process needs its own id, which it keeps through
// restarts. The options may be nil.
func (c *Client) TransactionalProducer(id string, options *TransactionOptions) *TransactionalProducer {
	o := orZero(options)
	timeoutMs := uint32(cmp.Or(o.TransactionTimeout, time.Minute).Milliseconds())
	return &TransactionalProducer{sender: newSender(c, o.ProducerOptions, id), timeoutMs: timeoutMs}
}

// Transaction is an open transaction.
type Transaction struct {
	mu     sync.RWMutex
	sender *sender
}

// Send adds a message, as [Producer.Send] does. If the broker refuses the message, the commit fails.
func (t *Transaction) Send(ctx context.Context, topic string, message Message) (Delivery, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.sender == nil {
		return Delivery{}, &Error{Code: "CLOSED", Message: "the transaction has ended"}
	}
	return t.sender.send(ctx, topic, &message)
}

// Transact calls fill in a new transaction. It commits if fill returns nil, and otherwise aborts and returns that error.
// It also aborts if the context ends before the commit begins.
//
// If the commit fails with [Error.MaybeWritten], the outcome is unknown. After all other errors nothing counts.
func (p *TransactionalProducer) Transact(ctx context.Context, fill func(*Transaction) error) error {
	return p.transact(ctx, fill, nil)
}

// transact also commits the offsets, if that function is given.
func (p *TransactionalProducer) transact(ctx context.Context, fill func(*Transaction) error, offsets func() *pb.CommitOffsetsRequest) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.prepare(ctx); err != nil {
		err.MaybeWritten = false
		return err
	}
	p.sender.beginTransaction(p.identity)
	p.unsettled = abort
	defer func() {
		if p.unsettled != abort {
			return
		}
		if err := p.settle(context.WithoutCancel(ctx)); err != nil {
			p.sender.client.log.Warn("thalweg: cannot abort a transaction; it ends after its timeout", "error", err)
		}
	}()
	err, fillErr := p.fillAndFlush(fill)
	if cause := cmp.Or(fillErr, ctx.Err()); cause != nil {
		return cause
	}
	// A commit that is given up would leave the outcome unknown.
	ctx = context.WithoutCancel(ctx)
	if err == nil && offsets != nil {
		err = p.addOffsets(ctx, offsets())
	}
	if err == nil {
		p.unsettled = commit
		if err = p.end(ctx); err == nil {
			return nil
		}
	}
	result := *err
	// With these codes, the coordinator may have forgotten an earlier attempt.
	result.MaybeWritten = p.unsettled == commit && (err.Retriable || err.is("PRODUCER_FENCED", "UNKNOWN_TRANSACTIONAL_ID", "CLOSED"))
	result.Retriable = err.Retriable || err.is(notAMember...) ||
		err.is("TRANSACTION_ABORTED", "TRANSACTION_TIMED_OUT", "INVALID_PRODUCER_EPOCH", "OUT_OF_ORDER_SEQUENCE", "UNKNOWN_PRODUCER_ID")
	if !result.MaybeWritten {
		p.unsettled = abort
	}
	return &result
}

// fillAndFlush returns the failure of the messages, and the error of fill. No message is under way afterwards, also after a panic.
func (p *TransactionalProducer) fillAndFlush(fill func(*Transaction) error) (failure *Error, _ error) {
	transaction := &Transaction{sender: p.sender}
	defer func() {
		transaction.mu.Lock()
		defer transaction.mu.Unlock()
		transaction.sender = nil
		errors.As(p.sender.flush(context.Background()), &failure)
	}()
	return nil, fill(transaction)
}

// prepare ends the last transaction if necessary, and gets the identity for the next one.
func (p *TransactionalProducer) prepare(ctx context.Context) *Error {
	if p.sender.transactionalID == "" {
		return &Error{Code: "INVALID_REQUEST", Message: "the transactional id is empty"}
	}
	if err := p.settle(ctx); err != nil || time.Since(p.usedAt) < renewAfter {
		return err
	}
	return p.renew(ctx)
}

// renew gets the next identity. The request names the current one, so it never fences a successor.
func (p *TransactionalProducer) renew(ctx context.Context) *Error {
	next, err := p.sender.initProducer(ctx, p.sender.options.DeliveryTimeout, p.identity, &p.timeoutMs)
	if err == nil {
		p.identity, p.usedAt, p.unsettled = next, time.Now(), settled
	}
	return err
}

func (p *TransactionalProducer) settle(ctx context.Context) *Error {
	if p.unsettled == settled {
		return nil
	}
	if err := p.end(ctx); err == nil || err.Retriable {
		return err
	}
	return p.renew(ctx)
}

func (p *TransactionalProducer) end(ctx context.Context) *Error {
	request := &pb.EndTransactionRequest{
		TransactionalId: p.sender.transactionalID, ProducerId: p.identity.id, ProducerEpoch: p.identity.epoch, Outcome: p.unsettled,
	}
	var answer pb.EndTransactionResponse
	err := p.sender.client.call(ctx, p.sender.options.DeliveryTimeout, pb.TransactionService_EndTransaction_FullMethodName, request, &answer)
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
