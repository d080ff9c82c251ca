//! The send queue of a link to a peer, in which other messages pass the pages of repair.
//!
//! ```text
//! messages ─────────────────────────────────────────┬──► send buffer ──► socket
//! pages ──► wait until the previous page is sent ───╯
//! ```
//! The send buffer holds at most one page. So a heartbeat, a write or a vote waits for at most one page, and a page
//! waits only for the messages that have gathered behind the previous one. Pages keep their order. A
//! message that must stay behind them is queued as a page.

use std::collections::VecDeque;

use super::outgoing::Outgoing;

/// The unsent frames of a link.
#[derive(Debug, Default)]
pub struct LinkQueue {
    outgoing: Outgoing,
    /// The unsent bytes of `outgoing` up to the end of its page; 0 if it has none. `pages` is empty then.
    page_end: usize,
    pages: VecDeque<Vec<u8>>,
    pages_bytes: usize,
}

impl LinkQueue {
    /// Calls `append` to add a frame. `is_page` lets later frames pass it.
    #[inline]
    pub fn push(&mut self, is_page: bool, append: impl FnOnce(&mut Vec<u8>)) {
        let mut page = (is_page && self.page_end != 0).then(Vec::new);
        append(page.as_mut().unwrap_or(self.outgoing.end()));
        if let Some(page) = page {
            self.pages_bytes += page.len();
            self.pages.push_back(page);
        } else if is_page {
            self.page_end = self.outgoing.rest().len();
        }
    }

    /// The bytes to send next. More may follow when they are taken.
    pub fn rest(&self) -> &[u8] {
        self.outgoing.rest()
    }

    /// Marks the next `count` bytes as sent.
    pub fn take(&mut self, count: usize) {
        self.outgoing.take(count);
        self.page_end = self.page_end.saturating_sub(count);
        if self.page_end == 0
            && let Some(page) = self.pages.pop_front()
        {
            self.pages_bytes -= page.len();
            match self.outgoing.is_empty() {
                true => *self.outgoing.end() = page,
                false => self.outgoing.end().extend_from_slice(&page),
            }
            self.page_end = self.outgoing.rest().len();
        }
    }

    pub fn is_empty(&self) -> bool {
        self.outgoing.is_empty()
    }

    /// Bytes in the queue, including sent ones that are not freed yet.
    pub fn len(&self) -> usize {
        self.outgoing.len() + self.pages_bytes
    }

    /// The memory of the queue, in bytes.
    pub fn capacity(&self) -> usize {
        self.outgoing.capacity() + self.pages_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pages are in capitals.
    fn push(queue: &mut LinkQueue, frame: &str) {
        queue.push(frame.starts_with(char::is_uppercase), |out| out.extend_from_slice(frame.as_bytes()));
    }

    fn send(queue: &mut LinkQueue, bytes_max: usize) -> String {
        let count = bytes_max.min(queue.rest().len());
        let sent = String::from_utf8_lossy(&queue.rest()[..count]).into_owned();
        queue.take(count);
        sent
    }

    #[test]
    fn a_message_waits_for_one_page_and_no_frame_is_split() {
        for bytes_max in 1..20 {
            let (mut queue, mut sent) = (LinkQueue::default(), String::new());
            ["aa", "AAAA", "BBBB", "CCCC", "bb", "cc"].into_iter().for_each(|frame| push(&mut queue, frame));
            assert_eq!(queue.len(), 18);
            while !queue.is_empty() {
                sent += &send(&mut queue, bytes_max);
            }
            assert_eq!((sent.as_str(), queue.len()), ("aaAAAAbbccBBBBCCCC", 0));
        }
    }

    #[test]
    fn messages_that_fill_the_link_do_not_starve_the_pages() {
        let (mut queue, mut sent) = (LinkQueue::default(), String::new());
        ["AAAA", "BBBB", "CCCC"].into_iter().for_each(|frame| push(&mut queue, frame));
        for _ in 0..12 {
            push(&mut queue, "mm");
            sent += &send(&mut queue, 2);
        }
        assert_eq!(sent, "AAAAmmmmBBBBmmmmmmmmCCCC");
    }
}
