use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

const K: f64 = KEYS_MAX as f64;

fn key(number: u32) -> ObjectKey {
    ObjectKey::new(b"default", &number.to_le_bytes()).expect("valid")
}

/// The weight of a request of this `age`.
fn weight(age: Duration) -> f64 {
    0.5_f64.powf(age.as_secs_f64() / HALF_LIFE_SECONDS)
}

fn shares(hottest: &Hottest) -> BTreeMap<ObjectKey, f64> {
    let all = hottest.requests_per_second;
    hottest.keys.iter().map(|hot| (hot.key.clone(), hot.requests_per_second / all)).collect()
}

/// Counts `requests` (a key, and the milliseconds since the previous request). Returns the reported and the exact
/// shares.
fn count(requests: &[(u32, u64)]) -> (BTreeMap<ObjectKey, f64>, BTreeMap<ObjectKey, f64>) {
    let (mut hot_keys, mut now) = (HotKeys::new(7), Instant::from_millis(5));
    let mut times = Vec::new();
    for (number, pause) in requests {
        now = now + Duration::from_millis(*pause);
        hot_keys.count(key(*number).borrowed(), now);
        times.push((key(*number), now));
    }
    let mut exact = BTreeMap::new();
    times.into_iter().for_each(|(key, time)| *exact.entry(key).or_default() += weight(now - time));
    (shares(&hot_keys.hottest(now)), exact)
}

proptest! {
    #[test]
    fn a_share_is_never_overstated_and_short_of_the_truth_by_one_place_at_most(
        // Some keys are frequent, most occur once. The rate stays below 250 a second, so that each request is sampled.
        requests in prop::collection::vec((prop_oneof![0..4_u32, 0..100_000_u32], 4..40_u64), 1..3000),
    ) {
        let (told, exact) = count(&requests);
        let all: f64 = exact.values().sum();
        for (key, exact) in exact {
            let share = exact / all;
            let told = told.get(&key).copied().unwrap_or_default();
            // `hot_keys` counts in seconds.
            prop_assert!(told <= share * 1.002, "{told} of {share}");
            prop_assert!(share * 0.998 <= told + 1.0 / K || (told == 0.0 && share <= 2.002 / K), "{told} of {share}");
        }
    }
}

/// A steady load of `rate` requests a second, the n-th of them for the key `key_of(n)`.
fn steady(hot_keys: &mut HotKeys, from: Instant, seconds: u64, rate: u64, key_of: impl Fn(u64) -> u32) -> Instant {
    let keys: Vec<_> = (0..4096).map(key).collect();
    for number in 0..seconds * rate {
        let now = from + Duration::from_nanos(number * 1_000_000_000 / rate);
        hot_keys.count(keys[key_of(number) as usize % keys.len()].borrowed(), now);
    }
    from + Duration::from_secs(seconds)
}

#[test]
fn keys_that_are_asked_for_in_turn_are_told_as_equals_however_many_requests_are_passed_over() {
    let mut hot_keys = HotKeys::new(3);
    let now = steady(&mut hot_keys, Instant(0), 20, 20_000, |number| (number % 16) as u32);
    let told = hot_keys.hottest(now);
    assert!((told.requests_per_second - 20_000.0).abs() < 200.0, "{told:?}");
    assert_eq!(told.keys.len(), 16);
    for share in shares(&told).values() {
        assert!((share - 1.0 / 16.0).abs() < 0.01, "{told:?}");
    }
}

#[test]
fn where_all_keys_are_equal_none_is_hot() {
    let mut hot_keys = HotKeys::new(3);
    let now = steady(&mut hot_keys, Instant(0), 20, 20_000, |number| number.wrapping_mul(2_654_435_761) as u32 >> 7);
    assert_eq!(hot_keys.hottest(now).keys, []);
    assert!(hot_keys.hottest_share(now) < 0.01);
}

#[test]
fn after_a_minute_another_key_is_the_hottest_and_after_some_nothing_is() {
    let mut hot_keys = HotKeys::new(3);
    let now = steady(&mut hot_keys, Instant(0), 60, 1000, |_| 1);
    let now = steady(&mut hot_keys, now, 60, 1000, |_| 2);
    let told = hot_keys.hottest(now);
    assert_eq!(told.keys.iter().map(|hot| hot.key.clone()).collect::<Vec<_>>(), [key(2), key(1)]);
    assert!((told.keys[0].requests_per_second - 937.0).abs() < 20.0, "{told:?}");
    assert!((shares(&told)[&key(1)] - 1.0 / 17.0).abs() < 0.01, "{told:?}");
    assert_eq!(hot_keys.hottest(now + Duration::from_secs(600)), Hottest::default());
    assert_eq!(hot_keys.hottest_share(now + Duration::from_secs(600)), 0.0);
}

#[test]
fn the_longest_keys_take_the_room_that_is_said() {
    let mut hot_keys = HotKeys::new(3);
    let long = vec![b'k'; crate::limits::KEY_BYTES_MAX];
    let mut all = 0;
    for number in 0..400_u32 {
        let name = [&long[4..], &number.to_le_bytes()].concat();
        let key = ObjectKey::new(b"default", &name).expect("valid");
        // Often enough to be hot for a while.
        let times = 1 + all / 100;
        (0..times).for_each(|_| hot_keys.count(key.borrowed(), Instant::from_millis(9)));
        all += times;
    }
    let names = hot_keys.tallies.values().filter_map(|tally| tally.name.as_ref());
    assert!(names.map(|name| name.routed().len()).sum::<usize>() < 530 * 1024);
}

#[test]
fn a_rate_is_that_since_the_start_or_of_the_last_minute() {
    for (idle, rate) in [(0, 10.0), (3600, 10.0 * FADING)] {
        let mut hot_keys = HotKeys::new(3);
        let now = steady(&mut hot_keys, Instant::from_millis(idle * 1000), 1, 10, |_| 1);
        let told = hot_keys.hottest(now).keys[0].requests_per_second;
        assert!((told / rate - 1.0).abs() < 0.05, "{told} instead of {rate}");
    }
}

#[test]
fn a_sketch_of_bytes_finds_the_rare_key_with_a_large_value() {
    let (mut sketch, mut now) = (HotKeys::of_bytes(3), Instant::default());
    let named = |number: u64| ObjectKey::new(b"k", &number.to_le_bytes()).expect("a key");
    for number in 1..=200_000 {
        now = now + Duration::from_micros(100);
        let (key, bytes) = if number % 1000 == 0 { (named(0), 100_000) } else { (named(number), 100) };
        sketch.count_bytes(key.borrowed(), bytes, now);
    }
    let Hottest { requests_per_second: all, keys } = sketch.hottest(now);
    assert!((1.9e6..2.1e6).contains(&all), "{all}");
    assert_eq!(keys.len(), 1);
    assert!(keys[0].key == named(0) && (0.45..0.58).contains(&(keys[0].requests_per_second / all)), "{keys:?}");
}
