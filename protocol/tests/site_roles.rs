//! The changes of a primary's standbys, and the settings that a site keeps when it follows.

use rondo_protocol::access::{Access, PasswordHash, Rights, User};
use rondo_protocol::causality::Hlc;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ring::VNodeBits;
use rondo_protocol::standby::standing::{SiteContacts, SiteStanding, standing_query};
use rondo_protocol::standby::watch::{SiteVerdict, SiteWatch};
use rondo_protocol::standby::{RingCoverage, StandbyCursor};
use rondo_protocol::topology::history::SiteHistory;
use rondo_protocol::topology::own_settings::UnmetLevel;
use rondo_protocol::topology::site::{
    Enrolment, LinkLogin, LinkRequest, LinkStage, PrimaryLink, Promotion, SiteChange, SiteError,
};
use rondo_protocol::topology::{ChangeError, Release, Site, Topology, TopologyChange, TopologyOptions};
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_protocol::wire::request::Level;
use rondo_wire::encoding::{Field, read_body};

use crate::options::member;

const PRIMARY: u64 = 7;
const STANDBY: u64 = 8;

fn founded(cluster_id: u64, carts: Keyspace) -> Topology {
    let bits = VNodeBits::new(2).expect("two bits");
    Topology::found((cluster_id, "test"), bits, vec![member("n1")], vec![carts], Access::default()).expect("a ring")
}

fn carts(replicas: u8) -> Keyspace {
    Keyspace::new("carts", replicas, ConflictPolicy::Lww)
}

fn changed(topology: &Topology, change: SiteChange) -> Result<Topology, SiteError> {
    topology.amended(&TopologyChange::Site(change)).map_err(|error| match error {
        ChangeError::Site(error) => error,
        other => panic!("{other}"),
    })
}

fn enrolled(topology: &Topology, confirmed: u64) -> Result<Topology, SiteError> {
    let enrolment =
        Enrolment { cluster_id: STANDBY, address: "b:7600".to_owned(), hold_seconds: 9, confirmed, last_switch: 0 };
    changed(topology, SiteChange::LinkRequest(LinkRequest::Enrol(enrolment)))
}

fn released(topology: &Topology, release: Release) -> Topology {
    changed(topology, SiteChange::Release { cluster_id: STANDBY, release }).expect("it has that standby")
}

fn swept(topology: &Topology) -> Result<Topology, ChangeError> {
    topology.amended(&TopologyChange::Sweep { epoch: topology.epoch, time: Hlc::from_millis(topology.epoch) })
}

/// A primary whose standby has confirmed epoch 1, and delays the sweep after that of epoch 3.
fn delayed() -> Topology {
    let primary = swept(&enrolled(&founded(PRIMARY, carts(3)), 1).expect("it is a primary")).expect("the first sweep");
    assert_eq!(swept(&primary), Err(SiteError::AwaitsStandby.into()));
    primary
}

#[test]
fn a_lost_standby_delays_no_sweep_and_stays_listed_until_it_is_forgotten() {
    let lost = swept(&released(&delayed(), Release::Lost)).expect("it does not wait");
    assert_eq!(lost.site.listed().map(Enrolment::release).collect::<Vec<_>>(), [Some(Release::Lost)]);
    assert_eq!(released(&lost, Release::Forgotten).site.listed().count(), 0);
    assert!(!lost.needs_newer_version_than(&delayed()), "a member of 0.4.0 can read it");
}

#[test]
fn a_lost_standby_returns_only_when_it_has_copied_the_latest_sweep() {
    let lost = released(&delayed(), Release::Lost);
    assert!(lost.for_other_site().site.standbys.is_empty(), "a standby of any version enrols again");
    assert_eq!(enrolled(&lost, 1), Err(SiteError::Obsolete));
    assert!(enrolled(&lost, 3).expect("it delays nothing").site.standby(STANDBY).is_some());
}

#[test]
fn a_forgotten_standby_returns_only_by_a_new_follow() {
    let forgotten = released(&delayed(), Release::Forgotten);
    assert_eq!(enrolled(&forgotten, 3), Err(SiteError::Forgotten));
    assert!(enrolled(&forgotten, forgotten.epoch).expect("an operator asks").site.standby(STANDBY).is_some());
}

fn at(millis: u64) -> Now {
    Now { instant: Instant::from_millis(millis), wall: Hlc::from_millis(millis) }
}

