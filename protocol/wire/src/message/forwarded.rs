//! The encoding of a client's request that one node forwards to another, and of its reply.

use super::client_message::BatchKind;
use super::client_reply::{AnswerHead, Status};
use super::reply::{DataReply, Refusal};
use super::request::{DataRequest, RequestOptions};
use super::{DecodeError, data_body};
use crate::encoding::{Field, Reader};
use crate::object::EncodedObject;

/// A forwarded request is encoded as one byte for its kind, followed by its options and its per-key fields in the same
/// format as in a client's request.
impl Field for DataRequest {
    fn append(&self, out: &mut Vec<u8>) {
        BatchKind::of(self).append(out);
        data_body::append_options(self.options(), out);
        data_body::append_item(self, out);
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<DataRequest, DecodeError> {
        let kind = reader.read(what)?;
        // The sender has already validated the forwarded request. So treat an invalid one as a protocol error, instead
        // of answering it with a refusal.
        let refused =
            |refusal: Refusal| DecodeError::BadValue { what: "forwarded request, error code", found: refusal as u64 };
        let options: RequestOptions = data_body::read_options(reader)?.map_err(refused)?;
        data_body::read_item(reader, kind, options)?.map_err(refused)
    }
}

/// A reply between nodes starts with the same header as a reply to a client. Then follow the object's length (`u32`),
/// the object, and the low 32 bits of the key's token. A reply without an object has only a length of 0 after the
/// header. The receiver derives the rest of the reply from the object.
impl Field for DataReply {
    fn append(&self, out: &mut Vec<u8>) {
        AnswerHead::of(self).append(out);
        match self.object() {
            None => 0u32.append(out),
            Some((object, token_low)) => {
                object.append(out);
                token_low.append(out);
            }
        }
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<DataReply, DecodeError> {
        let head: AnswerHead = reader.read(what)?;
        let (receipt, object) = (head.receipt, reader.run("object")?);
        let object = if object.is_empty() { None } else { Some(EncodedObject::decode(object)?) };
        let token_low = if object.is_some() { reader.read("token")? } else { 0 };
        let reply = match (head.status, object) {
            (Status::Found, Some(object)) => DataReply::Found { receipt, token_low, object },
            (Status::NotFound, object) => DataReply::NotFound { receipt, token_low, object },
            (Status::Stored, Some(object)) => DataReply::Stored { receipt, token_low, object },
            (Status::Changed, Some(object)) => DataReply::Changed { receipt, token_low, object },
            (Status::Conflict, Some(object)) => DataReply::Conflict { receipt, token_low, object },
            (Status::Refused, None) => {
                let (refusal, retry_after) = head.refusal()?;
                DataReply::Refused { refusal, retry_after }
            }
            (Status::Unknown, None) => DataReply::Unknown { receipt },
            _ => return Err(head.makes_no_sense()),
        };
        if AnswerHead::of(&reply) == head { Ok(reply) } else { Err(head.makes_no_sense()) }
    }
}
