//! The encoding of messages between nodes.
//!
//! Most messages carry an object in its canonical bytes, which are sent unchanged and decoded as a slice. Each body
//! begins with the sender's stamp (epoch and clocks) and the ticket (request ID).

use bytes::Bytes;

use super::peer::{PeerMessage, Stamp};
use super::{
    DecodeError, Header, NamedFeatures, Opcode, PeerAdmitted, PeerHello, PeerJoin, PeerProof, PeerReject, PeerVersion,
    PeerWelcome, begin_frame,
};
use crate::deadline::{Deadline, RemoteClock};
use crate::encoding::{Field, Reader, read_body};
use crate::limits;
use crate::register::vote::Vote;

const _: () = assert!(
    limits::OBJECT_BYTES_MAX
        + limits::KEY_BYTES_MAX
        + limits::KEYSPACE_NAME_BYTES_MAX
        + 128
        + 28 * limits::REPLICAS_MAX
        <= limits::PEER_BODY_BYTES_MAX
);

/// The flag of a `RegPrepare`, in the frame's request ID. Nodes that do not know it ignore that field.
const ADDS_NOTHING: u32 = 1;

/// A message on a link between nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(clippy::large_enum_variant, reason = "frames are decoded and taken apart at once, never stored")]
pub enum PeerFrame {
    /// The first message of the node that opens a link.
    Hello(PeerHello),
    Welcome(PeerWelcome),
    Reject(PeerReject),
    /// The first message of a node that wants to become a member.
    Join(PeerJoin),
    /// The reply to `Join`: the node is a member.
    Admitted(PeerAdmitted),
    /// The proof that the sender knows the cluster key.
    Proof(PeerProof),
    Message(Stamp, PeerMessage),
}

/// Decodes a peer's frame on a link of this version. Objects, keys and values are slices of `body`.
///
/// # Errors
/// The body is invalid, or peers do not send this opcode in this version.
pub fn decode_peer(version: PeerVersion, header: Header, body: Bytes) -> Result<PeerFrame, DecodeError> {
    let features = NamedFeatures::of_request_id(header.request_id);
    match header.known_opcode()? {
        Opcode::PeerHello => {
            let mut hello: PeerHello = read_body(body, "hello")?;
            hello.greeting.features = features;
            Ok(PeerFrame::Hello(hello))
        }
        Opcode::PeerWelcome => {
            let mut welcome: PeerWelcome = read_body(body, "welcome")?;
            welcome.greeting.features = features;
            Ok(PeerFrame::Welcome(welcome))
        }
        Opcode::PeerReject => read_body(body, "reject").map(PeerFrame::Reject),
        Opcode::PeerJoin => {
            let version = PeerVersion::common(0, header.request_id as u8);
            read_body(body, "join").map(|join| PeerFrame::Join(PeerJoin { version, features, ..join }))
        }
        Opcode::PeerAdmitted => read_body(body, "topology").map(PeerFrame::Admitted),
        Opcode::PeerProof => read_body(body, "proof").map(PeerFrame::Proof),
        _ => decode_message(version, header, body).map(|(stamp, message)| PeerFrame::Message(stamp, message)),
    }
}

/// Like `decode_peer`, for a frame that must be a [`PeerFrame::Message`].
pub fn decode_message(version: PeerVersion, header: Header, body: Bytes) -> Result<(Stamp, PeerMessage), DecodeError> {
    let (opcode, mut reader) = (header.known_opcode()?, Reader::new(body));
    let (stamp, mut message) = (reader.read("stamp")?, read_message(opcode, &mut reader)?);
    if version < message.since() {
        return Err(DecodeError::UnknownOpcode { found: opcode as u8 });
    }
    match &mut message {
        PeerMessage::RegPrepare { adds_nothing, .. } => *adds_nothing = header.request_id & ADDS_NOTHING != 0,
        PeerMessage::Fetch { deadline, .. } | PeerMessage::RegRead { deadline, .. } => {
            *deadline = Deadline(header.request_id);
        }
        _ => {}
    }
    read_later_fields(version, &mut message, &mut reader)?;
    reader.finish()?;
    Ok((stamp, message))
}

/// Appends the frame of a peer message. `stamp` holds the sender's topology epoch and clock readings. The connection's
/// protocol `version` must support the message. The deadline of a read or a forwarded request is converted to
/// `theirs`, the receiver's clock.
pub fn encode_envelope(
    version: PeerVersion,
    stamp: Stamp,
    theirs: &RemoteClock,
    message: &PeerMessage,
    out: &mut Vec<u8>,
) {
    debug_assert!(message.since() <= version, "{message:?} on a link of {version:?}");
    let told = |deadline: Deadline| deadline.instant(stamp.clock).map_or(deadline, |end| theirs.deadline(end));
    let request_id = match message {
        PeerMessage::RegPrepare { adds_nothing: true, .. } => ADDS_NOTHING,
        PeerMessage::Fetch { deadline, .. } | PeerMessage::RegRead { deadline, .. } => told(*deadline).0,
        _ => 0,
    };
    let frame = begin_frame(out, opcode_of(message), request_id);
    stamp.append(out);
    if let PeerMessage::Forward { ticket, request } = message {
        let mut request = request.clone();
        request.options_mut().deadline = told(request.options().deadline);
        append_message(&PeerMessage::Forward { ticket: *ticket, request }, out);
    } else if version < PeerVersion::Nine
        && let PeerMessage::RegVote { ticket, vote: Vote::Sealed(ballot) } = *message
    {
        append_message(&PeerMessage::RegVote { ticket, vote: Vote::Held(ballot) }, out);
    } else {
        append_message(message, out);
    }
    append_later_fields(version, message, out);
    let body_bytes = frame.body_bytes(out);
    assert!(body_bytes <= limits::PEER_BODY_BYTES_MAX, "a peer message of {body_bytes} bytes");
    frame.finish(out);
}

