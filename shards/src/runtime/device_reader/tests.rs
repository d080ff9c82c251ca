//! The device reader on real files: with io_uring and with threads, each on both schedulers.

use core::future::Future;
use core::time::Duration;
use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::os::fd::BorrowedFd;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Instant;

use rustix::io::Errno;

use super::*;
use crate::limits::SUBMISSION_BLOCKED_AFTER;
use crate::runtime::sleep;
use crate::runtime::tests::run;

type Outcomes = Vec<(usize, Result<Vec<u8>, Option<Errno>>)>;

fn with_each_backend<F: Future<Output = ()> + 'static>(test: fn(DeviceReader<usize>) -> F) {
    with_ring(test);
    run(move || test(DeviceReader::with_threads("read-test").expect("threads start")));
}

fn with_ring<F: Future<Output = ()> + 'static>(test: fn(DeviceReader<usize>) -> F) {
    if !is_io_uring_available() {
        return rondo_test_common::skip("reads through io_uring, which is not available");
    }
    run(move || {
        let reader = DeviceReader::new("read-test").expect("io_uring is available");
        assert!(matches!(reader.backend, Backend::Ring(_)));
        test(reader)
    });
}

/// Bytes with a prime period, so that no two nearby pages are equal.
fn content(bytes: usize) -> Vec<u8> {
    let mut content = (0..251).collect::<Vec<u8>>().repeat(bytes.div_ceil(251));
    content.truncate(bytes);
    content
}

/// Opened with `O_DIRECT` if the file system allows it.
fn file_with(content: &[u8]) -> Arc<File> {
    let file = tempfile::NamedTempFile::new().expect("a file can be created");
    fs::write(&file, content).expect("the disk has space");
    let direct = OpenOptions::new().read(true).custom_flags(libc::O_DIRECT).open(&file);
    Arc::new(direct.or_else(|_| File::open(&file)).expect("it exists"))
}

/// Runs turns until at most `left` reads are unfinished. Returns the outcomes in the order of their tags.
async fn finish(reader: &mut DeviceReader<usize>, left: usize) -> Outcomes {
    let (completions, mut outcomes) = (reader.completions(), Outcomes::new());
    while left < reader.unfinished() {
        reader.submit();
        assert!(reader.in_flight.len() <= DEVICE_READS_IN_FLIGHT_MAX);
        assert!(reader.bytes_in_flight <= DEVICE_READ_BYTES_IN_FLIGHT_MAX || reader.in_flight.len() == 1);
        completions.wait().await;
        reader.completed(|tag, bytes| {
            outcomes.push((tag, bytes.map(|bytes| bytes.to_vec()).map_err(|error| Errno::from_io_error(&error))));
        });
    }
    outcomes.sort_by_key(|(tag, _)| *tag);
    outcomes
}

#[test]
fn a_full_queue_is_read_with_reused_buffers_and_refuses_more() {
    with_each_backend(|mut reader| async move {
        let content = content(200 * PAGE_BYTES);
        let file = file_with(&content);
        let range = |tag: usize| (tag * 7 % 190 * PAGE_BYTES, (1 + tag % 6) * PAGE_BYTES);
        for tag in 0..DEVICE_READS_QUEUED_MAX {
            assert_eq!(reader.read(file.clone(), range(tag).0 as u64, range(tag).1, tag), Ok(()));
        }
        assert_eq!(reader.read(file.clone(), 0, PAGE_BYTES, 9), Err(QueueFull(9)));
        let outcomes = finish(&mut reader, 0).await;
        assert!(outcomes.iter().map(|(tag, _)| *tag).eq(0..DEVICE_READS_QUEUED_MAX));
        for (tag, bytes) in outcomes {
            assert!(bytes.as_deref() == Ok(&content[range(tag).0..][..range(tag).1]), "read {tag}");
        }
        assert_eq!((reader.spare_buffers.len(), Arc::strong_count(&file)), (DEVICE_READS_IN_FLIGHT_MAX, 1));
    });
}

#[test]
fn no_completion_of_a_lone_read_is_missed() {
    with_each_backend(|mut reader| async move {
        let file = file_with(&content(PAGE_BYTES));
        for tag in 0..500 {
            reader.read(file.clone(), 0, PAGE_BYTES, tag).expect("the queue is empty");
            assert_eq!(finish(&mut reader, 0).await, [(tag, Ok(content(PAGE_BYTES)))]);
        }
    });
}

