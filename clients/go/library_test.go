// What only the Go library has. scripts/check-conformance runs these tests with a server.
package thalweg

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"time"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expectCode(t *testing.T, err error, code string) {
	t.Helper()
	if failure, _ := errors.AsType[*Error](err); !failure.is(code) {
		t.Fatalf("expected %s, got %v", code, err)
	}
}

func connect(t *testing.T) *Client {
	if os.Getenv("THALWEG_BOOTSTRAP") == "" {
		t.Fatal("THALWEG_BOOTSTRAP must name a server for tests")
	}
	client, err := NewClient("", nil)
	must(t, err)
	t.Cleanup(func() { must(t, client.Close()) })
	return client
}

func withTopic(t *testing.T) (*Client, string) {
	client, topic := connect(t), rand.Text()
	must(t, client.CreateTopic(t.Context(), topic, nil))
	return client, topic
}

func expectFirstValue(t *testing.T, topic, expected string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for record, err := range connect(t).Read(ctx, topic, nil) {
		if must(t, err); string(record.Value) != expected {
			t.Fatalf("expected %s, got %s", expected, record.Value)
		}
		return
	}
}

func TestCloseFlushesACopyAndRefusesFurtherMessages(t *testing.T) {
	client, topic := withTopic(t)
	producer, value := client.Producer(topic, &ProducerOptions{Linger: time.Minute}), []byte("first")
	_, err := producer.Send(t.Context(), Message{Value: value})
	must(t, err)
	clear(value)
	must(t, client.Close())
	_, err = producer.Send(t.Context(), Message{})
	expectCode(t, err, "CLOSED")
	expectFirstValue(t, topic, "first")
}

func TestABatchWaitsOnlyWhileARequestIsUnderWay(t *testing.T) {
	client, topic := connect(t), rand.Text()
	must(t, client.CreateTopic(t.Context(), topic, &TopicOptions{Partitions: 3}))
	producer := client.Producer(topic, nil)
	producer.sender.options.Linger = 100 * time.Second
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	written := 0
	for _, count := range []int{1, 1, 1, 3000} {
		var deliveries []Delivery
		for index := range count {
			delivery, err := producer.Send(ctx, Message{Partition: new(int32((written + index) % 3))})
			must(t, err)
			deliveries = append(deliveries, delivery)
		}
		for _, delivery := range deliveries {
			position, err := delivery.Wait(ctx)
			if must(t, err); position.Offset != int64(written/3) {
				t.Fatalf("record %d has the offset %d", written, position.Offset)
			}
			written++
		}
	}
}

func TestFlushReportsEachFailureThatNobodyHasSeen(t *testing.T) {
	client, topic := withTopic(t)
	producer := client.Producer(topic, nil)
	var last Delivery
	for range 2 {
		var err error
		last, err = producer.Send(t.Context(), Message{Value: make([]byte, 2<<20)})
		must(t, err)
	}
	_, err := last.Wait(t.Context())
	expectCode(t, err, "MESSAGE_TOO_LARGE")
	expectCode(t, producer.Flush(t.Context()), "MESSAGE_TOO_LARGE")
	must(t, producer.Flush(t.Context()))
}

func TestACancelledTransactionIsAborted(t *testing.T) {
	client, topic := withTopic(t)
	producer := client.TransactionalProducer(topic, nil)
	write := func(value string, cancels bool) error {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		return producer.Transact(ctx, func(transaction *Transaction) error {
			_, err := transaction.Send(ctx, topic, Message{Value: []byte(value)})
			if cancels {
				cancel()
			}
			return err
		})
	}
	if err := write("cancelled", true); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	must(t, write("committed", false))
	expectFirstValue(t, topic, "committed")
}

func TestCallsAtTheSameTimeShareOneLookup(t *testing.T) {
	// A lookup of an unknown topic takes two seconds, so one after the other would exceed the limit.
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	producer := connect(t).Producer("missing", nil)
	var sends sync.WaitGroup
	errs := make([]error, 200)
	for at := range errs {
		sends.Go(func() { _, errs[at] = producer.Send(ctx, Message{}) })
	}
	sends.Wait()
	for _, err := range errs {
		expectCode(t, err, "UNKNOWN_TOPIC")
	}
}

func TestASendThatFailsAfterItsFunctionHasReturnedPreventsTheCommit(t *testing.T) {
	client, topic := withTopic(t)
	producer := client.TransactionalProducer(topic, nil)
	expectCode(t, producer.Transact(t.Context(), func(transaction *Transaction) error {
		_, err := transaction.Send(t.Context(), topic, Message{Value: []byte("debit")})
		go transaction.Send(t.Context(), "missing", Message{})
		for transaction.mu.TryLock() {
			transaction.mu.Unlock()
			time.Sleep(time.Millisecond)
		}
		return err
	}), "TRANSACTION_ABORTED")
}

func TestTheWaitForAnotherTransactionEndsWithItsContext(t *testing.T) {
	client, topic := withTopic(t)
	producer := client.TransactionalProducer(topic, nil)
	must(t, producer.Transact(t.Context(), func(*Transaction) error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if err := producer.Transact(ctx, nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
		return nil
	}))
	expectCode(t, client.Consumer(topic, []string{topic}, nil).Run(t.Context(), nil, nil), "INVALID_REQUEST")
}

func TestClosingTheClientEndsAWorkerAndItsHandler(t *testing.T) {
	client, topic := withTopic(t)
	_, err := client.Producer(topic, nil).Send(t.Context(), Message{})
	must(t, err)
	err = client.Worker(topic, []string{topic}, nil).Run(t.Context(), func(ctx context.Context, _ *Job) error {
		closed := client.Close()
		<-ctx.Done()
		return closed
	})
	expectCode(t, err, "CLOSED")
}

func TestADurationWithoutAUnitIsLoggedOnce(t *testing.T) {
	var log strings.Builder
	client := &Client{log: slog.New(slog.NewTextHandler(&log, nil))}
	for range 2 {
		client.Producer("topic", &ProducerOptions{Linger: 500 * time.Microsecond, DeliveryTimeout: 60})
	}
	if strings.Count(log.String(), "\n") != 1 || !strings.Contains(log.String(), "DeliveryTimeout=60ns") {
		t.Fatal(log.String())
	}
}
