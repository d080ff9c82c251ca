//! The handlers of the calls with which one member runs jobs on the others. [`crate::calls::CallKind`] describes each.

use std::time::Duration;

use axum::http::StatusCode;
use rondo_common::clock::unix_millis;
use serde_json::{Value, json};

use super::{Jobs, NotBegun, check_target};
use crate::calls::json::{Answered, parse};
use crate::limits::MOVE_HOLD_LEASE;

impl Jobs {
    pub(crate) fn on_backup(&self, question: &Value) -> Answered {
        let common = question["common"].as_str().map(str::to_owned);
        Ok(json!({ "job": self.backup(parse(&question["order"])?, common).map_err(refused)? }))
    }

    pub(crate) fn on_show_job(&self, question: &Value) -> Answered {
        let id = job_id(question);
        self.find(id).map(|job| json!(job.report())).ok_or_else(|| no_job(id))
    }

    pub(crate) fn on_cancel_job(&self, question: &Value) -> Answered {
        let id = job_id(question);
        self.cancel(id).then(|| json!({})).ok_or_else(|| no_job(id))
    }

    pub(crate) fn on_check_target(&self, question: &Value) -> Answered {
        check_target(&self.lifecycle, parse(&question["to"])?).map(|()| json!({})).map_err(refused)
    }

    pub(crate) fn on_backup_record(&self, question: &Value) -> Answered {
        self.backup_record.merge(&parse(question)?);
        Ok(json!({ "record": self.backup_record.get(), "is_busy": self.is_backing_up(), "now": unix_millis() }))
    }

    pub(crate) fn on_prune(&self, question: &Value) -> Answered {
        Ok(json!({ "job": self.prune(parse(question)?).map_err(refused)? }))
    }

    pub(crate) fn on_hold_move(&self, question: &Value) -> Answered {
        let time = if parse(&question["is_held"])? { MOVE_HOLD_LEASE } else { Duration::ZERO };
        self.lifecycle.with_node(|node| node.hold_move(time));
        Ok(json!({ "lacks_snapshot": self.lacks_snapshot() }))
    }
}

fn job_id(question: &Value) -> u64 {
    question["job"].as_u64().unwrap_or_default()
}

fn no_job(id: u64) -> (StatusCode, String) {
    (StatusCode::NOT_FOUND, format!("there is no job {id}: was the node restarted?"))
}

fn refused(why: NotBegun) -> (StatusCode, String) {
    (why.status(), why.to_string())
}
