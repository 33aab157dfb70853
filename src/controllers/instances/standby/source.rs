//! Reads `spec.standby` or `spec.import`, and the Secrets that it names.

use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use secrecy::ExposeSecret;
use serde_json::json;
use tokio::time::Instant;

use super::super::{failure::Failure, spec::Cluster};
use crate::{
    backup::{
        standby as message,
        standby::{Archive, Order},
    },
    controllers::{
        model::{
            digest,
            repository::{self, history_id},
        },
        shared::Shared,
    },
    core::{
        instances::protocol::{Account, AccountRole, CloneRequest, Password},
        model::{gtid::GtidSet, id::ServerAddr},
        standby::side::{Phase, Side},
    },
    k8s::secrets::{SecretError, fetch},
    v1alpha1::{
        MysqlClusterSpec,
        mysql_cluster::{
            instances::names::ADMINISTRATOR,
            standby::{Import, Role, SourceRepository, SourceServer, Standby},
        },
    },
};

/// Interval at which the Secrets are read again.
const REFRESH: Duration = Duration::from_secs(10);
/// Default of `maxLag`, in milliseconds.
const MAX_LAG_MS: u64 = 120_000;
/// Default of `import.workers`.
const WORKERS: u32 = 4;
/// Maximum length of a user name, and of a password that MySQL uses for replication.
const LOGIN_MAX: usize = 32;
/// Maximum size of the values that are read from the server's Secret, in bytes.
const SECRET_MAX: usize = 256 * 1024;

/// The source in a spec.
#[derive(Debug, Clone)]
pub(in super::super) enum Source {
    Standby(Box<Standby>),
    Import(Box<Import>),
}

impl Source {
    pub(in super::super) fn of(spec: &MysqlClusterSpec) -> Option<Self> {
        spec.standby.clone().map(Self::Standby).or(spec.import.clone().map(Self::Import))
    }

    pub(super) fn is_import(&self) -> bool {
        matches!(self, Self::Import(_))
    }

    pub(super) fn wants_primary(&self, phase: Phase) -> bool {
        match self {
            Self::Standby(spec) => spec.role == Role::Primary,
            Self::Import(spec) => spec.promote || phase == Phase::Primary,
        }
    }

    /// Returns the term in which `side` may promote itself. The source of an import holds no term.
    pub(super) fn accepted_loss(&self, side: &Side) -> Option<u64> {
        match self {
            Self::Standby(spec) => spec.accept_data_loss,
            Self::Import(_) => Some(side.term.number),
        }
    }

    pub(super) fn max_lag_s(&self) -> u64 {
        let lag = match self {
            Self::Standby(spec) => spec.max_lag,
            Self::Import(spec) => spec.max_lag,
        };
        lag.map_or(MAX_LAG_MS, |lag| lag.as_ms()) / 1000
    }

    pub(super) fn repository(&self) -> Option<&SourceRepository> {
        if let Self::Standby(spec) = self { spec.repository.as_ref() } else { None }
    }

    fn server(&self) -> Option<&SourceServer> {
        match self {
            Self::Standby(spec) => spec.server.as_ref(),
            Self::Import(spec) => Some(&spec.server),
        }
    }
}

/// The ways to the source, with their credentials.
#[derive(Debug, Clone, Default)]
pub(in super::super) struct Routes {
    repository: Option<Archive>,
    server: Option<CloneRequest>,
    skip_gtids: GtidSet,
    /// The reason why a part of the spec cannot be used.
    pub(in super::super) problem: Option<String>,
}

impl Routes {
    /// Returns an order that has only the source.
    pub(super) fn order(&self, cluster: &Cluster) -> Order {
        let order = Order { repository: self.repository.clone(), server: self.server.clone(), ..Order::default() };
        let Some(Source::Import(spec)) = &cluster.source else { return order };
        let import = message::Import {
            skip_databases: spec.skip_databases.clone(),
            skip_gtids: self.skip_gtids.clone(),
            workers: spec.workers.unwrap_or(WORKERS) as usize,
            compares: cluster.status.standby.as_ref().is_none_or(|status| status.compared.is_none()),
            compares_for_promotion: spec.promote && !spec.skip_databases.is_empty(),
            accepts_loss: spec.accept_data_loss,
            writers_stopped: spec.writers_stopped,
            dry_run: spec.dry_run,
        };
        Order { import: Some(import), ..order }
    }

