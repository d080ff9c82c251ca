//! Draws a history from a seed.
//!
//! Each history leaves out some kinds of operations and stalls some actors, so that the others meet often (swarm
//! testing). The mix is the same for every search, whatever bug is planted.

use crate::dice::Dice;
use crate::history::{
    Actor, Actors, Ending, ErrorKind, Errors, Hindrance, History, Meanwhile, Op, Pause, Restart, RotKind, ScanKind,
    Setup, VNODES,
};

/// What is the same for all operations of one history.
struct Style {
    setup: Setup,
    /// For each actor, the percentage of the steps in which it takes part.
    diligence: [u64; Actor::ALL.len()],
    /// The actor that most steps leave out, so that its work waits for long.
    laggard: Option<Actor>,
    /// True if fills meet read errors.
    fails_reads: bool,
    /// True if the history is short, and has many restarts and losses. Faults of recovery need several of them in a row.
    restarts_often: bool,
    endings: Vec<Ending>,
    meanwhile: Vec<Option<Meanwhile>>,
}

/// A kind of operation: its usual weight, the percentage of the histories that have it, and how one is drawn.
type Kind = (u64, u64, fn(&mut Dice, &Style) -> Op);

const KINDS: [Kind; 31] = [
    (30, 100, |dice, style| Op::Put(key(dice, style))),
    (12, 80, |dice, style| Op::Tombstone(key(dice, style))),
    (12, 80, |dice, style| Op::Remove(key(dice, style))),
    (12, 80, |dice, style| Op::Get(key(dice, style))),
    (6, 100, |dice, _| Op::DeviceRead(dice.byte(4))),
    (4, 50, scan),
    (3, 40, |dice, _| Op::Export { vnode: vnode(dice), is_small: dice.percent(50), is_paged: dice.percent(50) }),
    (2, 50, |_, _| Op::CheckCursors),
    (2, 30, |_, _| Op::CheckCache),
    (3, 20, |_, _| Op::Backup),
    (12, 100, |_, _| Op::Freeze),
    (40, 100, run),
    (8, 70, flush),
    (3, 70, |_, _| Op::BeginMerge),
    (12, 100, merge),
    (2, 20, |_, _| Op::Resend),
    (8, 60, fill),
    (3, 50, drop_vnodes),
    (2, 25, |_, _| Op::DropKeyspace),
    (4, 70, |dice, _| Op::Sweep(dice.pick(&[0, 0, 3, 10]))),
    (2, 15, |_, _| Op::SetHorizonBack),
    (1, 30, |_, _| Op::ToggleCompression),
    (
        3,
        30,
        |dice, _| if dice.percent(50) { Op::FreeSpace } else { Op::Full { free_kib: dice.pick(&[0, 20, 200, 5000]) } },
    ),
    (3, 35, |dice, _| Op::Fail(change_errors(dice))),
    (3, 25, |dice, _| Op::Fail(read_errors(dice))),
    (2, 25, |dice, style| Op::Rot { key: key(dice, style), kind: rot_kind(dice), hits_index: dice.percent(50) }),
    (2, 8, |dice, _| Op::RotAnywhere { file: dice.byte(256), offset: dice.roll(1 << 16) as u16 }),
    (2, 50, |_, _| Op::Flicker),
    (1, 10, |_, _| Op::BreakCatalogue),
    (5, 100, |dice, _| if dice.percent(25) { Op::Scrub } else { Op::Repair }),
    (3, 65, restart),
];

/// Lets a checkpoint or a bulk change go through.
const WRITING: Op = Op::Run(Actors::ALL.without(Actor::Merge).without(Actor::Tick), 4);

impl History {
    pub fn draw(seed: u64) -> History {
        let dice = &mut Dice(seed.wrapping_mul(0xD6E8_FEB8_6659_FD93));
        let style = style(dice);
        let weights =
            KINDS.map(|(weight, share, _)| weight * dice.pick(&[1, 2, 2, 5]) * u64::from(dice.percent(share)));
        let (mut ops, length, sequel_percent) = (Vec::new(), dice.pick(&[50, 100, 200]), dice.pick(&[0, 40, 80]));
        let length = if style.restarts_often { length / 3 } else { length };
        while ops.len() < length {
            let mut left = dice.roll(weights.iter().sum());
            let kind = weights.iter().position(|weight| left.checked_sub(*weight).map(|rest| left = rest).is_none());
            let op = KINDS[kind.expect("the roll is below the sum")].2(dice, &style);
            let op = if style.restarts_often && dice.percent(15) { restart(dice, &style) } else { op };
            ops.push(op);
            if dice.percent(sequel_percent) {
                ops.extend(sequel(op, dice, &style));
            }
        }
        for op in &mut ops {
            if let (Op::Run(actors, _), Some(laggard)) = (op, style.laggard.filter(|_| dice.percent(80))) {
                *actors = actors.without(laggard);
            }
        }
        let ending = dice.pick(&[Ending::Kill, Ending::PowerCut]);
        let last = Op::Restart(Restart { ending, after: 0, choice: dice.byte(256), meanwhile: None, hindrance: None });
        ops.extend(if dice.percent(50) { [last, Op::Calm] } else { [Op::Calm, last] });
        History { setup: style.setup, ops }
    }
}

