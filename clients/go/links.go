package thalweg

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
)

const (
	// The time between two lookups of the brokers, the shortest one after a failure, and the time limit of a lookup.
	lookupInterval = 5 * time.Second
	minLookupPause = 100 * time.Millisecond
	lookupTimeout  = 2 * time.Second
	// The most brokers that one lookup asks.
	lookupBrokers = 8
	// No topic can have this name, so the answer has only the brokers.
	noTopic = "(none)"
)

// link is a connection to one address.
type link struct {
	*grpc.ClientConn
	address string
	// The address, and its proxy if it has one.
	name string
	// Closes a temporary link. Nil for the configured links, which live as long as the client.
	release context.CancelFunc
}

// cluster is what the client has learned from a broker.
type cluster struct {
	id string
	// The address at which it has last answered a lookup.
	lastAnswered string
	// The advertised addresses.
	brokers []string
}

// linkAnswer is the metadata that a link has delivered.
type linkAnswer struct {
	link *link
	*pb.MetadataResponse
}

// open makes a link, which connects at its first call.
func (c *Client) open(address string) (*link, error) {
	if _, port, err := net.SplitHostPort(address); err != nil || port == "" || strings.Contains(address, "/") {
		return nil, fmt.Errorf("thalweg: each address must be HOST:PORT: %q", address)
	}
	if err := c.checkPlaintext(address); err != nil {
		return nil, err
	}
	name, route := address, grpc.WithNoProxy()
	if proxy := proxyFor(address); proxy != nil {
		name, route = address+" through the proxy "+proxy.Host, grpc.EmptyDialOption{}
	}
	connection, err := grpc.NewClient("passthrough:///"+address, route,
		grpc.WithTransportCredentials(c.transport),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(256<<20)),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 10 * time.Second}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 2, Jitter: 0.2, MaxDelay: time.Second},
			MinConnectTimeout: 5 * time.Second,
		}))
	if err != nil {
		return nil, err
	}
	return &link{ClientConn: connection, address: address, name: name}, nil
}

// openTemporary makes a link that is closed by its release, or with the client.
func (c *Client) openTemporary(address string) (*link, error) {
	opened, err := c.open(address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(c.ctx)
	context.AfterFunc(ctx, func() { _ = opened.Close() })
	opened.release = cancel
	return opened, nil
}

// configuredLink returns the link of a configured address, or nil.
func (c *Client) configuredLink(address string) *link {
	for _, one := range c.configured {
		if one.address == address {
			return one
		}
	}
	return nil
}

// proxyFor returns the proxy of HTTPS_PROXY and NO_PROXY for an address, or nil. Loopback has none.
func proxyFor(address string) *url.URL {
	host, _, _ := net.SplitHostPort(address)
	if host == "" || strings.HasSuffix("."+strings.ToLower(host), ".localhost") || net.ParseIP(host).IsUnspecified() {
		return nil
	}
	proxy, _ := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: address}})
	return proxy
}

// link returns the link for the next call.
func (c *Client) link() *link {
	c.firstCall.Do(func() { go c.keepLookingUp() })
	return c.current.Load()
}

// leave moves from a configured address that has failed to the next one, and starts a lookup.
func (c *Client) leave(failed *link) {
	if at := slices.Index(c.configured, failed); at >= 0 {
		c.current.CompareAndSwap(failed, c.configured[(at+1)%len(c.configured)])
	}
	select {
	case c.lookupDue <- struct{}{}:
	default:
	}
}

// withClusterID lets a broker of another cluster refuse a call.
func (c *Client) withClusterID(ctx context.Context) context.Context {
	if known := c.cluster.Load(); known != nil {
		return metadata.AppendToOutgoingContext(ctx, "thalweg-cluster-id", known.id)
	}
	return ctx
}

// keepLookingUp looks up the brokers regularly and after a failure, until the client is closed.
func (c *Client) keepLookingUp() {
	for c.lookUpBrokers(); sleep(c.ctx, minLookupPause); c.lookUpBrokers() {
		select {
		case <-c.ctx.Done():
			return
		case <-c.lookupDue:
		case <-time.After(lookupInterval):
		}
	}
}

