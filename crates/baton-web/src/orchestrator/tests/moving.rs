//! Tests for the calls that move a server's replicas: which replicas are moved, and which the response lists.

use super::*;

/// Returns the requested operations, each as its action, server and source.
fn wanted(backend: &FakeBackend) -> Vec<String> {
    let brief = |request: &String| {
        let (_, rest) = request.split_once("action: ").unwrap();
        rest.split_once(", binary_log").unwrap().0.replace("server: ", "").replace("source: ", "")
    };
    backend.requests().iter().map(brief).collect()
}

#[tokio::test]
async fn only_replicas_that_match_the_pattern_are_moved() {
    let backend = FakeBackend::shop();
    // The fake backend never changes a source, so no response may list a replica as moved to a new one.
    for (path, moved, requests) in [
        ("relocate-slaves/p/3306/r1/3306", "", &[r#"RelocateReplicas, "p:3306", Some("r1:3306")"#][..]),
        ("relocate-replicas/p/3306/r1/3306?pattern=", "", &[r#"RelocateReplicas, "p:3306", Some("r1:3306")"#]),
        ("relocate-replicas/p/3306/r2/3306?pattern=R3", "", &[r#"Relocate, "r3:3306", Some("r2:3306")"#]),
        ("move-replicas-gtid/p/3306/r1/3306?pattern=%5Er", "", &[r#"Relocate, "r3:3306", Some("r1:3306")"#]),
        (
            "match-replicas/p/3306/r2/3306?pattern=r%5B13%5D:3306$",
            "",
            &[r#"Relocate, "r1:3306", Some("r2:3306")"#, r#"Relocate, "r3:3306", Some("r2:3306")"#],
        ),
        ("relocate-replicas/p/3306/r1/3306?pattern=r1", "", &[]),
        ("move-up-slaves/r1/3306", "", &[r#"RelocateReplicas, "r1:3306", Some("p:3306")"#]),
        ("match-up-replicas/r1/3306?pattern=r2", "", &[r#"Relocate, "r2:3306", Some("p:3306")"#]),
        ("repoint-replicas/p/3306?pattern=r1", "r1:3306", &[r#"RestartReplica, "r1:3306", None"#]),
    ] {
        let (status, response) = get_from(&backend, &format!("/api/{path}")).await;
        assert_eq!((status, keys(&response["Details"]).join(" ").as_str()), (200, moved), "{path}: {response}");
        assert_eq!(wanted(&backend), requests, "{path}");
    }
}

#[tokio::test]
async fn invalid_pattern_moves_no_replica() {
    let backend = FakeBackend::shop();
    for call in ["relocate-replicas/p/3306/r1/3306", "move-up-replicas/r1/3306", "repoint-replicas/p/3306"] {
        let (status, response) = get_from(&backend, &format!("/api/{call}?pattern=%28r")).await;
        assert_eq!((status, &response["Message"]), (500, &json!("\"(r\" is not a valid regular expression")), "{call}");
    }
    assert_eq!(wanted(&backend), Vec::<String>::new());
}
