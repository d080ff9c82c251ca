//! The connections' part in standbys: the `STANDBY` requests of another cluster, and the refusals of a standby.
//!
//! Like a long poll, such a request counts only towards its connection's requests in flight. The protocol core bounds
//! its memory.

use bytes::Bytes;
use rondo_protocol::limits::FRAME_BODY_BYTES_MAX;
use rondo_protocol::now::Instant;
use rondo_protocol::standby::rights::LinkRight;
use rondo_protocol::standby::{STANDBY_REFUSAL, STANDBY_SINCE_VERSION, StandbyReply, StandbyRequest};
use rondo_protocol::ticket::{Origin, Ticket};
use rondo_protocol::topology::Site;
use rondo_protocol::topology::site::SiteRole;
use rondo_protocol::wire::PeerReject;
use rondo_protocol::wire::quota::QuotaRefusal;
use rondo_protocol::wire::request::DataRequest;
use rondo_protocol::wire::{BatchKind, ErrorCode, ErrorReply, Opcode, begin_frame};

use super::binary::{Command, Reply};
use super::codec::Codec;
use super::{ClientWork, Connections};

/// The fastest regular level of zstd. A page is compressed on the shard's own core.
const COMPRESSION_LEVEL: i32 = 1;

/// The names that the standbys of releases before 0.6.0 give themselves. Once promoted, they would not stop this primary.
const OLD_STANDBYS: [&str; 2] = ["rondo-standby/0.4.0", "rondo-standby-link/0.5.0"];

/// Why a cluster refuses all writes until an operator changes its role.
#[derive(Clone, Debug)]
pub(super) struct ReadOnly {
    pub(super) reason: String,
    /// True during the first copy, when a key may be absent because it has not arrived.
    pub(super) refuses_reads: bool,
}

impl ReadOnly {
    pub(super) fn of(site: &Site) -> Option<ReadOnly> {
        let refuses_reads = site.is_copying();
        let reason = match &site.role {
            SiteRole::Primary | SiteRole::Paused(_) => return None,
            SiteRole::Fenced => {
                let successor = site.successor().map(|site| format!(": the site at {} has taken over", site.address));
                format!("{STANDBY_REFUSAL} to be, and takes no writes{}", successor.unwrap_or_default())
            }
            SiteRole::Standby(link) if refuses_reads => {
                format!("{STANDBY_REFUSAL} whose first copy has not ended: use the primary at {}", link.name())
            }
            SiteRole::Standby(link) => {
                format!("{STANDBY_REFUSAL}, and takes no writes: send them to the primary at {}", link.name())
            }
        };
        Some(ReadOnly { reason, refuses_reads })
    }

    /// The reply to `command` if it is refused. Released clients show the text of this code, and keep the connection.
    #[cold]
    pub(super) fn refusal_of(&self, command: &Command) -> Option<ErrorReply> {
        let is_refused = match command {
            Command::Request(DataRequest::Get { .. } | DataRequest::WatchGet { .. })
            | Command::Keys(_)
            | Command::Changes(_) => self.refuses_reads,
            Command::Request(_) => true,
            Command::Batch(batch) => self.refuses_reads || batch.kind != BatchKind::Get,
            Command::Standby(_)
            | Command::Ping { .. }
            | Command::Topology
            | Command::Refused(_)
            | Command::Invalid(_) => false,
        };
        is_refused.then(|| ErrorReply {
            code: ErrorCode::PeerTooOld,
            ends_connection: false,
            message: self.reason.clone(),
        })
    }
}

impl Connections {
    /// Counts a request that is refused because of the cluster's role. It is a failure in the verdict, unless the
    /// client has asked for a primary, and so goes on to another site.
    #[cold]
    pub(super) fn count_role_refusal(&mut self, client: Ticket) {
        let goes_on = self.all.get(client).is_some_and(|connection| connection.needs_primary);
        self.counters.standby_refusals += u64::from(!goes_on);
        self.count_unadmitted(client);
    }

