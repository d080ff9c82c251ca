//! Typed calls to the admin port. [`rondo_common::admin_api`] defines the routes, and [`super::http_client`] sends the bytes.

use std::io::{self, Write};
use std::marker::PhantomData;

use rondo_common::admin_api::{HttpRequest, Route, decode};
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::version::UPGRADE_STEP;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::http_client::{self, AdminAddress, HttpAnswer, UNAUTHORIZED};
use crate::show;

/// The answer of a node to a successful request.
#[derive(Debug)]
pub(crate) struct Answered<A> {
    pub(crate) value: A,
    /// The answer as the node sent it, including the fields that this version does not know.
    pub(crate) json: Value,
}

/// An HTTP response that is not yet interpreted. A successful one holds an `A`.
pub(crate) struct Reply<'a, A> {
    pub(crate) http: HttpAnswer,
    admin: &'a AdminAddress,
    path: &'static str,
    is_post: bool,
    answer: PhantomData<A>,
}

/// Sends a request, and returns its answer. Any other response becomes a failure with the matching exit code.
pub(crate) fn call<Q, A: DeserializeOwned>(
    admin: &AdminAddress,
    route: &Route<Q, A>,
    request: Q,
) -> Result<Answered<A>, Failure> {
    send(admin, route, request)?.answer()
}

/// Sends a request, for a caller that interprets some HTTP statuses itself.
pub(crate) fn send<'a, Q, A>(
    admin: &'a AdminAddress,
    route: &Route<Q, A>,
    request: Q,
) -> Result<Reply<'a, A>, Failure> {
    let (http, is_post) = match route.encode(request) {
        HttpRequest::Get { target } => (http_client::get(admin, &target)?, false),
        HttpRequest::Post { target, body } => (http_client::post(admin, &target, &body, route.within)?, true),
    };
    // A node without the route returns its generic 404 page. Any other 404 names what was not found.
    if http.status == 404 && http.body.starts_with("rondo\n") {
        return Err(Failure::new(Exit::Refused, with_upgrade_step(&format!("{admin} does not know {}", route.path))));
    }
    Ok(Reply { http, admin, path: route.path, is_post, answer: PhantomData })
}

fn with_upgrade_step(what: &str) -> String {
    format!("{what}\n  if the node's version is older than 0.6.0, {UPGRADE_STEP}")
}

impl<A> Reply<'_, A> {
    pub(crate) fn answer(&self) -> Result<Answered<A>, Failure>
    where
        A: DeserializeOwned,
    {
        let (admin, status, said) = (self.admin, self.http.status, self.http.body.trim());
        match (self.is_post, status) {
            (false, 200) | (true, 200 | 202) => self.body_as(),
            (_, UNAUTHORIZED) => Err(http_client::refused(admin, &self.http)),
            (false, _) => Err(Failure::new(Exit::Refused, format!("{admin} answers {status}: {said}"))),
            (true, 400) if said.contains("unknown field") || said.contains("unknown variant") => {
                Err(Failure::new(Exit::Refused, with_upgrade_step(said)))
            }
            (true, 400) => Err(Failure::new(Exit::BadInput, said)),
            (true, 504) => Err(Failure::new(Exit::Unknown, said)),
            (true, _) => Err(Failure::new(Exit::Refused, said)),
        }
    }

    /// Parses the body as a `B`, whatever the HTTP status.
    pub(crate) fn body_as<B: DeserializeOwned>(&self) -> Result<Answered<B>, Failure> {
        let json = serde_json::from_str(&self.http.body).map_err(|error| self.invalid(&error.to_string()))?;
        Ok(Answered { value: decode(&self.http.body).map_err(|why| self.invalid(&why))?, json })
    }

    fn invalid(&self, why: &str) -> Failure {
        let method = if self.is_post { "POST" } else { "GET" };
        let what = format!("the answer of {} to {method} {} is invalid: {why}", self.admin, self.path);
        match self.is_post && self.http.status < 300 {
            true => Failure::new(
                Exit::Unknown,
                with_upgrade_step(&format!("{what}; check whether the command took effect")),
            ),
            false => Failure::new(Exit::Refused, with_upgrade_step(&what)),
        }
    }
}

impl<A> Answered<A> {
    /// Prints the node's JSON if `is_json` is set, and otherwise the output of `text`.
    pub(crate) fn show(&self, is_json: bool, text: impl FnOnce(&mut dyn Write, &A) -> io::Result<()>) -> Outcome {
        show(is_json, &self.json, |out| text(out, &self.value))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use rondo_common::admin_api::cluster::{CLUSTER, REBALANCE};
    use rondo_common::admin_api::samples::released_answer;

    fn answer<Q, A: DeserializeOwned>(
        route: &Route<Q, A>,
        is_post: bool,
        body: &Value,
    ) -> Result<Answered<A>, Failure> {
        let (admin, http) =
            (&AdminAddress::Socket("n1.sock".into()), HttpAnswer { status: 200, body: body.to_string() });
        Reply { http, admin, path: route.path, is_post, answer: PhantomData }.answer()
    }

    #[test]
    fn a_missing_or_mistyped_field_is_an_error_that_names_route_and_field() {
        let mut cluster: Value = released_answer("GET /admin/cluster");
        let steps = cluster.as_object_mut().and_then(|fields| fields.remove("steps_left")).expect("it is there");
        let Failure { exit, message } = answer(&CLUSTER, false, &cluster).expect_err("a field is missing");
        let expected = "the answer of n1.sock to GET /admin/cluster is invalid: missing field `steps_left`";
        assert!(exit == Exit::Refused && message.starts_with(expected), "{message}");
        assert!(message.ends_with(UPGRADE_STEP), "{message}");

        cluster["steps_left"] = steps;
        cluster["members"][1]["weight"] = "1".into();
        let message = answer(&CLUSTER, false, &cluster).expect_err("a field is mistyped").message;
        assert!(message.contains("GET /admin/cluster is invalid: members[1].weight: invalid type"), "{message}");
    }

    #[test]
    fn an_invalid_answer_to_a_command_leaves_its_outcome_unknown() {
        let Failure { exit, message } = answer(&REBALANCE, true, &json!({})).expect_err("all fields are missing");
        assert!(exit == Exit::Unknown && message.contains("POST /admin/cluster"), "{message}");
    }

    #[test]
    fn unknown_fields_are_ignored_and_stay_in_the_json() {
        let mut cluster: Value = released_answer("GET /admin/cluster");
        cluster["members"][0]["colour"] = "red".into();
        assert_eq!(answer(&CLUSTER, false, &cluster).expect("it is valid").json, cluster);
    }
}
