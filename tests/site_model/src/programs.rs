//! A program that lists all three sites, and chooses among them as the Rust client does.

use core::hash::{Hash, Hasher};

use rondo_client::sites::{SiteChoice, SiteReport};
use rondo_protocol::causality::Hlc;

use crate::site::{PRODUCTION, Site};
use crate::step::SITES;

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Program {
    /// The sites in the order of its list.
    pub(crate) order: [usize; SITES],
    choice: SiteChoice,
    /// The highest rank of a term of production that it has heard of.
    pub(crate) heard: (u16, Hlc),
}

impl Program {
    /// `None` if the program refuses to start.
    pub(crate) fn start(order: [usize; SITES], sites: &[Site; SITES]) -> Option<Program> {
        let choice = SiteChoice::start(order.iter().map(|at| report_of(&sites[*at])).collect())?;
        let mut program = Program { order, choice, heard: (0, Hlc(0)) };
        program.note_terms(sites);
        Some(program)
    }

    pub(crate) fn probe(&mut self, sites: &[Site; SITES]) {
        // The second pass has the reports of the first.
        for (index, at) in self.order.into_iter().enumerate().cycle().take(2 * SITES) {
            self.choice.on_probe(index, report_of(&sites[at]));
        }
        self.note_terms(sites);
    }

    pub(crate) fn site(&self) -> usize {
        self.order[self.choice.current()]
    }

    /// The site that takes the program's writes.
    pub(crate) fn writes_at(&self, sites: &[Site; SITES]) -> Option<usize> {
        let at = self.site();
        let Site { topology, .. } = &sites[at];
        let is_refused =
            topology.history().is_lone_copy(&topology.site) || topology.cluster_id != self.choice.cluster_id();
        Some(at).filter(|at| sites[*at].takes_writes() && !is_refused)
    }

    fn note_terms(&mut self, sites: &[Site; SITES]) {
        let heard =
            sites.iter().filter(|site| site.runs() && site.meant.data == PRODUCTION).map(|site| site.topology.term());
        self.heard = heard.map(|term| (term.number, term.began)).fold(self.heard, Ord::max);
    }
}

fn report_of(site: &Site) -> Option<SiteReport> {
    let (cluster_id, topology) = (site.id(), Some(&site.topology).filter(|_| site.runs())?);
    let fields = topology.site.fields((cluster_id, &topology.history()), &site.verdict);
    Some(SiteReport { cluster_id, epoch: topology.epoch, fields })
}

impl Hash for Program {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.choice.current(), self.choice.cluster_id(), self.heard.0).hash(state);
    }
}