/// Appends the fields that follow the others: those of version 9, and those of nested types that are sent last.
fn append_later_fields(version: PeerVersion, message: &PeerMessage, out: &mut Vec<u8>) {
    match message {
        PeerMessage::Replicate { terms, .. } if PeerVersion::Nine <= version => terms.append(out),
        PeerMessage::Fetched { doubt, .. } if PeerVersion::Nine <= version => doubt.append(out),
        PeerMessage::Gossip { gossip } => gossip.append_details(out),
        PeerMessage::Compared { source_state, .. }
        | PeerMessage::Start { source_state, .. }
        | PeerMessage::Page { source_state, .. } => {
            source_state.cursor.append(out);
        }
        PeerMessage::Changes { source_state, answer, .. } => {
            source_state.cursor.append(out);
            if let Some(answer) = answer.as_ref() {
                answer.cursors.append(out);
                answer.preview.append(out);
                answer.matches.append(out);
            }
        }
        PeerMessage::Objects { source_state, lsns, .. } => {
            source_state.cursor.append(out);
            lsns.append(out);
        }
        _ => {}
    }
}

/// Reads what [`append_later_fields`] has appended.
fn read_later_fields(version: PeerVersion, message: &mut PeerMessage, reader: &mut Reader) -> Result<(), DecodeError> {
    match message {
        PeerMessage::Replicate { terms, .. } if PeerVersion::Nine <= version => *terms = reader.read("terms")?,
        PeerMessage::Fetched { doubt, .. } if PeerVersion::Nine <= version => *doubt = reader.read("doubt")?,
        PeerMessage::Gossip { gossip } => gossip.read_details(reader)?,
        PeerMessage::Compared { source_state, .. }
        | PeerMessage::Start { source_state, .. }
        | PeerMessage::Page { source_state, .. } => {
            source_state.cursor = reader.read("cursor")?;
        }
        PeerMessage::Changes { source_state, answer, .. } => {
            source_state.cursor = reader.read("cursor")?;
            if let Some(answer) = answer.as_mut() {
                answer.cursors = reader.read("cursors")?;
                answer.preview = reader.read("preview")?;
                answer.matches = reader.read("matches")?;
            }
        }
        PeerMessage::Objects { source_state, lsns, .. } => {
            source_state.cursor = reader.read("cursor")?;
            *lsns = reader.read("record numbers")?;
        }
        _ => {}
    }
    Ok(())
}

/// Generates the encoder and decoder of the peer messages from a list of each message's fields, in wire order. A
/// message's opcode has the same name as the message. A field after a semicolon is sent elsewhere:
/// the generated encoder skips it, and the decoder gives it its default value.
macro_rules! messages {
    ($($name:ident { $($field:ident),* $(; $later:ident)? })*) => {
        fn opcode_of(message: &PeerMessage) -> Opcode {
            match message {
                $(PeerMessage::$name { .. } => Opcode::$name,)*
            }
        }

        fn append_message(message: &PeerMessage, out: &mut Vec<u8>) {
            match message {
                $(PeerMessage::$name { $($field,)* $($later: _)? } => { $($field.append(out);)* })*
            }
        }

        fn read_message(opcode: Opcode, reader: &mut Reader) -> Result<PeerMessage, DecodeError> {
            match opcode {
                $(Opcode::$name => Ok(PeerMessage::$name {
                    $($field: reader.read(stringify!($field))?,)*
                    $($later: Default::default())?
                }),)*
                _ => Err(DecodeError::UnknownOpcode { found: opcode as u8 }),
            }
        }
    };
}

messages! {
    Alive { echo }
    Gossip { gossip }
    Agree { word }
    Missed {}
    Stopping {}
    StoppingNoted {}
    Replicate { ticket, key, object; terms }
    WriteConflict { ticket, seen }
    Replicated { ticket, outcome }
    Fetch { ticket, digest_only, key, cover; deadline }
    Fetched { ticket, answer; doubt }
    Forward { ticket, request }
    Forwarded { ticket, reply }
    Stale { key, holder }
    RegRead { ticket, is_whole, key; deadline }
    RegPrepare { ticket, ballot, key; adds_nothing }
    RegAccept { ticket, key, record }
    RegVote { ticket, vote }
    ListKeys { ticket, ask }
    KeysListed { ticket, answer }
    Compare { ticket, group, parts, reads_store }
    Compared { ticket, source_state, summaries }
    Want { ticket, group, wanted, objects_max }
    Objects { ticket, source_state, left, objects, unknown; lsns }
    WantChanges { ticket, group, ask }
    Changes { ticket, source_state, answer }
    WantStart { ticket, group }
    Start { ticket, source_state, offer }
    WantPage { ticket, group, ask }
    Page { ticket, source_state, page }
    WantScanStatus { ticket, group }
    ScanStatus { ticket, working }
    PullRefused { ticket, refusal }
    HintsHeld { group, bytes }
    HintsTaken { group, mark }
    Call { ticket, kind, body }
    Called { ticket, status, body }
    Quotas { report }
    CopyBatch { ticket, group, is_first, objects }
    KnownBounds { announced, received }
    Bound { bound }
    WantLease { asked_at }
    Lease { asked_at, absences, hinted, is_complete }
}
