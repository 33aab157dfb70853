//! Rewriting of placeholders in orchestrator's hook commands. orchestrator pasted the value of a placeholder such as
//! `{failedHost}` into the command before the shell parsed it. The import substitutes a quoted environment variable
//! instead, so that the shell never interprets a value as code.

pub mod words;

/// orchestrator's placeholders, each with the environment variable that has the same value.
const TOKENS: &[(&str, &str)] = &[
    ("failureType", "ORC_FAILURE_TYPE"),
    ("instanceType", "ORC_INSTANCE_TYPE"),
    ("isMaster", "ORC_IS_MASTER"),
    ("isCoMaster", "ORC_IS_CO_MASTER"),
    ("failureDescription", "ORC_FAILURE_DESCRIPTION"),
    ("command", "ORC_COMMAND"),
    ("failedHost", "ORC_FAILED_HOST"),
    ("failedPort", "ORC_FAILED_PORT"),
    ("failureCluster", "ORC_FAILURE_CLUSTER"),
    ("failureClusterAlias", "ORC_FAILURE_CLUSTER_ALIAS"),
    ("failureClusterDomain", "ORC_FAILURE_CLUSTER_DOMAIN"),
    ("countReplicas", "ORC_COUNT_REPLICAS"),
    ("countSlaves", "ORC_COUNT_REPLICAS"),
    ("isDowntimed", "ORC_IS_DOWNTIMED"),
    ("autoMasterRecovery", "ORC_AUTO_MASTER_RECOVERY"),
    ("autoIntermediateMasterRecovery", "ORC_AUTO_INTERMEDIATE_MASTER_RECOVERY"),
    ("orchestratorHost", "ORC_ORCHESTRATOR_HOST"),
    ("recoveryUID", "ORC_RECOVERY_UID"),
    ("isSuccessful", "ORC_IS_SUCCESSFUL"),
    ("successorHost", "ORC_SUCCESSOR_HOST"),
    ("successorPort", "ORC_SUCCESSOR_PORT"),
    ("successorAlias", "ORC_SUCCESSOR_ALIAS"),
    ("successorBinlogCoordinates", COORDINATES),
    ("lostReplicas", "ORC_LOST_REPLICAS"),
    ("lostSlaves", "ORC_LOST_REPLICAS"),
    ("replicaHosts", "ORC_REPLICA_HOSTS"),
    ("slaveHosts", "ORC_REPLICA_HOSTS"),
];
/// The only orchestrator variable that Baton does not set. It is always empty.
pub const COORDINATES: &str = "ORC_SUCCESSOR_BINLOG_COORDINATES";
/// The only placeholder that orchestrator has no variable for, and a command that computes its value.
const COUNT_LOST: (&str, &str) =
    ("countLostReplicas", r#"$(printf '%s\n' "${ORC_LOST_REPLICAS}" | tr ',' '\n' | grep -c .)"#);

/// Quoting context of the shell at a position in a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum QuoteContext {
    /// Unquoted text.
    Words,
    /// A command substitution in backticks.
    Backticks,
    /// A double-quoted string.
    Double,
    /// A single-quoted string.
    Single,
    /// A `$'...'` string.
    Escaped,
    /// A comment, up to the end of the line.
    Comment,
}

/// Replaces each placeholder in `command` with a correctly quoted variable.
///
/// # Errors
/// Returns the reason if the command cannot be rewritten safely.
pub fn with_variables(command: &str) -> Result<String, &'static str> {
    let mut open = Vec::new();
    let (mut changed, mut rest, mut before) = (String::new(), command, ' ');
    while let Some(next) = rest.chars().next() {
        let context = open.last().copied().unwrap_or(QuoteContext::Words);
        if let Some((value, after)) = token(rest).filter(|_| context != QuoteContext::Comment) {
            changed.push_str(&quoted(&value, context));
            (rest, before) = (after, '}');
            continue;
        }
        if matches!(context, QuoteContext::Words | QuoteContext::Backticks)
            && rest.starts_with("<<")
            && !rest.starts_with("<<<")
        {
            // Expansion in a here-document depends on how its delimiter is quoted, so placeholders there are not
            // rewritten.
            let has_tokens = rest.char_indices().any(|(index, _)| rest.get(index..).and_then(token).is_some());
            return if has_tokens {
                Err("placeholders in or after a here-document cannot be converted")
            } else {
                Ok(changed + rest)
            };
        }
        let length = read(rest, before, context, &mut open).max(next.len_utf8());
        let (same, after) = rest.split_at_checked(length).unwrap_or((rest, ""));
        changed.push_str(same);
        before = same.chars().last().unwrap_or(' ');
        rest = after;
    }
    Ok(changed)
}

