//! The events that happen to a site.

use crate::site::{Health, Site};
use crate::step::Step;
use crate::world::World;

impl World {
    /// The state right after `step`, before any site has reacted.
    pub(crate) fn performed(&self, step: Step) -> Option<World> {
        let with_health = |at: usize, from: &[Health], health| {
            from.contains(&self.sites[at].health).then(|| self.with_site(at, Site { health, ..self.sites[at].clone() }))
        };
        let started = |at: usize, mut site: Site| {
            site.start(self.now);
            Some(self.with_site(at, site))
        };
        match step {
            Step::Lose { at } => with_health(at, &[Health::Well, Health::CutOff, Health::WithoutKeepers], Health::Lost),
            Step::CutOff { at } => with_health(at, &[Health::Well], Health::CutOff),
            Step::LoseKeepers { at } => with_health(at, &[Health::Well], Health::WithoutKeepers),
            Step::Reconnect { at } => with_health(at, &[Health::CutOff, Health::WithoutKeepers], Health::Well),
            Step::Restart { at } => started(at, self.sites[at].clone()),
            Step::RebuildEmpty { at } if !self.sites[at].topology.site.is_used() => None,
            Step::RebuildEmpty { at } => started(at, Site::empty(self.new_number(), self.now)),
            Step::Restore { at } => {
                started(at, self.backups.get(at).filter(|site| site.topology.site.is_used())?.clone())
            }
            Step::Clone { at, from } => {
                let mut site = Site { health: Health::Well, ..self.sites[from].clone() };
                let is_first = self.sites.iter().all(|site| !site.meant.is_clone);
                site.meant.is_clone = true;
                started(at, Some(site).filter(|site| is_first && site.topology.site.is_used())?)
            }
            Step::Follow { .. }
            | Step::Enrol { .. }
            | Step::Switch { .. }
            | Step::Promote { .. }
            | Step::Detach { .. }
            | Step::Forget { .. }
            | Step::Rejoin { .. } => self.commanded(step),
        }
    }

    fn with_site(&self, at: usize, site: Site) -> World {
        let mut world = self.clone();
        world.sites[at] = site;
        world
    }
}