// lookUpBrokers renews the list of brokers. It moves to another address if the current one does not lead to the cluster.
func (c *Client) lookUpBrokers() {
	ctx, err := c.withToken(withItemErrors(c.ctx))
	if err != nil {
		return
	}
	request, known := &pb.MetadataRequest{Topics: []string{noTopic}}, c.cluster.Load()
	current := c.current.Load()
	answer, err := c.askCurrent(ctx, current, request)
	if err == nil && (known == nil || answer.ClusterId == known.id) {
		c.learn(current.address, answer)
		return
	}
	if known == nil || (err != nil && !err.isAddressFault()) {
		return
	}
	c.moveToBest(ctx, lookupTimeout, c.candidates(true), request, func(answers []linkAnswer) *link {
		at := slices.IndexFunc(answers, func(one linkAnswer) bool { return one.ClusterId == known.id })
		if at < 0 {
			if at = c.findReplacement(known, answers); at < 0 {
				return nil
			}
			c.log.Warn("thalweg: the address now belongs to a new cluster; continuing there",
				"address", answers[at].link.address, "cluster", answers[at].ClusterId)
		}
		c.learn(answers[at].link.address, answers[at].MetadataResponse)
		return answers[at].link
	})
}

// findReplacement returns the index of an answer from a configured address that leads to the same new cluster as the last
// address of the known one. Otherwise it returns -1.
func (c *Client) findReplacement(known *cluster, answers []linkAnswer) int {
	last := slices.IndexFunc(answers, func(one linkAnswer) bool { return one.link.address == known.lastAnswered })
	if last < 0 {
		return -1
	}
	return slices.IndexFunc(answers, func(one linkAnswer) bool {
		return c.configuredLink(one.link.address) != nil && one.ClusterId == answers[last].ClusterId
	})
}

// askCurrent asks the current address for metadata. It does not let an idle link connect in vain: in its backoff, the
// link would fail the application's next call even if the broker is back.
func (c *Client) askCurrent(ctx context.Context, current *link, request *pb.MetadataRequest) (*pb.MetadataResponse, *Error) {
	if c.cluster.Load() == nil || current.GetState() != connectivity.Idle {
		return current.metadata(ctx, lookupTimeout, request)
	}
	temporary, failure := c.openTemporary(current.address)
	if failure != nil {
		return nil, invalid("%v", failure)
	}
	defer temporary.release()
	answer, err := temporary.metadata(ctx, lookupTimeout, request)
	if err == nil {
		current.Connect()
	}
	return answer, err
}

func (c *Client) learn(address string, answer *pb.MetadataResponse) {
	learned := &cluster{id: answer.ClusterId, lastAnswered: address}
	for _, broker := range answer.Brokers {
		learned.brokers = append(learned.brokers, broker.Endpoint)
	}
	known := c.cluster.Load()
	if known != nil && known.id == learned.id && (answer.MaybeOutdated || len(learned.brokers) == 0) {
		learned.brokers = known.brokers
	}
	c.cluster.Store(learned)
}

// candidates returns the current address, the configured ones, and on request those of some brokers.
func (c *Client) candidates(withBrokers bool) []string {
	addresses := []string{c.current.Load().address}
	add := func(address string) {
		if !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	for _, one := range c.configured {
		add(one.address)
	}
	if known := c.cluster.Load(); withBrokers && known != nil {
		add(known.lastAnswered)
		for _, at := range rand.Perm(len(known.brokers))[:min(len(known.brokers), lookupBrokers)] {
			add(known.brokers[at])
		}
	}
	return addresses
}

// moveToBest asks the addresses for metadata, and moves to the link that choose returns for their answers, if any.
func (c *Client) moveToBest(ctx context.Context, timeout time.Duration, addresses []string, request *pb.MetadataRequest, choose func([]linkAnswer) *link) {
	answers := make([]linkAnswer, len(addresses))
	var calls sync.WaitGroup
	for at, address := range addresses {
		// An address to which the token must not go is left out.
		if opened, err := c.openTemporary(address); err == nil {
			calls.Go(func() {
				answer, _ := opened.metadata(ctx, timeout, request)
				answers[at] = linkAnswer{opened, answer}
			})
		}
	}
	calls.Wait()
	chosen := choose(slices.DeleteFunc(slices.Clone(answers), func(one linkAnswer) bool { return one.MetadataResponse == nil }))
	var kept *link
	if chosen != nil && chosen.address != c.current.Load().address {
		kept = cmp.Or(c.configuredLink(chosen.address), chosen)
		if old := c.current.Swap(kept); old.release != nil {
			old.release()
		}
	}
	for _, one := range answers {
		if one.link != nil && one.link != kept {
			one.link.release()
		}
	}
}

// metadata makes one attempt, whose failure does not count as one of the client.
func (l *link) metadata(ctx context.Context, timeout time.Duration, request *pb.MetadataRequest) (*pb.MetadataResponse, *Error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var trailers metadata.MD
	answer, status := pb.NewClusterServiceClient(l).Metadata(ctx, request, grpc.Trailer(&trailers))
	if status != nil {
		return nil, fromStatus(status, trailers, l.name)
	}
	return answer, nil
}
