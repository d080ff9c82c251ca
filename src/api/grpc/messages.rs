//! The messages of `docs/spec/rondo.proto`, as `cargo xtask grpc` generates them.

include!("generated/rondo.v1.rs");
