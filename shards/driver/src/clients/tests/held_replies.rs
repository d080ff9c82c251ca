//! Gets for the keys of two shards on one connection.

use super::*;

const SHARDS: NonZeroU16 = NonZeroU16::new(2).expect("it is not zero");

/// The first of two shards, with all its keys in memory.
struct OwnHalf(EncodedObject);

impl LocalReads for OwnHalf {
    fn view(&self) -> &ClusterView {
        unreachable!("clients of the binary protocol name their keyspaces")
    }

    fn prefetch(&self, _: &[Token]) {}

    fn answer_get(&mut self, _: Now, _: Principal, key: KeyRef<'_>, _: RequestOptions) -> Option<OwnAnswer<'_>> {
        let reply = DataReply::Found { receipt: Receipt::default(), token_low: 0, object: self.0.clone() };
        (owner_of(key.token()) == 0).then_some(OwnAnswer { reply, kept: None })
    }
}

fn owner_of(token: Token) -> u16 {
    VNodeBits::DEFAULT.shard_at(token, SHARDS).0
}

fn get_from(owner: u16) -> DataRequest {
    let mut keys = (0..).map(|number| ObjectKey::new(b"default", format!("{number}").as_bytes()).expect("a valid key"));
    let key = keys.find(|key| owner_of(key.token()) == owner).expect("each shard has keys");
    DataRequest::Get { key, options: options() }
}

/// A shard that has received gets for keys of these owners in one read, and the origins of those that it has passed on.
fn after_gets(owners: &[u16]) -> (Harness, Ticket, Vec<Origin>) {
    let mut shard = Harness::new(10);
    shard.clients.set_layout(VNodeBits::DEFAULT, SHARDS);
    let client = shard.connect();
    let passed_on = send_gets(&mut shard, client, owners);
    (shard, client, passed_on)
}

fn send_gets(shard: &mut Harness, client: Ticket, owners: &[u16]) -> Vec<Origin> {
    let frames: Vec<u8> = (1..).zip(owners).flat_map(|(id, owner)| frame(id, &get_from(*owner))).collect();
    shard.clients.receive(client, &frames, shard.now);
    let (now, mut own) = (Now { instant: shard.now, wall: Hlc(0) }, OwnHalf(shard.found.clone()));
    let origin =
        |asked| if let ClientWork::Request(ClientRequest { origin, .. }) = asked { Some(origin) } else { None };
    core::iter::from_fn(|| shard.clients.next_request(client, now, &mut own)).filter_map(origin).collect()
}

#[test]
fn own_replies_leave_with_the_first_answer_of_another_shard() {
    let (mut shard, client, passed_on) = after_gets(&[0, 1, 0, 1]);
    assert_eq!((passed_on.len(), shard.clients.next_listed(shard.now)), (2, None));
    shard.answer(passed_on[0], &get_from(1));
    assert_eq!(shard.clients.next_listed(shard.now), Some(client));
    assert_eq!(shard.answered_ids(client), [1, 3, 2]);
    shard.clients.release_replies();
    assert_eq!(shard.clients.next_listed(shard.now), None, "nothing is left to send");
}

#[test]
fn a_slow_shard_holds_replies_only_until_they_are_released() {
    let (mut shard, client, _) = after_gets(&[]);
    for _ in 0..2 {
        send_gets(&mut shard, client, &[1, 0]);
        assert_eq!(shard.clients.next_listed(shard.now), None);
        shard.clients.release_replies();
        assert_eq!(shard.clients.next_listed(shard.now), Some(client));
        assert_eq!(shard.answered_ids(client), [2]);
    }
}

#[test]
fn replies_are_not_held_without_a_get_for_another_shard_or_twice() {
    let (mut shard, client, _) = after_gets(&[0, 0]);
    assert_eq!(shard.clients.next_listed(shard.now), Some(client));

    let (mut shard, client, _) = after_gets(&[0, 1]);
    send_gets(&mut shard, client, &[0, 1]);
    assert_eq!(shard.clients.next_listed(shard.now), Some(client));
}
