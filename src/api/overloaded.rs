//! The refusal of a request that the overloaded port does not start. It is built once, because under overload the port
//! sends it more often than any other response.

use axum::body::Body;
use axum::extract::Request;
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Version};
use axum::response::Response;
use bytes::Bytes;
use tonic::Status;

use super::grpc::head::is_for_grpc;
use super::{Incoming, Problem};

pub(super) struct OverloadRefusal {
    json: Bytes,
    grpc_headers: HeaderMap,
}

impl Default for OverloadRefusal {
    fn default() -> OverloadRefusal {
        let detail = "the node is overloaded; try later, or try another node";
        let problem = Problem::bad(StatusCode::SERVICE_UNAVAILABLE, "busy", detail);
        let json = problem.to_json().to_string().into();
        OverloadRefusal { json, grpc_headers: Status::from(problem).into_http::<Body>().into_parts().0.headers }
    }
}

impl OverloadRefusal {
    /// True for the requests that are refused under overload. Batches and streams wait instead, and so do probes.
    pub(super) fn applies_to(request: &Request) -> bool {
        let path = request.uri().path();
        match path.strip_prefix("/rondo.v1.KV/") {
            Some(method) => matches!(method, "Get" | "Put" | "Delete" | "Add") && request.version() == Version::HTTP_2,
            None => path.starts_with("/v1/kv/"),
        }
    }

    pub(super) async fn answer(&self, request: Request) -> Response {
        let (head, body) = request.into_parts();
        // An HTTP/1 connection could not carry another request, and its client would connect again.
        if head.version < Version::HTTP_2 {
            Incoming::new(body).discard(&head.headers).await;
        } else if is_for_grpc(&head.headers) {
            let mut response = Response::new(Body::empty());
            response.headers_mut().clone_from(&self.grpc_headers);
            return response;
        }
        let mut response = Response::new(Body::from(self.json.clone()));
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
        response
    }
}
