// Package thalweg is the Go client of Thalweg, a message service with partitioned, replicated logs.
//
// Begin with [NewClient]. The package thalwegv1 has the generated stubs for all other calls of the API.
package thalweg

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
)

const (
	attemptTimeout = 20 * time.Second
	// A call that has failed for this long logs a warning.
	warnAfter = 3 * time.Second
	// The time between two lookups of a topic's number of partitions.
	metadataAge = 30 * time.Second
)

// ClientOptions are the options of a [Client]. The environment variables are those of the command line.
type ClientOptions struct {
	// TLS encrypts the connections. By default the client uses TLS if THALWEG_TLS_CA_FILE is set, or
	// THALWEG_TLS_CERT_FILE and THALWEG_TLS_KEY_FILE.
	TLS *tls.Config
	// Token returns the current token, and is called for each request. Default: [TokenFile] of THALWEG_TOKEN_FILE.
	Token func(context.Context) (string, error)
	// Timeout limits, with retries, calls about topics, reads, and a consumer's last commit. Default 30 s.
	Timeout time.Duration
	// Logger gets warnings, and the changes of a consumer's partitions. Default: [slog.Default].
	Logger *slog.Logger
}

// Client is a connection to a cluster. It sends all calls to one address, and moves to the next address when that one
// fails. Goroutines may share it.
type Client struct {
	addresses   []string
	connections []*grpc.ClientConn
	current     atomic.Int64
	token       func(context.Context) (string, error)
	timeout     time.Duration
	log         *slog.Logger
	isClosed    atomic.Bool
	// The senders of producers that need a flush, as keys.
	unflushed sync.Map
	// Ends when Close has flushed.
	ctx    context.Context
	cancel context.CancelFunc
}

// NewClient returns a client for one or more brokers or proxies, given as HOST:PORT and separated by commas. An empty
// string means THALWEG_BOOTSTRAP, or else 127.0.0.1:9292. The options may be nil. The client connects at its first call.
func NewClient(addresses string, options *ClientOptions) (*Client, error) {
	o := orZero(options)
	transport, err := transportCredentials(o.TLS)
	if err != nil {
		return nil, err
	}
	c := &Client{token: o.Token, timeout: cmp.Or(o.Timeout, 30*time.Second), log: cmp.Or(o.Logger, slog.Default())}
	if path := os.Getenv("THALWEG_TOKEN_FILE"); c.token == nil && path != "" {
		if _, err := readText(path); err != nil {
			return nil, err
		}
		c.token = TokenFile(path)
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	for address := range strings.SplitSeq(cmp.Or(addresses, os.Getenv("THALWEG_BOOTSTRAP"), "127.0.0.1:9292"), ",") {
		address = strings.TrimSpace(address)
		if _, port, err := net.SplitHostPort(address); err != nil || port == "" || strings.Contains(address, "/") {
			return nil, errors.Join(fmt.Errorf("thalweg: each address must be HOST:PORT: %q", address), c.Close())
		}
		connection, err := grpc.NewClient("passthrough:///"+address,
			grpc.WithTransportCredentials(transport),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(256<<20)),
			grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 10 * time.Second}),
			grpc.WithConnectParams(grpc.ConnectParams{
				Backoff:           backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 2, Jitter: 0.2, MaxDelay: time.Second},
				MinConnectTimeout: 5 * time.Second,
			}))
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		c.addresses, c.connections = append(c.addresses, address), append(c.connections, connection)
	}
	return c, nil
}

// Close flushes all producers, and then ends all calls. It returns and logs the failures of the flushes. Stop the
// consumers first, so that they can commit.
func (c *Client) Close() error {
	if c.isClosed.Swap(true) {
		return nil
	}
	var errs []error
	for s := range c.unflushed.Range {
		if err := s.(*sender).flush(c.ctx); err != nil {
			c.log.Error("thalweg: records were not written", "error", err)
			errs = append(errs, err)
		}
	}
	c.cancel()
	for _, connection := range c.connections {
		errs = append(errs, connection.Close())
	}
	return errors.Join(errs...)
}

// authorize adds the token to the context of a call.
func (c *Client) authorize(ctx context.Context) (context.Context, *Error) {
	if c.token == nil {
		return ctx, nil
	}
	token, err := c.token(ctx)
	token = strings.TrimSpace(token)
	if err == nil && (token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' })) {
		err = errors.New("it is empty, or has characters that no token has")
	}
	if err != nil {
		// A file or a provider may be unavailable for a moment while the token is renewed.
		return nil, &Error{Code: "UNAUTHENTICATED", Message: "cannot get the token: " + err.Error(), Retriable: true, cause: err}
	}
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token), nil
}

// failed converts the status of a call. It moves to the next address if the fault may be one of this address.
func (c *Client) failed(at int64, status error, trailers metadata.MD) *Error {
	if c.ctx.Err() != nil {
		return &Error{Code: "CLOSED", Message: "the client is closed", MaybeWritten: true}
	}
	err := fromStatus(status, trailers, c.addresses[at])
	if err.Code == "CONNECTION_FAILED" || err.Code == "SHUTTING_DOWN" {
		c.current.CompareAndSwap(at, (at+1)%int64(len(c.addresses)))
	}
	return err
}

// call makes a unary call, and retries it until the timeout. The request must be safe to repeat.
func (c *Client) call(ctx context.Context, timeout time.Duration, method string, request, response any) *Error {
	began, maybeWritten, hasWarned := time.Now(), false, false
	for failures := 1; ; failures++ {
		err := c.attempt(ctx, min(timeout-time.Since(began), attemptTimeout), method, request, response)
		if err == nil {
			return nil
		}
		maybeWritten = maybeWritten || err.MaybeWritten
		err.MaybeWritten = maybeWritten
		pause := pauseAfter(failures)
		if !err.Retriable || time.Since(began)+pause >= timeout {
			return err
		}
		if !hasWarned && time.Since(began) > warnAfter {
			hasWarned = true
			c.log.Warn("thalweg: a call fails; retrying", "method", method, "error", err)
		}
		if !sleep(ctx, pause) {
			err.cause = ctx.Err()
			return err
		}
	}
}

func (c *Client) attempt(ctx context.Context, timeout time.Duration, method string, request, response any) *Error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	ctx, err := c.authorize(ctx)
	if err != nil {
		return err
	}
	var trailers metadata.MD
	at := c.current.Load()
	if status := c.connections[at].Invoke(ctx, method, request, response, grpc.Trailer(&trailers)); status != nil {
		if errors.Is(ctx.Err(), context.Canceled) && c.ctx.Err() == nil {
			return &Error{Code: "CLOSED", Message: "the context was cancelled", MaybeWritten: true, cause: ctx.Err()}
		}
		return c.failed(at, status, trailers)
	}
	return nil
}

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

func orZero[T any](options *T) T {
	if options == nil {
		return *new(T)
	}
	return *options
}
