package thalweg

import (
	"context"
	"time"

	"google.golang.org/grpc"
)

// Conn returns the client's connection and credentials for a generated stub, as in
// thalwegv1.NewAdminServiceClient(client.Conn()). Its calls are not retried. Unary calls return an [Error].
// A call fails if any of its items does. The error wraps the gRPC status, with the items' results.
func (c *Client) Conn() grpc.ClientConnInterface { return stubConn{c} }

type stubConn struct{ client *Client }

func (s stubConn) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	timeout := s.client.timeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = time.Until(deadline)
	}
	return s.client.attempt(ctx, timeout, method, request, response, options...).orNil()
}

func (s stubConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	ctx, err := s.client.authorize(ctx)
	if err != nil {
		return nil, err
	}
	at := s.client.link()
	stream, status := at.NewStream(ctx, desc, method, options...)
	if status != nil {
		return nil, s.client.failed(at, status, nil)
	}
	return stream, nil
}
