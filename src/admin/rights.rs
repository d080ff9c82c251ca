//! Defines the access right that each request to the admin port requires.

use axum::http::Method;
use rondo_protocol::access::GuardedAction;

/// The right that the caller of a route needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Needed {
    /// The route is public, and requires no access right.
    Nothing,
    /// A health probe, which needs no right. Callers without the right to monitor the cluster get only the HTTP status
    /// and a one-word body.
    Probe,
    Right(GuardedAction<'static>),
    /// The right to read the keyspace that the query names.
    Read,
}

const MONITOR: Needed = Needed::Right(GuardedAction::Monitor);
const ADMINISTER: Needed = Needed::Right(GuardedAction::Administer);

/// The right that each combination of method and route requires. `HEAD` requires the same right as `GET`.
const TABLE: &[(Method, &str, Needed)] = &[
    (Method::GET, "/", MONITOR),
    (Method::GET, "/metrics", MONITOR),
    (Method::GET, "/health/live", Needed::Probe),
    (Method::GET, "/health/ready", Needed::Probe),
    (Method::GET, "/health/in-sync", Needed::Probe),
    (Method::GET, "/health/primary", Needed::Probe),
    (Method::GET, "/status", MONITOR),
    (Method::GET, "/ring", MONITOR),
    (Method::GET, "/overview", MONITOR),
    // `/key` and `/hotkeys` reveal key names, so they require the admin right.
    (Method::GET, "/key", ADMINISTER),
    (Method::GET, "/hotkeys", ADMINISTER),
    (Method::GET, "/keys", Needed::Read),
    (Method::GET, "/values", Needed::Read),
    // These reports hide the keys that the caller may not read.
    (Method::GET, "/cluster/slow", MONITOR),
    (Method::GET, "/cluster/hotkeys", MONITOR),
    (Method::GET, "/cluster/bigkeys", MONITOR),
    (Method::POST, "/cluster/bigkeys", ADMINISTER),
    (Method::GET, "/cluster/clients", MONITOR),
    (Method::POST, "/cluster/clients/close", ADMINISTER),
    (Method::GET, "/cluster/load", MONITOR),
    (Method::GET, "/cluster/space", MONITOR),
    (Method::GET, "/cluster/commands", ADMINISTER),
    (Method::POST, "/cluster/reload", ADMINISTER),
    (Method::GET, "/cluster/restart", MONITOR),
    (Method::POST, "/cluster/restart", ADMINISTER),
    (Method::POST, "/cluster/restart/step", ADMINISTER),
    (Method::POST, "/cluster/restart/end", ADMINISTER),
    (Method::GET, "/admin/quotas", MONITOR),
    (Method::POST, "/admin/quotas/user", ADMINISTER),
    (Method::POST, "/admin/quotas/keyspace", ADMINISTER),
    (Method::GET, "/admin/retime", ADMINISTER),
    (Method::POST, "/admin/retime", ADMINISTER),
    (Method::GET, "/admin/jobs", MONITOR),
    (Method::POST, "/admin/jobs/{id}/cancel", ADMINISTER),
    (Method::POST, "/admin/backup", ADMINISTER),
    (Method::GET, "/admin/backup/schedule", MONITOR),
    (Method::POST, "/admin/backup/schedule", ADMINISTER),
    (Method::POST, "/admin/restore", ADMINISTER),
    (Method::POST, "/admin/scrub", ADMINISTER),
    (Method::POST, "/admin/repair", ADMINISTER),
    (Method::GET, "/admin/log-levels", ADMINISTER),
    (Method::POST, "/admin/log-levels", ADMINISTER),
    (Method::GET, "/admin/cluster", MONITOR),
    (Method::POST, "/admin/cluster", ADMINISTER),
    (Method::POST, "/admin/cluster/init", ADMINISTER),
    (Method::GET, "/admin/standby", MONITOR),
    (Method::POST, "/admin/standby", ADMINISTER),
    (Method::GET, "/admin/damage", ADMINISTER),
    (Method::GET, "/admin/damage/keys", Needed::Read),
    (Method::POST, "/admin/damage/accept", ADMINISTER),
    (Method::GET, "/admin/users", ADMINISTER),
    (Method::POST, "/admin/users", ADMINISTER),
    (Method::GET, "/admin/ca", Needed::Nothing),
];

/// Returns the right that a request requires. A request that is not in the table requires the admin right. `route` is
/// the pattern that the request's path matches, if any.
pub(super) fn needed(method: &Method, route: Option<&str>) -> Needed {
    listed(method, route).unwrap_or(ADMINISTER)
}

fn listed(method: &Method, route: Option<&str>) -> Option<Needed> {
    let method = if method == Method::HEAD { &Method::GET } else { method };
    let is_listed = |(of, path, _): &&(Method, &str, Needed)| of == method && route == Some(*path);
    TABLE.iter().find(is_listed).map(|(.., needed)| *needed)
}

