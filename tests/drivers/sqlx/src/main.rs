//! Runs transfers with sqlx and its pool. See ../../README.md.

use std::{
    env,
    error::Error,
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use sqlx::mysql::{MySqlConnectOptions, MySqlPool, MySqlPoolOptions, MySqlSslMode};
use tokio::task::{JoinSet, spawn_blocking};

type Failure = Box<dyn Error + Send + Sync>;
/// The client, the worker, its iteration, the two accounts and the amount.
type Transfer = (String, i32, i32, i32, i32, i32);

static IS_STOPPING: AtomicBool = AtomicBool::new(false);

/// The results of all workers.
#[derive(Default)]
struct Report {
    committed: u64,
    errors: Vec<String>,
    longest: Duration,
    /// Number of workers that have not committed yet.
    starting: u32,
}

fn setting(name: &str) -> String {
    env::var(name).unwrap_or_default()
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failure> {
    let (workers, pause) = (setting("CONNECTIONS").parse()?, Duration::from_millis(setting("PAUSE_MS").parse()?));
    let pool = MySqlPoolOptions::new().max_connections(workers).connect_with(options()?).await?;
    let (report, mut tasks) = (Arc::new(Mutex::new(Report { starting: workers, ..Report::default() })), JoinSet::new());
    for worker in 0..workers {
        tasks.spawn(work(pool.clone(), worker.try_into()?, pause, Arc::clone(&report)));
    }
    spawn_blocking(|| io::copy(&mut io::stdin(), &mut io::sink())).await??;
    IS_STOPPING.store(true, Ordering::Relaxed);
    tasks.join_all().await;
    let Report { committed, errors, longest, .. } = &*report.lock().expect("no worker panics");
    let (first, longest_ms) = (&errors[..errors.len().min(20)], longest.as_millis());
    let result = serde_json::json!({ "committed": committed, "errors": first, "errorCount": errors.len(), "longestMs": longest_ms });
    println!("{result}");
    Ok(())
}

fn options() -> Result<MySqlConnectOptions, Failure> {
    let server = MySqlConnectOptions::new().host(&setting("DB_HOST")).port(setting("DB_PORT").parse()?);
    let login = server.username(&setting("DB_USER")).password(&setting("DB_PASSWORD")).database(&setting("DB_NAME"));
    Ok(match &*setting("DB_CA") {
        "" => login.ssl_mode(MySqlSslMode::Disabled),
        ca => login.ssl_mode(MySqlSslMode::VerifyCa).ssl_ca(ca),
    })
}

async fn work(pool: MySqlPool, worker: i32, pause: Duration, report: Arc<Mutex<Report>>) {
    let mut has_committed = false;
    for number in (1..).take_while(|_| !IS_STOPPING.load(Ordering::Relaxed)) {
        let (began, source) = (Instant::now(), fastrand::i32(1..=1000));
        let target = (source + fastrand::i32(0..999)) % 1000 + 1;
        let transfer = (setting("CLIENT_NAME"), worker, number, source, target, fastrand::i32(1..=100));
        let written = write(&pool, &transfer).await;
        let is_committed = written.is_ok();
        let checked = async { check(&pool, written?, &transfer).await }.await;
        let is_first = is_committed && !std::mem::replace(&mut has_committed, true);
        report.lock().expect("no worker panics").note(began, (is_committed, is_first), checked);
        tokio::time::sleep(pause).await;
    }
}

impl Report {
    fn note(&mut self, began: Instant, (is_committed, is_first): (bool, bool), result: Result<(), Failure>) {
        if self.starting == 0 {
            self.longest = self.longest.max(began.elapsed());
        }
        self.committed += u64::from(is_committed);
        self.starting -= u32::from(is_first);
        if is_first && self.starting == 0 {
            println!("ready");
        }
        if let Err(error) = result {
            eprintln!("{error}");
            self.errors.push(error.to_string());
        }
    }
}

/// Commits the transfer, and returns its generated ID.
async fn write(pool: &MySqlPool, (client, worker, number, source, target, amount): &Transfer) -> Result<u64, Failure> {
    let (mut transaction, mut changes) = (pool.begin().await?, [(source, -amount), (target, *amount)]);
    changes.sort_unstable();
    for (account, change) in changes {
        let update = sqlx::query("UPDATE accounts SET balance = balance + ? WHERE id = ?");
        update.bind(change).bind(account).execute(&mut *transaction).await?;
    }
    let insert = "INSERT INTO transfers (client, worker, number, source, target, amount) VALUES (?, ?, ?, ?, ?, ?)";
    let insert = sqlx::query(insert).bind(client).bind(worker).bind(number).bind(source).bind(target).bind(amount);
    let id = insert.execute(&mut *transaction).await?.last_insert_id();
    transaction.commit().await?;
    Ok(id)
}

async fn check(pool: &MySqlPool, id: u64, wanted: &Transfer) -> Result<(), Failure> {
    let select = "SELECT client, worker, number, source, target, amount FROM transfers WHERE id = ?";
    let found: Transfer = sqlx::query_as(select).bind(id).fetch_one(pool).await?;
    if found == *wanted { Ok(()) } else { Err(format!("transfer {id} is {found:?}, expected {wanted:?}").into()) }
}
