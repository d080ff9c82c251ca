//! A record decides conditions, recognises retries, and shows each write.

use rondo_protocol::causality::{ActorId, Ballot, Dot, Hlc};
use rondo_protocol::limits::{REGISTER_CLIENTS_MAX, REGISTER_OLDER_MAX};
use rondo_protocol::register::edit::EditId;
use rondo_protocol::register::{Held, OlderOutcomes, RegisterRecord, Rejection, Verdict, Version};
use rondo_protocol::wire::request::{Action, Change, Condition};

use super::{EditFn, NOW, ballot, change, record};

fn make(record: &mut RegisterRecord, round: u64, written: Ballot, change: &Change) -> Verdict {
    record.make(ballot(round), Version { written, seen: ballot(round) }, change, None).expect("it is new").verdict
}

fn remember_edits(record: &mut RegisterRecord, id: Ballot, made: Ballot, is_written: bool) {
    record.remember_edits(EditId(id), made, is_written, &mut OlderOutcomes::since(record.forgotten));
}

#[test]
fn a_condition_holds_only_for_the_exact_version_or_value() {
    let (plum, absent) = (record(5, "plum"), RegisterRecord::default());
    for (record, written, condition, verdict) in [
        (&plum, ballot(5), Condition::Unchanged, Verdict::Done),
        (&plum, ballot(4), Condition::Unchanged, Verdict::Conflict),
        (&absent, ballot(5), Condition::Unchanged, Verdict::Conflict),
        (&plum, ballot(5), Condition::Value("plum".into()), Verdict::Done),
        (&plum, ballot(5), Condition::Value("pear".into()), Verdict::Conflict),
        (&absent, ballot(5), Condition::Value("plum".into()), Verdict::Conflict),
    ] {
        let change = change(1, condition, Action::Delete);
        assert_eq!(make(&mut record.clone(), 9, written, &change), verdict, "{change:?} of {record:?}");
    }
}

#[test]
fn a_deleted_value_has_the_version_of_one_that_never_existed() {
    let mut record = record(5, "plum");
    make(&mut record, 6, Ballot::default(), &change(1, Condition::Always, Action::Delete));
    assert_eq!(record.written, Ballot::default());
}

#[test]
fn an_eviction_never_lowers_the_highest_forgotten_ballot() {
    let mut record = RegisterRecord { forgotten: ballot(5), ..RegisterRecord::default() };
    for client in 0..=REGISTER_CLIENTS_MAX as u64 {
        make(&mut record, 5, Ballot::default(), &change(client, Condition::Always, Action::Add(1)));
        // An overwritten write of a batch has a lower ballot than the failed change before it.
        record.replace_ballot(client, ballot(5).replaced());
    }
    assert_eq!(record.forgotten, ballot(5));
}

#[test]
fn a_record_knows_whether_an_edit_was_applied_or_says_that_it_cannot() {
    let mut record = RegisterRecord { forgotten: ballot(3), ..RegisterRecord::default() };
    let found = |record: &RegisterRecord, rounds: [u64; 3]| rounds.map(|round| record.find_edit(EditId(ballot(round))));
    assert_eq!(found(&record, [2, 3, 4]), [Err(Rejection::NotRemembered), Err(Rejection::NotRemembered), Ok(None)]);
    remember_edits(&mut record, ballot(5), ballot(7), true);
    assert_eq!(found(&record, [4, 5, 8]), [Err(Rejection::GoneOn), Ok(Some(ballot(7))), Ok(None)]);
}

#[test]
fn each_kind_of_write_by_an_edit_gives_a_new_version() {
    let edits = [
        (EditFn(|held| held), ballot(5)),
        (EditFn(|held| Held { is_written: true, ..held }), ballot(9)),
        (EditFn(|held| Held { value: Some("pear".into()), ..held }), ballot(9)),
        (EditFn(|held| Held { expires_at: Some(Hlc(2 * NOW.wall.0)), ..held }), ballot(9)),
        (EditFn(|held| Held { expires_at: Some(NOW.wall), ..held }), Ballot::default()),
    ];
    for (edit, version) in edits {
        let mut record = record(5, "plum");
        let is_written = record.edit(ballot(9), NOW.wall, &edit).expect("a short value").is_written;
        assert_eq!((record.written, is_written), (version, version != ballot(5)));
    }
}

#[test]
fn the_trace_of_a_write_outlasts_later_reads_and_its_eviction() {
    let mut record = RegisterRecord::default();
    remember_edits(&mut record, ballot(5), ballot(5), true);
    let trace = record.write_trace();
    remember_edits(&mut record, ballot(6), ballot(6), false);
    assert!(trace != 0 && record.write_trace() == trace);
    let show = EditFn(|held| Held { value: Some(held.write_trace.to_string().into()), ..held });
    let mut edited = record.clone();
    edited.edit(ballot(7), NOW.wall, &show).expect("a short value");
    assert_eq!(edited.value, Some(trace.to_string().into()));
    for actor in 100..100 + REGISTER_CLIENTS_MAX as u64 {
        let reader = Ballot { dot: Dot { hlc: Hlc(actor), actor: ActorId::from_u64(actor) }, ..ballot(0) };
        remember_edits(&mut record, reader, reader, false);
    }
    assert_ne!(record.write_trace(), 0);
}

#[test]
fn dropping_older_outcomes_never_lowers_the_highest_lost_ballot() {
    let (mut record, mut older) = (RegisterRecord::default(), OlderOutcomes::since(ballot(9)));
    let mut add = |client, seen| {
        let (change, known) =
            (change(client, Condition::Always, Action::Add(1)), Version { seen, ..Version::default() });
        record.make_knowing(&mut older, (ballot(5), known), &change, None)
    };
    assert!((1..2 * REGISTER_OLDER_MAX as u64).all(|client| add(client, ballot(9)).is_ok()));
    assert_eq!(add(0, ballot(7)), Err(Rejection::NotRemembered));
}
