module otel

go 1.23

require (
	go.opentelemetry.io/otel v1.1.0
	go.opentelemetry.io/otel/exporters/stdout/stdouttrace v1.1.0
	go.opentelemetry.io/otel/sdk v1.1.0
	go.opentelemetry.io/otel/trace v1.1.0
	rondo.example/rondo.git/client/go v0.0.0
)

replace rondo.example/rondo.git/client/go => ../..
