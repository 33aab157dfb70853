//! Adaptation of a command to a hook's container, and detection of commands that would fail there.

use baton_core::failover::hook::text::{FREE_NAMES, PUNCTUATION, SENTENCES};

use crate::shell::words::{Word, split};

/// Directories that a hook can write to.
const WRITABLE: [&str; 4] = ["/tmp/", "/var/tmp/", "/dev/", "/proc/self/"];
/// Programs that write to every path among their arguments.
const WRITERS: [&str; 4] = ["tee", "touch", "mkdir", "truncate"];

/// Returns the argument for `sh -c` in a pod.
///
/// The script may pass its variables to another shell, through `ssh`, `eval` or a pipe. The generated code therefore
/// first replaces the shell metacharacters in each free-text variable that the script uses, as
/// [`baton_core::failover::hook::text::plain`] does.
pub(super) fn argument(script: &str) -> String {
    let variables = SENTENCES.map(|name| (name, ' ')).into_iter().chain(FREE_NAMES.map(|name| (name, '_')));
    let reduce = |(name, filler): (&str, char)| {
        format!("{name}=$(printf %s \"${name}\" | LC_ALL=C tr -c 'A-Za-z0-9\\200-\\377{PUNCTUATION}' '{filler}')\n")
    };
    let mut lines: Vec<_> = variables.filter(|(name, _)| script.contains(name)).map(reduce).collect();
    lines.push(escaped(script));
    lines.concat()
}

/// Doubles `$$`, which the kubelet turns into `$` everywhere but inside `$(...)`.
fn escaped(script: &str) -> String {
    let (mut result, mut rest) = (String::with_capacity(script.len()), script);
    while let Some((before, after)) = rest.split_once('$') {
        let (written, len) = match after.as_bytes().first() {
            Some(b'$') => ("$$$", 1),
            Some(b'(') => ("$", after.find(')').unwrap_or(0)),
            _ => ("$", 0),
        };
        let (same, after) = after.split_at_checked(len).unwrap_or((after, ""));
        result.extend([before, written, same]);
        rest = after;
    }
    result + rest
}

/// Returns the reason why `command` would fail as an unprivileged user in a container, if its text reveals one.
pub(super) fn obstacle(command: &str) -> Option<String> {
    obstacle_within(command, 2)
}

/// Returns the reason why `command` would fail in a hook's container. Inspects up to `depth` further levels of nested
/// `sh -c` commands.
fn obstacle_within(command: &str, depth: u8) -> Option<String> {
    let (mut program, mut redirected, mut moved) = (None::<String>, false, false);
    for word in split(command).words {
        let text = match word {
            Word::Operator('>') => {
                redirected = true;
                continue;
            }
            Word::Operator('<') => continue,
            // `>&2` and `>|file` are still redirections.
            Word::Operator('&' | '|') if redirected => continue,
            Word::Operator(_) => {
                (program, redirected) = (None, false);
                continue;
            }
            Word::Text(text) => text,
        };
        let name = program.as_deref().unwrap_or_default();
        let written = std::mem::take(&mut redirected);
        if (written || WRITERS.contains(&name)) && is_read_only(&text, moved) {
            return Some(format!("the command writes to {text}, but a hook can write only to /tmp"));
        }
        if matches!(name, "sh" | "bash") && depth > 0 {
            if let Some(found) = obstacle_within(&text, depth - 1) {
                return Some(found);
            }
        } else if program.is_none() && !written && !is_prefix(&text) {
            let name = text.rsplit('/').next().unwrap_or_default();
            if name == "sudo" {
                return Some("the command uses sudo, but a hook cannot become root".to_owned());
            }
            moved |= name == "cd";
            program = Some(name.to_owned());
        }
    }
    None
}

/// Checks whether a word can precede the program in a simple command, such as an assignment or a shell keyword.
fn is_prefix(word: &str) -> bool {
    word.contains('=') || ["if", "then", "else", "do", "!", "{", "exec", "env"].contains(&word)
}

/// Checks whether a hook cannot write to `path`. `moved` means that the command has changed its directory, so a
/// relative path may be writable.
fn is_read_only(path: &str, moved: bool) -> bool {
    if path.starts_with('/') {
        return !WRITABLE.iter().any(|directory| format!("{path}/").starts_with(directory));
    }
    let in_home = ["~", "$HOME", "${HOME}"].iter().any(|home| path.starts_with(home));
    // A bare word or number is more likely a file descriptor or the right side of a comparison than a file name.
    let relative = path.contains(['.', '/']) && !path.starts_with(['$', '-']) && path.parse::<f64>().is_err();
    in_home || (relative && !moved)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_outside_tmp_are_found() {
        for (command, wanted) in [
            ("echo x >> /var/log/a.log", Some("/var/log/a.log")),
            ("/scripts/x &>'/data/a b'", Some("/data/a b")),
            ("/scripts/x 2>&1 | tee -a /var/log/a", Some("/var/log/a")),
            ("bash -lc 'touch /run/lock/x'", Some("/run/lock/x")),
            ("echo x > ~/a", Some("~/a")),
            ("echo x > failover.log", Some("failover.log")),
            ("true && sudo /scripts/x", Some("sudo")),
            ("echo x >> /tmp/a.log 2>/dev/null >&2", None),
            ("cd /tmp && echo x > a.log; mkdir -p /tmp", None),
            ("ssh db 'sudo echo x >> /var/log/a'", None),
            ("echo 'a -> /b' # > /c", None),
        ] {
            let found = obstacle(command);
            assert_eq!(found.is_some(), wanted.is_some(), "{command}: {found:?}");
            assert!(found.unwrap_or_default().contains(wanted.unwrap_or_default()), "{command}");
        }
    }

    #[test]
    fn double_dollar_is_escaped_for_the_kubelet() {
        assert_eq!(argument("echo $$ $(echo $$) $HOME $"), "echo $$$$ $(echo $$) $HOME $");
    }
}
