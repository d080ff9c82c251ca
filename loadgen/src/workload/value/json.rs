//! Values that are JSON documents, and compress like the records of a shop.
//!
//! ```text
//! {"check":"…","key":"…","write":"…","id":"…","created_at":"…",…,"items":[{"sku":"…",…},…],"note":"…"}
//! ```
//! The first three members are the stamp, each with 16 hexadecimal digits. `check` is the XXH3-64 of all that follows
//! it. Names and words repeat between records; identifiers, times and amounts are random.

use std::io::Write;

use rand::RngExt;
use rand::rngs::SmallRng;
use twox_hash::XxHash3_64;

use super::{Stamp, Wrong};

/// The text before each of the three numbers of the stamp, and the offset of its digits.
const STAMP_FIELDS: [(&str, usize); 3] = [("{\"check\":\"", 10), ("\",\"key\":\"", 35), ("\",\"write\":\"", 62)];
const DIGITS: usize = 16;
/// The offset of the bytes that `check` covers.
const CHECKED_FROM: usize = STAMP_FIELDS[0].1 + DIGITS;
const NOTE_START: &str = ",\"note\":\"";
const END: &str = "\"}";
/// The size of a document with only the stamp and an empty note.
pub(super) const BYTES_MIN: usize = STAMP_FIELDS[2].1 + DIGITS + 1 + NOTE_START.len() + END.len();

const NAMES: &str = "Ada Amir Bea Carlos Chen Dana Elif Emil Fatima Greta Hana Igor Ines Jonas Kai Lena Luca Mara Mei \
    Nadia Noah Olga Omar Priya Rosa Sam Sofia Tariq Tom Uma Vera Yuki";
const SURNAMES: &str = "Ahmed Berg Costa Diaz Evans Fischer Garcia Hansen Ito Jones Khan Kim Kowalski Larsen Martin \
    Meyer Nguyen Novak Okafor Patel Petrov Quinn Rossi Santos Silva Smith Tanaka Torres Varga Wang Weber Yilmaz";
const CITIES: &str =
    "Austin Berlin Bogota Cairo Delhi Dublin Lagos Lima Lisbon Lyon Osaka Oslo Perth Porto Seoul Turin";
const WORDS: &str = "basket black blue bottle cable candle ceramic chair classic compact cotton cover desk double \
    folding garden glass green handle heavy holder indoor jacket kettle kitchen lamp large leather light linen metal \
    mirror modern narrow oak outdoor pair pillow pocket portable red round rubber shelf silver small soft spare \
    square steel storage summer table tall towel travel tray wall warm white winter wireless wooden wool";
const STATES: &str = "created paid packed shipped delivered returned";

/// The words from which documents are made.
struct Vocabulary {
    names: Vec<&'static str>,
    surnames: Vec<&'static str>,
    cities: Vec<&'static str>,
    words: Vec<&'static str>,
    states: Vec<&'static str>,
}

static VOCABULARY: std::sync::LazyLock<Vocabulary> = std::sync::LazyLock::new(|| {
    let [names, surnames, cities, words, states] =
        [NAMES, SURNAMES, CITIES, WORDS, STATES].map(|list| list.split(' ').collect());
    Vocabulary { names, surnames, cities, words, states }
});

/// Generates a document of exactly `bytes` bytes, which must be at least [`BYTES_MIN`].
pub(super) fn document(stamp: Stamp, bytes: usize, random: &mut SmallRng) -> Vec<u8> {
    let mut out = Vec::with_capacity(bytes + 256);
    for ((before, _), number) in STAMP_FIELDS.into_iter().zip([0, stamp.key_index, stamp.sequence]) {
        put(&mut out, format_args!("{before}{number:016x}"));
    }
    out.push(b'"');
    let room = bytes - NOTE_START.len() - END.len();
    let members: [fn(&mut Vec<u8>, &mut SmallRng); 3] = [order, customer, address];
    if members.into_iter().all(|member| fits(&mut out, room, |out| member(out, random)))
        && fits(&mut out, room - 1, |out| out.extend(b",\"items\":["))
    {
        while fits(&mut out, room - 1, |out| item(out, random)) {}
        out.push(b']');
    }
    out.extend(NOTE_START.as_bytes());
    while out.len() < bytes {
        put(&mut out, format_args!("{} ", pick(&VOCABULARY.words, random)));
    }
    out.truncate(bytes - END.len());
    out.extend(END.as_bytes());
    let check = format!("{:016x}", XxHash3_64::oneshot(&out[CHECKED_FROM..]));
    out[CHECKED_FROM - DIGITS..CHECKED_FROM].copy_from_slice(check.as_bytes());
    out
}

