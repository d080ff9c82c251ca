//! Input buffering for a Redis client, including pipelines that exceed all buffers.
//!
//! Many clients write a whole pipeline before they read a reply. If the node waited for them to read, both sides would
//! deadlock. So while replies stay unread, the node reads further input ahead into a backlog. If the backlog is full
//! and the replies still stay unread, the node refuses the rest of the pipeline.
//!
//! ```text
//! flowing ──replies stay unread──► reading ahead ──the backlog is full, and they stay unread──► refused ──all is answered──► closed
//!    ╰────────◄──the client reads─────╯
//! ```
//! Once a pipeline is refused, each further command is dropped and counted, and gets an error reply in order. The
//! refusal is permanent, because a later command could depend on a `SELECT` or `MULTI` that was dropped.

use std::collections::VecDeque;

use bytes::BytesMut;
use rondo_redis::{Arguments, Parser, ProtocolError};

use super::RedisClient;
use crate::clients::connection::Connection;
use crate::clients::limits::{
    PIPELINE_REFUSED_AFTER, READ_AHEAD_AFTER, READ_AHEAD_BYTES_MAX, READ_AHEAD_PIECE_BYTES, TURN_REQUESTS_MAX,
};

const PIPELINE_TOO_LONG: &str = "ERR not executed: the pipeline is too long; read replies while sending, or send fewer \
    commands at a time. This connection will be closed";

#[derive(Debug)]
pub(super) struct Input {
    pub(super) parser: Parser,
    /// True if the connection's receive buffer holds no complete command.
    is_incomplete: bool,
    /// Input that was read from the socket while the client left its replies unread. Its chunks move to the receive
    /// buffer one at a time, because that buffer is copied each time the connection has been served.
    backlog: VecDeque<Vec<u8>>,
    backlog_bytes: usize,
    flow: Flow,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Flow {
    Flowing,
    /// Input is read ahead until the backlog reaches its limit.
    ReadingAhead {
        bytes_max: usize,
    },
    /// The pipeline is refused. Holds the number of dropped commands that are not answered yet.
    Refused {
        unanswered: u64,
    },
}

impl Input {
    pub(super) fn new(needs_login: bool) -> Input {
        let mut parser = Parser::default();
        parser.restrict(needs_login);
        Input { parser, is_incomplete: false, backlog: VecDeque::new(), backlog_bytes: 0, flow: Flow::Flowing }
    }

    /// Removes the next command from the receive buffer; `None` if it is incomplete.
    pub(super) fn next(&mut self, incoming: &mut BytesMut) -> Result<Option<Arguments>, ProtocolError> {
        let length = self.parser.next(incoming)?;
        self.is_incomplete = length.is_none();
        Ok(length.map(|length| self.parser.take(incoming.split_to(length).freeze())))
    }

    /// Stops parsing commands from the bytes received so far, by marking them as an incomplete command.
    pub(super) fn ignore(&mut self) {
        self.is_incomplete = true;
    }

    /// True if received bytes may hold another command.
    pub(super) fn has_more(&self, connection: &Connection) -> bool {
        !self.is_incomplete && !connection.incoming.is_empty() || !self.backlog.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.backlog_bytes
    }

    pub(super) fn reads_ahead(&self) -> bool {
        match self.flow {
            Flow::Flowing => false,
            Flow::ReadingAhead { bytes_max } => self.backlog_bytes < bytes_max,
            Flow::Refused { .. } => true,
        }
    }

    pub(super) fn is_unusual(&self) -> bool {
        self.flow != Flow::Flowing
    }

    pub(super) fn is_refused(&self) -> bool {
        matches!(self.flow, Flow::Refused { .. })
    }

    pub(super) fn owes_errors(&self) -> bool {
        matches!(self.flow, Flow::Refused { unanswered: 1.. })
    }

    fn push_backlog(&mut self, fresh: &[u8]) {
        self.backlog_bytes += fresh.len();
        match self.backlog.back_mut() {
            Some(last) if last.len() + fresh.len() <= READ_AHEAD_PIECE_BYTES => {
                last.reserve_exact(fresh.len());
                last.extend_from_slice(fresh);
            }
            Some(_) | None => self.backlog.push_back(fresh.to_vec()),
        }
    }
}

impl RedisClient<'_> {
    /// Prepares the connection's input for parsing, when the event loop starts serving the connection. `fresh` is the
    /// number of newly arrived bytes at the end of the receive buffer.
    ///
    /// If the connection is buffering a long pipeline, the new bytes move to the end of `backlog`. Once the receive
    /// buffer holds no complete command, it is refilled from the front of `backlog`.
    pub(in crate::clients) fn take_input(&mut self, fresh: usize) {
        let input = &mut self.state.input;
        if input.backlog.is_empty() && !matches!(input.flow, Flow::ReadingAhead { .. }) {
            input.is_incomplete &= fresh == 0;
            return;
        }
        let Some(connection) = self.connections.all.get_mut(self.state.client) else { return };
        if fresh != 0 {
            let earlier = connection.incoming.len() - fresh;
            input.push_backlog(&connection.incoming[earlier..]);
            connection.incoming.truncate(earlier);
            connection.buffered_since = self.now;
        }
        if (input.is_incomplete || connection.incoming.is_empty())
            && let Some(piece) = input.backlog.pop_front()
        {
            input.backlog_bytes -= piece.len();
            input.is_incomplete = false;
            connection.incoming.extend_from_slice(&piece);
        }
    }

