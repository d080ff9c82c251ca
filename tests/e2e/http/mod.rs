//! REST, gRPC, and the page in the browser.

mod grpc;
mod grpc_limits;
mod openapi;
mod page;
mod rest;