/// Reads and verifies the stamp of a document. Returns `None` if `value` is no such document, not even a damaged one.
pub(super) fn read(value: &[u8]) -> Option<Result<Stamp, Wrong>> {
    let value = Some(value).filter(|value| BYTES_MIN <= value.len())?;
    let is_intact = |(before, at): &&(&str, usize)| value[at - before.len()..*at] == *before.as_bytes();
    let intact = STAMP_FIELDS.iter().filter(is_intact).count();
    if intact + 1 < STAMP_FIELDS.len() {
        return None;
    }
    let number = |(_, at): (&str, usize)| u64::from_str_radix(str::from_utf8(&value[at..at + DIGITS]).ok()?, 16).ok();
    Some(match STAMP_FIELDS.map(number) {
        [Some(check), Some(key_index), Some(sequence)]
            if intact == STAMP_FIELDS.len() && check == XxHash3_64::oneshot(&value[CHECKED_FROM..]) =>
        {
            Ok(Stamp { key_index, sequence })
        }
        _ => Err(Wrong::Damaged),
    })
}

/// True if `value` begins with `check` and its digits, and lacks the end of a document.
pub(super) fn is_cut_short(value: &[u8]) -> bool {
    let digits = value.strip_prefix(STAMP_FIELDS[0].0.as_bytes()).filter(|_| !value.ends_with(b"}"));
    digits.is_some_and(|digits| digits.iter().take(DIGITS).all(u8::is_ascii_hexdigit))
}

/// Appends what `write` writes, unless `out` would exceed `room` bytes. Returns true if it has.
fn fits(out: &mut Vec<u8>, room: usize, write: impl FnOnce(&mut Vec<u8>)) -> bool {
    let before = out.len();
    write(out);
    let fits = out.len() <= room;
    out.truncate(if fits { room } else { before });
    fits
}

fn order(out: &mut Vec<u8>, random: &mut SmallRng) {
    let id = format!("{:032x}", random.random::<u128>());
    put(out, format_args!(",\"id\":\"{}-{}-{}-{}-{}\"", &id[..8], &id[8..12], &id[12..16], &id[16..20], &id[20..]));
    for name in ["created_at", "updated_at"] {
        let [month, day, hour, minute, second] =
            [1..13, 1..29, 0..24, 0..60, 0..60].map(|range| random.random_range(range));
        put(out, format_args!(",\"{name}\":\"2026-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z\""));
    }
    put(out, format_args!(",\"status\":\"{}\"", pick(&VOCABULARY.states, random)));
}

fn customer(out: &mut Vec<u8>, random: &mut SmallRng) {
    let (name, surname) = (pick(&VOCABULARY.names, random), pick(&VOCABULARY.surnames, random));
    let [id, suffix] = [10_000_000, 1000].map(|end| random.random_range(1..end));
    put(out, format_args!(",\"customer\":{{\"id\":{id},\"name\":\"{name} {surname}\","));
    put(out, format_args!("\"email\":\"{name}.{surname}{suffix}@example.com\",\"is_member\":{}}}", id % 3 == 0));
}

fn address(out: &mut Vec<u8>, random: &mut SmallRng) {
    let (street, city) = (pick(&VOCABULARY.surnames, random), pick(&VOCABULARY.cities, random));
    let [house, code] = [200, 100_000].map(|end| random.random_range(1..end));
    put(out, format_args!(",\"shipping_address\":{{\"street\":\"{house} {street} Street\","));
    put(out, format_args!("\"city\":\"{city}\",\"postal_code\":\"{code:05}\"}}"));
}

fn item(out: &mut Vec<u8>, random: &mut SmallRng) {
    let comma = if out.ends_with(b"[") { "" } else { "," };
    let [first, second, third] = [(); 3].map(|()| pick(&VOCABULARY.words, random));
    let [quantity, cents] = [6, 50_000].map(|end| random.random_range(1..end));
    put(
        out,
        format_args!("{comma}{{\"sku\":\"{:08X}\",\"title\":\"{first} {second} {third}\",", random.random::<u32>()),
    );
    put(
        out,
        format_args!(
            "\"quantity\":{quantity},\"unit_price\":{}.{:02},\"currency\":\"EUR\"}}",
            cents / 100,
            cents % 100
        ),
    );
}

fn pick(words: &[&'static str], random: &mut SmallRng) -> &'static str {
    words[random.random_range(..words.len())]
}

fn put(out: &mut Vec<u8>, text: core::fmt::Arguments<'_>) {
    out.write_fmt(text).expect("a vector takes all bytes");
}
