//! A shallow search, and the planted bugs that show that each claim can fail.

use rondo_protocol::planted::Planted;
use rondo_site_model::{Claim, SiteSearch};
use rondo_time_limit as _;

#[test]
fn no_two_steps_break_a_claim() {
    let searched = SiteSearch { depth: 2, threads: 1, planted: None }.run();
    assert_eq!(searched.failure, None);
    assert!(500 < searched.states, "{} states", searched.states);
}

#[test]
#[ignore = "second tier: slow"]
fn each_planted_bug_breaks_its_claim() {
    let bugs = [
        (Planted::ReplacedPrimaryWrites, Claim::OnePrimary),
        (Planted::WritesBeforeAsking, Claim::OnePrimary),
        (Planted::FormerSitesForgotten, Claim::OnePrimary),
        (Planted::TwinUnnoticed, Claim::OnePrimary),
        (Planted::PartialCopyTakesOver, Claim::ProductionGoesOn),
        (Planted::NewStandbyIsRelated, Claim::ProductionGoesOn),
        (Planted::DrillTakesOver, Claim::ProductionGoesOn),
        (Planted::EmptySiteUsed, Claim::Programs),
        (Planted::TermUnreported, Claim::Programs),
        (Planted::RejoinFollowsAll, Claim::FollowsAsAsked),
        (Planted::StandbyBlocksRejoin, Claim::WayOn),
    ];
    for (bug, claim) in bugs {
        let failure = SiteSearch { depth: 4, threads: 1, planted: Some(bug) }.run().failure;
        assert_eq!(failure.as_ref().map(|(broken, ..)| *broken), Some(claim), "{bug:?}: {failure:?}");
    }
}
