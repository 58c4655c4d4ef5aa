// What only the Go library has. tools/check-conformance runs these tests with a server.
package thalweg

import (
	"context"
	"crypto/rand"
	"errors"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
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

func TestATokenFileMayHaveAByteOrderMark(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	for _, content := range []string{"ab", "\xef\xbb\xbfab", "\xff\xfea\x00b\x00", "\xfe\xff\x00a\x00b"} {
		must(t, os.WriteFile(path, []byte(content), 0o600))
		token, err := TokenFile(path)(t.Context())
		if must(t, err); token != "ab" {
			t.Fatalf("%q is read as %q", content, token)
		}
	}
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

func TestAnIgnoredErrorOfSendPreventsTheCommit(t *testing.T) {
	client, topic := withTopic(t)
	expectCode(t, client.TransactionalProducer(topic, nil).Transact(t.Context(), func(transaction *Transaction) error {
		transaction.Send(t.Context(), topic, Message{Value: []byte("debit")})
		transaction.Send(t.Context(), topic, Message{Value: []byte("credit"), Partition: new(int32(7))})
		return nil
	}), "TRANSACTION_ABORTED")
}

func TestTransformGoesOnAfterAnOutageInItsHandler(t *testing.T) {
	client, topic := withTopic(t)
	_, err := client.Producer(topic, nil).Send(t.Context(), Message{})
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	calls := 0
	handler := func(context.Context, *Record, *Transaction) error {
		if calls++; calls == 1 {
			return &Error{Code: "CONNECTION_FAILED", Message: "no broker answers", Retriable: true}
		}
		stop()
		return nil
	}
	must(t, client.Consumer(topic, []string{topic}, nil).Transform(ctx, client.TransactionalProducer(topic, nil), handler))
}

func TestADurationWithoutAUnitAndAnOptionWithoutAnEffectAreRefused(t *testing.T) {
	client, topic := withTopic(t)
	ctx := t.Context()
	send := func(options ProducerOptions, message Message) error {
		_, err := client.Producer(topic, &options).Send(ctx, message)
		return err
	}
	run := func(options ConsumerOptions, run BatchOptions) error {
		return client.Consumer(topic, []string{topic}, &options).RunBatches(ctx, func(context.Context, []*Record) error { return nil }, &run)
	}
	_, ofClient := NewClient("", &ClientOptions{Timeout: 30})
	_, ofRescheduling := client.RescheduleDelayed(ctx, topic, "id", 60)
	for _, err := range []error{
		ofClient, ofRescheduling, Retry(60), Snooze(30_000),
		send(ProducerOptions{Linger: 5}, Message{}),
		send(ProducerOptions{DeliveryTimeout: 300_000}, Message{}),
		send(ProducerOptions{}, Message{Delay: 60}),
		client.TransactionalProducer(topic, &TransactionOptions{TransactionTimeout: 60}).Transact(ctx, nil),
		run(ConsumerOptions{CommitInterval: 5}, BatchOptions{}),
		run(ConsumerOptions{JobTimeout: 3600}, BatchOptions{}),
		run(ConsumerOptions{SessionTimeout: 45}, BatchOptions{}),
		run(ConsumerOptions{}, BatchOptions{MaxWait: 1}),
		run(ConsumerOptions{}, BatchOptions{RetryPause: 200}),
		run(ConsumerOptions{}, BatchOptions{MaxRetryPause: 10}),
	} {
		if expectCode(t, err, "INVALID_REQUEST"); !strings.Contains(err.Error(), "time.Second") {
			t.Error(err)
		}
	}
	must(t, send(ProducerOptions{Linger: 500 * time.Microsecond}, Message{}))

	expectCode(t, run(ConsumerOptions{}, BatchOptions{Attempts: 1, RetryPause: time.Second}), "INVALID_REQUEST")
	committing := client.Consumer(topic, []string{topic}, &ConsumerOptions{CommitInterval: time.Second})
	handler := func(context.Context, *Record, *Transaction) error { return nil }
	expectCode(t, committing.Transform(ctx, client.TransactionalProducer(topic, nil), handler), "INVALID_REQUEST")
}

func TestAReaderGoesOnAfterTheErrorOfOnePartitionAndAStubFails(t *testing.T) {
	client, topic := withTopic(t)
	ctx, producer, admin := t.Context(), client.Producer(topic, nil), pb.NewAdminServiceClient(client.Conn())
	must(t, client.GrowTopic(ctx, topic, 2))
	write := func(value string) {
		_, err := producer.Send(ctx, Message{Value: []byte(value), Partition: new(int32(0))})
		must(t, errors.Join(err, producer.Flush(ctx)))
	}
	next, stop := iter.Pull2(client.Read(ctx, topic, nil))
	defer stop()
	write("first")
	next()
	write("deleted")
	write("kept")
	_, err := admin.DeleteRecords(ctx, &pb.DeleteRecordsRequest{Partitions: []*pb.DeleteRecordsPartition{{Topic: topic, BeforeOffset: 2}}})
	must(t, err)
	record, err, _ := next()
	if must(t, err); string(record.Value) != "kept" {
		t.Fatalf("got %s", record.Value)
	}
	_, err = admin.DescribeTopics(ctx, &pb.DescribeTopicsRequest{Names: []string{topic, "missing"}})
	expectCode(t, err, "UNKNOWN_TOPIC")
}