/// The operations that `op` most needs to have an effect.
fn sequel(op: Op, dice: &mut Dice, style: &Style) -> Vec<Op> {
    let (log, merge_at_once) = (Op::Run(Actors::only(Actor::Log), 2), Op::Merge(Pause::default()));
    match op {
        Op::BeginMerge | Op::Merge(Pause { ops: 1.., .. }) => {
            vec![
                [fill(dice, style), fill(dice, style), drop_vnodes(dice, style), Op::Freeze][dice.roll(4) as usize],
                WRITING,
            ]
        }
        Op::Sweep(_) if dice.percent(40) => {
            let back = dice.percent(30).then_some([Op::SetHorizonBack, WRITING]).into_iter().flatten();
            [Op::Run(Actors::ALL.without(Actor::Merge), 4)].into_iter().chain(back).collect()
        }
        Op::Flush(_) | Op::Sweep(_) => vec![merge_at_once],
        Op::SetHorizonBack => vec![WRITING],
        Op::Get(_) => vec![Op::DeviceRead(0)],
        Op::Freeze => vec![if dice.percent(30) { run(dice, style) } else { WRITING }],
        Op::Fill { .. } if style.fails_reads && dice.percent(50) => {
            vec![
                log,
                Op::Fail(Errors { kind: ErrorKind::ReadFromCreation, skip: dice.byte(2), ..read_errors(dice) }),
                WRITING,
            ]
        }
        Op::Fill { .. } | Op::Drop(_) => vec![log, flush(dice, style), merge_at_once],
        Op::DropKeyspace => vec![Op::Run(Actors::ALL.without(Actor::Merge), 10)],
        Op::Full { .. } => vec![Op::Tombstone(key(dice, style)), log],
        Op::Rot { .. } | Op::Fail(_) => {
            vec![[merge(dice, style), merge(dice, style), fill(dice, style), Op::Scrub][dice.roll(4) as usize], WRITING]
        }
        Op::Restart(Restart { meanwhile: Some(Meanwhile::Reshard(_)), .. }) => {
            [merge_at_once, Op::Run(Actors::ALL.without(Actor::Merge), 2)].repeat(4)
        }
        Op::Restart(Restart { meanwhile: Some(_), .. }) | Op::Scrub | Op::Flicker => {
            vec![WRITING, Op::Repair, WRITING, Op::CheckCursors]
        }
        _ => Vec::new(),
    }
}

fn style(dice: &mut Dice) -> Style {
    let (mut setup, fails_reads) = (setup(dice), dice.percent(15));
    if fails_reads && dice.percent(50) {
        // A fill reads most if the runs have no filters, and more pages than its piece.
        (setup.index_bytes, setup.stretch_bytes, setup.object_bytes) = ([0; 2], 1, setup.object_bytes.max(3000));
    }
    let endings = [Ending::Stop, Ending::Kill, Ending::PowerCut, Ending::PowerCut, Ending::KillOfOldVersion];
    let mut endings: Vec<Ending> = endings.into_iter().filter(|_| dice.percent(60)).collect();
    endings.push(dice.pick(&[Ending::Kill, Ending::PowerCut]));
    let events = [
        (25, Meanwhile::LoseRun),
        (20, Meanwhile::LoseNewestRun),
        (8, Meanwhile::LoseInventory),
        (8, Meanwhile::LoseManifest),
        (8, Meanwhile::LoseWounds),
        (8, Meanwhile::LoseSegment),
        (15, Meanwhile::RotInLog(rot_kind(dice))),
        (if setup.is_only_copy { 60 } else { 0 }, Meanwhile::AcceptLosses),
        (if setup.vnode_bits == 2 { 60 } else { 0 }, Meanwhile::Reshard(2 + dice.byte(2))),
    ];
    let restarts_often = dice.percent(15);
    let mut is_drawn = |share: u64| dice.percent(if restarts_often && share != 0 { share.max(30) } else { share });
    let meanwhile = events.into_iter().filter(|(share, _)| is_drawn(*share)).map(|(_, event)| Some(event));
    let meanwhile = meanwhile.chain([None]).collect();
    let laggard = dice.pick(&[Actor::Housekeeper, Actor::Housekeeper, Actor::Executor, Actor::Flush, Actor::Merge]);
    Style {
        setup,
        laggard: dice.percent(50).then_some(laggard),
        fails_reads,
        restarts_often,
        diligence: core::array::from_fn(|_| dice.pick(&[30, 70, 90, 100])),
        endings,
        meanwhile,
    }
}

