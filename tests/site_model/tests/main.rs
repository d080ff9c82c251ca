//! A shallow search, and the planted bugs that show that each claim can fail.

use rondo_protocol::planted::Planted;
use rondo_site_model::{Claim, SiteSearch, Step, replay};
use rondo_time_limit as _;

#[test]
fn no_two_steps_break_a_claim() {
    let searched = SiteSearch { depth: 2, threads: 1, planted: None }.run();
    assert_eq!(searched.failure, None);
    assert!(500 < searched.states, "{} states", searched.states);
}

#[test]
fn saved_writes_destroy_none_after_long_histories() {
    let follow = |at, to| Step::Follow { at, to, is_partial: false, discard: false, even_if_promoted: false };
    let promote = |at| Step::Promote { at, even_if_alive: true, even_if_incomplete: false };
    let (rejoin, switch) = (|at, to| Step::Rejoin { at, to }, |at| Step::Switch { at });
    let histories: [&[Step]; 3] = [
        &[follow(1, 0), Step::Lose { at: 0 }, promote(1), follow(2, 1), switch(2), switch(1), promote(2)],
        &[follow(1, 0), promote(1), rejoin(0, 1), switch(0), promote(1), follow(2, 1), switch(2)],
        // Site 2 has more of the first term than site 1, and is promoted last.
        &[follow(1, 0), follow(2, 0), Step::CutOff { at: 1 }, Step::CutOff { at: 2 }, promote(1)]
            .into_iter()
            .chain([Step::Reconnect { at: 2 }, Step::Reconnect { at: 1 }, rejoin(0, 1), switch(0), promote(2)])
            .collect::<Vec<_>>(),
    ];
    for steps in histories {
        assert_eq!(replay(steps), None, "{steps:?}");
    }
}

#[test]
#[ignore = "second tier: slow"]
fn each_planted_bug_breaks_its_claim() {
    let bugs = [
        (Planted::RejoinTrustsAbsence, Claim::SavedWrites),
        (Planted::ReplacedPrimaryWrites, Claim::OnePrimary),
        (Planted::TermUnreported, Claim::Programs),
    ];
    for (bug, claim) in bugs {
        let failure = SiteSearch { depth: 4, threads: 1, planted: Some(bug) }.run().failure;
        assert_eq!(failure.as_ref().map(|(broken, ..)| *broken), Some(claim), "{bug:?}: {failure:?}");
    }
}
