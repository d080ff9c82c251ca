//! The service for keys and values. Each method is a batch of one operation.

use std::sync::Arc;

use axum::http::request::Parts;
use rondo_client::{Changed, Client, Error, Outcome, Refusal};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::list::{Pages, list};
use super::messages::answer::Answer as Told;
use super::messages::kv_server::Kv;
use super::messages::operation::Op;
use super::messages::{
    AddReply, AddRequest, Answer, BatchReply, BatchRequest, DeleteRequest, Failure, GetReply, GetRequest, KeysRequest,
    PutRequest, Receipt, WriteReply,
};
use super::status::timeout_of;
use super::steps::{Step, groups};
use crate::api::{Problem, Rest};
use crate::cli::text::unix_millis_of;
use crate::limits::{REST_BATCH_ANSWER_BYTES, REST_BATCH_OPERATIONS_MAX, REST_BATCH_READS_AT_ONCE};

pub(super) struct Keys(pub(super) Arc<Rest>);

#[tonic::async_trait]
impl Kv for Keys {
    async fn get(&self, request: Request<GetRequest>) -> Result<Response<GetReply>, Status> {
        match self.perform_one(request, Op::Get).await? {
            Told::Get(found) => Ok(Response::new(found)),
            _ => Err(wrong_kind()),
        }
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<WriteReply>, Status> {
        match self.perform_one(request, Op::Put).await? {
            Told::Written(written) => Ok(Response::new(written)),
            _ => Err(wrong_kind()),
        }
    }

    async fn delete(&self, request: Request<DeleteRequest>) -> Result<Response<WriteReply>, Status> {
        match self.perform_one(request, Op::Delete).await? {
            Told::Written(written) => Ok(Response::new(written)),
            _ => Err(wrong_kind()),
        }
    }

    async fn add(&self, request: Request<AddRequest>) -> Result<Response<AddReply>, Status> {
        match self.perform_one(request, Op::Add).await? {
            Told::Added(added) => Ok(Response::new(added)),
            _ => Err(wrong_kind()),
        }
    }

    async fn batch(&self, request: Request<BatchRequest>) -> Result<Response<BatchReply>, Status> {
        let head = head_of(&request)?;
        let operations = request.into_inner().operations;
        let count = operations.len();
        if REST_BATCH_OPERATIONS_MAX < count {
            let detail = format!("a batch has at most {REST_BATCH_OPERATIONS_MAX} operations, this one has {count}");
            return Err(Status::invalid_argument(detail));
        }
        let operations = operations.into_iter().enumerate().map(|(index, operation)| {
            operation.op.ok_or_else(|| Status::invalid_argument(format!("operations[{index}] has no operation")))
        });
        let results = self.perform(&head, operations.collect::<Result<_, Status>>()?).await?;
        let answer = |result: Result<Told, Problem>| Answer { answer: Some(result.unwrap_or_else(failure)) };
        Ok(Response::new(BatchReply { answers: results.into_iter().map(answer).collect() }))
    }

    type KeysStream = Pages;

    async fn keys(&self, request: Request<KeysRequest>) -> Result<Response<Pages>, Status> {
        let head = head_of(&request)?;
        Ok(Response::new(list(Arc::clone(&self.0), head, request.into_inner()).await?))
    }
}

impl Keys {
    async fn perform_one<R>(&self, request: Request<R>, op: impl FnOnce(R) -> Op) -> Result<Told, Status> {
        let head = head_of(&request)?;
        let result = self.perform(&head, vec![op(request.into_inner())]).await?.pop();
        Ok(result.ok_or_else(wrong_kind)??)
    }

