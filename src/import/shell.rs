//! Commands that orchestrator completed before a shell read them: `{failedHost}` became the host's name, whatever that
//! was. Here they are made to read variables instead, so that no value is ever read as a command.

pub mod words;

/// What orchestrator replaced, and the variable that has the same value.
pub const TOKENS: &[(&str, &str)] = &[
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
/// The one variable of orchestrator that Baton does not have: it is always empty.
pub const COORDINATES: &str = "ORC_SUCCESSOR_BINLOG_COORDINATES";
/// The one token that never was a variable, and a command that works it out.
const COUNT_LOST: (&str, &str) =
    ("countLostReplicas", r#"$(printf '%s\n' "${ORC_LOST_REPLICAS}" | tr ',' '\n' | grep -c .)"#);

/// What the shell is reading.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Inside {
    /// Words.
    Words,
    /// Words between backticks.
    Backticks,
    /// Text in `"`.
    Double,
    /// Text in `'`.
    Single,
    /// Text in `$'` and `'`.
    Escaped,
    /// Text up to the end of the line.
    Comment,
}

/// The same command with a variable for each token.
///
/// # Errors
/// Why it cannot be changed safely.
pub fn with_variables(command: &str) -> Result<String, &'static str> {
    let mut open = Vec::new();
    let (mut changed, mut rest, mut before) = (String::new(), command, ' ');
    while let Some(next) = rest.chars().next() {
        let inside = open.last().copied().unwrap_or(Inside::Words);
        if let Some((value, after)) = token(rest).filter(|_| inside != Inside::Comment) {
            changed.push_str(&quoted(&value, inside));
            (rest, before) = (after, '}');
            continue;
        }
        if matches!(inside, Inside::Words | Inside::Backticks) && rest.starts_with("<<") && !rest.starts_with("<<<") {
            // How its lines are read depends on how its end is written.
            let has_tokens = rest.char_indices().any(|(index, _)| rest.get(index..).and_then(token).is_some());
            return if has_tokens { Err("it has a here-document") } else { Ok(changed + rest) };
        }
        let length = read(rest, before, inside, &mut open).max(next.len_utf8());
        let (same, after) = rest.split_at_checked(length).unwrap_or((rest, ""));
        changed.push_str(same);
        before = same.chars().last().unwrap_or(' ');
        rest = after;
    }
    Ok(changed)
}

/// What the shell does with the next characters: how many belong together, and what it is inside of after them.
fn read(rest: &str, before: char, inside: Inside, open: &mut Vec<Inside>) -> usize {
    let starts = |text: &str| rest.starts_with(text);
    let words = matches!(inside, Inside::Words | Inside::Backticks);
    let enters = match inside {
        Inside::Single | Inside::Comment => None,
        _ if starts("\\") => return 1 + rest.chars().nth(1).map_or(0, char::len_utf8),
        Inside::Escaped => None,
        Inside::Double if starts("$(") => Some(("$(", Inside::Words)),
        _ if starts("`") && inside != Inside::Backticks => Some(("`", Inside::Backticks)),
        _ if words && starts("$'") => Some(("$'", Inside::Escaped)),
        _ if words && starts("'") => Some(("'", Inside::Single)),
        _ if words && starts("\"") => Some(("\"", Inside::Double)),
        _ if words && starts("(") => Some(("(", Inside::Words)),
        _ if words && starts("#") && (before.is_whitespace() || matches!(before, ';' | '(' | '&' | '|')) => {
            Some(("#", Inside::Comment))
        }
        _ => None,
    };
    if let Some((sign, inside)) = enters {
        open.push(inside);
        return sign.len();
    }
    let end = match inside {
        Inside::Words => ")",
        Inside::Backticks => "`",
        Inside::Double => "\"",
        Inside::Single | Inside::Escaped => "'",
        Inside::Comment => "\n",
    };
    if starts(end) {
        open.pop();
    }
    0
}

/// What stands for the token that `text` begins with, and what follows it.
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

/// A value so that the shell takes it as one text there.
fn quoted(value: &str, inside: Inside) -> String {
    match inside {
        Inside::Words | Inside::Backticks | Inside::Comment => format!("\"{value}\""),
        Inside::Double => value.to_owned(),
        Inside::Single => format!("'\"{value}\"'"),
        Inside::Escaped => format!("'\"{value}\"$'"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::hook::variables::NAMES;

    #[test]
    fn every_token_is_a_variable_that_hooks_get() {
        let missing: Vec<_> = TOKENS.iter().filter(|(_, name)| !NAMES.contains(name)).collect();
        assert_eq!(missing, [&("successorBinlogCoordinates", COORDINATES)]);
    }

    #[test]
    fn a_variable_is_quoted_as_its_place_needs_it() {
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
