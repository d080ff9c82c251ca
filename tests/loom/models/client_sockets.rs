//! Concurrent clients of one process open no more connections than its ceiling.

use std::sync::Arc;

use loom::sync::atomic::{AtomicUsize, Ordering};

use crate::support::spawn;

const CONNECTIONS_GRANTED: usize = 0;

loom::lazy_static! {
    static ref OF_PROCESS: AtomicUsize = AtomicUsize::new(0);
}

product!("client/src/sockets.rs", "enum SocketPurpose {");
product!("client/src/sockets.rs", "struct SocketPermit {");

struct SocketBudget {
    files: usize,
    chosen: AtomicUsize,
    of_client: Arc<AtomicUsize>,
}

impl SocketBudget {
    product!("client/src/sockets.rs", "fn admit(");
    product!("client/src/sockets.rs", "fn polls_max(");

    fn is_short(&self) -> bool {
        false
    }
}

fn model() {
    let new = || Arc::new(SocketBudget { files: 8, chosen: AtomicUsize::new(0), of_client: Arc::default() });
    assert_eq!(OF_PROCESS.load(Ordering::Relaxed), 0);
    let clients = [(); 3].map(|()| spawn(&new(), |budget| budget.admit(SocketPurpose::Shortcut).is_some()));
    let admitted = clients.into_iter().map(|client| usize::from(client.join())).sum::<usize>();
    assert_eq!(admitted, 2, "the number of connections is wrong");
}

planted!(
    "check_and_count_apart",
    "the number of connections is wrong",
    ".fetch_update(Ordering::Relaxed, Ordering::Relaxed, |open| (open < ceiling).then(|| open + 1))",
    ".load(Ordering::Relaxed).lt(&ceiling).then(|| OF_PROCESS.fetch_add(1, Ordering::Relaxed)).ok_or(())",
);
