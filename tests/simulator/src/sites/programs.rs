//! Programs that list both sites, and choose between them by the code of the Rust client. In half of the seeds
//! they send the writes, so the other checkers also cover a program that has not heard of a switch yet.
//!
//! The checker `following`: a program that has heard the current primary in its role uses that site, whatever it hears
//! afterwards. The answers come from any node, also from one that is cut off with an old topology, and they come late.

use rondo_client::sites::{SiteChoice, SiteReport};
use rondo_protocol::now::Instant;

use super::MILLI;
use super::operator::Reign;
use crate::checkers::Violation;
use crate::random::{Permille, Random};
use crate::schedule::Schedule;
use crate::world::World;

const PROGRAMS: usize = 3;
/// The chance in each look that a program is restarted, and forgets all that it has heard.
const RESTARTS: Permille = Permille(10);
/// The chance that a probe fails although the node serves.
const LOSSES: Permille = Permille(200);
/// The share of the seeds in which the programs send the writes.
const WRITING: Permille = Permille(500);

#[derive(Debug, Default)]
struct Program {
    /// `None` until a site has answered.
    choice: Option<SiteChoice>,
    /// The latest reign whose primary the program has heard.
    heard_reign: Option<usize>,
}

#[derive(Debug)]
struct ProbeAnswer {
    program: usize,
    site: usize,
    report: Option<SiteReport>,
}

#[derive(Debug)]
pub(super) struct Programs {
    all: [Program; PROGRAMS],
    answers: Schedule<ProbeAnswer>,
    are_writing: bool,
    random: Random,
}

impl Programs {
    pub(super) fn new(seed: u64) -> Programs {
        Programs {
            all: Default::default(),
            answers: Schedule::default(),
            are_writing: Random::from_seed(seed ^ 0x7708).happens(WRITING),
            random: Random::from_seed(seed ^ 0x7072_6f67),
        }
    }

    /// Probes both sites for each program, delivers the answers that are due, and checks the choices.
    pub(super) fn step(&mut self, worlds: &[World; 2], reigns: &[Reign]) -> Result<(), Violation> {
        let now = worlds[0].now();
        for program in 0..PROGRAMS {
            if self.all[program].choice.is_none() || self.random.happens(RESTARTS) {
                let reports = worlds.iter().map(|world| self.probe(world)).collect();
                self.all[program] = Program { choice: SiteChoice::start(reports), heard_reign: None };
            }
            for (site, world) in worlds.iter().enumerate() {
                let (report, arrival) = (self.probe(world), self.arrival(now));
                self.answers.at(arrival, ProbeAnswer { program, site, report });
            }
        }
        while let Some(answer) = self.answers.next_until(now) {
            self.deliver(answer, reigns)?;
        }
        Ok(())
    }

    /// The site to which a program sends the write with this number. `None` if no program sends it.
    pub(super) fn site_of_write(&self, number: usize) -> Option<usize> {
        self.all[number % PROGRAMS].choice.as_ref().filter(|_| self.are_writing).map(SiteChoice::current)
    }

    /// The site that all programs use, if they agree.
    pub(super) fn common_site(&self) -> Result<usize, String> {
        let sites = self.all.each_ref().map(|program| program.choice.as_ref().map(SiteChoice::current));
        sites[0].filter(|_| sites.iter().all(|site| *site == sites[0])).ok_or(format!("the programs use {sites:?}"))
    }

    fn probe(&mut self, world: &World) -> Option<SiteReport> {
        let node = &world.nodes[self.random.pick(&world.cluster.members()).0];
        // A handshake shows the topology that the shard has adopted, which may be behind the decided one.
        let topology = world.cluster.at(node.serving().and_then(|_| node.shards().first())?.core().epoch());
        let (cluster_id, epoch, verdict) =
            (topology.cluster_id, topology.epoch, &node.shards()[0].driver.site_notice().verdict);
        let fields = topology.site.fields((cluster_id, &topology.history()), verdict);
        (!self.random.happens(LOSSES)).then_some(SiteReport { cluster_id, epoch, fields })
    }

    fn arrival(&mut self, now: Instant) -> Instant {
        let longest = *self.random.pick(&[MILLI * 10, MILLI * 10, MILLI * 2000]);
        now + self.random.time(MILLI, longest)
    }

    fn deliver(
        &mut self,
        ProbeAnswer { program, site, report }: ProbeAnswer,
        reigns: &[Reign],
    ) -> Result<(), Violation> {
        let Program { choice: Some(choice), heard_reign } = &mut self.all[program] else { return Ok(()) };
        let (current, reign) = (reigns.len() - 1, reigns.last().expect("there is the first one"));
        let shows_reign = |report: &SiteReport| reign.from_epoch <= report.epoch && report.fields.is_primary();
        if site == reign.site && report.as_ref().is_some_and(shows_reign) {
            *heard_reign = Some(current);
        }
        choice.on_probe(site, report);
        if *heard_reign == Some(current) && choice.current() != reign.site {
            let what =
                format!("a program has heard the primary at site {}, and uses the other: {choice:?}", reign.site);
            return Err(Violation::new("following", what));
        }
        Ok(())
    }
}
