// A worker with franz-go's share group. tools/kafka_suites/queues.py describes what it does.
// Arguments: bootstrap, the group, and the topics.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

type partition struct {
	topic string
	index int32
}

func outcome(record *kgo.Record) kgo.AckStatus {
	switch value := string(record.Value); {
	case strings.HasSuffix(value, "1") && record.DeliveryCount() == 1:
		return kgo.AckRelease
	case strings.HasSuffix(value, "2"):
		return kgo.AckReject
	}
	return kgo.AckAccept
}

func main() {
	// Whether all acknowledgements of a partition have succeeded since the last poll.
	var succeeded sync.Map
	onAnswer := func(_ *kgo.Client, results kgo.ShareAckResults) {
		for _, result := range results {
			if key := (partition{result.Topic, result.Partition}); result.Err == nil {
				succeeded.LoadOrStore(key, true)
			} else {
				succeeded.Store(key, false)
				log.Print(key, result.Err)
			}
		}
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(os.Args[1], ",")...), kgo.ShareGroup(os.Args[2]),
		kgo.ConsumeTopics(os.Args[3:]...), kgo.ShareAckCallback(onAnswer))
	if err != nil {
		log.Fatal(err)
	}
	for idle := time.Now(); ; {
		began := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		fetches := client.PollFetches(ctx)
		cancel()
		fetches.EachError(func(topic string, _ int32, err error) {
			if !errors.Is(err, context.DeadlineExceeded) {
				log.Print(topic, ": ", err)
			}
		})
		records := fetches.Records()
		if len(records) == 0 {
			idle = began
			continue
		}
		succeeded.Clear()
		var settled []*kgo.Record
		for _, record := range records {
			fmt.Println("delivered", string(record.Value), record.DeliveryCount(), idle.UnixMilli())
			status := outcome(record)
			if record.Ack(status); status != kgo.AckRelease {
				settled = append(settled, record)
			}
		}
		if err := client.FlushAcks(context.Background()); err != nil {
			log.Fatal(err)
		}
		for _, record := range settled {
			if ok, _ := succeeded.Load(partition{record.Topic, record.Partition}); ok == true {
				fmt.Println("confirmed", string(record.Value), time.Now().UnixMilli())
			}
		}
	}
}
