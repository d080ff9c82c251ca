//! An interrupted and resumed command gives the result of an uninterrupted one, or refuses.
//!
//! Each command has a [`Story`] with a model of its result. A seed chooses where the command is interrupted and by which
//! signal, and what changes before it resumes. A refusal must follow a change, and its advice must lead to the right
//! result. `RONDO_SEEDS=FROM..TO` chooses other seeds, and `RONDO_STORY=NAME` one command.

mod comparisons;
mod gate;
mod load;
mod restore;
mod scrub;
mod stage;
mod transfers;

use core::ops::Range;

use rondo_protocol::planted::Planted;

use stage::Stage;

const SEEDS: Range<u64> = 0..4;
/// The seeds within which each planted bug must be found.
const PLANTED_SEEDS: Range<u64> = 0..40;

type Setup = fn(&mut Stage) -> Box<dyn Story>;

const STORIES: [(&str, Setup, &[Planted]); 7] = [
    ("restore", restore::set_up, &[Planted::RestoreTrustsPosition]),
    ("import", transfers::set_up_import, &[Planted::ImportTrustsPosition]),
    ("export", transfers::set_up_export, &[]),
    ("scrub", scrub::set_up, &[]),
    ("verify", comparisons::set_up_verify, &[]),
    ("rejoin", comparisons::set_up_rejoin, &[]),
    ("load", load::set_up, &[]),
];

trait Story {
    /// The command line.
    fn line(&self, resumes: bool) -> String;

    /// Runs `line`, and interrupts it at a random point. Returns false if it has ended before.
    fn interrupt(&mut self, stage: &mut Stage, line: &str) -> bool;

    /// Changes the world and the model. Returns true if the command may refuse to resume after this change.
    fn change(&mut self, stage: &mut Stage) -> bool;

    /// Prepares the run that is not interrupted.
    fn before_last_run(&mut self, _: &mut Stage) {}

    /// If the command has refused to resume, follows its advice and returns the next command line.
    fn follow_advice(&mut self, _: &mut Stage, said: &str) -> Option<String> {
        said.contains("omit --resume").then(|| self.line(false))
    }

    /// Compares the exit code, the output and the world with the model.
    fn check(&self, stage: &Stage, code: i32, said: &str) -> Result<(), String>;
}

fn play(set_up: Setup, seed: u64, bug: Option<Planted>) -> Result<(), String> {
    let mut stage = Stage::new(seed, bug);
    let (mut story, mut may_refuse) = (set_up(&mut stage), false);
    for run in 0..1 + stage.below(2) {
        let line = story.line(0 < run);
        if !story.interrupt(&mut stage, &line) {
            break;
        }
        (0..stage.below(3)).for_each(|_| may_refuse |= story.change(&mut stage));
    }
    story.before_last_run(&mut stage);
    let (mut code, mut said) = stage.shell.try_run(&story.line(true));
    let advised = if code == 0 { None } else { story.follow_advice(&mut stage, &said) };
    println!("exit code {code}, refused: {}", advised.is_some());
    if let Some(line) = advised {
        if !may_refuse {
            return Err(format!("it refuses without a reason: {said}"));
        }
        (code, said) = stage.shell.try_run(&line);
    }
    story.check(&stage, code, &said).map_err(|why| format!("{why}; it exits with {code}: {said}"))
}

fn chosen_stories() -> impl Iterator<Item = (&'static str, Setup, &'static [Planted])> {
    let chosen = std::env::var("RONDO_STORY").ok();
    assert!(chosen.iter().all(|chosen| STORIES.iter().any(|(name, ..)| name == chosen)), "no story {chosen:?}");
    STORIES.into_iter().filter(move |(name, ..)| chosen.as_deref().is_none_or(|chosen| chosen == *name))
}

#[test]
#[ignore = "second tier: slow"]
fn each_command_resumes_with_the_result_of_its_model_or_refuses() {
    let given = std::env::var("RONDO_SEEDS").ok().map(|range| {
        let (from, to) = range.split_once("..").expect("RONDO_SEEDS is FROM..TO");
        from.parse().expect("a number")..to.parse().expect("a number")
    });
    for (name, set_up, _) in chosen_stories() {
        for seed in given.clone().unwrap_or(SEEDS) {
            println!("{name}, seed {seed}");
            assert_eq!(play(set_up, seed, None), Ok(()), "RONDO_STORY={name} RONDO_SEEDS={seed}..{}", seed + 1);
        }
    }
}

#[test]
#[ignore = "second tier: slow"]
fn the_models_find_the_planted_bugs() {
    for (name, set_up, bugs) in chosen_stories() {
        for bug in bugs {
            let found = PLANTED_SEEDS.into_iter().find_map(|seed| play(set_up, seed, Some(*bug)).err());
            println!("{name}, {bug:?}: {:.300}", found.unwrap_or_else(|| panic!("{name}: {bug:?} is not found")));
        }
    }
}
