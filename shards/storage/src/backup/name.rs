//! The names of backups: a sortable UTC time and a node name.

/// Builds the ID of a backup that `node` starts at `unix_millis`. The IDs of one node sort by time.
pub fn backup_id(unix_millis: u64, node: &str) -> String {
    format!("{}-{node}", common_name(unix_millis))
}

/// Builds the name of a cluster-wide backup requested at `unix_millis`: the time in UTC.
pub fn common_name(unix_millis: u64) -> String {
    let (seconds, millis) = (unix_millis / 1000, unix_millis % 1000);
    let (days, of_day) = (seconds / 86_400, seconds % 86_400);
    let (year, month, day) = civil(days);
    let (hour, minute, second) = (of_day / 3600, of_day / 60 % 60, of_day % 60);
    format!("{year:04}{month:02}{day:02}T{hour:02}{minute:02}{second:02}.{millis:03}Z")
}

/// Extracts the time from the name of a backup or of a cluster-wide backup, in milliseconds since 1970.
pub fn millis_of(name: &str) -> Option<u64> {
    let number = |from: usize, to: usize| name.get(from..to)?.parse::<u64>().ok();
    let (year, month, day) = (number(0, 4)?, number(4, 6)?, number(6, 8)?);
    let (year, march_month) = (year.checked_sub(u64::from(month <= 2))?, (month + 9) % 12);
    let days = 365 * year + year / 4 - year / 100 + year / 400 + (153 * march_month + 2) / 5 + day;
    let minutes = (days.checked_sub(719_469)? * 24 + number(9, 11)?) * 60 + number(11, 13)?;
    Some((minutes * 60 + number(13, 15)?) * 1000 + number(16, 19)?)
}

/// Converts days since 1970-01-01 to a Gregorian date. The computation starts years in March, so that the leap day
/// comes last.
fn civil(days: u64) -> (u64, u64, u64) {
    let days = days + 719_468;
    let (era, of_era) = (days / 146_097, days % 146_097);
    let year_of_era = (of_era - of_era / 1460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let march_month = (5 * of_year + 2) / 153;
    let day = of_year - (153 * march_month + 2) / 5 + 1;
    let month = if march_month < 10 { march_month + 3 } else { march_month - 9 };
    (era * 400 + year_of_era + u64::from(month <= 2), month, day)
}

/// True if `name` is a valid backup ID, such as `20261125T195117.123Z-NODE`. A valid ID is safe as a path component: it
/// cannot escape its directory.
pub(super) fn is_id(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let (Some(node), Some((time, _))) = (node_of(name), name.split_once("Z-")) else { return false };
    time.len() == 19 && time.as_bytes()[8] == b'T' && !node.is_empty() && name.bytes().all(is_plain)
}

/// Extracts the node from the name of a backup.
pub fn node_of(id: &str) -> Option<&str> {
    id.split_once("Z-").map(|(_, node)| node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_a_name_is_read_back() {
        for millis in (0..5_000_000_000_000).step_by(499_999_937) {
            assert_eq!(millis_of(&backup_id(millis, "n1")), Some(millis));
        }
        assert_eq!(["", "latest", "00000101T000000.000Z"].map(millis_of), [None; 3]);
    }

    #[test]
    fn names_are_dates_that_sort() {
        assert_eq!(backup_id(0, "n1"), "19700101T000000.000Z-n1");
        assert_eq!(backup_id(951_782_400_000, "n1"), "20000229T000000.000Z-n1");
        assert_eq!(backup_id(1_795_636_277_123, "a-b.c"), "20261125T195117.123Z-a-b.c");
        assert!(is_id(&backup_id(1_795_636_277_123, "a-b.c")));
        for name in ["", "..", "20261125T195117.123Z-", "20261125T195117.123Z-../x", "manifest", "Z-n1"] {
            assert!(!is_id(name), "{name:?}");
        }
    }
}
