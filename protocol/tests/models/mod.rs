//! Exhaustive searches with stateright, in which the product's code decides each step.

mod agreement;
mod moves;

use core::fmt::Debug;
use core::hash::Hash;
use std::collections::HashMap;

use stateright::{Checker, HasDiscoveries, Model};

/// Gives each distinct value a number. The state of a model holds only such numbers, which are cheap to copy and hash.
struct Interner<T> {
    values: Vec<T>,
    /// By the `Debug` form, which has the private fields too.
    numbers: HashMap<String, usize>,
}

impl<T: Debug> Interner<T> {
    fn new() -> Interner<T> {
        Interner { values: Vec::new(), numbers: HashMap::new() }
    }

    fn number(&mut self, value: T) -> usize {
        *self.numbers.entry(format!("{value:?}")).or_insert_with(|| {
            self.values.push(value);
            self.values.len() - 1
        })
    }
}

/// Explores all states. Panics with the shortest sequence of steps that breaks a property, or if a `sometimes` property
/// never holds.
fn explore<M>(model: M, describe: impl Fn(&M, &M::Action) -> String)
where
    M: Model + Send + Sync + 'static,
    M::State: Clone + Debug + Hash + PartialEq + Send + Sync,
    M::Action: Clone + Debug + PartialEq,
{
    let checker = model.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    let discoveries = checker.discoveries();
    let (invariants, examples): (Vec<_>, Vec<_>) =
        checker.model().properties().into_iter().partition(|property| property.expectation.discovery_is_failure());
    for invariant in invariants {
        let Some(path) = discoveries.get(invariant.name) else { continue };
        let steps: Vec<_> = path.clone().into_actions().iter().map(|step| describe(checker.model(), step)).collect();
        panic!("it does not hold that {}:\n{}\n{:?}", invariant.name, steps.join("\n"), path.last_state());
    }
    for example in examples {
        assert!(discoveries.contains_key(example.name), "it never happens that {}", example.name);
    }
}
