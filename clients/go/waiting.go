package thalweg

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"
)

const (
	// If the clock's goroutine has not run for this long, the process is frozen.
	frozenAfter = 2 * time.Second
)

// clock advances only while the process runs. Otherwise all time limits would end when a frozen process wakes.
type clock struct {
	// A reading, and the real time of that reading. Nil after the client is closed.
	last atomic.Pointer[[2]time.Time]
}

func (c *clock) start(ctx context.Context) {
	c.last.Store(&[2]time.Time{time.Now(), time.Now()})
	go func() {
		for sleep(ctx, frozenAfter/4) {
			c.last.Store(&[2]time.Time{c.now(), time.Now()})
		}
		c.last.Store(nil)
	}()
}

func (c *clock) now() time.Time {
	if last := c.last.Load(); last != nil {
		return last[0].Add(min(time.Since(last[1]), frozenAfter))
	}
	return time.Now()
}

func (c *clock) since(t time.Time) time.Duration { return c.now().Sub(t) }

// withDeadline returns a context that ends at a time of this clock.
func (c *clock) withDeadline(ctx context.Context, deadline time.Time) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for left := -c.since(deadline); left > 0 && sleep(ctx, left); left = -c.since(deadline) {
		}
		cancel(context.DeadlineExceeded)
	}()
	return ctx, func() { cancel(nil) }
}

// outliving returns a context that ends some time after stop has ended, counted from now at the earliest.
func outliving(ctx, stop context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	forget := context.AfterFunc(stop, func() {
		sleep(ctx, grace)
		cancel()
	})
	return ctx, func() { forget(); cancel() }
}

// turn is a lock whose wait ends with a context. Make it with a capacity of 1.
type turn chan struct{}

func (t turn) take(ctx context.Context) bool {
	select {
	case t <- struct{}{}:
		return true
	default:
	}
	select {
	case t <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (t turn) release() { <-t }

// pauseAfter returns the time to wait after this many failures in a row.
func pauseAfter(failures int) time.Duration {
	longest := min(25*time.Millisecond<<min(failures, 6), time.Second)
	return longest - rand.N(longest/3)
}

// sleep returns false if the context ends first.
func sleep(ctx context.Context, duration time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(duration):
		return true
	}
}