/// Returns the command-line option of `rondo user set` that grants the right to perform `action`.
pub(super) fn option_of(action: GuardedAction<'_>) -> &'static str {
    match action {
        GuardedAction::Read(_) => "--read",
        GuardedAction::Write(_) => "--write",
        GuardedAction::Monitor => "--monitor",
        GuardedAction::Follow => "--standby",
        GuardedAction::Administer => "--admin",
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use axum::Router;
    use axum::body::Body;
    use axum::extract::Request;
    use axum::http::{StatusCode, header};
    use axum::response::Response;
    use hyper::service::Service;
    use hyper_util::service::TowerToHyperService;
    use rondo_protocol::access::{Access, Rights};

    use crate::admin::context::Admin;
    use crate::admin::guard::Guard;
    use crate::admin::{router, routes};
    use crate::http_server::Arrival;
    use crate::http_server::entrance_tests::{LOCAL, basic, closed, entrance, network};

    async fn ask(router: &Router, method: &Method, route: &str, (arrival, login): (Arrival, Option<&str>)) -> Response {
        let request = Request::builder().method(method).uri(route.replace("{id}", "7")).extension(arrival);
        let login = login.map(|user| basic(user, user));
        let request = login.iter().fold(request, |request, login| request.header(header::AUTHORIZATION, login));
        let request = request.body(Body::empty()).expect("a request");
        // The guard never waits. A handler may wait for the node, which does not exist here.
        let answer = TowerToHyperService::new(router.clone()).call(request);
        match tokio::time::timeout(std::time::Duration::from_millis(100), answer).await {
            Ok(answer) => answer.expect("it cannot fail"),
            Err(_) => axum::response::IntoResponse::into_response(StatusCode::GATEWAY_TIMEOUT),
        }
    }

    fn users() -> Access {
        let rights = |admin, monitor| Rights { admin, monitor, ..Rights::default() };
        closed(&[("admin", rights(true, false)), ("monitor", rights(false, true)), ("shop", rights(false, false))])
    }

    /// Returns the HTTP status, or 200 if the request reaches a handler.
    async fn admitted(router: &Router, method: &Method, route: &str, caller: (Arrival, Option<&str>)) -> u16 {
        match ask(router, method, route, caller).await.status() {
            refused @ (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) => refused.as_u16(),
            _ => 200,
        }
    }

    #[test]
    async fn each_route_lets_in_those_with_the_right_that_the_table_names() {
        let (entrance, _data) = entrance(Some(users()));
        let router = router(Admin::for_tests(&entrance), Guard::new(entrance));
        let nobody = (LOCAL, None);
        for (route, _) in routes() {
            for method in [Method::GET, Method::POST] {
                let status = ask(&router, &method, route, (LOCAL, Some("admin"))).await.status();
                assert!(
                    !matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN),
                    "{method} {route}: {status}"
                );
                if status == StatusCode::METHOD_NOT_ALLOWED {
                    continue;
                }
                let needed = listed(&method, Some(route));
                // For the callers: anonymous, shop, monitor, and admin over the socket, over TLS, and over remote plain
                // HTTP.
                let statuses = match needed.unwrap_or_else(|| panic!("{method} {route} is not in the table")) {
                    Needed::Nothing | Needed::Probe => [200, 200, 200, 200, 200, 200],
                    Needed::Right(GuardedAction::Monitor) => [401, 403, 200, 200, 200, 403],
                    Needed::Right(_) | Needed::Read => [401, 403, 403, 200, 200, 403],
                };
                let callers = [
                    nobody,
                    (LOCAL, Some("shop")),
                    (LOCAL, Some("monitor")),
                    (Arrival::Socket { uid: None }, None),
                    (network(false, true), Some("admin")),
                    (network(false, false), Some("admin")),
                ];
                for (caller, expected) in callers.into_iter().zip(statuses) {
                    let status = admitted(&router, &method, route, caller).await;
                    assert_eq!(status, expected, "{method} {route} for {caller:?}");
                }
            }
        }
        assert_eq!(admitted(&router, &Method::GET, "/nowhere", nobody).await, 401);
        let challenge = ask(&router, &Method::GET, "/", nobody).await.headers().get(header::WWW_AUTHENTICATE).cloned();
        assert_eq!(challenge.expect("a browser asks then"), "Basic realm=\"rondo\"");
    }

    #[test]
    async fn the_openapi_file_has_every_route_and_no_other() {
        let (entrance, _data) = entrance(Some(users()));
        let router = router(Admin::for_tests(&entrance), Guard::new(entrance));
        let mut served = BTreeSet::new();
        for (route, _) in routes() {
            // The router answers a method that it does not serve with those that it does.
            let answer = ask(&router, &Method::PATCH, route, (LOCAL, Some("admin"))).await;
            let methods = answer.headers()[header::ALLOW].to_str().expect("text").split(',');
            served.extend(methods.filter(|method| *method != "HEAD").map(|method| format!("{method} {route}")));
        }
        assert_eq!(served, rondo_common::admin_api::samples::documented_routes());
    }

    #[test]
    fn monitoring_covers_no_keys_and_no_changes() {
        let covered = TABLE.iter().filter(|(.., needed)| *needed == MONITOR);
        let covered: Vec<String> = covered.map(|(method, route, _)| format!("{method} {route}")).collect();
        let expected = [
            "/",
            "/metrics",
            "/status",
            "/ring",
            "/overview",
            "/cluster/slow",
            "/cluster/hotkeys",
            "/cluster/bigkeys",
            "/cluster/clients",
            "/cluster/load",
            "/cluster/space",
            "/cluster/restart",
            "/admin/quotas",
            "/admin/jobs",
            "/admin/backup/schedule",
            "/admin/cluster",
            "/admin/standby",
        ]
        .map(|route| format!("GET {route}"));
        assert_eq!(covered, expected);
    }

    #[test]
    async fn probes_without_a_login_get_the_status_and_one_word() {
        for (access, words) in [(Some(users()), 1), (None, 5)] {
            let (entrance, _data) = entrance(access);
            let router = router(Admin::for_tests(&entrance), Guard::new(entrance));
            let answer = ask(&router, &Method::GET, "/health/ready", (LOCAL, None)).await;
            assert_eq!(answer.status(), StatusCode::SERVICE_UNAVAILABLE);
            let text = axum::body::to_bytes(answer.into_body(), 1000).await.expect("text");
            let text = String::from_utf8_lossy(&text);
            assert!(if words == 1 { text == "not-ready\n" } else { words < text.split_whitespace().count() }, "{text}");
        }
    }
}
