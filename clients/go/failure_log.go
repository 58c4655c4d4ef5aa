package thalweg

import (
	"log/slog"
	"sync"
	"time"
)

// The least time between two lines about failed records.
const failureLogInterval = 5 * time.Second

// failureLog logs the records that fail while nobody waits for them: the first at once, and then one line with a count
// for each interval.
type failureLog struct {
	log       *slog.Logger
	mu        sync.Mutex
	count     int
	topic     string
	err       *Error
	isPausing bool
}

func (f *failureLog) add(count int, topic string, err *Error) {
	f.mu.Lock()
	f.count, f.topic, f.err = f.count+count, topic, err
	wasPausing := f.isPausing
	f.isPausing = true
	f.mu.Unlock()
	if !wasPausing {
		f.flush()
	}
}

// flush logs the failures since the last line, and pauses if there were any.
func (f *failureLog) flush() {
	f.mu.Lock()
	count, topic, err := f.count, f.topic, f.err
	f.count, f.isPausing = 0, count > 0
	f.mu.Unlock()
	if count > 0 {
		f.log.Error("thalweg: records have failed", "records", count, "topic", topic, "error", err)
		time.AfterFunc(failureLogInterval, f.flush)
	}
}
