use super::HelloRole::{Copying, Fenced, Paused, Primary, Standby};
use super::*;

const A: u64 = 10;
const B: u64 = 11;
const C: u64 = 12;

/// A report whose epoch rises with its term.
fn report(cluster_id: u64, role: HelloRole, term: u16, related: &[u64]) -> Option<SiteReport> {
    let fields =
        SiteFields { role, term, since_offset: cluster_id << 32, related: related.to_vec(), ..SiteFields::default() };
    Some(SiteReport { cluster_id, epoch: term.into(), fields })
}

fn at_a() -> SiteChoice {
    let reports = vec![report(A, Primary, 0, &[B, C]), report(B, Standby, 0, &[A]), report(C, Copying, 0, &[A])];
    SiteChoice::start(reports).expect("a site")
}

fn first_of(reports: [Option<SiteReport>; 2]) -> Option<usize> {
    SiteChoice::start(reports.into()).map(|choice| choice.current())
}

#[test]
fn a_client_starts_at_the_related_primary_of_the_highest_term() {
    assert_eq!(first_of([report(A, Paused, 0, &[B]), report(B, Standby, 0, &[A])]), Some(0));
    assert_eq!(first_of([report(A, Standby, 0, &[B]), report(B, Primary, 0, &[])]), Some(1));
    assert_eq!(first_of([report(A, Primary, 0, &[]), report(B, Primary, 1, &[A])]), Some(1));
    assert_eq!(first_of([report(A, Primary, 0, &[A]), report(B, Primary, 9, &[C])]), Some(0));
    assert_eq!(first_of([report(A, Primary, 0, &[]), report(B, Primary, 9, &[C])]), Some(1), "A may be rebuilt");
    assert_eq!(first_of([None, report(B, Standby, 0, &[A])]), Some(1));
    assert_eq!(first_of([None, report(B, Primary, 0, &[])]), None, "it may be empty");
    assert_eq!(first_of([None, None]), None);
}

#[test]
fn a_client_moves_only_when_the_standby_has_taken_over() {
    let mut choice = at_a();
    assert!(!choice.on_probe(0, report(A, Standby, 1, &[B])));
    assert!(!choice.on_probe(0, None));
    assert!(choice.on_probe(1, report(B, Primary, 1, &[A])));
    assert_eq!((choice.current(), choice.cluster_id(), choice.since_offset()), (1, B, B << 32));
}

#[test]
fn neither_a_former_primary_nor_a_node_that_lags_takes_a_client_back() {
    let mut choice = at_a();
    assert!(choice.on_probe(1, report(B, Primary, 1, &[A])));
    for of_b in [None, report(B, Standby, 0, &[A]), report(B, Fenced, 1, &[A])] {
        assert!(!choice.on_probe(1, of_b));
        assert!(!choice.on_probe(0, report(A, Primary, 0, &[B])));
    }
    assert!(choice.on_probe(0, report(A, Primary, 2, &[B])));
}

#[test]
fn a_client_leaves_a_promoted_site_that_an_operator_has_made_a_standby_again() {
    let mut choice = at_a();
    assert!(choice.on_probe(2, report(C, Primary, 1, &[A])));
    assert!(!choice.on_probe(1, report(B, Primary, 1, &[A])), "of two equals the current one stays");
    assert!(choice.on_probe(2, report(C, Standby, 1, &[B])));
    assert!(choice.on_probe(1, report(B, Standby, 0, &[A]).map(|report| SiteReport { epoch: 5, ..report })));
    assert_eq!(choice.current(), 0);
}

#[test]
fn a_site_that_was_built_anew_is_used_once_it_is_related() {
    let mut choice = SiteChoice::start(vec![report(A, Primary, 0, &[]), None]).expect("a site");
    assert!(choice.on_probe(1, report(B, Primary, 1, &[A])));
    assert!(!choice.on_probe(0, report(C, Primary, 7, &[])));
    assert!(!choice.is_related(C));
    assert!(choice.on_probe(0, report(C, Primary, 2, &[B])));
}

#[test]
fn a_client_that_replaces_another_keeps_its_term_and_its_family() {
    let mut earlier = at_a();
    earlier.on_probe(1, report(B, Primary, 1, &[A]));
    let resume = |reports: [_; 3]| earlier.clone().resume(reports.into()).map(|choice| choice.current());
    assert_eq!(resume([report(A, Primary, 0, &[B]), None, None]), None);
    assert_eq!(resume([None, report(99, Primary, 4, &[]), None]), None);
    assert_eq!(resume([report(A, Primary, 0, &[B]), report(B, Primary, 1, &[A]), None]), Some(1));
    assert_eq!(resume([report(A, Primary, 2, &[B]), None, None]), Some(0));
}

#[test]
fn a_list_of_sites_is_checked() {
    let parse = |text: &str| text.parse::<Sites>().map(|sites| sites.addresses().iter().map(Vec::len).collect());
    assert_eq!(parse(" a:1, b:1, ; c:1"), Ok(vec![2, 1]));
    assert_eq!(parse("a:1;"), Err(SitesError::NoAddress { number: 2 }));
    assert_eq!(parse(&["a:1"; 10].join(";")), Err(SitesError::Count { count: 10 }));
}

fn with_facts(report: Option<SiteReport>, began: u64, is_separate: bool) -> Option<SiteReport> {
    let term_facts = TermFacts { began: rondo_wire::causality::Hlc(began), is_separate, feeds: None };
    report.map(|report| SiteReport { fields: SiteFields { term_facts, ..report.fields }, ..report })
}

#[test]
fn a_site_that_was_built_anew_gives_way_to_the_promoted_one() {
    let (empty, promoted) = (report(C, Primary, 0, &[]), report(B, Primary, 1, &[A]));
    assert_eq!(first_of([empty.clone(), promoted.clone()]), Some(1));
    let mut choice = SiteChoice::start(vec![empty, None]).expect("nothing else answers");
    assert!(choice.on_probe(1, promoted));
    assert_eq!((choice.current(), choice.objection(0).is_some()), (1, true));
}

#[test]
fn a_separate_copy_draws_no_client_and_the_later_of_two_promotions_does() {
    let (mut choice, copy) = (at_a(), with_facts(report(B, Primary, 5, &[A]), 1, true));
    assert!(!choice.on_probe(1, copy.clone()) && choice.objection(1).is_some());
    assert_eq!(first_of([copy, report(A, Primary, 0, &[A])]), Some(1));
    assert!(choice.on_probe(1, with_facts(report(B, Primary, 1, &[A]), 7, false)));
    assert!(!choice.on_probe(2, with_facts(report(C, Primary, 1, &[A]), 6, false)));
    assert!(choice.on_probe(2, with_facts(report(C, Primary, 1, &[A]), 8, false)));
}
