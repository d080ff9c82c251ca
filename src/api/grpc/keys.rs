//! The gRPC service `rondo.v1.KV`.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use bytes::Bytes;
use prost::Message;
use rondo_client::{Changed, Client, Outcome};
use rondo_common::text::unix_millis_of;
use tonic::Status;

use super::framing::{self, PREFIX_BYTES};
use super::list::list;
use super::messages::answer::Answer as Reply;
use super::messages::operation::Op;
use super::messages::{AddReply, Answer, BatchReply, BatchRequest, Failure, GetReply, Receipt, WriteReply};
use super::status::{forbid_retries, timeout_of};
use super::steps::{Step, groups};
use super::watch::watch;
use crate::api::budget::Reservation;
use crate::api::execution::{BatchAnswer, Execution, OperationResult, raw_size};
use crate::api::outgoing::body_of;
use crate::api::{Incoming, Problem, Rest};
use crate::http_server::NewWork;
use crate::limits::{API_OPERATION_BYTES, GRPC_MESSAGE_BYTES_MAX, GRPC_WATCH_BYTES_MAX, REST_BATCH_OPERATIONS_MAX};

/// A minimal form of [`BatchRequest`], used only to count the operations. Decoding it skips their content, and
/// allocates no memory.
#[derive(Message)]
struct BatchOutline {
    #[prost(message, repeated, tag = "1")]
    operations: Vec<()>,
}

pub(super) async fn serve(rest: &Arc<Rest>, method: &str, head: &Parts, body: Incoming) -> Result<Response, Problem> {
    let bytes_max = if method == "Watch" { GRPC_WATCH_BYTES_MAX } else { GRPC_MESSAGE_BYTES_MAX };
    let receive = || framing::receive(rest, head, body, bytes_max);
    let decode: fn(&Bytes) -> Result<Op, Problem> = match method {
        "Get" => |message| framing::decode(message).map(Op::Get),
        "Put" => |message| framing::decode(message).map(Op::Put),
        "Delete" => |message| framing::decode(message).map(Op::Delete),
        "Add" => |message| framing::decode(message).map(Op::Add),
        "Batch" => return batch(rest, head, &receive().await?).await,
        "Keys" => return list(rest, head, receive().await?).await,
        "Watch" => return Box::pin(watch(rest, head, receive().await?)).await,
        _ => return Err(Problem::unimplemented("rondo.v1.KV has no such method")),
    };
    let message = receive().await?;
    let mut execution = begin(rest, head).await?;
    let step = Step::of(decode(&message)?, &execution.client)?;
    let result = execution.run_one(step.operation.clone(), &step.options, raw_size).await;
    let reply = match reply_to(&step, result, &execution.client, rest, head) {
        Ok(Reply::Get(found)) => framing::encode(&found),
        Ok(Reply::Written(written)) => framing::encode(&written),
        Ok(Reply::Added(added)) => framing::encode(&added),
        Ok(Reply::Failure(_)) => return Err(Problem::wrong_kind()),
        Err(problem) if step.is_add() && problem.changed == Changed::Perhaps => {
            return Ok(forbid_retries(problem.into()).into_http());
        }
        Err(problem) => return Err(problem),
    };
    Ok(success(head, execution.space, vec![reply]))
}

async fn batch(rest: &Rest, head: &Parts, message: &Bytes) -> Result<Response, Problem> {
    rest.turns.wait(NewWork::Batch).await;
    let count = framing::decode::<BatchOutline>(message)?.operations.len();
    if REST_BATCH_OPERATIONS_MAX < count {
        let detail = format!("a batch has at most {REST_BATCH_OPERATIONS_MAX} operations, this one has {count}");
        return Err(Problem::bad_request(detail));
    }
    let mut execution = begin(rest, head).await?;
    execution.space.add(count * API_OPERATION_BYTES, execution.until).await?;
    let client = execution.client.clone();
    let operations = framing::decode::<BatchRequest>(message)?.operations.into_iter().enumerate();
    let steps = operations.map(|(index, operation)| {
        let missing =
            || Problem::bad_request(format!("operations[{index}] has no operation: set one field of its `op`"));
        Step::of(operation.op.ok_or_else(missing)?, &client)
    });
    let steps = steps.collect::<Result<Vec<Step>, Problem>>()?;
    let mut answer = BatchAnswer::new(count, &[0; PREFIX_BYTES], raw_size);
    for group in groups(&steps) {
        let operations: Vec<_> = group.iter().map(|step| step.operation.clone()).collect();
        // Encode each result as its own `BatchReply`. Protobuf decodes the concatenation as one `BatchReply` that holds
        // all the answers.
        let encode = |index: usize, result| {
            let reply = reply_to(&group[index], result, &client, rest, head).unwrap_or_else(failure);
            BatchReply { answers: vec![Answer { answer: Some(reply) }] }.encode_to_vec()
        };
        execution.run_group(&operations, &group[0].options, &mut answer, encode).await;
    }
    answer.set_beginning(&framing::prefix(answer.bytes() - PREFIX_BYTES));
    Ok(success(head, execution.space, answer.into_pieces()))
}

async fn begin(rest: &Rest, head: &Parts) -> Result<Execution, Problem> {
    let timeout = timeout_of(&head.headers)?;
    Ok(Execution::new(rest.client(head).await?, (&rest.budget, head), timeout))
}

fn success(head: &Parts, space: Reservation, pieces: Vec<Bytes>) -> Response {
    framing::response(body_of(head, space, pieces, Some(framing::trailers(&Status::ok("")))))
}

fn reply_to(
    step: &Step,
    result: OperationResult,
    client: &Client,
    rest: &Rest,
    head: &Parts,
) -> Result<Reply, Problem> {
    let outcome = result.map_err(|error| rest.explain(step.problem(&error), head, step.right()))?;
    reply_of(client, outcome, step.is_add())
}

fn failure(problem: Problem) -> Reply {
    let (code, perhaps_changed) = (problem.code() as u32, problem.changed == Changed::Perhaps);
    Reply::Failure(Failure { code, message: problem.detail, perhaps_changed })
}

fn reply_of(client: &Client, outcome: Outcome, is_add: bool) -> Result<Reply, Problem> {
    let receipt = Some(receipt_of(client, outcome.receipt()));
    Ok(match outcome {
        Outcome::Get(found) => Reply::Get(GetReply {
            values: found.values,
            context: found.context.as_bytes().to_vec().into(),
            expires_at_ms: found.expires_at.map_or(0, unix_millis_of),
            receipt,
        }),
        Outcome::Written(written) => Reply::Written(WriteReply {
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
            let detail = "the value is not an integer, or the sum would overflow 64 bits";
            let sum = sum.ok_or_else(|| Problem::bad(StatusCode::PRECONDITION_FAILED, "conflict", detail))?;
            Reply::Added(AddReply { sum, context, receipt })
        }
        Outcome::Change(change) => Reply::Written(WriteReply {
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
