package thalweg

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
)

const (
	maxLinks = 128
	// The age from which a job no longer joins the trace of its sender.
	longWait = 10 * time.Minute
)

// unsetProvider is what OpenTelemetry returns until the application sets a provider. It has no public name.
var unsetProvider = func() trace.TracerProvider {
	if provider := otel.GetTracerProvider(); fmt.Sprintf("%T", provider) == "*global.tracerProvider" {
		return provider
	}
	return nil
}()

// unsetPropagator is what OpenTelemetry returns until the application sets a propagator. It propagates nothing.
var unsetPropagator = func() propagation.TextMapPropagator {
	if current := otel.GetTextMapPropagator(); fmt.Sprintf("%T", current) == "*global.textMapPropagator" {
		return current
	}
	return nil
}()

// propagator returns the application's propagator, or that for W3C Trace Context if it has set none.
func propagator() propagation.TextMapPropagator {
	if current := otel.GetTextMapPropagator(); current != unsetPropagator {
		return current
	}
	return propagation.TraceContext{}
}

// tracer returns nil unless the application uses OpenTelemetry.
func tracer() trace.Tracer {
	if provider := otel.GetTracerProvider(); provider != unsetProvider {
		return provider.Tracer("thalweg")
	}
	return nil
}

// serverAttributes names the server at a valid HOST:PORT.
func serverAttributes(address string) []attribute.KeyValue {
	host, port, _ := net.SplitHostPort(address)
	attributes := []attribute.KeyValue{attribute.String("server.address", host)}
	if number, err := strconv.Atoi(port); err == nil {
		attributes = append(attributes, attribute.Int("server.port", number))
	}
	return attributes
}

// describeSpan returns the name and the attributes of OpenTelemetry's conventions for messaging. The topic may be empty.
func (c *Client) describeSpan(operation, topic string) (string, []attribute.KeyValue) {
	attributes := []attribute.KeyValue{
		attribute.String("messaging.system", "thalweg"),
		attribute.String("messaging.operation.name", operation),
		attribute.String("messaging.operation.type", operation),
	}
	attributes = append(attributes, c.server...)
	if topic == "" {
		return operation, attributes
	}
	return operation + " " + topic, append(attributes, attribute.String("messaging.destination.name", topic))
}

func (p Position) attributes() []attribute.KeyValue {
	return []attribute.KeyValue{
		attribute.String("messaging.destination.partition.id", fmt.Sprint(p.Partition)), attribute.Int64("thalweg.offset", p.Offset),
	}
}

// appendLink adds a link to the trace context in the headers, if they have one.
func appendLink(links []trace.Link, headers []Header) []trace.Link {
	if len(links) == maxLinks {
		return links
	}
	record := Record{Headers: headers}
	if link := trace.LinkFromContext(record.TraceContext(context.Background())); link.SpanContext.IsValid() {
		return append(links, link)
	}
	return links
}

// startSend starts the span of one write, with links to the contexts that its messages already have. The span is nil
// unless the application uses OpenTelemetry.
func (c *Client) startSend(ctx context.Context, topic string, message *Message, rest []Message) (context.Context, trace.Span) {
	t := tracer()
	if t == nil {
		return ctx, nil
	}
	name, attributes := c.describeSpan("send", topic)
	links := appendLink(nil, message.Headers)
	for at := range rest {
		links = appendLink(links, rest[at].Headers)
	}
	return t.Start(ctx, name, trace.WithSpanKind(trace.SpanKindProducer), trace.WithAttributes(attributes...), trace.WithLinks(links...))
}

// endSpan ends a span with its outcome. A snooze is no failure.
func endSpan(span trace.Span, err error) {
	if asked, _ := errors.AsType[retry](err); err != nil && asked.outcome != pb.Outcome_OUTCOME_SNOOZE {
		kind := fmt.Sprintf("%T", err)
		if failure, ok := errors.AsType[*Error](err); ok {
			kind = failure.Code
		}
		span.SetAttributes(attribute.String("error.type", kind))
		span.SetStatus(codes.Error, err.Error())
	}
	span.End()
}

// handlerCall describes one call of a handler.
type handlerCall struct {
	records []Record
	group   string
	// The delivery count of a job, or 0 outside of queues.
	deliveryCount int
}

// hasWaitedLong tells whether the trace of the first record may have ended long ago. Delayed and redriven records have
// new timestamps.
func (call handlerCall) hasWaitedLong() bool {
	first := &call.records[0]
	isOldJob := call.deliveryCount > 0 && time.Since(first.Timestamp) > longWait
	return isOldJob || first.Header("thalweg-due-ms") != nil || first.Header("thalweg-redrive-group") != nil
}

// traced calls a handler. Its span links to the senders of the records. It gets the context of a single record, such as
// its baggage. It continues that record's trace too, unless the record has waited long.
func (c *Client) traced(ctx context.Context, call handlerCall, handle func(context.Context) error) error {
	t := tracer()
	if len(call.records) == 1 {
		own := trace.SpanFromContext(ctx)
		ctx = call.records[0].TraceContext(ctx)
		// Without a span there is no link, so only the context can pass the trace on.
		if t != nil && call.hasWaitedLong() {
			ctx = trace.ContextWithSpan(ctx, own)
		}
	}
	if t == nil {
		return handle(ctx)
	}
	ctx, span := c.startProcess(ctx, t, call)
	err := errNoReturn
	defer func() { endSpan(span, err) }()
	err = handle(ctx)
	return err
}

func (c *Client) startProcess(ctx context.Context, t trace.Tracer, call handlerCall) (context.Context, trace.Span) {
	records := call.records
	topic := records[0].Topic
	if slices.ContainsFunc(records, func(r Record) bool { return r.Topic != topic }) {
		topic = ""
	}
	name, attributes := c.describeSpan("process", topic)
	attributes = append(attributes, attribute.String("messaging.consumer.group.name", call.group))
	if len(records) == 1 {
		attributes = append(attributes, Position{Partition: records[0].Partition, Offset: records[0].Offset}.attributes()...)
	} else {
		attributes = append(attributes, attribute.Int("messaging.batch.message_count", len(records)))
	}
	if call.deliveryCount > 0 {
		attributes = append(attributes, attribute.Int("thalweg.delivery_count", call.deliveryCount))
	}
	var links []trace.Link
	for at := range min(len(records), maxLinks) {
		links = appendLink(links, records[at].Headers)
	}
	return t.Start(ctx, name, trace.WithSpanKind(trace.SpanKindConsumer), trace.WithAttributes(attributes...), trace.WithLinks(links...))
}
