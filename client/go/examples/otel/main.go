// This program traces calls to rondo with OpenTelemetry, and prints the spans. Copy the function tracing.
//
// It is a module of its own, so that the client has no dependencies. Run it beside `rondo dev`:
//
//	go mod tidy && go run .
package main

import (
	"context"
	"errors"
	"log"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/exporters/stdout/stdouttrace"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	rondo "rondo.example/rondo.git/client/go"
)

// tracing makes a span for each call, as a child of the caller's span. It leaves out keys, which may be personal data.
func tracing(tracer trace.Tracer) rondo.CallHooks {
	return rondo.CallHooks{
		Start: func(ctx context.Context, call rondo.CallInfo) context.Context {
			ctx, span := tracer.Start(ctx, call.Operation, trace.WithSpanKind(trace.SpanKindClient))
			span.SetAttributes(
				attribute.String("db.system.name", "rondo"),
				attribute.String("db.namespace", call.Keyspace),
				attribute.String("db.operation.name", call.Operation),
			)
			if call.Items > 1 {
				span.SetAttributes(attribute.Int("db.operation.batch.size", call.Items))
			}
			return ctx
		},
		Retry: func(ctx context.Context, err error) {
			trace.SpanFromContext(ctx).AddEvent("retry", trace.WithAttributes(errorType(err)))
		},
		Hedge: func(ctx context.Context, address string) {
			node := attribute.String("server.address", address)
			trace.SpanFromContext(ctx).AddEvent("hedge", trace.WithAttributes(node))
		},
		End: func(ctx context.Context, _ rondo.CallInfo, err error) {
			span := trace.SpanFromContext(ctx)
			if err != nil {
				isUnknown := errors.Is(err, rondo.ErrOutcomeUnknown)
				span.SetAttributes(errorType(err), attribute.Bool("rondo.outcome_unknown", isUnknown))
				span.SetStatus(codes.Error, err.Error())
			}
			span.End()
		},
	}
}

func errorType(err error) attribute.KeyValue {
	var known *rondo.Error
	if errors.As(err, &known) {
		return attribute.String("error.type", string(known.Kind))
	}
	return attribute.String("error.type", "_OTHER")
}

func main() {
	exporter, err := stdouttrace.New()
	check(err)
	provider := sdktrace.NewTracerProvider(sdktrace.WithSyncer(exporter))
	tracer := provider.Tracer("shop")

	ctx, checkout := tracer.Start(context.Background(), "checkout")
	client, err := rondo.ConnectEnv(ctx, rondo.WithCallHooks(tracing(tracer)))
	check(err)
	_, err = client.Keyspace("default").Put(ctx, "order:1", []byte("pears"))
	check(err)
	if _, err = client.Keyspace("missing").Get(ctx, "order:1"); !errors.Is(err, rondo.ErrUnknownKeyspace) {
		log.Fatal("expected a failed span: ", err)
	}
	checkout.End()

	check(client.Shutdown(ctx))
	check(provider.Shutdown(ctx))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
