//! A model of three sites, their operator and their programs, which stateright explores to a given depth.
//!
//! Each site has a real topology and a real [`SiteWatch`](rondo_protocol::standby::watch::SiteWatch), and each program
//! the choice of the Rust client. A step is one command or one event. After it, the sites that reach each other copy,
//! ask and decide until nothing changes. Races within a step are left to the simulator.
//!
//! The model keeps its own record of what the operator has asked for, and `claims` judges the sites by that record.
//! `writes` gives the sites their keys.

mod claims;
mod commands;
mod events;
mod programs;
mod site;
mod step;
mod world;
mod writes;

use rondo_protocol::planted::{Planted, plant};
use stateright::{Checker, HasDiscoveries, Model, Property};

pub use claims::Claim;
pub use step::Step;
use world::World;

/// The states in which the search begins.
const BEGINNINGS: [&[Step]; 3] = {
    use Step::{Follow, Switch};
    const B: Step = Follow { at: 1, to: 0, is_partial: false, discard: false, even_if_promoted: false };
    const C: Step = Follow { at: 2, to: 0, is_partial: false, discard: false, even_if_promoted: false };
    [&[B], &[B, C], &[B, C, Switch { at: 1 }]]
};

#[derive(Clone, Copy, Debug)]
pub struct SiteSearch {
    /// The number of steps after a beginning.
    pub depth: usize,
    pub threads: usize,
    pub planted: Option<Planted>,
}

#[derive(Debug)]
pub struct SitesSearched {
    /// States that differ only in epochs and times count as one.
    pub states: usize,
    /// A broken claim, with what was wrong and all steps that lead there.
    pub failure: Option<(Claim, String, Vec<Step>)>,
}

impl SiteSearch {
    pub fn run(self) -> SitesSearched {
        let checker = self.checker().threads(self.threads).finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
        let last = checker.discoveries().into_values().map(|path| path.last_state().clone()).next();
        plant(None);
        let failure = last.and_then(|World { broken, steps, .. }| broken.map(|(claim, what)| (claim, what, steps)));
        SitesSearched { states: checker.unique_state_count(), failure }
    }
}

/// The first claim that `steps` break, from three empty sites.
///
/// # Panics
/// A step is refused.
pub fn replay(steps: &[Step]) -> Option<(Claim, String)> {
    World::after(steps).broken
}

impl Model for SiteSearch {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        plant(self.planted);
        BEGINNINGS.iter().map(|steps| World::after(steps)).collect()
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        steps.extend(Step::all().filter(|_| world.depth < self.depth));
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        plant(self.planted);
        world.next(step)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("the claims hold", |_, world: &World| world.broken.is_none())]
    }
}