/// The standing of `STANDBY` after it has replaced `former` in `term`.
fn promoted(former: u64, term: u16) -> (Site, SiteStanding) {
    let site = Site { term, promotion: Some(Promotion { former, as_of: Hlc(1) }), ..Site::default() };
    let history = site.history(STANDBY, &TopologyOptions::default());
    (site.clone(), SiteStanding::new(STANDBY, &site, history, SiteContacts::default()))
}

fn with_copier(mut primary: Topology) -> Topology {
    let rights = Rights { copies: vec!["*".to_owned()], ..Rights::default() };
    primary.access.users.push(User { name: "link".to_owned(), password: PasswordHash::of(b"link"), rights });
    primary
}

#[test]
fn a_stranger_neither_gets_nor_gives_a_standing() {
    assert_ne!(standing_query(STANDBY), standing_query(99));
    let (_, standing) = promoted(PRIMARY, 1);
    let decoded = |id, bytes: &[u8]| SiteStanding::decode(id, bytes.to_vec().into());
    let bytes = standing.to_bytes();
    assert_eq!((decoded(STANDBY, &bytes), decoded(99, &bytes)), (Some(standing), None));
    assert!((0..bytes.len()).all(|length| decoded(STANDBY, &bytes[..length]).is_none()));
}

#[test]
fn a_primary_that_starts_waits_for_an_answer_and_only_briefly_for_a_silent_standby() {
    let (primary, contacts) = (delayed(), SiteContacts::default());
    let mut watch = SiteWatch::new(&primary.history(), at(0));
    assert_eq!(watch.due(&primary, &contacts, at(0).instant).len(), 1);
    let verdicts = [1499, 1500].map(|millis| watch.verdict(&primary, &contacts, at(millis)));
    assert_eq!(verdicts, [SiteVerdict::Asking, SiteVerdict::Clear]);
    watch.on_answer(&primary, STANDBY, None, at(1).instant);
    assert_eq!(watch.verdict(&primary, &contacts, at(1)), SiteVerdict::Clear, "the port is closed");
    watch.on_answer(&primary, STANDBY, Some(promoted(PRIMARY, 1).1), at(2).instant);
    assert_eq!(watch.verdict(&primary, &contacts, at(2)), SiteVerdict::Replaced);
}

fn hearing(progress: &[(u64, Hlc)]) -> SiteContacts {
    SiteContacts { progress: progress.to_vec(), ..SiteContacts::default() }
}

#[test]
fn a_primary_doubts_progress_only_while_the_standby_does_not_confirm_it() {
    let primary = delayed();
    // Each round has the second that the pulls report, and the one that the site at the address reports.
    let is_doubted = |rounds: &[(u64, Option<u64>)]| {
        let mut watch = SiteWatch::new(&primary.history(), at(0));
        for (round, (pulled, answered)) in (1..).zip(rounds) {
            let now = at(10_000 * round).instant;
            assert_eq!(watch.due(&primary, &hearing(&[(STANDBY, at(1000 * pulled).wall)]), now).len(), 1);
            let answer = answered.map(|second| SiteStanding {
                contacts: hearing(&[(PRIMARY, at(1000 * second).wall)]),
                ..SiteStanding::new(STANDBY, &Site::default(), SiteHistory::default(), SiteContacts::default())
            });
            watch.on_answer(&primary, STANDBY, answer, now);
        }
        watch.verdict(&primary, &SiteContacts::default(), at(90_000)) == SiteVerdict::UnconfirmedStandbys(vec![STANDBY])
    };
    assert!(is_doubted(&[(10, None), (20, None), (30, None)]), "a copy hides a dead standby");
    assert!(is_doubted(&[(10, Some(5)), (20, Some(5)), (30, Some(5))]), "a copy hides a stalled one");
    assert!(is_doubted(&[(10, None), (20, None), (30, None), (30, None)]), "the copy has stopped too");
    assert!(!is_doubted(&[(10, None), (20, None), (30, None), (40, Some(39))]), "the standby is back");
    assert!(!is_doubted(&[(10, Some(10)), (12, None), (12, None), (12, None), (50, None)]), "it restarts");
}

#[test]
fn a_primary_asks_each_second_while_a_standby_stands_still() {
    let primary = delayed();
    let mut watch = SiteWatch::new(&primary.history(), at(0));
    let mut asks = |millis, reached: &[(u64, Hlc)]| watch.due(&primary, &hearing(reached), at(millis).instant).len();
    let reached = [(STANDBY, Hlc(5))];
    assert_eq!([asks(0, &[]), asks(500, &[]), asks(1000, &reached), asks(2000, &reached)], [1, 0, 0, 1]);
}

