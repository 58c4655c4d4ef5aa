package thalweg

import (
	"context"
	"crypto/rand"
	"testing"
)

func withCompactedTopic(t *testing.T) (*Client, string) {
	client, topic := connect(t), rand.Text()
	must(t, client.CreateTopic(t.Context(), topic, &TopicOptions{Configs: map[string]string{"cleanup.policy": "compact"}}))
	return client, topic
}

func TestTableOutlivesItsContextAndFailsAtAPanic(t *testing.T) {
	client, topic := withCompactedTopic(t)
	ctx, cancel := context.WithCancel(t.Context())
	table, err := client.Table(ctx, topic, &TableOptions{OnChange: func(change Change) error {
		if string(change.Key) == "panic" {
			panic("on purpose")
		}
		return nil
	}})
	must(t, err)
	cancel()
	write := func(key string) error {
		delivery, err := client.Producer(topic, nil).Send(t.Context(), Message{Key: []byte(key), Value: []byte("1")})
		must(t, err)
		position, err := delivery.Wait(t.Context())
		must(t, err)
		return table.WaitFor(t.Context(), position)
	}
	must(t, write("a"))
	if count, err := table.Len(); count != 1 || err != nil {
		t.Fatalf("expected one key, got %d and %v", count, err)
	}
	expectCode(t, write("panic"), "HANDLER_FAILED")
	_, err = table.Get([]byte("a"))
	expectCode(t, err, "HANDLER_FAILED")
}

func TestTableEndsWithItsClient(t *testing.T) {
	client, topic := withCompactedTopic(t)
	table, err := client.Table(t.Context(), topic, nil)
	must(t, err)
	must(t, client.Close())
	_, err = table.Get([]byte("a"))
	expectCode(t, err, "CLOSED")
}
