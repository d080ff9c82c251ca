//! Runs the fake server as a process, to measure the load generator's own limit. Prints its address first.

fn main() {
    let server = rondo_fake_server::FakeServer::start();
    println!("{}", server.address());
    loop {
        std::thread::park();
    }
}
