//! Recognises and validates a gRPC call by the head of its request.

use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode, Version, header};

/// True for requests that speak gRPC or one of its variants.
pub(in crate::api) fn is_for_grpc(headers: &HeaderMap) -> bool {
    let kind = headers.get(header::CONTENT_TYPE);
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Checks that a request is a valid gRPC call; a request over HTTP/1, for example, is not. For an invalid request,
/// returns the HTTP status and the reason to reject it with. Such a request must not be executed, because its client
/// could not read the outcome.
pub(super) fn refusal_of(head: &Parts) -> Option<(StatusCode, &'static str)> {
    let kind = head.headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok()?.split(';').next());
    if head.version < Version::HTTP_2 {
        Some((StatusCode::HTTP_VERSION_NOT_SUPPORTED, "gRPC needs HTTP/2, also between a proxy and this node"))
    } else if !matches!(kind.map(str::trim), Some("application/grpc" | "application/grpc+proto")) {
        Some((StatusCode::UNSUPPORTED_MEDIA_TYPE, "only application/grpc with protocol buffers is supported"))
    } else if head.method != Method::POST {
        Some((StatusCode::METHOD_NOT_ALLOWED, "a gRPC call must use POST"))
    } else {
        None
    }
}