/// Updates the stack of quoting contexts `open` for the start of `rest`. Returns the length of the escape or opening
/// delimiter found there, in bytes, or 0 for any other character.
fn read(rest: &str, before: char, context: QuoteContext, open: &mut Vec<QuoteContext>) -> usize {
    let starts = |text: &str| rest.starts_with(text);
    let words = matches!(context, QuoteContext::Words | QuoteContext::Backticks);
    let enters = match context {
        QuoteContext::Single | QuoteContext::Comment => None,
        _ if starts("\\") => return 1 + rest.chars().nth(1).map_or(0, char::len_utf8),
        QuoteContext::Escaped => None,
        QuoteContext::Double if starts("$(") => Some(("$(", QuoteContext::Words)),
        _ if starts("`") && context != QuoteContext::Backticks => Some(("`", QuoteContext::Backticks)),
        _ if words && starts("$'") => Some(("$'", QuoteContext::Escaped)),
        _ if words && starts("'") => Some(("'", QuoteContext::Single)),
        _ if words && starts("\"") => Some(("\"", QuoteContext::Double)),
        _ if words && starts("(") => Some(("(", QuoteContext::Words)),
        _ if words && starts("#") && (before.is_whitespace() || matches!(before, ';' | '(' | '&' | '|')) => {
            Some(("#", QuoteContext::Comment))
        }
        _ => None,
    };
    if let Some((sign, context)) = enters {
        open.push(context);
        return sign.len();
    }
    let end = match context {
        QuoteContext::Words => ")",
        QuoteContext::Backticks => "`",
        QuoteContext::Double => "\"",
        QuoteContext::Single | QuoteContext::Escaped => "'",
        QuoteContext::Comment => "\n",
    };
    if starts(end) {
        open.pop();
    }
    0
}

/// If `text` starts with a placeholder, returns its replacement and the text after it.
fn token(text: &str) -> Option<(String, &str)> {
    let inner = text.strip_prefix('{')?;
    let (name, after) = inner.split_at_checked(inner.find(|c: char| !c.is_ascii_alphabetic())?)?;
    let after = after.strip_prefix('}')?;
    if name == COUNT_LOST.0 {
        return Some((COUNT_LOST.1.to_owned(), after));
    }
    let (_, variable) = TOKENS.iter().find(|(token, _)| *token == name)?;
    Some((format!("${{{variable}}}"), after))
}

/// Quotes a shell expansion so that it stays within one word in the context `context`.
fn quoted(value: &str, context: QuoteContext) -> String {
    match context {
        QuoteContext::Words | QuoteContext::Backticks | QuoteContext::Comment => format!("\"{value}\""),
        QuoteContext::Double => value.to_owned(),
        QuoteContext::Single => format!("'\"{value}\"'"),
        QuoteContext::Escaped => format!("'\"{value}\"$'"),
    }
}

#[cfg(test)]
mod tests {
    use baton_core::failover::hook::variables::NAMES;

    use super::*;

    #[test]
    fn every_token_is_a_variable_that_hooks_get() {
        let missing: Vec<_> = TOKENS.iter().filter(|(_, name)| !NAMES.contains(name)).collect();
        assert_eq!(missing, [&("successorBinlogCoordinates", COORDINATES)]);
    }

    #[test]
    fn variables_are_quoted_for_their_shell_context() {
        for (command, wanted) in [
            ("move {failedHost}:{failedPort}", r#"move "${ORC_FAILED_HOST}":"${ORC_FAILED_PORT}""#),
            ("echo 'lost {failedHost}' >> log", r#"echo 'lost '"${ORC_FAILED_HOST}"'' >> log"#),
            (r#"echo "it's {failedHost}""#, r#"echo "it's ${ORC_FAILED_HOST}""#),
            (r"echo $'it\'s {failedHost}'", r#"echo $'it\'s '"${ORC_FAILED_HOST}"$''"#),
            (r#"echo "$(host '{failedHost}')""#, r#"echo "$(host ''"${ORC_FAILED_HOST}"'')""#),
            ("true # {failedHost} isn't\necho {failedHost}", "true # {failedHost} isn't\necho \"${ORC_FAILED_HOST}\""),
            ("echo {a,b} ${HOME} {unknown}", "echo {a,b} ${HOME} {unknown}"),
            ("cat <<END\nx\nEND", "cat <<END\nx\nEND"),
        ] {
            assert_eq!(with_variables(command).as_deref(), Ok(wanted));
        }
        assert!(with_variables("cat <<END\n{failedHost}\nEND").is_err());
    }
}
