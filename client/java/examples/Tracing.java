import io.opentelemetry.api.GlobalOpenTelemetry;
import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.api.trace.Tracer;
import io.opentelemetry.context.Scope;
import java.time.Duration;
import rondo.client.CallHook;
import rondo.client.RondoClient;
import rondo.client.RondoException;

/**
 * Makes each call an OpenTelemetry span, whose parent is the caller's current span. It needs {@code opentelemetry-api}
 * on the class path, and the SDK or the Java agent to export the spans.
 */
public final class Tracing implements CallHook<Span> {
    private final Tracer tracer;

    public Tracing(OpenTelemetry telemetry) {
        tracer = telemetry.getTracer("rondo.client");
    }

    @Override
    public Span onStart(CallInfo call) {
        Span span = tracer.spanBuilder(call.operation() + " " + call.keyspace())
                .setSpanKind(SpanKind.CLIENT)
                .setAttribute("db.system.name", "rondo")
                .setAttribute("db.namespace", call.keyspace())
                .setAttribute("db.operation.name", call.operation())
                .startSpan();
        return call.items() > 1 ? span.setAttribute("db.operation.batch.size", call.items()) : span;
    }

    @Override
    public void onEnd(Span span, Throwable error) {
        if (error instanceof RondoException failed) {
            span.setAttribute("error.type", failed.kind().label());
            span.setAttribute("rondo.outcome_unknown", failed.isOutcomeUnknown());
        } else if (error != null) {
            span.setAttribute("error.type", error.getClass().getName());
        }
        if (error != null) {
            span.setStatus(StatusCode.ERROR, error.toString());
        }
        span.end();
    }

    public static void main(String[] arguments) {
        OpenTelemetry telemetry = GlobalOpenTelemetry.get();
        RondoClient client = RondoClient.fromEnvironment().hook(new Tracing(telemetry)).connect();
        Span checkout = telemetry.getTracer("shop").spanBuilder("checkout").startSpan();
        Scope scope = checkout.makeCurrent();
        try (scope) {
            client.keyspace("default").put("order:1", "paid");
            client.keyspace("default").async().get("order:1").join();
        } finally {
            checkout.end();
            client.close(Duration.ofSeconds(5));
        }
    }
}
