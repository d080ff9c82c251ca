//! Whole executors on which nothing else happens, so that a lost wake is missed for ever.

use core::cell::RefCell;
use core::future::{Future, pending, poll_fn};
use core::time::Duration;
use std::io;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::rc::Rc;
use std::sync::Arc;
use std::thread;
use std::time::Instant;

use futures_lite::future::yield_now;
use rustix::thread::{CpuSet, sched_getaffinity};

use super::scheduler::Scheduler;
use super::task_queue;
use super::{Executor, Listener, Notify, Rest, Stream, sleep, spawn_detached, yield_if_needed};
use crate::limits::ACCEPTS_A_ROUND;

/// Far above what anything here takes, so that it expires only when something hangs.
const LONG: Duration = Duration::from_secs(60);

/// Runs `main` on each scheduler, and returns the results.
pub(super) fn run<T: Send + 'static, F: Future<Output = T> + 'static>(
    main: impl FnOnce() -> F + Clone + Send + 'static,
) -> [T; 2] {
    [run_on(|| Scheduler::new(None), main.clone()), run_on(|| Scheduler::plain(None), main)]
}

/// Runs `main` on an executor of its own, and returns its result.
fn run_on<T: Send + 'static, F: Future<Output = T> + 'static>(
    scheduler: fn() -> io::Result<Scheduler>,
    main: impl FnOnce() -> F + Send + 'static,
) -> T {
    let (done, ended) = flume::bounded(1);
    let executor = Executor::spawn_with("test", scheduler, move || async move {
        done.send(main().await).expect("the test waits");
    });
    let result = ended.recv_timeout(LONG).expect("the executor sleeps although a task was woken, or has panicked");
    executor.expect("a thread starts").join().expect("it has returned");
    result
}

#[test]
fn no_wake_by_another_thread_is_lost() {
    const THREADS: u32 = 3;
    const ROUNDS: u32 = 5000;
    run(|| async {
        let (finished, all_finished) = flume::unbounded();
        for _ in 0..THREADS {
            let ((ping, pings), (pong, pongs)) = (flume::bounded(1), flume::bounded(1));
            thread::spawn(move || {
                (0..ROUNDS).for_each(|round| assert_eq!((ping.send(round), pongs.recv()), (Ok(()), Ok(round))));
            });
            let finished = finished.clone();
            spawn_detached(async move {
                while let Ok(round) = pings.recv_async().await {
                    pong.send(round).expect("the thread waits for it");
                    yield_if_needed().await;
                }
                finished.send(()).expect("the main task waits for it");
            });
        }
        for _ in 0..THREADS {
            all_finished.recv_async().await.expect("each task reports its end");
        }
    });
}

#[test]
fn executors_wake_each_other() {
    const ROUNDS: u32 = 5000;
    let ((ping, pings), (pong, pongs)) = (flume::bounded(1), flume::bounded(1));
    let other = Executor::spawn("other", None, || async move {
        while let Ok(round) = pings.recv_async().await {
            pong.send(round).expect("the first executor waits for it");
        }
    });
    run(|| async move {
        for round in 0..ROUNDS {
            ping.send(round).expect("the other executor runs");
            assert_eq!(pongs.recv_async().await, Ok(round));
        }
    });
    other.expect("a thread starts").join().expect("it ends with the channel");
}

/// [`event_loop`](super::event_loop) relies on this behaviour of glommio 0.9.0. If another version differs, executors sleep inside glommio, or
/// the idle task starves the others.
#[test]
fn tasks_are_polled_in_the_order_of_their_wakes_and_glommio_never_leaves_its_queue() {
    run(|| async {
        let order = Rc::new(RefCell::new(Vec::new()));
        let notifies = [0, 1, 2].map(|task| {
            let (order, notify) = (Rc::clone(&order), Rc::new(Notify::default()));
            let notified = Rc::clone(&notify);
            spawn_detached(async move {
                loop {
                    notified.wait().await;
                    order.borrow_mut().push(task);
                }
            });
            notify
        });
        // Since the last call.
        let scheduler_runs =
            || if task_queue::is_running() { 0 } else { glommio::executor().executor_stats().scheduler_runs() };
        scheduler_runs();
        for _ in 0..1000 {
            [2, 0, 1].into_iter().for_each(|task: usize| notifies[task].notify());
            yield_now().await;
            assert_eq!(order.take(), [2, 0, 1]);
            sleep(Duration::from_micros(10)).await;
        }
        assert_eq!(scheduler_runs(), 0, "glommio has looked at its rings");
    });
}

#[test]
fn a_task_that_is_always_ready_delays_neither_timers_nor_sockets_nor_threads() {
    run(|| async {
        spawn_detached(async {
            loop {
                yield_now().await;
            }
        });
        let began = Instant::now();
        sleep(Duration::from_millis(20)).await;
        assert!(Duration::from_millis(20) <= began.elapsed());
        let (near, far) = connected().await;
        assert_eq!(near.try_send(b"hello").expect("there is room"), 5);
        assert_eq!(poll_fn(|cx| far.poll_read(cx, &mut [0; 8])).await.expect("it is connected"), 5);
        let (answer, answered) = flume::bounded(1);
        thread::spawn(move || answer.send(()));
        assert_eq!(answered.recv_async().await, Ok(()));
    });
}

