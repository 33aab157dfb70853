//! Translates the module paths in log directives to log targets, so that directives keep working when code moves.

/// Pairs of a module path that users write in log directives and a current log target that it stands for. The two
/// differ because the library re-exports the crates under other names, and because earlier releases had another module
/// layout.
const TARGETS: &[(&str, &str)] = &[
    ("baton::app", "baton::controllers"),
    ("baton::app", "baton::http::backend"),
    ("baton::app", "baton::operator"),
    ("baton::app::cluster", "baton::controllers::cluster::supervisor"),
    ("baton::app::cluster::exports", "baton::controllers::quarantine::exports"),
    ("baton::app::cluster::rebuild", "baton_engine::rebuild"),
    ("baton::app::cluster::tend", "baton::controllers::failover::garbage_collection"),
    ("baton::app::evictions", "baton::controllers::failover::evictions"),
    ("baton::app::fleets", "baton::controllers::fleet"),
    ("baton::app::hooks", "baton::controllers::hooks"),
    ("baton::app::job", "baton::jobs::failover"),
    ("baton::app::leading", "baton::controllers::cluster::leadership"),
    ("baton::app::orphans", "baton::controllers::failover::orphans"),
    ("baton::app::reload", "baton::http::backend::reload"),
    ("baton::app::routes", "baton::controllers::routing"),
    ("baton::controllers::cluster::remote", "baton::controllers::shared::remote"),
    ("baton::engine", "baton_engine"),
    ("baton::http_server", "baton_http"),
    ("baton::instance_manager", "baton_instance"),
    ("baton::jobs::instance", "baton_instance"),
    ("baton::k8s::asked", "baton_client::requests"),
    ("baton::k8s::controller", "baton::controllers::cluster"),
    ("baton::k8s::fleets", "baton::controllers::fleet::resource"),
    ("baton::k8s::records", "baton::controllers::failover::records"),
    ("baton::k8s::requests", "baton_client::requests"),
    ("baton::k8s::switch", "baton::k8s::recovery_switch"),
    ("baton::mysql", "baton_mysql"),
];

/// Returns the comma-separated `directives`, each followed by its equivalents for the current log targets.
pub(super) fn with_current_targets(directives: &str) -> String {
    let translate = |directive: &'_ str| {
        let (path, rest) = directive.split_at(directive.find(['[', '=']).unwrap_or(directive.len()));
        let equivalents = TARGETS.iter().filter_map(|(known, target)| match path.strip_prefix(known) {
            Some(below) => Some(format!("{target}{below}{rest}")),
            // The directive for all of Baton already covers every target.
            None => (path.starts_with("baton::") && known.starts_with(path)).then(|| format!("{target}{rest}")),
        });
        [directive.to_owned()].into_iter().chain(equivalents).collect::<Vec<_>>()
    };
    directives.split(',').flat_map(translate).collect::<Vec<_>>().join(",")
}
