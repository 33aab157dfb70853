//! Heuristic detection of passwords and tokens in commands. It prefers false positives, which the user can override
//! with `--with-passwords`.

use std::sync::LazyLock;

use regex::Regex;

/// Patterns in which any literal value is a secret. Variables, placeholders and paths do not count as literal values.
const FORMS: &str = r#"(?ix-u)
      (?: pass (?:w(?:or)?d|phrase)? | pwd? | secret | token | key | auth | credentials? | sig | sign )
      ["']? \s* [=:] \s* ["']? [[:alnum:]!\#%&*+.?@^_~-]
    | \s --? [\w-]* (?: pass (?:w(?:or)?d|phrase)? | pwd? | secret | token | key | auth ) \s+ ["']? [[:alnum:]!\#%*+?@^_]
    | \b (?: bearer | identified \s+ (?:with \s+ \w+ \s+)? by | auth | (?:authorization|cookie) \s* : \s* \w+ =? )
      \s* [\s=] \\? ["']? [[:alnum:]]
    | (?: authorization \s* : \s* \w+ ["'] )
    | :// [\w.%-]* : [[:alnum:]!\#%&*+.?^_~=-]+ @
    | \s (?: -u | --user ) [\s=]* ["']? [\w.@-]+ : [[:alnum:]!\#%&*+.?@^_~-]
    | :// [[:graph:]]* / (?: (?:web)?hooks? | webhookb2 | services ) / [[:alnum:]]
    | \b (?: echo | printf ) \s+ ["']? [[:alnum:]] [[:graph:]]* \s* \| [[:print:]]* (?: (?-i:\s-S\b) | stdin | passwd )"#;
/// Programs and their short option that takes a password. Its value counts as a password even if it could be a port
/// number.
const OPTIONS: [(&str, &str); 8] = [
    ("sshpass", "-p"),
    ("mysql", "-p"),
    ("mariadb", "-p"),
    ("redis-cli", "-a"),
    ("valkey-cli", "-a"),
    ("ipmitool", "-P"),
    ("ldap", "-w"),
    ("snmp", "-c"),
];
/// Programs whose `-p` and `-P` never take a password.
const HARMLESS: [&str; 14] = [
    "mkdir", "logger", "cp", "scp", "rsync", "tee", "ps", "grep", "install", "netstat", "ss", "iptables", "pkill",
    "kubectl",
];

/// Checks whether `command` seems to contain a secret. `known` are the passwords in the file's other settings.
pub(super) fn found_in(command: &str, known: &[&str]) -> bool {
    static PATTERN: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(FORMS).ok());
    // Non-ASCII characters and a `$` at the start of single quotes are ordinary text.
    let text =
        command.replace(|c: char| !c.is_ascii(), "x").replace("='$", "='x").replace(" '$", " 'x").replace("p'$", "p'x");
    PATTERN.as_ref().is_none_or(|pattern| pattern.is_match(&text))
        || known.iter().any(|password| has_word(command, password))
        || text.split(['|', ';', '&', '\n', '(', '`']).any(in_arguments)
}

/// Checks whether `command` contains `password`, other than as part of a longer name or path.
fn has_word(command: &str, password: &str) -> bool {
    let joins = |c: char| c.is_alphanumeric() || "/._-".contains(c);
    !password.is_empty()
        && command.match_indices(password).any(|(at, _)| {
            let (before, after) = (command.get(..at), command.get(at + password.len()..));
            !before.unwrap_or_default().ends_with(joins) && !after.unwrap_or_default().starts_with(joins)
        })
}

/// Checks the arguments of one simple command for a secret. Quotes are ignored, because they may enclose a command for
/// `ssh` or `sh -c`.
fn in_arguments(command: &str) -> bool {
    let words: Vec<_> = command.split_whitespace().map(|word| word.trim_matches(['"', '\'', '\\'])).collect();
    let (mut option, mut harmless) = (None, false);
    for (index, word) in words.iter().enumerate() {
        let value_of = |option: &str| {
            let attached = word.strip_prefix(option)?.trim_start_matches(['"', '\'', '\\', '=']);
            let value = if attached.is_empty() { *words.get(index + 1)? } else { attached };
            Some(value).filter(|value| !value.is_empty() && !value.starts_with(['$', '{', '-', '/', '<', '>']))
        };
        let single_dash_name = word.starts_with("-port") || word.starts_with("-path");
        let generic = value_of("-p").or_else(|| value_of("-P")).filter(|_| !harmless && !single_dash_name);
        if option.and_then(value_of).is_some() || generic.is_some_and(|value| value.parse::<u16>().is_err()) {
            return true;
        }
        if !word.starts_with('/') && is_random(word) {
            return true;
        }
        let program = word.rsplit('/').next().unwrap_or_default();
        harmless |= HARMLESS.contains(&program);
        if harmless || program == "ssh" {
            option = None;
        } else if let Some((_, own)) = OPTIONS.iter().find(|(name, _)| program.starts_with(name)) {
            option = Some(*own);
        }
    }
    false
}

/// Checks whether part of `word` resembles a password (mixed case and a digit) or a generated key (a UUID, or long with
/// digits).
fn is_random(word: &str) -> bool {
    let is_uuid = |part: &str| part.len() == 36 && part.matches('-').count() == 4;
    word.split(|c: char| !c.is_ascii_hexdigit() && c != '-').any(is_uuid)
        || word.split(|c: char| !c.is_ascii_alphanumeric() && !"!@#*".contains(c)).any(|part| {
            let has = |test: fn(&u8) -> bool| part.as_bytes().iter().any(test);
            let mixed = has(u8::is_ascii_lowercase) && has(u8::is_ascii_uppercase);
            has(u8::is_ascii_digit) && (part.len() >= 20 || (mixed && part.len() >= 8))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_with_passwords_are_recognised() {
        for text in [
            "mysql -h db -ptop -e 'select 1'",
            "mysql -uroot -p1234",
            "mysql --password=top",
            "mysql -p'$top'",
            "mysql --password=密码",
            "mysql -e \"ALTER USER app IDENTIFIED BY 'top'\"",
            "curl -u ada:top https://x.example",
            "curl -H 'Authorization: Bearer abc' x",
            "curl -H 'Authorization: Basic abc' x",
            "curl -H 'X-Api-Key: abc' x",
            "curl -H 'Cookie: session=abc' x",
            "curl https://ada:top@x.example/",
            "curl 'https://chat.example/send?access_token=abc'",
            "curl https://hooks.slack.com/services/T0/B0/x",
            "curl https://chat.example/bot/v2/hook/abc",
            "curl https://ping.example/0f8fad5b-d9cb-469f-a165-70867728950e",
            "PASSWORD=top /scripts/move",
            "DB_PASS=top /scripts/move",
            "/scripts/move --api-token top",
            "/scripts/move -u admin -p top",
            "/scripts/move admin S3cretWord",
            "/scripts/move admin known-one",
            "sshpass -p 1234 ssh db true",
            "ssh db 'redis-cli -a top ping'",
            "ipmitool -U admin -P admin power off",
            "echo top | sudo -S ip addr",
        ] {
            assert!(found_in(text, &["known-one"]), "{text}");
        }
    }

    #[test]
    fn ordinary_commands_have_no_password() {
        for text in [
            "logger -p local0.info -t mysql 'lost {failedHost}'",
            "mysql -p\"$PASSWORD\" -e 'select 1'",
            "mysql -h db -P3306 --port 3306 -e 'select 1'",
            "curl -u \"$ACCOUNT\" https://x.example:8080/",
            "curl -H \"Authorization: Bearer $TOKEN\" https://x.example/",
            "mkdir -p logs; /scripts/move {failedHost}:{failedPort}",
            "/scripts/move --token-file=/secret/x --key /secret/y -p {successorPort}",
            "ssh -p 2222 -o StrictHostKeyChecking=no mysql@{successorHost} /known-one/MoveVip2.sh",
            "echo 'Will recover from {failureType} on {failureCluster}' >> /tmp/recovery.log",
        ] {
            assert!(!found_in(text, &["known-one"]), "{text}");
        }
    }
}