#[test]
fn the_end_of_a_rest_does_not_shorten_the_next_one() {
    const DURATION: Duration = Duration::from_millis(20);
    run(|| async {
        let rest = Rc::new(Rest::default());
        let end_after = |duration| {
            let rest = Rc::clone(&rest);
            spawn_detached(async move {
                sleep(duration).await;
                rest.end();
            });
        };
        end_after(DURATION);
        assert!(rest.take(LONG).await);
        // Both timers expire at once, and the other task runs first.
        end_after(DURATION);
        rest.take(DURATION).await;
        let began = Instant::now();
        assert!(!rest.take(DURATION).await);
        assert!(DURATION <= began.elapsed());
    });
}

#[test]
fn tasks_and_their_sockets_are_dropped_at_the_end() {
    let ends = run(|| async {
        let (near, far) = connected().await;
        let counted = Arc::new(());
        let held = Arc::clone(&counted);
        spawn_detached(async move {
            let _held = (held, near);
            pending::<()>().await;
        });
        (counted, far.duplicate().expect("a descriptor is free"))
    });
    for (counted, far) in ends {
        assert_eq!(Arc::strong_count(&counted), 1);
        assert_eq!(rustix::io::read(far, &mut [0; 8]), Ok(0), "the other end is closed");
    }
}

#[test]
fn the_plain_queue_pins_its_thread_and_reports_a_panic() {
    let allowed = sched_getaffinity(None).expect("a thread has cores");
    let core = (0..CpuSet::MAX_CPU).rfind(|core| allowed.is_set(*core));
    let cores = Executor::spawn_with("test", move || Scheduler::plain(core), || async { sched_getaffinity(None) });
    let cores = cores.expect("a thread starts").join().expect("it returns").expect("a thread has cores");
    assert!(cores.count() == 1 && core.is_some_and(|core| cores.is_set(core)));
    let main = || async {
        spawn_detached(async {
            yield_now().await;
            panic!("on purpose");
        });
        pending::<()>().await;
    };
    let executor = Executor::spawn_with("test", || Scheduler::plain(None), main);
    assert_eq!(executor.expect("a thread starts").join(), Err("it panicked".to_owned()));
}

#[test]
fn a_stream_carries_more_than_the_kernel_buffers() {
    run(|| async {
        let (near, far) = connected().await;
        // A prime length, so that lost pieces of any usual size are noticed.
        let bytes: Rc<[u8]> = (0..251).collect::<Vec<u8>>().repeat(1 << 16).into();
        let outgoing = Rc::clone(&bytes);
        spawn_detached(async move {
            let mut rest = &outgoing[near.try_send(&outgoing).expect("it is connected")..];
            assert!(!rest.is_empty(), "the kernel takes everything at once");
            while !rest.is_empty() {
                rest = &rest[poll_fn(|cx| near.poll_send(cx, rest)).await.expect("it is connected")..];
            }
            near.shutdown_write();
        });
        let (mut received, mut buffer) = (Vec::new(), vec![0; 100_000]);
        while let count @ 1.. = poll_fn(|cx| far.poll_read(cx, &mut buffer)).await.expect("it is connected") {
            received.extend_from_slice(&buffer[..count]);
        }
        assert!(received == *bytes);
    });
}

#[test]
fn a_refused_connection_and_a_closed_listener_are_reported() {
    run(|| async {
        let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
        let address = socket.local_addr().expect("it is bound").to_string();
        let other = socket.try_clone().expect("a descriptor is free");
        let listener = Listener::new(socket).expect("it can be polled");
        thread::spawn(move || rustix::net::shutdown(other, rustix::net::Shutdown::Both));
        assert_eq!(listener.accept().await.expect_err("it is shut down").kind(), io::ErrorKind::InvalidInput);
        drop(listener);
        let refused = Stream::connect(&address, LONG).await.expect_err("nobody listens");
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    });
}

#[test]
fn a_client_that_has_left_before_its_accept_is_recognised_behind_its_request() {
    run(|| async {
        let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
        let address = socket.local_addr().expect("it is bound");
        let [gone, _waiting] = [(); 2].map(|()| {
            let mut client = TcpStream::connect(address).expect("it listens");
            io::Write::write_all(&mut client, b"GET key\r\n").expect("it is open");
            client
        });
        gone.shutdown(std::net::Shutdown::Both).expect("it is open");
        let listener = Listener::new(socket).expect("it can be polled");
        let first = listener.accept().await.expect("two are queued");
        while !first.is_closed_by_peer() {
            yield_now().await;
        }
        assert!(!listener.accept().await.expect("two are queued").is_closed_by_peer());
    });
}

#[test]
fn other_tasks_run_while_connections_wait_to_be_accepted() {
    run(|| async {
        let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
        let address = socket.local_addr().expect("it is bound");
        let clients: Vec<_> = (0..100).map(|_| TcpStream::connect(address).expect("it listens")).collect();
        let listener = Listener::new(socket).expect("it can be polled");
        let accepted_in_a_row = Rc::new(RefCell::new(0));
        let count = Rc::clone(&accepted_in_a_row);
        spawn_detached(async move {
            loop {
                count.replace(0);
                yield_now().await;
            }
        });
        for _ in &clients {
            listener.accept().await.expect("a connection waits");
            *accepted_in_a_row.borrow_mut() += 1;
            assert!(*accepted_in_a_row.borrow() <= ACCEPTS_A_ROUND);
        }
    });
}

/// The two ends of a connection.
async fn connected() -> (Stream, Stream) {
    let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
    let address = socket.local_addr().expect("it is bound").to_string();
    let listener = Listener::new(socket).expect("it can be polled");
    let near = Stream::connect(&address, LONG).await.expect("it listens");
    (near, listener.accept().await.expect("a connection waits"))
}
