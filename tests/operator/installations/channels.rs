//! Tests that a new replication channel gets the options of the existing ones, and that scheduled events move to the
//! new primary.

use std::time::Duration;

use baton::testing::series::Series;
use serde_json::json;

use super::site::{Site, three};

/// Creates a scheduled event that records the server on which it runs, and one that is deliberately disabled.
pub async fn create_events(site: &Site) {
    let statements = "CREATE TABLE app.ticks (id INT AUTO_INCREMENT PRIMARY KEY, server INT); \
        CREATE DEFINER='app'@'%' EVENT app.tick ON SCHEDULE EVERY 1 SECOND DO INSERT INTO app.ticks (server) VALUES (@@server_id); \
        CREATE EVENT app.paused ON SCHEDULE EVERY 1 SECOND DISABLE DO INSERT INTO app.ticks (server) VALUES (0)";
    site.sql(0, statements).await;
}

/// Waits until the event runs on `primary` with its own definer, and is enabled on none of `others`.
pub async fn assert_events_run_on(site: &Site, primary: usize, others: &[usize]) {
    let ticks = format!("SELECT COUNT(*) FROM app.ticks WHERE server = {}", primary + 1);
    let before = site.value(primary, &ticks).await;
    site.fixture.until("running the event", async || site.value(primary, &ticks).await != before).await;
    let enabled =
        "SELECT GROUP_CONCAT(EVENT_NAME, ' ', DEFINER) FROM information_schema.EVENTS WHERE STATUS = 'ENABLED'";
    assert_eq!(site.value(primary, enabled).await, "tick app@%");
    for other in others {
        site.fixture.until("disabled elsewhere", async || site.value(*other, enabled).await.is_empty()).await;
    }
}

async fn scheduled_events_move_with_the_primary(series: Series) {
    let options = three(series, &["--event-scheduler=ON"]);
    let mut site = Site::start(&format!("events-{}", series.name().replace('.', "")), options).await;
    site.sql(0, "SET GLOBAL event_scheduler=ON").await;
    create_events(&site).await;
    site.ready(json!({})).await;

    site.switch_over(1).await;
    assert_events_run_on(&site, 1, &[0, 2]).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    site.replicated(1, &[0, 2]).await;
    site.failover_ready("True", "Ready").await;

    let new = site.fail_over(1).await;
    assert_events_run_on(&site, new, &[2 - new]).await;
    site.replicated(new, &[2 - new]).await;
}

baton::on_series! {
    scheduled_events_move_with_the_primary: Mysql57 MariaDb1011;
}

#[tokio::test]
async fn a_new_channel_has_the_options_of_its_siblings() {
    let site = Site::start("sibling-options", three(Series::Mysql84, &[])).await;
    let options = "SOURCE_SSL=1, SOURCE_SSL_CA='ca.pem', SOURCE_SSL_CERT='client-cert.pem', SOURCE_SSL_KEY='client-key.pem', \
                   SOURCE_TLS_VERSION='TLSv1.3', SOURCE_TLS_CIPHERSUITES='TLS_AES_256_GCM_SHA384', \
                   SOURCE_COMPRESSION_ALGORITHMS='zstd', SOURCE_ZSTD_COMPRESSION_LEVEL=5";
    for replica in [1, 2] {
        site.change(replica, options).await;
    }
    site.sql(0, "ALTER USER repl REQUIRE X509").await;
    site.ready(json!({})).await;

    site.switch_over(1).await;
    site.replicated(1, &[0, 2]).await;
    let settings = "SELECT CONCAT_WS(' ', SSL_ALLOWED, SSL_CA_FILE, SSL_CERTIFICATE, SSL_KEY, TLS_VERSION, TLS_CIPHERSUITES, \
                    COMPRESSION_ALGORITHM, ZSTD_COMPRESSION_LEVEL) FROM performance_schema.replication_connection_configuration";
    let expected = "YES ca.pem client-cert.pem client-key.pem TLSv1.3 TLS_AES_256_GCM_SHA384 zstd 5";
    for replica in [0, 2] {
        assert_eq!(site.value(replica, settings).await, expected);
    }
    site.failover_ready("True", "Ready").await;
}