#[test]
fn a_standby_that_only_copies_stops_a_primary_only_when_that_returns() {
    let (primary, contacts) = (with_copier(delayed()), SiteContacts::default());
    let verdict = |history: &SiteHistory, reached: &[(u64, Hlc)]| {
        let mut watch = SiteWatch::new(history, at(0));
        watch.due(&primary, &hearing(reached), at(0).instant);
        watch.on_answer(&primary, STANDBY, Some(promoted(PRIMARY, 1).1), at(1).instant);
        let yields =
            matches!(watch.next_change(&primary, primary.members[0].id(), at(1)), Some(SiteChange::Yield { .. }));
        (watch.verdict(&primary, &contacts, at(1)), yields)
    };
    let reported = (SiteVerdict::LaterRival("b:7600".to_owned()), false);
    assert_eq!(verdict(&primary.history(), &[]), (SiteVerdict::Replaced, true));
    assert_eq!(verdict(&primary.history(), &[(STANDBY, Hlc(5))]), reported, "it was heard after the start");
    assert_eq!(verdict(&SiteHistory::default(), &[]), reported, "it has enrolled since the start");
}

#[test]
fn a_stored_history_survives_its_encoding_and_a_change_of_the_options() {
    let primary = delayed();
    let history = Box::new(primary.history());
    let stored =
        changed(&primary, SiteChange::Remember { epoch: primary.epoch, history: history.clone() }).expect("new");
    assert_eq!(changed(&stored, SiteChange::Remember { epoch: stored.epoch, history }), Err(SiteError::Obsolete));
    let wanted = TopologyOptions { hold_max_seconds: Some(9), ..primary.options.clone() };
    let limited = stored.amended(&TopologyChange::SetOptions { known: primary.options, wanted }).expect("no conflict");
    assert_eq!(limited.options.history, stored.options.history);
    let mut bytes = Vec::new();
    limited.append(&mut bytes);
    assert_eq!(read_body(bytes.into(), "topology"), Ok(limited));
}

/// `own` after it has followed `primary`, and has removed its old keys.
fn following(own: &Topology, primary: &Topology) -> Topology {
    let own_keyspaces = Some(own.own_keyspaces_beside(primary)).filter(|settings| !settings.is_empty());
    let wanted = TopologyOptions { own_keyspaces, ..TopologyOptions::default() };
    let link = Box::new(PrimaryLink {
        cluster_id: primary.cluster_id,
        addresses: Vec::new(),
        learnt: Vec::new(),
        login: LinkLogin::default(),
        keyspaces: Vec::new(),
        hold_seconds: 9,
        since: own.epoch,
        mirrored: 0,
        coverage: RingCoverage::new(StandbyCursor::default()),
        stage: LinkStage::Following,
        has_lost_copies: false,
    });
    let changes = [
        TopologyChange::SetOptions { known: TopologyOptions::default(), wanted },
        TopologyChange::Site(SiteChange::Fence),
        TopologyChange::Follow { link, primary: Box::new(primary.clone()) },
        TopologyChange::FreeNames { epoch: own.epoch + 3, time: Hlc(0) },
        TopologyChange::Mirror(Box::new(primary.clone())),
    ];
    changes.iter().fold(own.clone(), |own, change| own.amended(change).expect("a valid change"))
}

#[test]
fn a_cluster_keeps_its_own_replicas_and_compression_when_it_follows() {
    let primary = enrolled(&founded(PRIMARY, Keyspace { write: Level::Count(5), ..carts(5) }), 1).expect("a primary");
    let compress = TopologyChange::SetCompression { name: "carts".to_owned(), is_on: true };
    let standby = following(&founded(STANDBY, carts(2)).amended(&compress).expect("it exists"), &primary);
    assert_eq!(standby.keyspace("carts"), Some(Keyspace { write: Level::Count(2), ..carts(2) }));
    assert!(standby.is_compressed("carts") && standby.mirrors(&primary) && !standby.has_options());

    let untouched = following(&founded(STANDBY, carts(3)), &primary);
    assert_eq!(untouched.keyspaces, primary.keyspaces);
    let view = untouched.view(untouched.members[0].id()).expect("a ring");
    assert_eq!(
        UnmetLevel::all(&untouched.keyspaces, &view),
        [UnmetLevel { keyspace: "carts".into(), count: 5, copies: 1 }]
    );
}
