package thalweg

import (
	"context"
	"time"
)

// ProducerOptions are the options of a producer. Zero values mean the defaults.
type ProducerOptions struct {
	// Linger is how long a batch waits for more records. Default 5 ms. Negative: no wait.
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

// Send copies a message into the buffer, and waits only if the buffer is full. The first call looks the topic up. The
// context limits these waits, and gives the trace context. It does not cancel a message in the buffer.
func (p *Producer) Send(ctx context.Context, message Message) (Delivery, error) {
	return p.sender.send(ctx, p.topic, &message)
}

// Flush waits for all earlier messages. It returns the first failure that no [Delivery.Wait] or earlier Flush has returned.
// So goroutines that share a producer use Wait.
func (p *Producer) Flush(ctx context.Context) error {
	return p.sender.flush(ctx)
}

// Delivery is the outcome of one message.
type Delivery struct {
	batch *batch
	index int
}

// Wait waits for the acknowledgement or the failure of the message.
func (d Delivery) Wait(ctx context.Context) (Position, error) {
	select {
	case <-ctx.Done():
		return Position{}, ctx.Err()
	case <-d.batch.done:
	}
	outcome := d.batch.outcomes[d.index]
	if outcome.err != nil {
		d.batch.sender.forgetFailure(d.batch, d.index)
		return Position{}, outcome.err
	}
	return Position{d.batch.partition, outcome.offset}, nil
}
