//! Passes events to the protocol core, and routes each of its effects to the part that performs it.

use crate::store::bulk::step_of;
use crate::store::wounds;
use rondo_protocol::cluster::LinkAction;
use rondo_protocol::effect::Record;
use rondo_protocol::event::LoadResult;
use rondo_protocol::node::PeerShard;
use rondo_protocol::now::Now;
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_protocol::{Effect, Event};
use rondo_storage::{LogRecord, Lsn, Scan};

use super::Shard;
use crate::output::{Output, Outputs};
use crate::store::scans::scan_of;

impl Shard {
    /// Passes an event to the protocol core.
    ///
    /// Once the log is closed for shutdown, only client requests are passed on, and the core refuses them. All other
    /// events are dropped, because they could cause a write that is never logged. After a restart, that write's unique
    /// version ID could be assigned again.
    pub(super) fn send_to_core(&mut self, now: Now, event: Event) {
        debug_assert!(
            !matches!(&event, Event::Durable { upto } if self.store.committed_lsn() < *upto),
            "invariant 4: the core receives `Durable` for a record that the log has not synced"
        );
        if !self.log.is_sealing() || matches!(event, Event::Request { .. } | Event::Standby { .. }) {
            self.core.handle(now, event, &mut self.effects);
        }
    }

    /// Passes a peer's message to the protocol core. If the caller has already looked up the message's key, it passes
    /// the result as `known` to save a lookup; see [`rondo_protocol::ShardCore::on_message`].
    pub(super) fn send_message_to_core(
        &mut self,
        now: Now,
        from: (PeerShard, Stamp),
        message: PeerMessage,
        known: Option<LoadResult>,
    ) {
        if !self.log.is_sealing() {
            self.core.on_message(now, from, message, known, &mut self.effects);
        }
    }

    /// Performs all effects that the protocol core has requested. Repeats until they cause no further ones.
    #[inline]
    pub(super) fn perform_all(&mut self, now: Now, out: &mut Outputs) {
        if !self.effects.is_empty() || !self.follow_ups.is_empty() || self.peers.has_actions() {
            self.perform_pending(now, out);
        }
    }

    fn perform_pending(&mut self, now: Now, out: &mut Outputs) {
        loop {
            if !self.effects.is_empty() {
                let mut effects = core::mem::take(&mut self.effects);
                for effect in effects.drain(..) {
                    self.perform(now, effect, out);
                }
                debug_assert!(self.effects.is_empty(), "invariant 1: the core was called while effects were performed");
                self.effects = effects;
            }
            if let Some(event) = self.follow_ups.pop_front() {
                self.send_to_core(now, event);
            } else if !self.peers.has_actions() {
                return;
            } else {
                self.perform_links(now, out);
            }
        }
    }

    fn perform(&mut self, now: Now, effect: Effect, out: &mut Outputs) {
        match effect {
            Effect::Reply { origin, reply, timings } => {
                self.admission.on_reply(origin, &reply, timings, now);
                out.push(Output::Reply { origin, reply, timings });
            }
            Effect::Changes { origin, outcome } => out.push(Output::Changes { origin, outcome }),
            Effect::Standby { origin, outcome } => out.push(Output::Standby { origin, outcome }),
            Effect::KeyInspected { origin, outcome } => out.push(Output::KeyInspected { origin, outcome }),
            Effect::Send { to, epoch, message } => self.peers.send_at_once(to, epoch, message, now.instant, out),
            Effect::Load { ticket, key } => self.load(ticket, &key),
            Effect::Scan { ticket, ranges, whole, keyspace, entries_max } => {
                let mut scan = scan_of(ticket, &ranges, whole, None, keyspace);
                scan.entries_max = scan.entries_max.min(entries_max);
                self.scan(scan);
            }
            Effect::ScanSince { ticket, ranges, whole, since } => {
                self.scan(scan_of(ticket, &ranges, whole, Some(since), None));
            }
            Effect::ScanAmong { ticket, ranges, whole, since, keyspaces } => {
                self.scan(Scan { among: Some(keyspaces), ..scan_of(ticket, &ranges, whole, since, None) });
            }
            Effect::Import(step) => {
                if self.may_change_in_bulk() {
                    self.bulk.import(now, *step, self.core.view(), &mut self.store, &mut self.floor);
                }
            }
            Effect::ImportObjects(import) => self.perform(now, Effect::Import(Box::new(step_of(*import))), out),
            Effect::DropRanges { ranges, upto } => {
                if self.may_change_in_bulk() {
                    self.bulk.drop_ranges(ranges, upto, &mut self.store);
                }
            }
            Effect::Export { ticket, ask } => self.bulk.export(ticket, &ask, &self.store),
            Effect::Healed { votes } => wounds::clear(self.index, votes, &mut self.store, &mut self.core),
            Effect::CheckFailed(failed) => self.record_failed_check(now, failed),
            Effect::RolledBack { witness } => self.record_rollback(now, witness),
            Effect::Append { lsn, record } => self.append(lsn, record),
            Effect::Disconnect { peer } => {
                self.peers.update(|links, actions| links.disconnect(peer, now.instant, actions))
            }
        }
    }

    /// Performs the pending link actions: passes link state changes to the core, and all other actions to the caller,
    /// which owns the sockets.
    fn perform_links(&mut self, now: Now, out: &mut Outputs) {
        let mut actions = self.peers.take_actions();
        for action in actions.drain(..) {
            match action {
                LinkAction::NotForwarded { ticket, peer } => {
                    self.send_to_core(now, Event::NotForwarded { ticket, peer })
                }
                LinkAction::Replaced { peer } => self.send_to_core(now, Event::LinkReplaced { peer }),
                LinkAction::Changed { peer, shards, is_up } => {
                    self.send_to_core(now, Event::LinkChanged { peer, shards, is_up });
                }
                action => out.push(Output::Link(action)),
            }
        }
        self.peers.reuse(actions);
    }

    fn append(&mut self, lsn: Lsn, record: Record) {
        debug_assert!(!self.log.is_sealing(), "invariant 5: the core appends a record after the log is sealed");
        match &record {
            Record::Object { key, object } => {
                self.appends.iter_mut().for_each(|appends| appends.push((key.clone(), object.clone())));
                self.sibling_keys.on_write(key, Some(object), self.core.view());
                let (token, routed, object) = (key.token(), key.routed(), object.bytes().clone());
                self.store.append(lsn, LogRecord::Object { token, routed, object });
            }
            Record::Removed { key } => {
                self.sibling_keys.on_write(key, None, self.core.view());
                self.store.append(lsn, LogRecord::Removed { token: key.token(), routed: key.routed() });
            }
            Record::HlcBound(bound) => self.store.append(lsn, LogRecord::HlcBound(bound.0)),
        }
    }

    /// Returns true if the store can accept a bulk change. Otherwise reports the change as failed to the protocol state
    /// machine.
    ///
    /// Bulk changes are refused after a data loss, until the loss is recorded on disk. Until then the gap in the store
    /// is the only evidence of the loss, and a bulk change could overwrite it.
    fn may_change_in_bulk(&mut self) -> bool {
        let may_change = !self.store_thread.has_ended() && !self.store.has_unrecorded_loss();
        if !may_change {
            self.follow_ups.push_back(Event::Ingested { is_whole: false, imported: Default::default() });
        }
        may_change
    }
}
