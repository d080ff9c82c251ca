//! Connects a world with [`crate::sites`], which carries the traffic between two worlds and has its own clients.

use core::time::Duration;

use rondo_protocol::access::Principal;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::standby::{CopyOutcome, StandbyOutcome, StandbyReply, StandbyRequest, StandbyTask};
use rondo_protocol::ticket::Origin;
use rondo_protocol::wire::reply::DataReply;
use rondo_protocol::wire::request::DataRequest;
use rondo_protocol::{ClientRequest, Event};

use super::{Occurrence, ShardLife, World};
use crate::fault::Seat;
use crate::shard::Output;
use crate::shard_event::ShardEvent;

/// An output of a shard. The number is that of the request.
#[derive(Debug)]
pub(crate) enum SiteMail {
    Reply(u64, StandbyReply),
    Copied(u64, CopyOutcome),
    Written(u64, DataReply),
    Appended(ObjectKey, EncodedObject),
}

/// A loss of data after which a majority may lack a write that it has acknowledged.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MajorityLoss {
    /// A node has lost data while another one was still being repaired.
    Overlapping,
    Rollback,
}

impl World {
    /// Delivers an event to a shard of a node's current life. Returns false if the node does not serve.
    pub(crate) fn post(&mut self, seat: Seat, shard: ShardIndex, event: ShardEvent) -> bool {
        let node = &self.nodes[seat.0];
        let (to, serves) =
            (ShardLife { seat, life: node.life, shard: ShardIndex(shard.0 % node.shards) }, node.serving().is_some());
        if serves {
            self.schedule.after(Duration::ZERO, Occurrence::Shard(to, event));
        }
        serves
    }

    pub(crate) fn post_write(&mut self, seat: Seat, number: u64, request: DataRequest) {
        let (shard, arrived) =
            (self.cluster.owning_shard(seat, request.key()), self.nodes[seat.0].now(self.now()).instant);
        let request = ClientRequest { origin: Origin(number, 0), principal: Principal::Anonymous, arrived, request };
        self.post(seat, shard, ShardEvent::Request(request));
    }

    /// A node's copy of a key. `None` if the node is down, or has lost the key and does not answer for it.
    pub(crate) fn sound_copy_at(&mut self, seat: Seat, key: &ObjectKey) -> Option<Option<EncodedObject>> {
        let (index, node) = (usize::from(self.cluster.owning_shard(seat, key).0), &mut self.nodes[seat.0]);
        let is_readable = node.sorted[index].is_readable(key.token(), key.routed());
        let shard = node.shards_mut().get_mut(index)?;
        (is_readable && !shard.is_wounded_at(key)).then(|| shard.copy_of(key))
    }

    pub(super) fn serve_site(&mut self, of: ShardLife, number: u64, request: StandbyRequest) {
        let mut reply = None;
        self.drive(of, "site", |driver, now, out| reply = driver.serve_standby(now, Origin(number, 0), request, out));
        self.mail.extend(reply.map(|reply| SiteMail::Reply(number, reply)));
    }

    pub(super) fn run_site_task(&mut self, of: ShardLife, number: u64, task: Box<StandbyTask>) {
        self.drive(of, "copy", |driver, now, out| {
            driver.handle(now, Event::Standby { origin: Origin(number, 0), task }, out)
        });
    }

    /// Takes the outputs for the other site and for the clients. Such a world has no other clients.
    pub(super) fn post_site_mail(&mut self, output: &mut Output) {
        self.mail.extend(output.appended.iter().map(|(key, object)| SiteMail::Appended(key.clone(), object.clone())));
        self.mail.extend(output.replies.drain(..).map(|(origin, reply, _)| SiteMail::Written(origin.0, reply)));
        self.mail.extend(output.standby.drain(..).map(|(origin, outcome)| match outcome {
            StandbyOutcome::Pulled(outcome) => SiteMail::Reply(origin.0, StandbyReply::Pulled(outcome)),
            StandbyOutcome::Copied(outcome) => SiteMail::Copied(origin.0, outcome),
        }));
    }
}
