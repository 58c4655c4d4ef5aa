// Package thalweg is the Go client of Thalweg, a message service with partitioned, replicated logs.
//
// Begin with [NewClient]. The package thalwegv1 has the generated stubs for all other calls of the API.
package thalweg

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
	"go.opentelemetry.io/otel/attribute"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
)

const (
	attemptTimeout = 20 * time.Second
	// A call that has failed for this long logs a warning.
	warnAfter = 3 * time.Second
	// The time between two lookups of a topic's number of partitions, for readers and for messages without a key.
	metadataAge = 30 * time.Second
)

// ClientOptions are the options of a [Client]. The environment variables are those of the command line.
type ClientOptions struct {
	// TLS encrypts the connections. By default the client uses TLS if THALWEG_TLS_CA_FILE is set, or
	// THALWEG_TLS_CERT_FILE and THALWEG_TLS_KEY_FILE.
	TLS *tls.Config
	// Token returns the current token, and is called for each request. Default: [TokenFile] of THALWEG_TOKEN_FILE.
	Token func(context.Context) (string, error)
	// AllowPlaintextCredentials lets a token go without TLS to an address that is not loopback. Everyone on the network
	// can then read it. THALWEG_ALLOW_PLAINTEXT_CREDENTIALS=true has the same effect.
	AllowPlaintextCredentials bool
	// Timeout limits, with retries, calls about topics, the start of a read, and a consumer's last commit. Default 30 s.
	Timeout time.Duration
	// Logger gets warnings, and the changes of a consumer's partitions. Default: [slog.Default].
	Logger *slog.Logger
	// Avro lets [Client.Encode] and [Client.Decode] use Avro. Set it to avrocodec.New.
	Avro Codec
	// AvroResolver lets [Client.DecodeAs] read with your own Avro schema. Set it to avrocodec.Resolve.
	AvroResolver Resolver
	// JSON lets [Client.Encode] check JSON values against their schema. Set it to jsoncodec.New. Default: no check.
	JSON Codec
}

// Client is a connection to a cluster. It sends all calls to one address, and moves to the next address when that one
// fails. If no configured address answers, it moves to another broker of the cluster. Goroutines may share it.
type Client struct {
	configured []*link
	current    atomic.Pointer[link]
	// Nil until a broker has answered.
	cluster atomic.Pointer[cluster]
	// Starts the lookups of the brokers.
	firstCall       sync.Once
	lookupDue       chan struct{}
	transport       credentials.TransportCredentials
	allowsPlaintext bool
	token           func(context.Context) (string, error)
	timeout         time.Duration
	log             *slog.Logger
	isClosed        atomic.Bool
	// The attributes that name the cluster in spans.
	server []attribute.KeyValue
	// The senders of producers that need a flush, as keys.
	unflushed sync.Map
	// The transactional producers with an open transaction, as keys.
	transacting sync.Map
	clock       clock
	failures    failureLog
	avro, json  Codec
	resolver    Resolver
	schemas     schemaCache
	// The newest failure of any call.
	lastFailure atomic.Pointer[Error]
	// Ends when Close has flushed.
	ctx    context.Context
	cancel context.CancelFunc
}

// NewClient returns a client for one or more brokers or proxies, given as HOST:PORT and separated by commas. An empty
// string means THALWEG_BOOTSTRAP, or else 127.0.0.1:9292. The options may be nil. The client connects at its first call.
func NewClient(addresses string, options *ClientOptions) (*Client, error) {
	o := orZero(options)
	if err := checkUnit("Timeout", o.Timeout); err != nil {
		return nil, err
	}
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
	c.failures.log = c.log
	c.transport, c.lookupDue = transport, make(chan struct{}, 1)
	c.allowsPlaintext = o.AllowPlaintextCredentials || os.Getenv("THALWEG_ALLOW_PLAINTEXT_CREDENTIALS") == "true"
	c.avro, c.json, c.resolver, c.schemas.entries = o.Avro, o.JSON, o.AvroResolver, map[schemaKey]*schemaEntry{}
	c.clock.start(c.ctx)
	for address := range strings.SplitSeq(cmp.Or(addresses, os.Getenv("THALWEG_BOOTSTRAP"), "127.0.0.1:9292"), ",") {
		opened, err := c.open(strings.TrimSpace(address))
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		c.configured = append(c.configured, opened)
	}
	c.current.Store(c.configured[0])
	c.server = serverAttributes(c.configured[0].address)
	return c, nil
}

