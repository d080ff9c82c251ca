//! Steps the threads and tasks beside the executor. Doing a piece of work and reporting it are separate steps.

use core::time::Duration;
use std::io;
use std::sync::Arc;

use rondo_storage::sorted_store::FlushTask;
use rondo_storage::{Compacted, FrozenMemtable, SortedStoreError, Wounds, finish_checkpoint, run_ready};

use super::World;
use super::life::Merge;
use crate::history::{Actor, Actors};
use crate::play::note;

pub(super) enum Housekeeping {
    Record(Wounds),
    Recorded,
    Finish(Arc<FrozenMemtable>),
    Finished(Arc<FrozenMemtable>),
}

impl World {
    pub(super) fn run(&mut self, actors: Actors, rounds: u8) {
        for (round, actor) in (0..rounds).flat_map(|round| actors.iter().map(move |actor| (round, actor))) {
            let steps = match actor {
                Actor::Log | Actor::Store | Actor::Executor | Actor::Housekeeper => rounds.min(2),
                Actor::Flush => 1,
                Actor::Merge => u8::from(round % 2 == 0),
                Actor::Tick => u8::from(round % 3 == 0),
            };
            for _ in 0..steps {
                if self.has_ended() {
                    return;
                }
                self.step(actor, round);
                self.end_turn();
            }
        }
    }

    fn step(&mut self, actor: Actor, round: u8) {
        match actor {
            Actor::Log => self.step_log(),
            Actor::Store => self.step_store_thread(round.is_multiple_of(2)),
            Actor::Flush => self.life.queues.flush.take().into_iter().for_each(|flush| self.end_flush(flush())),
            Actor::Executor => self.take_answer(),
            Actor::Housekeeper => self.step_housekeeper(),
            Actor::Merge => self.take_merge().into_iter().for_each(|merge| self.end_merge(merge())),
            Actor::Tick => self.tick(),
        }
    }

    fn step_log(&mut self) {
        let life = &mut *self.life;
        if let Some(upto) = life.queues.logged.take() {
            life.store.committed(upto);
            return self.model.commit(upto);
        }
        let Some(batch) = life.queues.refused.take().or_else(|| life.store.take_batch()) else { return };
        let written = match self.site.is_full {
            true => run_ready(life.writer.write_from_reserve(batch)),
            false => run_ready(life.writer.write(batch)),
        };
        match written {
            Ok(upto) => life.queues.logged = Some(upto),
            Err(failure) => life.queues.refused = Some(failure.batch),
        }
    }

    fn step_housekeeper(&mut self) {
        let life = &mut *self.life;
        life.queues.housekeeping = match life.queues.housekeeping.take() {
            None => {
                let record = life.store.wounds_to_record().map(Housekeeping::Record);
                record.or_else(|| life.store.checkpoint_to_finish().map(Housekeeping::Finish))
            }
            Some(Housekeeping::Record(wounds)) => {
                run_ready(wounds.note(&self.site.home, &mut life.manifest)).ok().map(|()| Housekeeping::Recorded)
            }
            Some(Housekeeping::Finish(table)) => {
                life.housekeeper.keep_spare(!self.site.is_full);
                let finished = run_ready(finish_checkpoint(&life.housekeeper, &mut life.manifest, &table));
                finished.ok().map(|()| Housekeeping::Finished(table))
            }
            Some(Housekeeping::Recorded) => {
                note!("the wounds are on the disk");
                life.store.wounds_recorded();
                None
            }
            Some(Housekeeping::Finished(table)) => {
                note!("the checkpoint up to {} ends", table.last_lsn());
                life.store.checkpointed(table.last_lsn());
                None
            }
        };
    }

    /// `prefers_requests` decides between a request and the end of a flush, if both wait.
    fn step_store_thread(&mut self, prefers_requests: bool) {
        let (queues, worker) = (&mut self.life.queues, &mut self.life.worker);
        queues.now += Duration::from_millis(150);
        let has_request = worker.waiting() == 0 && !queues.requests.is_empty();
        match queues.flushed.take_if(|_| !(has_request && prefers_requests)) {
            Some(outcome) => worker.task_done(outcome, queues.now),
            None if has_request => queues.requests.pop_front().into_iter().for_each(|request| worker.ask(request)),
            None => {}
        }
        worker.step(queues.now);
        queues.flush = queues.flush.take().or_else(|| worker.take_task());
        queues.answers.extend(core::iter::from_fn(|| worker.take_answer()));
    }

    pub(crate) fn take_flush(&mut self) -> Option<FlushTask> {
        self.run(Actors::only(Actor::Store), 2);
        self.life.queues.flush.take()
    }

    pub(crate) fn end_flush(&mut self, outcome: Result<(), SortedStoreError>) {
        note!("the flush thread ends with {outcome:?}");
        self.life.queues.flushed = Some(outcome);
    }

    pub(super) fn begin_merge(&mut self) {
        let life = &mut *self.life;
        if life.queues.merge.is_none() && !life.queues.is_merging {
            life.queues.merge = Some(Box::new(life.runs.begin_compact_step()));
        }
    }

    pub(crate) fn take_merge(&mut self) -> Option<Merge> {
        self.begin_merge();
        self.life.queues.merge.take().inspect(|_| self.life.queues.is_merging = true)
    }

    pub(crate) fn end_merge(&mut self, outcome: io::Result<Compacted>) {
        self.life.queues.is_merging = false;
        if !matches!(outcome, Ok(Compacted::Idle)) {
            note!("the merge ends with {outcome:?}");
        }
    }
}