    /// Checks the version of the connection, and that its user has the right and is not suspended. Returns `None` if the request is refused.
    pub(super) fn begin_standby(
        &mut self,
        client: Ticket,
        request_id: u32,
        mut request: StandbyRequest,
        now: Instant,
    ) -> Option<ClientWork> {
        let connection = self.all.get_mut(client)?;
        if !matches!(connection.codec, Codec::Binary { version } if STANDBY_SINCE_VERSION <= version) {
            self.refuse_opcode(client, request_id, Opcode::Standby, now);
            return None;
        }
        let right = LinkRight::of(self.accounts.access(), connection.principal);
        let refusal = match right.admit(&mut request, |name| self.keyspaces.named(name.as_bytes()).is_some()) {
            Err(error) => Some(error.to_string()),
            Ok(()) if self.accounts.get(connection.account).is_suspended() => {
                Some(QuotaRefusal::Suspended.message().to_owned())
            }
            Ok(()) if OLD_STANDBYS.contains(&&*connection.label.name) => {
                Some(PeerReject::too_old("the standby").message)
            }
            Ok(()) => None,
        };
        if let Some(message) = refusal {
            let error = ErrorReply { code: ErrorCode::Authentication, ends_connection: false, message };
            self.reply(client, request_id, &Reply::Error(&error), now);
            return None;
        }
        connection.in_flight += 1;
        Some(ClientWork::Standby(Origin(client.to_u64(), request_id.into()), Box::new(request)))
    }

    pub(super) fn answer_standby(&mut self, origin: Origin, mut reply: StandbyReply, now: Instant) {
        // `begin_standby` has made the origin of these two.
        let client = Ticket::from_u64(origin.0);
        let request_id = origin.1 as u32;
        let Some(connection) = self.all.get_mut(client) else { return };
        connection.in_flight -= 1;
        if let StandbyReply::Described(description) = &mut reply
            && let Some(topology) = &mut description.topology
        {
            // The description may be of a later epoch than the one that has admitted the request. If the user has no
            // right in it, the standby must not get it without users, because it would remove its own.
            let access = topology.access.clone();
            match LinkRight::of(&access, connection.principal) {
                LinkRight::Nothing => LinkRight::of(self.accounts.access(), connection.principal).restrict(topology),
                right @ (LinkRight::Copy(_) | LinkRight::FullTrust) => right.restrict(topology),
            }
        }
        let body = compressed(&reply.to_bytes());
        self.counters.standby_bytes += body.len() as u64;
        self.send(client, now, |out| {
            let frame = begin_frame(out, Opcode::StandbyReply, request_id);
            out.extend_from_slice(&body);
            frame.finish(out);
        });
    }
}

fn compressed(bytes: &[u8]) -> Vec<u8> {
    let mut body = Vec::with_capacity(zstd_safe::compress_bound(bytes.len()));
    zstd_safe::compress(&mut body, bytes, COMPRESSION_LEVEL).expect("the buffer has the size that zstd has asked for");
    body
}

/// Decodes the body of a `STANDBY_REPLY` frame.
///
/// # Errors
/// The text says what is wrong with the body.
pub fn decode_standby_reply(body: &[u8]) -> Result<StandbyReply, String> {
    // The other cluster states the length, so it is bounded before the memory is allocated.
    let length = zstd_safe::get_frame_content_size(body).ok().flatten();
    let length =
        length.filter(|length| *length <= FRAME_BODY_BYTES_MAX as u64).ok_or("the reply has no valid length")?;
    let mut bytes = Vec::with_capacity(length as usize);
    zstd_safe::decompress(&mut bytes, body)
        .map_err(|code| format!("the reply is damaged: {}", zstd_safe::get_error_name(code)))?;
    StandbyReply::decode(Bytes::from(bytes)).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use rondo_protocol::standby::PullOutcome;

    use super::*;

    #[test]
    fn reply_survives_compression_and_a_damaged_one_is_an_error() {
        let reply = StandbyReply::Pulled(PullOutcome::Undone);
        let body = compressed(&reply.to_bytes());
        assert_eq!(decode_standby_reply(&body), Ok(reply));
        assert!((0..body.len()).all(|length| decode_standby_reply(&body[..length]).is_err()));
        assert!(
            decode_standby_reply(&compressed(&vec![0; FRAME_BODY_BYTES_MAX + 1]))
                .expect_err("it is no reply")
                .contains("length")
        );
    }
}
