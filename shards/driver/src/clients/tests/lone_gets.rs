//! Gets of several connections that are looked up together.

use core::cell::RefCell;

use rondo_storage::FETCHED_TOGETHER_MAX;

use super::*;

/// Notes the batches that are prefetched.
#[derive(Default)]
struct Batches(RefCell<Vec<usize>>);

impl LocalReads for Batches {
    fn view(&self) -> &ClusterView {
        unreachable!("clients of the binary protocol name their keyspaces")
    }

    fn prefetch(&self, tokens: &[Token]) {
        self.0.borrow_mut().push(tokens.len());
    }

    fn answer_get(&mut self, _: Now, _: Principal, _: KeyRef<'_>, _: RequestOptions) -> Option<OwnAnswer<'_>> {
        None
    }
}

impl Harness {
    fn postpone(&mut self, client: Ticket, fresh: &[u8]) -> bool {
        self.clients.receive(client, fresh, self.now);
        self.clients.postpone(client, self.now)
    }

    /// Returns the number of requests that were begun, and the sizes of the batches.
    fn process_postponed(&mut self) -> (usize, Vec<usize>) {
        let (batches, mut begun) = (Batches::default(), 0);
        while let Some(client) = self.clients.next_postponed(self.now, &batches) {
            begun += self.process(client);
        }
        (begun, batches.0.take())
    }
}

#[test]
fn lone_gets_are_fetched_as_one_batch_and_each_connection_gets_its_reply() {
    let mut shard = Harness::new(10);
    let clients: Vec<Ticket> = (0..FETCHED_TOGETHER_MAX).map(|_| shard.connect()).collect();
    for (id, client) in (1..).zip(&clients) {
        assert!(!shard.clients.has_many_postponed());
        assert!(shard.postpone(*client, &frame(id, &get())));
    }
    assert!(shard.clients.has_many_postponed());
    assert_eq!(shard.process_postponed(), (clients.len(), vec![clients.len()]));
    (1..).zip(clients).for_each(|(id, client)| assert_eq!(shard.answered_ids(client), [id]));
    shard.assert_idle();
}

#[test]
fn nothing_but_one_whole_get_is_postponed() {
    let lone = frame(1, &get());
    let two = [&lone[..], &lone].concat();
    for (bytes, requests) in [(&frame(1, &put(5))[..], 1), (&two, 2), (&two[..lone.len() + 1], 1), (&lone[..30], 0)] {
        let mut shard = Harness::new(10);
        let client = shard.connect();
        assert!(!shard.postpone(client, bytes));
        assert_eq!(shard.process(client), requests);
    }
}

#[test]
fn a_later_request_does_not_overtake_a_postponed_get() {
    let mut shard = Harness::new(10);
    let client = shard.connect();
    assert!(shard.postpone(client, &frame(1, &get())));
    assert!(!shard.postpone(client, &frame(2, &put(5))));
    assert_eq!(shard.process(client), 2);
    assert_eq!(shard.process_postponed().0, 0, "the get is begun once");
    assert_eq!(shard.answered_ids(client), [1, 2]);
    shard.assert_idle();
}

#[test]
fn a_client_that_closes_its_sending_side_gets_the_reply_to_its_postponed_get() {
    let mut shard = Harness::new(10);
    let client = shard.connect();
    assert!(shard.postpone(client, &frame(1, &get())));
    shard.clients.end_of_stream(client, shard.now);
    assert_eq!(shard.clients.next(client), Next::Room);
    shard.process_postponed();
    assert_eq!(shard.answered_ids(client), [1]);
    assert_eq!(shard.clients.next(client), Next::Nothing);
}

#[test]
fn the_postponed_get_of_a_closed_connection_is_dropped() {
    let mut shard = Harness::new(10);
    let client = shard.connect();
    assert!(shard.postpone(client, &frame(1, &get())));
    shard.clients.close(client, shard.now);
    let successor = shard.connect();
    assert_eq!(shard.process_postponed().0, 0);
    assert_eq!(shard.clients.next(successor), Next::Read);
    shard.assert_idle();
}
