//! Tests of relocating a replica that connects to an outdated address of its source.

use super::*;

#[test]
fn a_replica_is_moved_to_the_address_that_its_source_has_now() {
    for tried in [true, false] {
        let mut cluster = Cluster::primary_and_replicas(1);
        let channel = &mut cluster.server("r1").observation.channels[0];
        (channel.source, channel.receiver) = (Some(addr("10.0.0.9")), Receiver::Connecting);
        channel.receiver_error = tried.then(|| ThreadError { code: 2003, message: String::new() });
        let (phase, message, steps) = run_to_end(&mut cluster, &policy(), "r1", Task::Relocate(None));
        if tried {
            assert_eq!((phase, steps), (Phase::Succeeded, vec!["Repoint r1:3306".to_owned()]), "{message}");
        } else {
            assert_eq!((phase, steps.len()), (Phase::Refused, 0), "the receiver may still connect: {message}");
        }
    }
}