#[test]
fn large_reads_the_end_of_the_file_and_errors_are_reported_each_to_its_tag() {
    with_each_backend(|mut reader| async move {
        let large = DEVICE_READ_BYTES_IN_FLIGHT_MAX + PAGE_BYTES;
        let content = content(large + 100);
        let (file, whole_pages) = (file_with(&content), file_with(&content[..PAGE_BYTES]));
        let directory = Arc::new(File::open(std::env::temp_dir()).expect("it exists"));
        let reads = [
            (&file, large, 2 * PAGE_BYTES, Ok(&content[large..])),
            (&file, 0, large, Ok(&content[..large])),
            (&file, 2 * large, PAGE_BYTES, Ok(&[][..])),
            (&directory, 0, PAGE_BYTES, Err(&Some(Errno::ISDIR))),
            (&whole_pages, 0, 2 * PAGE_BYTES, Ok(&content[..PAGE_BYTES])),
        ];
        for (tag, (file, offset, bytes, _)) in reads.iter().enumerate() {
            reader.read(Arc::<File>::clone(file), *offset as u64, *bytes, tag).expect("the queue is short");
        }
        let outcomes = finish(&mut reader, 0).await;
        assert!(outcomes.iter().map(|(_, outcome)| outcome.as_deref()).eq(reads.map(|(.., expected)| expected)));
        assert!(reader.spare_buffers.iter().all(|buffer| buffer.capacity() <= DEVICE_SPARE_BUFFER_BYTES_MAX));
    });
}

#[test]
fn a_hung_read_in_the_ring_delays_neither_other_reads_nor_timers_nor_the_end() {
    with_ring(|mut reader| async move {
        let pipe = || io::pipe().expect("descriptors are free");
        let ((late, mut writer), (never, _silent)) = (pipe(), pipe());
        let files: [Arc<dyn AsFd + Send + Sync>; 3] = [Arc::new(late), Arc::new(never), file_with(b"at once")];
        for (tag, file) in files.into_iter().enumerate() {
            reader.read(file, 0, PAGE_BYTES, tag).expect("the queue is short");
        }
        assert_eq!(finish(&mut reader, 2).await, [(2, Ok(b"at once".to_vec()))]);
        sleep(Duration::from_millis(1)).await;
        std::thread::spawn(move || writer.write_all(b"late"));
        assert_eq!(finish(&mut reader, 1).await, [(0, Ok(b"late".to_vec()))]);
        drop(reader);
    });
}

#[test]
fn after_a_blocked_submission_the_workers_of_the_kernel_read() {
    with_ring(|mut reader| async move {
        let Backend::Ring(ring) = &reader.backend else { unreachable!("it was created with a ring") };
        let now = Instant::now();
        ring.note_submission(now, now + SUBMISSION_BLOCKED_AFTER);
        reader.read(file_with(b"by a worker"), 0, PAGE_BYTES, 0).expect("the queue is empty");
        assert_eq!(finish(&mut reader, 0).await, [(0, Ok(b"by a worker".to_vec()))]);
        let threads = fs::read_dir("/proc/self/task").expect("Linux lists threads").flatten();
        let mut names = threads.filter_map(|thread| fs::read_to_string(thread.path().join("comm")).ok());
        assert!(names.any(|name| name.starts_with("iou-wrk")));
    });
}

/// A file that blocks its reader until it is released.
struct HungFile {
    file: Arc<File>,
    is_released: Mutex<bool>,
    released: Condvar,
}

impl AsFd for HungFile {
    fn as_fd(&self) -> BorrowedFd<'_> {
        drop(self.released.wait_while(self.is_released.lock().expect("no holder panics"), |is_released| !*is_released));
        self.file.as_fd()
    }
}

#[test]
fn a_hung_thread_delays_neither_other_reads_nor_timers() {
    run(|| async {
        let mut reader = DeviceReader::with_threads("read-test").expect("threads start");
        let file = file_with(b"content");
        let hung = Arc::new(HungFile { file: file.clone(), is_released: Mutex::new(false), released: Condvar::new() });
        reader.read(hung.clone(), 0, PAGE_BYTES, 0).expect("the queue is empty");
        reader.read(file, 0, PAGE_BYTES, 1).expect("the queue is short");
        assert_eq!(finish(&mut reader, 1).await, [(1, Ok(b"content".to_vec()))]);
        sleep(Duration::from_millis(1)).await;
        *hung.is_released.lock().expect("no holder panics") = true;
        hung.released.notify_all();
        assert_eq!(finish(&mut reader, 0).await, [(0, Ok(b"content".to_vec()))]);
    });
}
