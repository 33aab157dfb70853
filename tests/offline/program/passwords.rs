//! The output of a built-in hook becomes part of a record, so it must not contain the hook's Secret.

use axum::{
    Router,
    http::{HeaderMap, StatusCode},
};
use baton::testing::folder::Folder;
use tokio::{net::TcpListener, process::Command};

#[tokio::test]
async fn an_http_hook_does_not_print_a_token_that_the_error_page_quotes() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let refuse = |headers: HeaderMap| async move {
        let value = headers.get("authorization").unwrap().to_str().unwrap();
        (StatusCode::UNAUTHORIZED, format!("unknown token {}", value.trim_start_matches("Bearer ")))
    };
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(refuse)).await });
    let secret = Folder::new().unwrap();
    std::fs::write(secret.path().join("Authorization"), "Bearer t0ken-of-the-hook\n").unwrap();
    let mut hook = Command::new(env!("CARGO_BIN_EXE_baton"));
    hook.args(["hook", "http"]).env_clear().env("BATON_HTTP_SECRET", secret.path());
    hook.envs([("BATON_HTTP_URL", &*url), ("BATON_HTTP_METHOD", "POST"), ("BATON_HTTP_HEADERS", "{}")]);
    let output = hook.env("BATON_TIMEOUT_SECONDS", "20").output().await.unwrap();
    let printed = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && printed.contains("401 Unauthorized: unknown token [redacted]"), "{printed}");
}
