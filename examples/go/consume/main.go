// Reads a topic as a member of a group. Prints PARTITION<TAB>OFFSET<TAB>VALUE, and the member's partitions.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"math"
	"os/signal"
	"syscall"
	"time"

	thalweg "github.com/thalweg-dev/thalweg/clients/go"
)

func main() {
	endpoint := flag.String("endpoint", "", "HOST:PORT of a broker")
	topic := flag.String("topic", "orders", "the topic to read")
	group := flag.String("group", "examples", "the consumer group")
	left := flag.Int("max-records", 0, "leave after so many")
	idleMs := flag.Int("idle-ms", math.MaxInt32, "leave after so long without a record")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	idle := time.Duration(*idleMs) * time.Millisecond
	timer := time.AfterFunc(idle, stop)

	client, err := thalweg.NewClient(*endpoint, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	for record, err := range client.Consumer(*group, []string{*topic}, nil).Records(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%d\t%d\t%s\n", record.Partition, record.Offset, record.Value)
		timer.Reset(idle)
		if *left--; *left == 0 {
			stop()
		}
	}
}
