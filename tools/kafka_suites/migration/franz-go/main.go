// The franz-go programs of the migration suite. With $LOGIN_USER, $LOGIN_PASSWORD and $LOGIN_CA, they use TLS and SCRAM.
//
//	BOOTSTRAP load                      writes to events, trimmed, payments and table until SIGTERM
//	BOOTSTRAP write TOPIC COUNT         writes some records with each codec
//	BOOTSTRAP group NAME TOPIC...       reads committed records in a group until SIGTERM
//	BOOTSTRAP dump TOPIC:PARTITION:END  prints the committed records of these partitions
//
// A line of a record begins with its outcome: committed, aborted or unknown. A group prints "read" and the position.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// The pause of each producer between two batches.
const pause = 250 * time.Millisecond

var (
	background = context.Background()
	codecs     = []kgo.CompressionCodec{
		kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(),
	}
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func connect(options ...kgo.Opt) *kgo.Client {
	options = append(options, kgo.SeedBrokers(strings.Split(os.Args[1], ",")...), kgo.MetadataMaxAge(5*time.Second))
	if user := os.Getenv("LOGIN_USER"); user != "" {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(must(os.ReadFile(os.Getenv("LOGIN_CA"))))
		login := scram.Auth{User: user, Pass: os.Getenv("LOGIN_PASSWORD")}
		options = append(options, kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), kgo.SASL(login.AsSha512Mechanism()))
	}
	return must(kgo.NewClient(options...))
}

// show prints all that a consumer sees of a record. The key and the value are hexadecimal, and a tombstone is "-".
func show(outcome string, record *kgo.Record) {
	value := "-"
	if record.Value != nil {
		value = fmt.Sprintf("%x", record.Value)
	}
	fmt.Printf("%s %s %d %d %d %x %s %x\n", outcome, record.Topic, record.Partition, record.Offset,
		record.Timestamp.UnixMilli(), record.Key, value, record.Headers)
}

// events returns records that every codec can make smaller.
func events(topic string, count int) (records []*kgo.Record) {
	for range count {
		id := strconv.Itoa(rand.Int())
		headers := []kgo.RecordHeader{{Key: "id", Value: []byte(id)}}
		value := []byte(strings.Repeat(id, 8))
		records = append(records, &kgo.Record{Topic: topic, Key: []byte(id), Value: value, Headers: headers})
	}
	return records
}

// payments returns amounts for a few accounts.
func payments() (records []*kgo.Record) {
	for range 8 {
		account, amount := fmt.Append(nil, "account-", rand.N(10)), fmt.Append(nil, rand.N(1000))
		records = append(records, &kgo.Record{Topic: "payments", Key: account, Value: amount})
	}
	return records
}

// rows returns records for a compacted topic. Most are replaced soon, and one is a tombstone.
func rows() []*kgo.Record {
	records := events("table", 8)
	for _, record := range records[1:] {
		record.Key = fmt.Append(nil, "row-", rand.N(30))
	}
	records[1].Value = nil
	return records
}

// write writes records without a transaction, and ends the program if one fails.
func write(client *kgo.Client, records []*kgo.Record) {
	for _, result := range client.ProduceSync(background, records...) {
		show("committed", must(result.Record, result.Err))
	}
}

// transact writes transactions, and aborts each third one. It returns at the first error.
func transact(running context.Context, id string, next func() []*kgo.Record) error {
	client := connect(kgo.TransactionalID(id), kgo.ProducerBatchCompression(codecs[rand.N(len(codecs))]))
	defer client.Close()
	for number := 0; running.Err() == nil; number++ {
		if err := client.BeginTransaction(); err != nil {
			return err
		}
		records := next()
		if err := client.ProduceSync(background, records...).FirstErr(); err != nil {
			return err
		}
		outcome, end := "committed", kgo.TryCommit
		if number%3 == 2 {
			outcome, end = "aborted", kgo.TryAbort
		}
		err := client.EndTransaction(background, end)
		if err != nil {
			outcome = "unknown"
		}
		for _, record := range records {
			show(outcome, record)
		}
		if err != nil {
			return err
		}
		time.Sleep(pause)
	}
	return nil
}

func load(running context.Context) {
	var producers sync.WaitGroup
	for _, codec := range codecs {
		producers.Go(func() {
			// A new leader may not know its topic yet.
			client := connect(kgo.ProducerBatchCompression(codec), kgo.UnknownTopicRetries(-1))
			defer client.Close()
			for running.Err() == nil {
				write(client, append(events("events", 8), events("trimmed", 2)...))
				time.Sleep(2 * pause)
			}
		})
	}
	for id, next := range map[string]func() []*kgo.Record{"payments": payments, "table": rows} {
		producers.Go(func() {
			// A new client aborts the transaction that the last one has left open.
			for err := transact(running, id, next); err != nil; err = transact(running, id, next) {
				log.Print(err)
				time.Sleep(pause)
			}
		})
	}
	producers.Wait()
}

// group commits after a few records, so that many of its offsets lie inside a batch.
func group(running context.Context, name string, topics []string) {
	client := connect(kgo.ConsumerGroup(name), kgo.ConsumeTopics(topics...), kgo.DisableAutoCommit(),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer client.Close()
	for running.Err() == nil {
		records := client.PollRecords(running, 37).Records()
		for _, record := range records {
			fmt.Println("read", record.Topic, record.Partition, record.Offset)
		}
		for err := client.CommitRecords(background, records...); err != nil; {
			log.Print(err)
			time.Sleep(pause)
			err = client.CommitRecords(background, records...)
		}
		time.Sleep(pause / 2)
	}
}

func dump(partitions []string) {
	for _, partition := range partitions {
		parts := strings.Split(partition, ":")
		number, end := int32(must(strconv.Atoi(parts[1]))), int64(must(strconv.Atoi(parts[2])))
		start := map[string]map[int32]kgo.Offset{parts[0]: {number: kgo.NewOffset().AtStart()}}
		// A log can end with a marker.
		client := connect(kgo.ConsumePartitions(start), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
			kgo.KeepControlRecords())
		for next := int64(0); next < end; {
			fetches := client.PollFetches(background)
			for _, record := range must(fetches.Records(), fetches.Err()) {
				if next = record.Offset + 1; next <= end && !record.Attrs.IsControl() {
					show("committed", record)
				}
			}
		}
		client.Close()
	}
}

func main() {
	running, stop := signal.NotifyContext(background, syscall.SIGTERM)
	defer stop()
	switch action, arguments := os.Args[2], os.Args[3:]; action {
	case "load":
		load(running)
	case "write":
		for _, codec := range codecs {
			client := connect(kgo.ProducerBatchCompression(codec))
			write(client, events(arguments[0], must(strconv.Atoi(arguments[1]))))
			client.Close()
		}
	case "group":
		group(running, arguments[0], arguments[1:])
	case "dump":
		dump(arguments)
	default:
		log.Fatalf("no action is named %s", action)
	}
}
