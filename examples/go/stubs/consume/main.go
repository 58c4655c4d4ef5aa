// Reads a topic as a member of a consumer group, on one Subscribe stream. Uses only stubs generated from proto/.
//
// Prints each record as PARTITION<TAB>OFFSET<TAB>VALUE, and what happens to the member on standard error.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os/signal"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/thalweg-dev/thalweg/examples/go/stubs/connect"
	pb "github.com/thalweg-dev/thalweg/examples/go/gen/thalweg/v1"
)

const (
	window      = 2000 // records that the server may send ahead; this limits our memory
	commitEvery = time.Second
)

func main() {
	log.SetFlags(0)
	endpoint := flag.String("endpoint", "127.0.0.1:9292", "any broker")
	topic := flag.String("topic", "orders", "what to read")
	group := flag.String("group", "examples", "the group")
	maxRecords := flag.Int("max-records", -1, "leave after so many")
	idle := flag.Int("idle-ms", 1<<31-1, "leave after so long without a record")
	flag.Parse()

	// Ctrl-C ends this context, and the member leaves.
	stopped, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()

	conn, err := connect.To(*endpoint,
		// Pings detect that the broker's machine has failed.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}))
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()

	options := &pb.MemberOptions{
		GroupId:      *group,
		MemberId:     rand.Text(),
		ClientId:     "go-example",
		Subscription: &pb.GroupSubscription{Topics: []string{*topic}},
		OffsetReset:  pb.OffsetReset_OFFSET_RESET_EARLIEST,
	}
	left := *maxRecords
	for {
		m := member{left: left, idle: time.Duration(*idle) * time.Millisecond, positions: map[place]int64{}}
		err := m.run(stopped, pb.NewGroupServiceClient(conn), options)
		if err == nil {
			return
		}
		// When a token expires, its streams end. The new stream uses the renewed token.
		expired := m.joined && status.Code(err) == codes.Unauthenticated
		if stopped.Err() != nil || !expired && status.Code(err) != codes.Unavailable {
			log.Fatal(err)
		}
		// Open a new stream with the same member id. It continues at the committed offsets.
		log.Printf("the stream broke; opening a new one: %v", err)
		left = m.left
		time.Sleep(time.Second)
	}
}

// place is a partition of a topic.
type place struct {
	topic     string
	partition int32
}

// member is one Subscribe stream.
type member struct {
	stream    grpc.BidiStreamingClient[pb.SubscribeRequest, pb.SubscribeResponse]
	left      int           // records until we leave; below zero: no limit
	idle      time.Duration // without records until we leave
	joined    bool
	leaving   bool
	positions map[place]int64 // the next offset to read, of what was printed and is not committed yet
	sent      uint64          // the last commit that was sent
	answered  uint64          // and the last that was answered
	then      []afterCommit
}

// afterCommit is what to do when a commit is answered.
type afterCommit struct {
	commit uint64
	do     func() error
}

// run returns when the member has left. A failed Send says only io.EOF: the stream's error comes from Recv.
func (m *member) run(stopped context.Context, groups pb.GroupServiceClient, options *pb.MemberOptions) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	stream, err := groups.Subscribe(ctx)
	if err != nil {
		return err
	}
	m.stream = stream
	m.send(&pb.SubscribeRequest{Command: &pb.SubscribeRequest_Start{Start: &pb.SubscribeStart{Options: options}}})
	// The second argument limits the bytes. Here the limit on records is enough.
	m.credit(window, 1<<60)

	events, failed := make(chan *pb.SubscribeResponse), make(chan error, 1)
	go func() {
		for {
			event, err := stream.Recv()
			if err != nil {
				failed <- err
				return
			}
			select {
			case events <- event:
			case <-ctx.Done():
				return
			}
		}
	}()

	commits := time.NewTicker(commitEvery)
	defer commits.Stop()
	quiet := time.NewTimer(m.idle)
	for {
		select {
		case event := <-events:
			if event.GetRecords() != nil {
				quiet.Reset(m.idle)
			}
			m.handle(event)
			if m.left == 0 {
				m.leave()
			}
		case err := <-failed:
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		case <-commits.C:
			m.commit(nil)
		case <-quiet.C:
			m.leave()
		case <-stopped.Done():
			m.leave()
			stopped = context.Background() // leave only once
		}
	}
}

