package thalweg

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
)

const maxLinks = 128

// unsetProvider is what OpenTelemetry returns until the application sets a provider. It has no public name.
var unsetProvider = func() trace.TracerProvider {
	if provider := otel.GetTracerProvider(); fmt.Sprintf("%T", provider) == "*global.tracerProvider" {
		return provider
	}
	return nil
}()

// tracer returns nil unless the application uses OpenTelemetry.
func tracer() trace.Tracer {
	if provider := otel.GetTracerProvider(); provider != unsetProvider {
		return provider.Tracer("thalweg")
	}
	return nil
}

// describeSpan returns the name and the attributes of OpenTelemetry's conventions for messaging. The topic may be empty.
func describeSpan(operation, topic string) (string, []attribute.KeyValue) {
	attributes := []attribute.KeyValue{
		attribute.String("messaging.system", "thalweg"),
		attribute.String("messaging.operation.name", operation),
		attribute.String("messaging.operation.type", operation),
	}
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

// startSend starts the span of one message. The span is nil unless the application uses OpenTelemetry.
func startSend(ctx context.Context, topic string) (context.Context, trace.Span) {
	t := tracer()
	if t == nil {
		return ctx, nil
	}
	name, attributes := describeSpan("send", topic)
	return t.Start(ctx, name, trace.WithSpanKind(trace.SpanKindProducer), trace.WithAttributes(attributes...))
}

func endSpan(span trace.Span, err error) {
	if err != nil {
		kind := fmt.Sprintf("%T", err)
		if failure, ok := errors.AsType[*Error](err); ok {
			kind = failure.Code
		}
		span.SetAttributes(attribute.String("error.type", kind))
		span.SetStatus(codes.Error, err.Error())
	}
	span.End()
}

// traced calls a handler. Its context continues the trace of a single record, and its span links to many.
func traced(ctx context.Context, records []Record, group string, handle func(context.Context) error) error {
	if len(records) == 1 {
		ctx = records[0].TraceContext(ctx)
	}
	t := tracer()
	if t == nil {
		return handle(ctx)
	}
	topic := records[0].Topic
	if slices.ContainsFunc(records, func(r Record) bool { return r.Topic != topic }) {
		topic = ""
	}
	name, attributes := describeSpan("process", topic)
	attributes = append(attributes, attribute.String("messaging.consumer.group.name", group))
	if len(records) == 1 {
		attributes = append(attributes, Position{Partition: records[0].Partition, Offset: records[0].Offset}.attributes()...)
	} else {
		attributes = append(attributes, attribute.Int("messaging.batch.message_count", len(records)))
	}
	var links []trace.Link
	for at := range min(len(records), maxLinks) {
		if link := trace.LinkFromContext(records[at].TraceContext(context.Background())); link.SpanContext.IsValid() {
			links = append(links, link)
		}
	}
	ctx, span := t.Start(ctx, name, trace.WithSpanKind(trace.SpanKindConsumer), trace.WithAttributes(attributes...), trace.WithLinks(links...))
	err := errNoReturn
	defer func() { endSpan(span, err) }()
	err = handle(ctx)
	return err
}
