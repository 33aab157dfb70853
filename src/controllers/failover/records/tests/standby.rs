//! Tests that no recovery starts in a cluster whose status has become that of a standby.

use super::*;

#[tokio::test]
async fn recovery_starts_only_while_the_side_may_be_writable() {
    let phases = [("Copying", false), ("Standby", false), ("Promoting", false), ("Primary", true), ("Demoting", true)];
    for (phase, starts) in phases {
        let server = server();
        let mut object = server.object("mysqlclusters", "default", "shop").unwrap();
        object["status"]["standby"] = json!({ "phase": phase, "term": 1, "id": "east", "holder": "east" });
        server.put("mysqlclusters", &object);
        let begun = records(&server).begin(&recovery(7, "a")).await;
        assert_eq!(begun.is_ok(), starts, "{phase}: {begun:?}");
        let epoch = &server.object("mysqlclusters", "default", "shop").unwrap()["status"]["epoch"];
        assert_eq!(epoch == 7, starts, "{phase}");
    }
}