func (m *member) handle(event *pb.SubscribeResponse) {
	switch event := event.Event.(type) {
	case *pb.SubscribeResponse_Joined:
		m.joined = true
		log.Printf("joined as %s", event.Joined.MemberId)
	case *pb.SubscribeResponse_Assigned:
		text := "assigned"
		for _, a := range event.Assigned.Partitions {
			text += fmt.Sprintf(" %s-%d", a.Topic, a.Partition)
		}
		log.Print(text)
	case *pb.SubscribeResponse_Records:
		m.process(event.Records)
	case *pb.SubscribeResponse_Revoke:
		// The server sends no more records of these partitions. Commit what is printed, then give the partitions back. The
		// next owner continues at the committed offsets.
		log.Printf("revoked%s", names(event.Revoke.Partitions))
		if m.leaving {
			return // that gives back everything
		}
		m.commit(func() error {
			return m.send(&pb.SubscribeRequest{Command: &pb.SubscribeRequest_Revoked{
				Revoked: &pb.SubscribeRevoked{RevocationId: event.Revoke.RevocationId},
			}})
		})
	case *pb.SubscribeResponse_Lost:
		// It is too late to commit. The next owner reads the uncommitted records again.
		log.Printf("lost%s: %s", names(event.Lost.Partitions), event.Lost.Error.GetMessage())
		for _, topic := range event.Lost.Partitions {
			for _, partition := range topic.Partitions {
				delete(m.positions, place{topic.Topic, partition})
			}
		}
	case *pb.SubscribeResponse_Committed:
		if err := event.Committed.Error; err != nil {
			log.Printf("not committed: %s", err.Message)
		}
		for _, failure := range event.Committed.Failures {
			log.Printf("not committed: %s-%d: %s", failure.Topic, failure.Partition, failure.Error.GetMessage())
		}
		m.answered = event.Committed.CommitId
		m.runAnswered()
	case *pb.SubscribeResponse_Heartbeat:
		// Shows that the stream works while there are no records.
	}
}

func (m *member) process(data *pb.PartitionData) {
	if data.Error != nil {
		log.Printf("%s-%d cannot be read: %s", data.Topic, data.Partition, data.Error.Message)
		return
	}
	records := data.GetRecords().GetRecords()
	for _, record := range records {
		if m.leaving || m.left == 0 {
			return // not printed, so not committed: the partition's next owner reads it
		}
		fmt.Printf("%d\t%d\t%s\n", data.Partition, record.Offset, record.Value)
		m.left--
		m.positions[place{data.Topic, data.Partition}] = record.Offset + 1
	}
	// Grant credit for as many more. This also shows that the member processes records (max.poll.interval.ms).
	m.credit(uint64(len(records)), 0)
}

// commit commits what was printed; `then` is done when that, and every commit before, is answered.
func (m *member) commit(then func() error) {
	if len(m.positions) > 0 {
		var offsets []*pb.OffsetToCommit
		for at, next := range m.positions {
			offsets = append(offsets, &pb.OffsetToCommit{Topic: at.topic, Partition: at.partition, Offset: next})
		}
		clear(m.positions)
		m.sent++
		m.send(&pb.SubscribeRequest{Command: &pb.SubscribeRequest_Commit{
			Commit: &pb.SubscribeCommit{CommitId: m.sent, Offsets: offsets},
		}})
	}
	if then != nil {
		m.then = append(m.then, afterCommit{m.sent, then})
		m.runAnswered()
	}
}

func (m *member) runAnswered() {
	for len(m.then) > 0 && m.then[0].commit <= m.answered {
		m.then[0].do()
		m.then = m.then[1:]
	}
}

// leave commits, waits for the answer, and half-closes the stream. Other members get the partitions at once.
func (m *member) leave() {
	if !m.leaving {
		m.leaving = true
		m.commit(m.stream.CloseSend)
	}
}

func (m *member) credit(records, bytes uint64) {
	m.send(&pb.SubscribeRequest{Command: &pb.SubscribeRequest_Credit{
		Credit: &pb.FetchStreamCredit{Records: &records, Bytes: bytes},
	}})
}

func (m *member) send(request *pb.SubscribeRequest) error { return m.stream.Send(request) }

func names(topics []*pb.TopicPartitions) (text string) {
	for _, topic := range topics {
		for _, partition := range topic.Partitions {
			text += fmt.Sprintf(" %s-%d", topic.Topic, partition)
		}
	}
	return text
}
