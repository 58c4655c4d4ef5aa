// Writes numbered records to a topic.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"

	thalweg "github.com/thalweg-dev/thalweg/clients/go"
)

func main() {
	endpoint := flag.String("endpoint", "", "HOST:PORT of a broker")
	topic := flag.String("topic", "orders", "is created if it does not exist")
	partitions := flag.Int("partitions", 6, "of a topic that is created")
	records := flag.Int("records", 1000, "the number of records")
	prefix := flag.String("prefix", "go", "record i is PREFIX-i")
	flag.Parse()
	ctx := context.Background()

	client, err := thalweg.NewClient(*endpoint, nil)
	check(err)
	defer client.Close()
	check(client.CreateTopic(ctx, *topic, &thalweg.TopicOptions{Partitions: int32(*partitions), ExistOK: true}))
	producer := client.Producer(*topic, nil)
	for number := range *records {
		key, value := fmt.Appendf(nil, "key-%d", number%100), fmt.Appendf(nil, "%s-%d", *prefix, number)
		_, err := producer.Send(ctx, thalweg.Message{Key: key, Value: value})
		check(err)
	}
	check(producer.Flush(ctx))
	fmt.Printf("sent %d records to %s\n", *records, *topic)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
