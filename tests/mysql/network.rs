//! Tests that the network fixture limits a host's bandwidth. Requires root.

use std::{
    io::Read,
    net::TcpListener,
    time::{Duration, Instant},
};

use baton::testing::{
    network::{Host, Network, enter_own_namespace},
    process::run,
};

/// Returns how long `host` takes to send 20 kB to the test process.
fn sends(network: &Network, host: &Host) -> Duration {
    let listener = TcpListener::bind((network.outside(), 0)).unwrap();
    let to = format!("/dev/tcp/{}/{}", network.outside(), listener.local_addr().unwrap().port());
    let (net, script) = (format!("--net={}", host.namespace()), format!("head -c 20000 /dev/zero >{to}"));
    let started = Instant::now();
    run("nsenter", &[&net, "--", "bash", "-c", &script]).unwrap();
    let mut received = Vec::new();
    listener.accept().unwrap().0.read_to_end(&mut received).unwrap();
    assert_eq!(received.len(), 20_000);
    started.elapsed()
}

#[test]
fn a_slow_host_sends_at_its_rate_until_it_is_healed() {
    if !enter_own_namespace("network::a_slow_host_sends_at_its_rate_until_it_is_healed").unwrap() {
        return;
    }
    let mut network = Network::new().unwrap();
    let host = network.add_host().unwrap();
    host.slow(200).unwrap();
    let slow = sends(&network, &host);
    assert!(slow > Duration::from_millis(500), "{slow:?}");
    host.heal().unwrap();
    let healed = sends(&network, &host);
    assert!(healed * 2 < slow, "{healed:?}, {slow:?} before");
}
