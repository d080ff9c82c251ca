//! Bounds the lists of keys in a member's part of a report.

use rondo_common::admin_api::json_of;
use serde::Serialize;

use crate::limits::{KEY_LIST_BYTES_MAX, KEYS_LISTED_MAX};

/// Takes the first `entries`, as many as a list in a member's answer may have.
pub(super) fn listed<T: Serialize>(entries: impl Iterator<Item = T>) -> Vec<T> {
    let mut bytes = 0;
    let fits = |entry: &T| {
        bytes += json_of(entry).to_string().len();
        bytes <= KEY_LIST_BYTES_MAX
    };
    entries.take(KEYS_LISTED_MAX).take_while(fits).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rondo_common::admin_api::insight::ShownKey;

    #[test]
    fn a_list_of_long_keys_is_shorter() {
        let count = |bytes| listed(std::iter::repeat(ShownKey::new(b"shop", &vec![1; bytes], false))).len();
        assert_eq!([count(20), count(4096)], [KEYS_LISTED_MAX, 3]);
    }
}