    /// Returns the account with which the other side logs in here.
    pub(in super::super) fn account(&self, cluster: &Cluster) -> Option<Account> {
        let CloneRequest { user, password, .. } = self.server.clone()?;
        let fingerprint = digest(&json!([user, password]));
        let account = Account { user, password, role: AccountRole::Standby, fingerprint };
        matches!(cluster.source, Some(Source::Standby(..))).then_some(account)
    }
}

/// The routes, as they were last read.
#[derive(Debug, Default)]
pub(super) struct Cache {
    pub(super) routes: Routes,
    /// The time of the reading, and the cluster's generation then.
    read: Option<(Instant, Option<i64>)>,
}

impl Cache {
    pub(super) async fn refresh(&mut self, shared: &Shared, cluster: &Cluster) -> Result<(), Failure> {
        let generation = cluster.object.metadata.generation;
        if self.read.is_some_and(|(at, of)| at.elapsed() < REFRESH && of == generation) {
            return Ok(());
        }
        let secrets = Api::namespaced(shared.low_priority_client.clone(), &cluster.key.namespace);
        let mut routes = Routes::default();
        if let Some(spec) = cluster.source.as_ref().and_then(Source::repository) {
            let settings = noting(repository::settings(&secrets, &spec.repository).await, &mut routes.problem)?;
            let (history, own_history) = (spec.history.clone(), history_id(&cluster.object));
            routes.repository = settings.map(|settings| Archive { settings, history, own_history });
        }
        if let Some((source, spec)) = cluster.source.as_ref().and_then(|it| Some((it, it.server()?))) {
            match noting(login(&secrets, spec).await, &mut routes.problem)?.map(|it| check(it, spec, source)) {
                Some(Err(problem)) => routes.problem = Some(problem),
                login => routes.server = login.and_then(Result::ok),
            }
        }
        if let Some(Source::Import(import)) = &cluster.source
            && let Some(text) = &import.skip_gtids
        {
            match text.parse() {
                Ok(gtids) => routes.skip_gtids = gtids,
                Err(error) => routes.problem = Some(format!("spec.import.skipGtids is invalid: {error}")),
            }
        }
        (self.routes, self.read) = (routes, Some((Instant::now(), generation)));
        Ok(())
    }
}

/// Stores an error that a user must fix in `problem`.
fn noting<T>(result: Result<T, SecretError>, problem: &mut Option<String>) -> Result<Option<T>, Failure> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(SecretError::Call(error)) if !error.is_refusal() => Err(error.into()),
        Err(error) => {
            *problem = Some(error.to_string());
            Ok(None)
        }
    }
}

async fn login(secrets: &Api<Secret>, spec: &SourceServer) -> Result<CloneRequest, SecretError> {
    let secret = fetch(secrets, &spec.secret_name).await?.only(&["username", "password", "ca.crt"], SECRET_MAX)?;
    let ca = secret.text_opt("ca.crt")?.map(|ca| ca.expose_secret().to_owned());
    Ok(CloneRequest {
        donor: String::new(),
        user: secret.text("username")?.expose_secret().to_owned(),
        password: Password(secret.text("password")?.expose_secret().to_owned()),
        require_tls: !spec.allow_plaintext || ca.is_some(),
        ca,
        tls_name: spec.tls_name.clone(),
        inherited: None,
    })
}

/// Checks a login, and adds its address.
fn check(login: CloneRequest, spec: &SourceServer, source: &Source) -> Result<CloneRequest, String> {
    let address =
        ServerAddr::new(&spec.host, spec.port).map_err(|error| format!("the source's host is invalid: {error}"))?;
    let (user, password) = (&login.user, &login.password.0);
    let plain =
        user.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c)) && (1..=LOGIN_MAX).contains(&user.len());
    let why = match () {
        () if !(1..=LOGIN_MAX).contains(&password.len()) || password.contains('\0') => {
            "its password must have 1 to 32 bytes, which is MySQL's limit for replication"
        }
        () if source.is_import() => "",
        () if !plain => "its username must have 1 to 32 letters, digits, dots, dashes and underscores",
        () if user == ADMINISTRATOR || user.starts_with("baton_") => {
            "its username is reserved; choose another, such as standby"
        }
        () => "",
    };
    match why {
        "" => Ok(CloneRequest { donor: address.to_string(), ..login }),
        why => Err(format!("Secret {} cannot be used: {why}", spec.secret_name)),
    }
}