    /// The results stand in the order of the operations.
    async fn perform(&self, head: &Parts, operations: Vec<Op>) -> Result<Vec<Result<Told, Problem>>, Problem> {
        let rest = &self.0;
        let until = Instant::now() + timeout_of(&head.headers)?;
        let client = rest.client(head).await?;
        let steps = operations.into_iter().map(|op| Step::of(op, &client)).collect::<Result<Vec<_>, Problem>>()?;
        let (mut results, mut found_bytes) = (Vec::with_capacity(steps.len()), 0);
        for group in groups(&steps) {
            let is_read = group[0].is_read();
            let at_once = if is_read { REST_BATCH_READS_AT_ONCE } else { group.len() };
            for steps in group.chunks(at_once) {
                let left = until.saturating_duration_since(Instant::now());
                let none = |error| vec![Err(error); steps.len()];
                let outcomes = if left.is_zero() {
                    none(Error::NotSent)
                } else if is_read && REST_BATCH_ANSWER_BYTES <= found_bytes {
                    none(Error::Refused { refusal: Refusal::ReplyFull, retry_after: None })
                } else {
                    let operations = steps.iter().map(|step| step.operation.clone()).collect();
                    client.batch(operations, &steps[0].options.clone().timeout(left)).await
                };
                for (step, outcome) in steps.iter().zip(outcomes) {
                    if let Ok(Outcome::Get(found)) = &outcome {
                        found_bytes += found.values.iter().map(|value| value.len()).sum::<usize>();
                    }
                    let result = outcome.map_err(|error| step.problem(&error)).and_then(|outcome| {
                        let is_add = step.is_add();
                        told(&client, outcome, is_add)
                    });
                    results.push(result.map_err(|problem| rest.explain(problem, head, step.right())));
                }
            }
        }
        Ok(results)
    }
}

/// The head of the HTTP request: who asks, and how long he waits.
fn head_of<T>(request: &Request<T>) -> Result<Arc<Parts>, Status> {
    request.extensions().get().cloned().ok_or_else(|| Status::internal("the request has lost its head"))
}

fn wrong_kind() -> Status {
    Status::internal("the node has given an answer to something else")
}

fn failure(problem: Problem) -> Told {
    let (code, perhaps_changed) = (problem.code() as u32, problem.changed == Changed::Perhaps);
    Told::Failure(Failure { code, message: problem.detail, perhaps_changed })
}

fn told(client: &Client, outcome: Outcome, is_add: bool) -> Result<Told, Problem> {
    let receipt = Some(receipt_of(client, outcome.receipt()));
    Ok(match outcome {
        Outcome::Get(found) => Told::Get(GetReply {
            values: found.values,
            context: found.context.as_bytes().to_vec().into(),
            expires_at_ms: found.expires_at.map_or(0, unix_millis_of),
            receipt,
        }),
        Outcome::Written(written) => Told::Written(WriteReply {
            done: true,
            context: written.context.as_bytes().to_vec().into(),
            found: None,
            versions: written.versions.into(),
            receipt,
        }),
        Outcome::Change(change) if is_add => {
            let sum = change.value.as_ref().filter(|_| change.is_made);
            let sum = sum.and_then(|digits| std::str::from_utf8(digits).ok()?.parse().ok());
            let context = change.context.as_bytes().to_vec().into();
            Told::Added(AddReply { sum: sum.ok_or_else(|| Problem::conflict(change.context))?, context, receipt })
        }
        Outcome::Change(change) => Told::Written(WriteReply {
            done: change.is_made,
            context: change.context.as_bytes().to_vec().into(),
            found: change.value.filter(|_| !change.is_made),
            versions: 1,
            receipt,
        }),
    })
}

fn receipt_of(client: &Client, receipt: &rondo_client::Receipt) -> Receipt {
    let routing = client.routing();
    let node = routing.node(receipt.coordinator);
    Receipt {
        node: node.map_or_else(|| receipt.coordinator.to_string(), |node| node.name.clone()),
        replicas: receipt.replicas.into(),
        required: receipt.required.into(),
        answered: receipt.answered.into(),
        strict: receipt.strict,
    }
}
