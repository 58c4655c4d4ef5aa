// Load puts load on a server with Kafka's protocol, and prints one figure. It uses franz-go, which needs little
// processor time.
//
//	load BOOTSTRAP TOPIC create REPLICAS [KEY=VALUE...]  creates the topic with 3 partitions
//	load BOOTSTRAP TOPIC delete 0
//	load BOOTSTRAP TOPIC produce|consume RECORDS         prints the records per second
//	load BOOTSTRAP TOPIC latency RECORDS                 writes 1,000 records per second; prints the p99 in us
//	load BOOTSTRAP TOPIC delay RECORDS RACK              the same, but until a consumer in the rack has each record
//	load BOOTSTRAP TOPIC lag RECORDS COPY                writes 10 MB/s; prints the p99 of the lag of COPY in us
package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const recordBytes = 1024

var background = context.Background()

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	if len(os.Args) < 5 {
		log.Fatal("usage: load BOOTSTRAP TOPIC create|delete|produce|consume|latency|delay|lag NUMBER")
	}
	topic, action := os.Args[2], os.Args[3]
	number, err := strconv.Atoi(os.Args[4])
	check(err)
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.DefaultProduceTopic(topic),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MaxBufferedRecords(32 << 10),
		kgo.MetadataMinAge(100 * time.Millisecond),
	}
	switch action {
	case "consume":
		options = append(options, kgo.ConsumeTopics(topic))
	case "latency", "lag":
		options = append(options, kgo.ProducerLinger(0))
	case "delay":
		options = append(options, kgo.ProducerLinger(0), kgo.ConsumeTopics(topic), kgo.Rack(os.Args[5]),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
	}
	client, err := kgo.NewClient(options...)
	check(err)
	defer client.Close()
	value := make([]byte, recordBytes)
	rand.Read(value)
	switch action {
	case "create":
		create(client, topic, number, os.Args[5:])
	case "delete":
		request := kmsg.NewPtrDeleteTopicsRequest()
		request.TopicNames, request.Topics = []string{topic}, []kmsg.DeleteTopicsRequestTopic{{Topic: &topic}}
		response, err := request.RequestWith(background, client)
		check(err)
		check(kerr.ErrorForCode(response.Topics[0].ErrorCode))
	case "produce":
		fmt.Println(produce(client, value, number))
	case "consume":
		fmt.Println(consume(client, number))
	case "latency":
		fmt.Println(latency(number, func() { write(client, value) }))
	case "delay":
		fmt.Println(delay(client, value, number))
	case "lag":
		fmt.Println(lag(client, topic, os.Args[5], value, number))
	default:
		log.Fatalf("no action is named %s", action)
	}
}

func create(client *kgo.Client, name string, replicas int, settings []string) {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 3, ReplicationFactor: int16(replicas)}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, topic)
	response, err := request.RequestWith(background, client)
	check(err)
	check(kerr.ErrorForCode(response.Topics[0].ErrorCode))
}

// write sends one record and waits for its acknowledgement.
func write(client *kgo.Client, value []byte) {
	check(client.ProduceSync(background, kgo.SliceRecord(value)).FirstErr())
}

// produce returns the records per second. The time begins when the client has its producer id.
func produce(client *kgo.Client, value []byte, count int) float64 {
	write(client, value)
	began := time.Now()
	for range count {
		client.Produce(background, kgo.SliceRecord(value), func(_ *kgo.Record, err error) { check(err) })
	}
	check(client.Flush(background))
	return float64(count) / time.Since(began).Seconds()
}

// consume returns the records per second.
func consume(client *kgo.Client, count int) float64 {
	began, read := time.Now(), 0
	for read < count {
		fetches := client.PollFetches(background)
		check(fetches.Err())
		read += fetches.NumRecords()
	}
	return float64(read) / time.Since(began).Seconds()
}

// delay returns the p99 of the time from a write until the client has read the record, in microseconds.
func delay(client *kgo.Client, value []byte, count int) int64 {
	// The consumer first finds the end of the log, and the replica in its rack.
	warmUp, cancel := context.WithTimeout(background, 2*time.Second)
	defer cancel()
	client.PollFetches(warmUp)
	return latency(count, func() {
		client.Produce(background, kgo.SliceRecord(value), func(_ *kgo.Record, err error) { check(err) })
		consume(client, 1)
	})
}

// lag writes 10 MB/s. It returns the p99 of the time from a record's acknowledgement until a consumer of the copy has
// it, in microseconds. The records of the first second do not count.
func lag(client *kgo.Client, topic, copyBootstrap string, value []byte, count int) int64 {
	const perSecond = 10_000_000 / recordBytes
	began, total := time.Now(), perSecond+count
	reader, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(copyBootstrap, ",")...), kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AfterMilli(began.UnixMilli())))
	check(err)
	defer reader.Close()
	acknowledged, read := make([]time.Time, total), make([]time.Time, total)
	var writer sync.WaitGroup
	writer.Go(func() {
		for number := range total {
			time.Sleep(time.Until(began.Add(time.Duration(number) * time.Second / perSecond)))
			// A record is known by its number, because MirrorMaker changes its offset.
			record := kgo.SliceRecord(slices.Clone(value))
			binary.BigEndian.PutUint64(record.Value, uint64(number))
			client.Produce(background, record, func(_ *kgo.Record, err error) {
				check(err)
				acknowledged[number] = time.Now()
			})
		}
		check(client.Flush(background))
	})
	for missing := total; missing > 0; {
		fetches := reader.PollFetches(background)
		check(fetches.Err())
		now := time.Now()
		fetches.EachRecord(func(record *kgo.Record) {
			if number := binary.BigEndian.Uint64(record.Value); read[number].IsZero() {
				read[number] = now
				missing--
			}
		})
	}
	writer.Wait()
	lags := make([]time.Duration, count)
	for index := range lags {
		lags[index] = read[perSecond+index].Sub(acknowledged[perSecond+index])
	}
	slices.Sort(lags)
	return lags[count*99/100].Microseconds()
}

// latency runs a step at most 1,000 times per second, and returns the p99 of its time in microseconds.
func latency(count int, step func()) int64 {
	step()
	times, ticker := make([]time.Duration, count), time.NewTicker(time.Millisecond)
	for index := range times {
		<-ticker.C
		began := time.Now()
		step()
		times[index] = time.Since(began)
	}
	slices.Sort(times)
	return times[count*99/100].Microseconds()
}
