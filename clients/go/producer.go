package thalweg

import (
	"context"
	"time"
)

// ProducerOptions are the options of a producer. Zero values mean the defaults.
type ProducerOptions struct {
	// Linger is how long a batch waits for more records. Default: only while a request is under way, and at most
	// 5 ms. Negative: no wait.
	Linger time.Duration
	// BufferBytes limits the records without an acknowledgement. Send waits for room. Default 32 MiB.
	BufferBytes int
	// DeliveryTimeout limits the time of a record in the buffer, with retries, and the wait for room. Default 120 s.
	DeliveryTimeout time.Duration
}

// Producer writes records to one topic, each once, and in order within a partition. Goroutines may share it.
type Producer struct {
	sender *sender
	topic  string
}

// Producer returns a producer for the topic. Keep it for many records. The options may be nil.
func (c *Client) Producer(topic string, options *ProducerOptions) *Producer {
	return &Producer{newSender(c, orZero(options), ""), topic}
}

// Send copies a message into the buffer. It waits only for room, and for the topic's number of partitions. That number is
// looked up at the first call, and for a key or a message id if it is older than 2 s. The context limits these waits, and
// gives the trace context. It does not cancel a message in the buffer.
func (p *Producer) Send(ctx context.Context, message Message) (Delivery, error) {
	return p.sender.send(ctx, p.topic, &message)
}

// SendAll writes all messages to one partition if it ends at the expected offset. Otherwise it writes none. The delivery
// has the position of the first message, or fails with OFFSET_CONFLICT and [Error.EndOffset]. Together the messages must
// fit the topic's max.message.bytes. It waits like Send.
func (p *Producer) SendAll(ctx context.Context, expectedOffset int64, messages ...Message) (Delivery, error) {
	return p.sender.sendAll(ctx, p.topic, expectedOffset, messages)
}

// Flush waits for all earlier messages. It returns the first failure that no [Delivery.Wait] or earlier Flush has returned.
// So goroutines that share a producer use Wait.
func (p *Producer) Flush(ctx context.Context) error {
	return p.sender.flush(ctx)
}

// Close refuses further messages, and flushes. The messages that are left when the context ends fail.
func (p *Producer) Close(ctx context.Context) error {
	return p.sender.close(ctx)
}

// Delivery is the outcome of one message. If the message fails while nothing waits for it, that is logged.
type Delivery struct {
	batch *batch
	index int
}

// Wait waits for the acknowledgement or the failure of the message. If the context ends first, the message may still be
// written.
func (d Delivery) Wait(ctx context.Context) (Position, error) {
	select {
	case <-d.batch.done:
		return d.result()
	default:
	}
	d.await(1)
	defer d.await(-1)
	select {
	case <-ctx.Done():
		return Position{}, d.batch.sender.explain(ctx.Err())
	case <-d.batch.done:
		return d.result()
	}
}

// Done returns a channel that is closed when the message is acknowledged or has failed. Wait then tells which.
func (d Delivery) Done() <-chan struct{} { return d.batch.done }

// OnDone calls the function with the outcome. It must not wait, because the producer's goroutine runs it.
func (d Delivery) OnDone(callback func(Position, error)) {
	b := d.batch
	b.sender.mu.Lock()
	isDone := b.outcomes != nil
	if !isDone {
		b.callbacks = append(b.callbacks, func() { callback(d.result()) })
		b.awaited[d.index]++
	}
	b.sender.mu.Unlock()
	if isDone {
		callback(d.result())
	}
}

func (d Delivery) await(change int) {
	d.batch.sender.mu.Lock()
	defer d.batch.sender.mu.Unlock()
	d.batch.awaited[d.index] += change
}

func (d Delivery) result() (Position, error) {
	outcome := d.batch.outcomes[d.index]
	if outcome.err != nil {
		d.batch.sender.forgetFailure(d.batch, d.index)
		return Position{}, outcome.err
	}
	return Position{d.batch.partition, outcome.offset, outcome.delayID, outcome.repeat}, nil
}