// Close is [Client.Shutdown] without a limit of its own. A program must call one of them before it ends, or it loses the
// messages in its buffers.
func (c *Client) Close() error {
	return c.Shutdown(context.Background())
}

// Shutdown aborts open transactions, flushes all producers, and then ends all calls. It returns the failures of the
// flushes. The messages that are left when the context ends fail. Stop consumers and workers first, so that they can finish.
func (c *Client) Shutdown(ctx context.Context) error {
	if c.isClosed.Swap(true) {
		return nil
	}
	defer c.failures.flush()
	var errs []error
	for p := range c.transacting.Range {
		errs = append(errs, p.(*TransactionalProducer).Close(ctx))
	}
	for s := range c.unflushed.Range {
		errs = append(errs, s.(*sender).close(ctx))
	}
	c.cancel()
	for _, one := range c.configured {
		errs = append(errs, one.Close())
	}
	return errors.Join(errs...)
}

// withItemErrors lets a call in which some items fail have a response. So the library must check the error of each item.
func withItemErrors(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "thalweg-item-errors", "in-response")
}

// authorize adds the token and the cluster's id to the context of a call.
func (c *Client) authorize(ctx context.Context) (context.Context, *Error) {
	return c.withToken(c.withClusterID(ctx))
}

func (c *Client) withToken(ctx context.Context) (context.Context, *Error) {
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
func (c *Client) failed(at *link, status error, trailers metadata.MD) *Error {
	if c.ctx.Err() != nil {
		return &Error{Code: "CLOSED", Message: "the client is closed", MaybeWritten: true}
	}
	err := fromStatus(status, trailers, at.name)
	c.lastFailure.Store(err.copy())
	if err.isAddressFault() {
		c.leave(at)
	}
	return err
}

// call makes a unary call, and retries it until the timeout. The request must be safe to repeat.
func (c *Client) call(ctx context.Context, timeout time.Duration, method string, request, response any) *Error {
	began, maybeWritten, hasWarned := c.clock.now(), false, false
	var cause *Error
	for failures := 1; ; failures++ {
		err := c.attempt(withItemErrors(ctx), min(timeout-c.clock.since(began), attemptTimeout), method, request, response)
		if err == nil {
			return nil
		}
		maybeWritten = maybeWritten || err.MaybeWritten
		// An attempt that only ran out of time tells less than the one before.
		isCutShort := errors.Is(ctx.Err(), context.DeadlineExceeded) || c.clock.since(began) >= timeout-10*time.Millisecond
		if cause == nil || !err.Retriable || !isCutShort {
			cause = err
		}
		cause.MaybeWritten = maybeWritten
		if s, ok := ctx.Value(causeKey{}).(*atomic.Pointer[Error]); ok && cause.Retriable {
			s.Store(cause.copy())
		}
		pause := pauseAfter(failures)
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			cause.cause = ctx.Err()
		}
		// Administration waits only a moment for a topic that is unknown.
		isAdministration := strings.Contains(method, "AdminService") || strings.Contains(method, "QueueService") ||
			strings.Contains(method, "DelayService") || method == pb.GroupService_ResetOffsets_FullMethodName
		if isAdministration && cause.is("UNKNOWN_TOPIC") && c.clock.since(began) > newTopicTime {
			return cause
		}
		if !cause.Retriable || c.clock.since(began)+pause >= timeout {
			return cause
		}
		if !hasWarned && c.clock.since(began) > warnAfter {
			hasWarned = true
			c.log.Warn("thalweg: a call fails; retrying", "method", method, "error", cause)
		}
		if !sleep(ctx, pause) {
			cause.cause = ctx.Err()
			return cause
		}
	}
}

// causeKey is the key of a context's value in which calls store each failure that they retry.
type causeKey struct{}

func (c *Client) attempt(ctx context.Context, timeout time.Duration, method string, request, response any, options ...grpc.CallOption) *Error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	authorized, err := c.authorize(ctx)
	if err != nil {
		return err
	}
	var trailers metadata.MD
	at := c.link()
	status := at.Invoke(authorized, method, request, response, append(options, grpc.Trailer(&trailers))...)
	if status == nil {
		return nil
	}
	if errors.Is(ctx.Err(), context.Canceled) && c.ctx.Err() == nil {
		return &Error{Code: "CLOSED", Message: "the context was cancelled", MaybeWritten: true, cause: ctx.Err()}
	}
	return c.failed(at, status, trailers)
}

func orZero[T any](options *T) T {
	if options == nil {
		return *new(T)
	}
	return *options
}