    /// Prevents a deadlock with a client that writes a long pipeline without reading its replies. While replies stay
    /// unread, the connection reads further input ahead into a backlog. If the backlog is full and the replies still
    /// stay unread, the rest of the pipeline is refused.
    pub(super) fn check_progress(&mut self) {
        let (now, is_under_pressure) = (self.now, self.connections.is_under_pressure());
        let Some(connection) = self.connections.all.get(self.state.client) else { return };
        let unread_for =
            (!connection.outgoing.is_empty() && !connection.is_detached()).then(|| now - connection.sent_at);
        // After a pipeline is refused, more of its commands may still be in transit. Each needs an error reply, so
        // close the connection only once it has been quiet for a while.
        let is_quiet = connection.incoming.is_empty() && PIPELINE_REFUSED_AFTER <= now - connection.sent_at;
        let is_answered = is_quiet && !self.state.demand(connection).has_work && connection.outgoing.is_empty();
        let bytes_max = if is_under_pressure { READ_AHEAD_PIECE_BYTES } else { READ_AHEAD_BYTES_MAX };
        let input = &mut self.state.input;
        input.flow = match (input.flow, unread_for) {
            (Flow::Refused { .. }, _) if is_answered => return self.end(None),
            (refused @ Flow::Refused { .. }, _) => refused,
            (_, Some(time)) if PIPELINE_REFUSED_AFTER <= time && bytes_max <= input.backlog_bytes => {
                self.connections.counters.slow += 1;
                Flow::Refused { unanswered: 0 }
            }
            (_, Some(time)) if READ_AHEAD_AFTER <= time => Flow::ReadingAhead { bytes_max },
            (Flow::Flowing | Flow::ReadingAhead { .. }, _) => Flow::Flowing,
        };
    }

    /// Limits the buffering of a long pipeline to one chunk if the shard is under memory pressure. This takes effect
    /// immediately, without waiting for the next periodic check.
    pub(super) fn limit_read_ahead(&mut self) {
        if let Flow::ReadingAhead { bytes_max } = &mut self.state.input.flow
            && self.connections.is_under_pressure()
        {
            *bytes_max = READ_AHEAD_PIECE_BYTES;
        }
    }

    /// Discards the received commands after a pipeline was refused as too long. They are counted, because each still
    /// needs an error reply.
    pub(super) fn drop_refused(&mut self) {
        let Some(connection) = self.connections.all.get_mut(self.state.client) else { return };
        let input = &mut self.state.input;
        while let Flow::Refused { unanswered } = input.flow {
            match input.next(&mut connection.incoming) {
                Ok(Some(arguments)) => {
                    input.flow = Flow::Refused { unanswered: unanswered + u64::from(!arguments.is_empty()) };
                    input.parser.reuse(arguments);
                    self.connections.turn.begun = self.connections.turn.begun.max(1);
                }
                Ok(None) => return,
                Err(_) => return self.end(None),
            }
        }
    }

    /// Sends the next batch of error replies for a pipeline that was refused as too long. Each discarded command gets
    /// one. Returns false if there was none left to send.
    pub(super) fn answer_refused(&mut self) -> bool {
        let Flow::Refused { unanswered: unanswered @ 1.. } = &mut self.state.input.flow else { return false };
        let count = (*unanswered).min(TURN_REQUESTS_MAX as u64);
        *unanswered -= count;
        self.connections.turn.begun += count as usize;
        self.reply(|reply| (0..count).for_each(|_| reply.error(PIPELINE_TOO_LONG)));
        true
    }

    /// Discards the input and all commands that have not started yet.
    pub(in crate::clients) fn drop_input(&mut self) {
        self.connection().incoming = BytesMut::new();
        self.state.input = Input::new(self.state.session.needs_login());
        self.state.session.abandon_transaction();
    }

    /// Closes the connection once its replies are sent, with `error`, if any, as the last reply.
    pub(super) fn end(&mut self, error: Option<&str>) {
        let encode = |out: &mut Vec<u8>| error.into_iter().for_each(|error| super::texts::append_error(error, out));
        self.connections.send_last(self.state.client, self.now, encode);
        self.drop_input();
    }
}