fn setup(dice: &mut Dice) -> Setup {
    let object_bytes = if dice.percent(2) { 40_000 } else { dice.pick(&[20, 20, 20, 20, 200, 200, 200, 1500, 5000]) };
    let memtable = |dice: &mut Dice| dice.pick(&[2, 5, 12, 100, 100]) * (300 + object_bytes);
    let index = |dice: &mut Dice| dice.pick(&[1 << 30, 1 << 30, 1 << 30, 1500, 0]);
    Setup {
        keys: dice.pick(&[4, 4, 4, 8, 8, 16]),
        shares_tokens: dice.percent(10),
        vnode_bits: if dice.percent(12) { 2 } else { 16 },
        object_bytes,
        is_only_copy: dice.percent(20),
        compresses: object_bytes == 200 && dice.percent(12),
        encrypts_from: dice.percent(6).then(|| dice.pick(&[1, 1, 2])),
        has_catalogue: dice.percent(50),
        piece_bytes: dice.pick(&[2, 4, 8, 100, 10_000]) * (130 + object_bytes as u64),
        runs_merged: dice.pick(&[2, 2, 3, 3, 4, 12]),
        stretch_bytes: dice.pick(&[1, 150, 8192]),
        cache_bytes: dice.pick(&[4 << 10, 128 << 10, 128 << 10]).max(object_bytes),
        memtable_bytes: [memtable(dice), memtable(dice)],
        index_bytes: [index(dice), index(dice)],
        small_limits: dice.pick(&[1, 3, 1 << 30]),
        reorders_names: dice.percent(30),
        can_punch: dice.percent(80),
        checks_meet_damage: dice.percent(30),
    }
}

fn key(dice: &mut Dice, style: &Style) -> u8 {
    dice.byte(style.setup.keys.into())
}

fn vnode(dice: &mut Dice) -> u8 {
    dice.byte(VNODES.into())
}

fn rot_kind(dice: &mut Dice) -> RotKind {
    dice.pick(&[RotKind::WrongBit, RotKind::BadSector])
}

fn scan(dice: &mut Dice, _: &Style) -> Op {
    let kinds = [ScanKind::Whole, ScanKind::Since(dice.byte(20)), ScanKind::SmallKeyspace, ScanKind::Listing];
    Op::Scan { kind: dice.pick(&kinds), vnode: vnode(dice) / 2, entries_max: dice.pick(&[1, 3, 99]) }
}

fn run(dice: &mut Dice, style: &Style) -> Op {
    if dice.percent(20) {
        return Op::Run(Actors::ALL, dice.pick(&[2, 8]));
    }
    let actors: Vec<Actor> =
        Actor::ALL.into_iter().filter(|actor| dice.percent(style.diligence[*actor as usize])).collect();
    Op::Run(actors.into(), dice.pick(&[1, 1, 2, 3, 6]))
}

fn flush(dice: &mut Dice, _: &Style) -> Op {
    Op::Flush(Pause { at: dice.byte(10), ops: dice.byte(7) })
}

fn merge(dice: &mut Dice, _: &Style) -> Op {
    Op::Merge(Pause { at: dice.byte(12), ops: dice.pick(&[0, 0, 2, 4, 8]) })
}

fn fill(dice: &mut Dice, _: &Style) -> Op {
    let (slot, vnodes, keys) = (dice.byte(2), 1 + dice.byte(4), dice.roll(1 << 32) as u32);
    let keys = if dice.percent(40) { keys & dice.roll(1 << 32) as u32 & dice.roll(1 << 32) as u32 } else { keys };
    Op::Fill { slot, vnode: vnode(dice), vnodes, keys, places: dice.percent(80) }
}

fn drop_vnodes(dice: &mut Dice, _: &Style) -> Op {
    Op::Drop(if dice.percent(50) { 1 << vnode(dice) } else { 1 + dice.byte(15) })
}

fn change_errors(dice: &mut Dice) -> Errors {
    let kind = dice.pick(&[ErrorKind::Change, ErrorKind::ChangeFromDirectorySync, ErrorKind::NoSpace]);
    let skip = dice.byte(if kind == ErrorKind::ChangeFromDirectorySync { 3 } else { 40 });
    Errors { kind, skip, count: dice.pick(&[1, 1, 2, 5, 30]), takes_effect: dice.percent(25) }
}

fn read_errors(dice: &mut Dice) -> Errors {
    let kind = dice.pick(&[ErrorKind::Read, ErrorKind::Read, ErrorKind::ReadFromCreation, ErrorKind::Lookup]);
    let skips = dice.pick(&[4, 8, 30]);
    Errors { kind, skip: dice.byte(skips), count: dice.pick(&[1, 2, 3, 4, 10]), takes_effect: false }
}

fn restart(dice: &mut Dice, style: &Style) -> Op {
    let hindrance = match dice.roll(12) {
        0 | 1 => Some(Hindrance::CrashAfter(dice.byte(25))),
        2 => Some(Hindrance::Errors(change_errors(dice))),
        3 => Some(Hindrance::Errors(read_errors(dice))),
        _ => None,
    };
    let after = if dice.percent(50) { 0 } else { dice.byte(40) };
    let (ending, meanwhile) = (dice.pick(&style.endings), dice.pick(&style.meanwhile));
    Op::Restart(Restart { ending, after, choice: dice.byte(256), meanwhile, hindrance })
}
