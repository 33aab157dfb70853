//! Runs each attempt of a hook once, and keeps its result for the next leader.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::{Json, Router, routing::post};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::{Lifecycle, lock, process};
use crate::controllers::waiting::protocol::{Attempt, HOOK, LONG_POLL, Progress};

/// Maximum number of concurrent processes. The operator offers a further attempt again.
const PROCESSES_MAX: usize = 24;
/// Maximum number and age of the results that are kept.
const RESULTS_MAX: usize = 4096;
const KEEP: Duration = Duration::from_secs(86_400);

struct Attempts {
    lifecycle: Arc<Lifecycle>,
    /// Oldest first.
    known: Mutex<VecDeque<(String, Instant, watch::Receiver<Progress>)>>,
}

pub(super) fn router(lifecycle: Arc<Lifecycle>) -> Router {
    let attempts = Arc::new(Attempts { lifecycle, known: Mutex::default() });
    let poll = move |Json(attempt): Json<Attempt>| async move { Json(attempts.poll(attempt, LONG_POLL).await) };
    Router::new().route(HOOK, post(poll))
}

impl Attempts {
    async fn poll(&self, attempt: Attempt, wait: Duration) -> Progress {
        let Some(mut progress) = self.find_or_start(attempt) else { return Progress::Unknown };
        drop(timeout(wait, progress.wait_for(|progress| *progress != Progress::Running)).await);
        progress.borrow().clone()
    }

    fn find_or_start(&self, Attempt { id, command }: Attempt) -> Option<watch::Receiver<Progress>> {
        let (mut known, work) = (lock(&self.known), &self.lifecycle.work);
        while known.len() > RESULTS_MAX || known.front().is_some_and(|(_, at, _)| at.elapsed() > KEEP) {
            known.pop_front();
        }
        if let Some((.., progress)) = known.iter().rfind(|(known, ..)| *known == id) {
            return Some(progress.clone());
        }
        let has_room = !work.is_closed() && work.len() < PROCESSES_MAX;
        let command = command.filter(|command| has_room && self.lifecycle.now_ms() <= command.start_by_ms)?;
        let (sender, progress) = watch::channel(Progress::Running);
        known.push_back((id, Instant::now(), progress.clone()));
        drop(known);
        let (lifecycle, is_dry_run) =
            (Arc::clone(&self.lifecycle), command.env.iter().any(|(name, _)| name == "BATON_DRY_RUN"));
        work.spawn(async move {
            let result = process::run(command).await;
            if !is_dry_run {
                *lock(&lifecycle.hook_ended_at) = Some(Instant::now());
            }
            sender.send_replace(result)
        });
        Some(progress)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controllers::waiting::protocol::{Command, Heartbeat};

    const MINUTE: Duration = Duration::from_secs(60);

    fn attempt(id: &str, script: &str, change: impl FnOnce(&mut Command)) -> Attempt {
        let command = ["sh", "-c", script].map(str::to_owned).into();
        let mut command =
            Command { command, args: Vec::new(), env: Vec::new(), timeout_ms: 60_000, start_by_ms: u64::MAX };
        change(&mut command);
        Attempt { id: id.to_owned(), command: Some(command) }
    }

    fn attempts() -> Attempts {
        Attempts { lifecycle: Lifecycle::new(), known: Mutex::default() }
    }

    #[tokio::test]
    async fn repeated_attempt_gets_the_first_result() {
        let attempts = attempts();
        for script in ["echo first", "echo second"] {
            assert_eq!(attempts.poll(attempt("a", script, |_| {}), MINUTE).await, Progress::Succeeded("first".into()));
        }
    }

    #[tokio::test]
    async fn replaced_job_keeps_a_new_result_for_the_next_leader() {
        let (real, dry) = (attempts(), attempts());
        let retires = |attempts: &Attempts| attempts.lifecycle.heartbeat(&Heartbeat { retire: true }).closing;
        real.poll(attempt("a", "true", |_| {}), MINUTE).await;
        dry.poll(attempt("a", "true", |it| it.env.push(("BATON_DRY_RUN".into(), "true".into()))), MINUTE).await;
        assert_eq!((retires(&real), retires(&dry)), (false, true));
        tokio::time::pause();
        tokio::time::advance(MINUTE).await;
        assert!(retires(&real));
    }

    #[tokio::test]
    async fn attempt_that_arrives_late_does_not_start() {
        let attempts = attempts();
        tokio::time::sleep(Duration::from_millis(5)).await;
        assert_eq!(attempts.poll(attempt("a", "true", |it| it.start_by_ms = 1), MINUTE).await, Progress::Unknown);
    }

    #[tokio::test]
    async fn exit_code_decides_although_a_background_process_keeps_running() {
        let result = attempts().poll(attempt("a", "sleep 600 & echo no >&2; exit 3", |_| {}), MINUTE).await;
        assert_eq!(result, Progress::Failed("no".into()));
    }

    #[tokio::test]
    async fn command_is_killed_at_its_timeout() {
        let result = attempts().poll(attempt("a", "sleep 600", |it| it.timeout_ms = 50), MINUTE).await;
        assert_eq!(result, Progress::Failed("the hook did not finish within its timeout".into()));
    }

    #[tokio::test]
    async fn references_are_expanded_once_as_in_a_container() {
        let change = |it: &mut Command| {
            it.env =
                [("A", "$$(HOME)"), ("B", "$(A)-$(UNSET)")].map(|(name, value)| (name.into(), value.into())).into();
            it.args = vec!["$(B)$".into()];
        };
        let result = attempts().poll(attempt("a", "echo \"$0\"", change), MINUTE).await;
        assert_eq!(result, Progress::Succeeded("$(HOME)-$(UNSET)$".into()));
    }
}
