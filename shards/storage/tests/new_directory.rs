//! A new directory lacks the data of the other replicas, and has a wound until it is filled from them.

use rondo_protocol::ring::Token;
use rondo_storage::{Lsn, Manifest, MemorySortedStore, ReadResult, RecoverOptions, WoundCause, Wounds, run_ready};

use crate::support::traced::TracedDisk;
use crate::support::{Dice, Seen, Shard, small_options};

fn with_others() -> RecoverOptions {
    RecoverOptions { lacks_nothing: false, ..small_options() }
}

/// True if the shard's only wound is `NewDirectory`, over the whole ring.
fn lacks_everything(shard: &Shard) -> bool {
    let found: Vec<_> =
        shard.recovered.store.wounds().iter().map(|wound| (wound.from, wound.to, wound.cause)).collect();
    found == [(Token::MIN, Token::MAX, WoundCause::NewDirectory)]
}

#[test]
fn what_a_new_directory_lacks_is_noted_until_it_was_given_back() {
    let (disk, mut sorted) = (TracedDisk::default(), MemorySortedStore::new());
    let mut shard = Shard::open(&disk, &mut sorted, with_others()).expect("fresh");
    assert!(lacks_everything(&shard) && shard.recovered.report.has_lost());
    shard.put(1, b"one".to_vec()).expect("written");
    let mut shard = Shard::open(&disk, &mut sorted, with_others()).expect("opened");
    assert!(lacks_everything(&shard) && !shard.recovered.report.has_lost(), "it is reported once");
    assert_eq!(shard.look(&sorted, 2), Seen::Absent, "it has lost nothing: whoever has others asks them");
    assert_eq!(shard.look(&sorted, 1), Seen::Object(b"one".to_vec()));
    shard.recovered.store.clear_wounds(false, true);
    assert_eq!(shard.look(&sorted, 2), Seen::Absent);
    run_ready(shard.recovered.store.wounds().note(&disk, &mut shard.recovered.manifest)).expect("noted");
    let manifest = run_ready(Manifest::read(&disk)).expect("readable").expect("there");
    assert!(!manifest.is_wounded && run_ready(Wounds::read(&disk)).expect("readable").is_empty());
    let mut shard = Shard::open(&disk, &mut sorted, with_others()).expect("opened");
    assert_eq!(shard.look(&sorted, 2), Seen::Absent);
}

#[test]
fn what_was_given_back_is_not_doubted_while_the_replica_does_not_vote_on_registers_yet() {
    let (disk, mut sorted) = (TracedDisk::default(), MemorySortedStore::new());
    let mut shard = Shard::open(&disk, &mut sorted, with_others()).expect("fresh");
    assert!(shard.recovered.store.clear_wounds(false, false));
    assert!(!shard.recovered.store.clear_wounds(false, false), "it is noted once");
    run_ready(shard.recovered.store.wounds().note(&disk, &mut shard.recovered.manifest)).expect("noted");
    let mut shard = Shard::open(&disk, &mut sorted, with_others()).expect("opened");
    let causes: Vec<WoundCause> = shard.recovered.store.wounds().iter().map(|wound| wound.cause).collect();
    assert_eq!((causes, shard.look(&sorted, 2)), (vec![WoundCause::Promises], Seen::Absent));
    assert!(shard.recovered.store.clear_wounds(false, true) && shard.recovered.store.wounds().is_empty());
}

#[test]
fn no_power_cut_while_it_is_made_lets_it_pass_for_whole() {
    for steps in 0..40 {
        let (disk, mut sorted) = (TracedDisk::default(), MemorySortedStore::new());
        disk.power_off_after(steps);
        let is_open = Shard::open(&disk, &mut sorted, with_others()).is_ok();
        let disk = disk.after_power_cut(&mut Dice(steps as u64));
        let shard = Shard::open(&disk, &mut sorted, with_others()).expect("opened");
        assert!(lacks_everything(&shard), "the power went after {steps} steps, open: {is_open}");
    }
}

#[test]
fn a_node_without_others_is_whole_whoever_made_its_directory() {
    let (disk, mut sorted) = (TracedDisk::default(), MemorySortedStore::new());
    Shard::open(&disk, &mut sorted, with_others()).expect("fresh");
    for options in [small_options(), with_others()] {
        let mut shard = Shard::open(&disk, &mut sorted, options).expect("opened");
        assert_eq!(shard.look(&sorted, 2), Seen::Absent);
        assert_eq!(shard.recovered.store.lookup(Token(9), b"k"), Some(ReadResult::Absent { is_doubtful: false }));
    }
    assert_eq!(Shard::open(&disk, &mut sorted, with_others()).expect("opened").recovered.store.last_lsn(), Lsn(0));
}
