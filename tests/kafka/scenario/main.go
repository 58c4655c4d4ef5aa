// The clients for Go in the common scenario. tools/kafka_suites/scenario.py describes what each does.
// Arguments: kafka-go, sarama or franz-go, and bootstrap.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

var (
	name, brokers = os.Args[1], strings.Split(os.Args[2], ",")
	topics        = strings.Fields(os.Getenv("READ"))
	ctx           = context.Background()
)

// A write stores one value in a topic.
type write func(topic string, value []byte) error

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func read(topic string, value []byte) {
	fmt.Println("read", topic, strings.TrimSpace(string(value)))
}

func withKafkaGo() write {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: brokers, GroupID: name, GroupTopics: topics})
	go func() {
		for {
			// ReadMessage would drop a record whose commit fails, and a later commit would pass it.
			message, err := reader.FetchMessage(ctx)
			if err == nil {
				read(message.Topic, message.Value)
				err = reader.CommitMessages(ctx, message)
			}
			if err != nil {
				log.Print(err)
			}
		}
	}()
	// By default, this client would not wait for an acknowledgement.
	writer := &kafka.Writer{Addr: kafka.TCP(brokers...), RequiredAcks: kafka.RequireAll}
	return func(topic string, value []byte) error {
		return writer.WriteMessages(ctx, kafka.Message{Topic: topic, Value: value})
	}
}

type handler struct{}

func (handler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (handler) Cleanup(sarama.ConsumerGroupSession) error { return nil }
func (handler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		read(message.Topic, message.Value)
		session.MarkMessage(message, "")
	}
	return nil
}

func withSarama() write {
	config := sarama.NewConfig()
	config.RackID = os.Getenv("RACK")
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	// By default, this client would not wait for the replicas.
	config.Producer.RequiredAcks, config.Producer.Return.Successes = sarama.WaitForAll, true
	group := must(sarama.NewConsumerGroup(brokers, name, config))
	go func() {
		for {
			log.Print(group.Consume(ctx, topics, handler{}))
			time.Sleep(time.Second)
		}
	}()
	producer := must(sarama.NewSyncProducer(brokers, config))
	return func(topic string, value []byte) error {
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.ByteEncoder(value)})
		return err
	}
}

func withFranzGo() write {
	client := must(kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumerGroup(name), kgo.ConsumeTopics(topics...),
		kgo.Rack(os.Getenv("RACK"))))
	versions := must(kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, client))
	fmt.Println("guessed", kversion.FromApiVersionsResponse(versions).VersionGuess())
	go func() {
		for {
			fetches := client.PollFetches(ctx)
			fetches.EachError(func(topic string, _ int32, err error) { log.Print(topic, ": ", err) })
			fetches.EachRecord(func(record *kgo.Record) { read(record.Topic, record.Value) })
		}
	}()
	return func(topic string, value []byte) error {
		return client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: value}).FirstErr()
	}
}

func main() {
	write := map[string]func() write{"kafka-go": withKafkaGo, "sarama": withSarama, "franz-go": withFranzGo}[name]()
	for n := 0; ; n++ {
		for _, topic := range strings.Fields(os.Getenv("WRITTEN")) {
			value := fmt.Sprint(name, "-", n)
			if err := write(topic, []byte(value)); err == nil {
				fmt.Println("wrote", topic, value)
			} else {
				fmt.Println("failed", topic, value, err)
			}
			time.Sleep(time.Second)
		}
	}
}
