//! An operator whose Jobs run, and a web service for its hooks.

use std::{
    collections::VecDeque,
    fs,
    process::Command,
    sync::{Arc, Mutex},
};

use axum::{
    Router,
    http::{StatusCode, Uri},
};
use baton::testing::{folder::Folder, kubelet::Kubelet, process::run, wait::ensure};
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::{
    fixture::{Fixture, program},
    hooks::{WITH_JOBS, hooks_finished, kubelet},
};

pub struct Site {
    pub fixture: Fixture,
    pub url: String,
    /// The path and the body of each request.
    requests: Arc<Mutex<Vec<(String, String)>>>,
    /// The next responses. After them, the service answers "ok".
    responses: Arc<Mutex<VecDeque<(u16, &'static str)>>>,
    _kubelet: Kubelet,
    logs: Folder,
}

impl Site {
    /// `waiting` is the number of waiting Jobs of each kind.
    pub async fn start(name: &str, waiting: &str) -> Self {
        let fixture =
            Fixture::with(name, &[WITH_JOBS, &["--job-waiting", waiting, "--lease-tier", "Standard"]].concat()).await;
        let logs = Folder::new().unwrap();
        fs::copy(fixture.job_kubeconfig(), logs.path().join("kubeconfig")).unwrap();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (url, _kubelet) = (format!("http://{}", listener.local_addr().unwrap()), kubelet(&fixture, &logs));
        let site = Self { fixture, url, requests: Arc::default(), responses: Arc::default(), _kubelet, logs };
        let (requests, responses) = (Arc::clone(&site.requests), Arc::clone(&site.responses));
        let respond = move |uri: Uri, body: String| async move {
            requests.lock().unwrap().push((uri.to_string(), body));
            let (status, body) = responses.lock().unwrap().pop_front().unwrap_or((200, "ok"));
            (StatusCode::from_u16(status).unwrap(), body)
        };
        tokio::spawn(async move { axum::serve(listener, Router::new().fallback(respond)).await });
        site
    }

    pub fn respond(&self, responses: &[(u16, &'static str)]) {
        *self.responses.lock().unwrap() = responses.iter().copied().collect();
    }

    /// Returns the bodies of the requests whose path starts with `path`.
    pub fn received(&self, path: &str) -> Vec<String> {
        self.requests
            .lock()
            .unwrap()
            .iter()
            .filter(|(to, _)| to.starts_with(path))
            .map(|(_, body)| body.clone())
            .collect()
    }

    pub async fn receives(&self, path: &str, count: usize) -> Vec<String> {
        let enough = async || ensure(self.received(path).len() >= count, format!("{:?}", self.received(path)));
        self.fixture.until(&format!("{count} requests for {path}"), enough).await;
        self.received(path)
    }

    /// Returns a hook that sends `body` to the path `/NAME`.
    pub fn hook(&self, name: &str, events: &[&str], body: &str) -> Value {
        json!({ "name": name, "events": events, "http": { "url": format!("{}/{name}", self.url), "body": body } })
    }

    /// Waits until the operator has had an answer from `count` waiting Jobs, and returns their names.
    pub async fn ready_jobs(&self, count: usize) -> Vec<String> {
        let ready = || self.fixture.logged("a waiting Job is ready", "job");
        self.fixture.until("the waiting Jobs", async || ensure(ready().len() >= count, format!("{:?}", ready()))).await;
        ready().iter().map(|name| name.as_str().unwrap().to_owned()).collect()
    }

    pub fn signal(&self, job: &str, signal: &str) {
        run("kill", &[signal, &fs::read_to_string(self.logs.path().join(format!("{job}.pid"))).unwrap()]).unwrap();
    }

    /// Returns the Jobs that were started for one failover or hook.
    pub async fn own_jobs(&self) -> Vec<String> {
        let jobs = self.fixture.kubernetes.list("Job").await.unwrap();
        jobs.iter().map(ResourceExt::name_any).filter(|name| !name.starts_with("waiting-")).collect()
    }

    pub async fn finished(&self, record: &str) -> Value {
        self.fixture.record(record, "finished with its hooks", hooks_finished).await
    }

    /// Runs `kubectl baton`, and returns whether it succeeded, and all that it printed.
    pub async fn plugin(&self, line: &str) -> (bool, String) {
        let mut command = Command::new(program());
        command.arg("kubectl").args(line.split(' ')).args(["--namespace", self.fixture.namespace()]);
        let output = tokio::task::spawn_blocking(move || command.output()).await.unwrap().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        println!("$ kubectl baton {line}\n{text}");
        (output.status.success(), text)
    }
}

#[track_caller]
pub fn assert_contains(text: &impl ToString, parts: &[&str]) {
    let text = text.to_string();
    parts.iter().for_each(|part| assert!(text.contains(part), "{part} is not in {text}"));
}
