//! Conditional REST writes to registers, the keys that support compare-and-set.

use std::time::Duration;

use axum::http::header::HeaderName;
use axum::http::{HeaderMap, StatusCode};
use rondo_client::limits::{CONFLICT_BACKOFF_MAX, LAST_RETRY_TIME_MIN};
use rondo_client::{Action, Change, Client, Condition, Context, Error, Options, Refusal};
use rondo_common::text::parse_context;
use rondo_protocol::view::ConflictPolicy;
use tokio::time::{Instant, sleep};

use super::tags::{Conditions, Tags};
use crate::api::problem::Problem;

/// The header that carries a key's causal context, in requests and responses.
pub(super) const CONTEXT: HeaderName = HeaderName::from_static("rondo-context");

/// The precondition of a write.
pub(super) enum When {
    /// A condition that the replicas check atomically with the write.
    Is(Condition),
    /// Conditions that the HTTP server evaluates itself, by reading the key first. The write then applies only if the
    /// key is unchanged since that read.
    Judged(Conditions),
}

impl When {
    /// Parses the precondition and the client's context from the headers.
    pub(super) fn read(headers: &HeaderMap) -> Result<(When, Context), Problem> {
        let conditions = Conditions::read(headers)?;
        if let (Some(tags), None) = (&conditions.matches, &conditions.matches_none)
            && let Some(context) = tags.only_context()
        {
            return Ok((When::Is(Condition::Unchanged), context));
        }
        let context = headers.get(CONTEXT).map_or(Ok(Context::default()), |text| {
            let context = text.to_str().map_err(|error| error.to_string());
            let context = context.and_then(|text| parse_context(text.trim().trim_matches('"')));
            context.map_err(|reason| Problem::bad_request(format!("{CONTEXT}: {reason}")))
        })?;
        Ok(match (&conditions.matches, &conditions.matches_none) {
            (None, None) => (When::Is(Condition::Always), context),
            (None, Some(Tags::Any)) => (When::Is(Condition::Absent), context),
            _ => (When::Judged(conditions), context),
        })
    }

    /// Returns the precondition to use for `action` in `keyspace`. In a keyspace of registers, a put or delete with a
    /// causal context is implicitly conditional. It applies only if the key has not changed since that context was
    /// read.
    pub(super) fn of_action(self, action: &Action, client: &Client, keyspace: &[u8], headers: &HeaderMap) -> When {
        let is_replacement = !matches!(action, Action::Add(_)) && headers.contains_key(CONTEXT);
        match self {
            When::Is(Condition::Always)
                if is_replacement && policy_of(client, keyspace) == Some(ConflictPolicy::Register) =>
            {
                When::Is(Condition::Unchanged)
            }
            when => when,
        }
    }
}

pub(in crate::api) fn policy_of(client: &Client, keyspace: &[u8]) -> Option<ConflictPolicy> {
    client.routing().keyspace(keyspace).map(|known| known.policy)
}

pub(super) async fn change(
    client: &Client,
    (keyspace, key): (&[u8], &[u8]),
    when: When,
    action: Action,
    (of_write, of_read, timeout): (&Options, &Options, Duration),
) -> Result<Change, Problem> {
    let conditions = match when {
        When::Is(condition) => {
            return change_if(client, key, condition, action, of_write).await?.ok_or_else(Problem::conflict);
        }
        When::Judged(conditions) => conditions,
    };
    if policy_of(client, keyspace).is_some_and(|policy| policy != ConflictPolicy::Register) {
        return Err(Problem::of_write(&Error::Refused { refusal: Refusal::OtherPolicy, retry_after: None }));
    }
    let began_at = Instant::now();
    let left = || timeout.saturating_sub(began_at.elapsed()).max(Duration::from_millis(1));
    loop {
        let found =
            client.get(key, &of_read.clone().timeout(left())).await.map_err(|error| Problem::of_read(&error))?;
        if !conditions.allow_write(&found) {
            return Err(Problem::conflict());
        }
        let still = if found.is_found() { Condition::Unchanged } else { Condition::Absent };
        let options = of_write.clone().timeout(left()).context(Context::from_bytes(found.context.as_bytes().to_vec()));
        // Drop the values that were read. The memory budget does not count them, and they would otherwise stay in
        // memory during the write.
        drop(found);
        if let Some(changed) = change_if(client, key, still, action.clone(), &options).await? {
            return Ok(changed);
        }
        // The pause depends on the age of the request, so that competing requests do not stay in step.
        let pause = CONFLICT_BACKOFF_MAX.min(began_at.elapsed() / 2);
        if left() < pause + LAST_RETRY_TIME_MIN.min(timeout / 4) {
            return Err(Problem::busy("too many concurrent changes to this key; try later"));
        }
        sleep(pause).await;
    }
}

/// Applies `action` to the register at `key` if `condition` holds. Returns `None` if it does not hold.
async fn change_if(
    client: &Client,
    key: &[u8],
    condition: Condition,
    action: Action,
    options: &Options,
) -> Result<Option<Change>, Problem> {
    let is_tagged = condition == Condition::Unchanged;
    match client.change(key, condition, action, options).await {
        Ok(changed) => Ok(changed.is_made.then_some(changed)),
        // The ETag in `If-Match` is invalid or belongs to another key. It cannot match, so report a failed
        // precondition.
        Err(Error::Refused { refusal: Refusal::BadContext, .. }) if is_tagged => {
            let detail = "If-Match does not match any version of this key; get it and retry with its ETag";
            Err(Problem::bad(StatusCode::PRECONDITION_FAILED, "conflict", detail))
        }
        Err(error) => Err(Problem::of_write(&error)),
    }
}
