//! Explanations of the regular expressions in the schemas.
//!
//! The API server reports a value that does not match a `pattern` by quoting the regular expression. Each pattern therefore
//! gets a CEL rule that refuses the same values, with a message that says what to write.

use serde_json::{Map, Value, json};

/// Each pattern, and the message for a value that does not match it. A test checks that no pattern is missing.
const MESSAGES: [(&str, &str); 23] = [
    (
        r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$",
        "must consist of lower-case letters, digits, dashes and dots, with a letter or digit at each end",
    ),
    (
        r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$",
        "must consist of lower-case letters, digits and dashes, with a letter or digit at each end",
    ),
    (
        r"^[a-z]([-a-z0-9]*[a-z0-9])?$",
        "must be the name of a Service: lower-case letters, digits and dashes, with a letter first and no dash last",
    ),
    (
        r"^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$",
        "must be an address with a port, as in the cluster's status.servers, such as db-1:3306 or [2001:db8::1]:3306",
    ),
    (r"^\S+$", "must be an image without spaces, such as mysql:8.4.10"),
    (r"^https?://", "must be a URL that starts with https:// or http://"),
    (r"^(https?://|[$][(]secret[.])", "must be a URL that starts with https:// or http://, or with $(secret.KEY)"),
    (METHOD, "must be GET, POST, PUT, PATCH or DELETE, in upper case"),
    (r"^[a-z0-9]+$", "must be the name of the storage account, not its URL: lower-case letters and digits"),
    (
        r"^[a-z0-9][-a-z0-9._]*[a-z0-9]$",
        "must be the name of the container, in lower case, such as backups; put a path into prefix",
    ),
    (
        r"^[0-9a-fA-F-]{36}(:[a-zA-Z_][a-zA-Z0-9_]{0,31})?:[1-9][0-9]{0,18}$",
        "must be one GTID, not a range, such as 3e11fa47-71ca-11e1-9e33-c80aa9429562:23",
    ),
    (
        r"^https?://[A-Za-z0-9.:\[\]_-]+/?$",
        "must be a URL with https:// or http:// and without a path, such as http://consul:8500",
    ),
    (
        r"^[A-Za-z0-9_-][A-Za-z0-9._-]*(/[A-Za-z0-9_-][A-Za-z0-9._-]*)*$",
        "must be path segments of letters, digits and _ . -, with no slash at either end, such as mysql/master/shop",
    ),
    (r"^[A-Za-z0-9_-]+$", "must be the name of one datacenter: letters, digits, underscores and dashes"),
    (
        r"^[A-Za-z0-9_.:-]+/[A-Za-z0-9_.:-]+$",
        "must be BACKEND/SERVER as in the HAProxy configuration, such as mysql/primary",
    ),
    (r"^[A-Za-z0-9_]+$", "must be MySQL's name alone, such as utf8mb4 or utf8mb4_bin: letters, digits and underscores"),
    (r"^[A-Z][A-Za-z]*$", "must be Forced, or the code of an analysis such as DeadPrimary"),
    (r"^(/[^/]*)+$", "must be a JSON pointer, which has a slash before each key, such as /data/servers"),
    (r"^[A-Za-z0-9._-]+\.[0-9]+$", "must be the name of a binary log without its directory, such as binlog.000042"),
    (r"^[^/\s]+$", "must not contain slashes or spaces"),
    (r"^[^~=,\s][^=,]*$", "must not contain = or commas, or start with ~ or a space"),
    (r"^[A-Za-z0-9_.%:/-]+$", "must be one host or pattern without quotes, such as %, 10.0.% or 10.0.0.0/16"),
    (
        r"^[A-Za-z0-9_][A-Za-z0-9_.@$+-]*$",
        "must be a user name without quotes: letters, digits, underscores and, after the first character, . @ $ + -",
    ),
];

/// The only pattern of a field without `maxLength`. The API server would find its regular expression too costly.
const METHOD: &str = r"^(GET|POST|PUT|PATCH|DELETE)$";

/// Adds the rule that explains the pattern of a schema, if it has one.
pub(crate) fn explain(schema: &mut Map<String, Value>) {
    let pattern = schema.get("pattern").and_then(Value::as_str);
    let Some((pattern, message)) = MESSAGES.into_iter().find(|(known, _)| Some(*known) == pattern) else { return };
    let rule = match pattern {
        METHOD => "self in ['GET', 'POST', 'PUT', 'PATCH', 'DELETE']".to_owned(),
        _ => format!("self.matches('{}')", pattern.replace('\\', r"\\")),
    };
    if let Value::Array(rules) = schema.entry("x-kubernetes-validations").or_insert_with(|| json!([])) {
        rules.push(json!({ "rule": rule, "message": message }));
    }
}
