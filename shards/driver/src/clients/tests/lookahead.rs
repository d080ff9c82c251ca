//! Pipelined gets of which only some are answered from memory.

use core::cell::Cell;

use super::*;

/// Has all keys in memory but that of [`get`], and counts those that are prefetched.
struct AllButOne {
    object: EncodedObject,
    fetched: Cell<usize>,
}

impl LocalReads for AllButOne {
    fn view(&self) -> &ClusterView {
        unreachable!("clients of the binary protocol name their keyspaces")
    }

    fn prefetch(&self, tokens: &[Token]) {
        self.fetched.set(self.fetched.get() + tokens.len());
    }

    fn answer_get(&mut self, _: Now, _: Principal, asked: KeyRef<'_>, _: RequestOptions) -> Option<OwnAnswer<'_>> {
        let reply = DataReply::Found { receipt: Receipt::default(), token_low: 0, object: self.object.clone() };
        (asked.token() != key().token()).then_some(OwnAnswer { reply, kept: None })
    }
}

const GETS: usize = 200;

/// The keys that are prefetched for [`GETS`] gets in one read, of which each `period`th needs the core.
fn fetched_ahead(period: usize) -> usize {
    let mut shard = Harness::new(10);
    let client = shard.connect();
    let in_memory = DataRequest::Get { key: ObjectKey::new(b"default", b"near").expect("short"), options: options() };
    let request = |number: usize| if number.is_multiple_of(period) { get() } else { in_memory.clone() };
    let frames: Vec<u8> = (0..GETS).flat_map(|number| frame(number as u32, &request(number))).collect();
    shard.clients.receive(client, &frames, shard.now);
    let mut own = AllButOne { object: shard.found.clone(), fetched: Cell::new(0) };
    let now = Now { instant: shard.now, wall: Hlc(0) };
    while let Some(ClientWork::Request(asked)) = shard.clients.next_request(client, now, &mut own) {
        shard.answer(asked.origin, &asked.request);
    }
    assert_eq!(shard.answered_ids(client), (0..GETS as u32).collect::<Vec<_>>());
    own.fetched.get()
}

#[test]
fn a_get_for_the_core_does_not_end_the_batches_of_a_turn() {
    for period in [10, 50, GETS] {
        let fetched = fetched_ahead(period);
        assert!(GETS <= fetched, "only {fetched} keys were fetched ahead with a period of {period}");
    }
}

#[test]
fn gets_for_the_core_are_not_decoded_again_and_again() {
    for period in [1, 2, 3, 10] {
        let fetched = fetched_ahead(period);
        assert!(fetched <= 2 * GETS, "{fetched} keys were fetched ahead with a period of {period}");
    }
}
