//! Shrinks a history that has a fault: leaves out operations, and makes the others and the setup simpler.

use crate::history::{Actor, Ending, Errors, History, Op, Pause, Restart, Setup};
use crate::play::play;

/// Returns a history that still has a fault, and from which no single step leads to a simpler one that has.
pub fn shrink(mut history: History) -> History {
    loop {
        let before = history.clone();
        for length in [64, 32, 16, 8, 4, 2, 1] {
            for start in (0..history.ops.len()).rev().step_by(length) {
                try_change(&mut history, |shorter| {
                    drop(shorter.ops.drain(start..(start + length).min(shorter.ops.len())))
                });
            }
        }
        for index in 0..history.ops.len() {
            for choice in 0..simpler_ops(history.ops[index]).len() {
                try_change(&mut history, |simpler| simpler.ops[index] = simpler_ops(simpler.ops[index])[choice]);
            }
        }
        for simplify in SIMPLER_SETUPS {
            try_change(&mut history, |simpler| simplify(&mut simpler.setup));
        }
        if history == before {
            return history;
        }
    }
}

/// Keeps the change if a fault remains.
fn try_change(history: &mut History, change: impl FnOnce(&mut History)) {
    let mut changed = history.clone();
    change(&mut changed);
    if changed != *history && play(&changed).is_some() {
        *history = changed;
    }
}

const SIMPLER_SETUPS: [fn(&mut Setup); 8] = [
    |setup| setup.encrypts_from = None,
    |setup| setup.compresses = false,
    |setup| setup.has_catalogue = false,
    |setup| setup.reorders_names = false,
    |setup| setup.shares_tokens = false,
    |setup| setup.is_only_copy = false,
    |setup| setup.checks_meet_damage = false,
    |setup| setup.can_punch = false,
];

fn simpler_ops(op: Op) -> Vec<Op> {
    let shorter = |pause: Pause| [Pause::default(), Pause { ops: pause.ops.saturating_sub(1), ..pause }];
    match op {
        Op::Run(actors, rounds) => {
            let fewer = Actor::ALL.map(|actor| Op::Run(actors.without(actor), rounds));
            fewer.into_iter().chain([Op::Run(actors, rounds.saturating_sub(1))]).collect()
        }
        Op::Flush(pause) => shorter(pause).map(Op::Flush).into(),
        Op::Merge(pause) => shorter(pause).map(Op::Merge).into(),
        Op::Fail(errors) => {
            [Errors { count: errors.count.saturating_sub(1), ..errors }, Errors { takes_effect: false, ..errors }]
                .map(Op::Fail)
                .into()
        }
        Op::Restart(restart) => [
            Restart { after: 0, ..restart },
            Restart { ending: Ending::Kill, ..restart },
            Restart { hindrance: None, ..restart },
            Restart { meanwhile: None, ..restart },
        ]
        .map(Op::Restart)
        .into(),
        _ => Vec::new(),
    }
}
