//! Tests of the pod specs and deadlines of hook Jobs.

use serde_json::{Value, json};

use super::{
    jobs::{
        options::{PodOptions, parse},
        pod::Setup,
    },
    *,
};
use crate::{controllers::hooks::spec::unsafe_shell_reference, testing::api_server::ApiServer};

fn key() -> ClusterKey {
    ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() }
}

/// Returns a hook with the action `what` that can abort a failover.
fn hook(what: &Value) -> Hook {
    let on_both = ["PreFailover", "PostFailover"];
    let mut hook = json!({ "name": "ask", "on": on_both, "failurePolicy": "Abort", "timeout": "5s", "retries": 2 });
    hook.as_object_mut().unwrap().extend(what.as_object().unwrap().clone());
    serde_json::from_value(hook).unwrap()
}

/// Returns the hook's Job as it is sent to the API server.
fn job(what: &Value, on: Event, template: Option<PodTemplateSpec>) -> Value {
    job_with(None, what, on, template)
}

fn job_with(options: Option<PodOptions>, what: &Value, on: Event, template: Option<PodTemplateSpec>) -> Value {
    let setup = Setup {
        image: "localhost/baton".to_owned(),
        pull_policy: None,
        pull_secrets: Vec::new(),
        service_account: "baton-job".to_owned(),
        cpu: "100m".to_owned(),
        memory: "64Mi".to_owned(),
        memory_limit: "256Mi".to_owned(),
        options,
    };
    let (key, run) = (key(), Run { hook: "ask".to_owned(), on });
    let occasion = HookInvocation { key: &key, uid: "uid", record: "shop-7", mark: "7", run: &run };
    let event_vars = [("BATON_REASON", "$(BATON_RECORD)".to_owned())];
    json!(jobs::job(&setup, &occasion.build(&hook(what), &event_vars, template)))
}

#[test]
fn hook_pods_are_restricted_and_have_no_token_by_default() {
    let name = json!({ "server": "10.0.0.53:53", "zone": "example", "name": "db.example" });
    let programs = [
        json!({ "http": { "url": "https://chat.example", "secretName": "key" } }),
        json!({ "sql": { "secretName": "platform", "statement": "SELECT 1" } }),
        json!({ "dns": { "rfc2136": name } }),
    ];
    let own = json!({ "job": { "image": "localhost/tools" } });
    for what in programs.iter().chain([&own]) {
        let pod = &job(what, Event::PostFailover, None)["spec"]["template"]["spec"];
        let account = (&pod["automountServiceAccountToken"], &pod["serviceAccountName"]);
        assert_eq!(account, (&json!(false), &Value::Null), "{what}");
        assert_eq!(pod["securityContext"], json!(restricted_pod_context()), "{what}");
        let mut rights = json!(restricted_container_context());
        if *what != own {
            rights["readOnlyRootFilesystem"] = json!(true);
        }
        assert_eq!(pod["containers"][0]["securityContext"], rights, "{what}");
    }
    let with_account = json!({ "job": { "image": "localhost/tools", "serviceAccountName": "dba" } });
    let pod = &job(&with_account, Event::PostFailover, None)["spec"]["template"]["spec"];
    assert_eq!((&pod["automountServiceAccountToken"], &pod["serviceAccountName"]), (&json!(true), &json!("dba")));
}

#[test]
fn variable_reference_in_a_shell_script_is_rejected() {
    let line = |command: &[&str], args: &[&str]| {
        unsafe_shell_reference(&hook(
            &json!({ "job": { "image": "localhost/tools", "command": command, "args": args } }),
        ))
    };
    let wanted =
        r#"the shell script uses $(BATON_REASON), which would run the value as code; write "$BATON_REASON" instead"#;
    let shells = ["sh -c", "/bin/sh -ce", "sh -cx", "bash -cl", "bash -euc", "sh -c -e", "busybox sh -c"];
    for shell in
        shells.into_iter().chain(["bash --login -c", "bash -euo pipefail -c", "timeout 5 /bin/sh -c", "env bash -c"])
    {
        let words: Vec<_> = shell.split(' ').chain(["tell $(date) '$(BATON_REASON)'", "sh"]).collect();
        for in_command in [0, 1, words.len()] {
            let (command, args) = words.split_at(in_command);
            assert_eq!(line(command, args).as_deref(), Some(wanted), "{command:?} {args:?}");
        }
    }
    assert!(line(&[], &["-c", "tell $(ORC_COMMAND)"]).is_some(), "the image may start a shell");
}

#[test]
fn variable_reference_as_a_program_argument_is_accepted() {
    let harmless: [(&[&str], &[&str]); 7] = [
        (&["sh", "-c", r#"tell "$(date)" "$BATON_REASON""#], &[]),
        (&["sh", "-c", r#"tell "$1""#, "sh", "$(BATON_REASON)"], &[]),
        (&["sh", "/app/tell.sh", "-c", "$(BATON_REASON)"], &[]),
        (&["/app/tell", "-c", "/etc/tell.yaml", "$(BATON_NEW_PRIMARY)"], &[]),
        (&["/app/tell", "-c", "$(BATON_CLUSTER)"], &[]),
        (&[], &["-c", "/etc/tell.yaml", "$(BATON_NEW_PRIMARY)"]),
        (&[], &["-cluster", "$(BATON_CLUSTER)"]),
    ];
    for (command, args) in harmless {
        let what = json!({ "job": { "image": "localhost/tools", "command": command, "args": args } });
        assert_eq!(unsafe_shell_reference(&hook(&what)), None, "{command:?} {args:?}");
    }
}

#[test]
fn retries_do_not_extend_the_deadline_of_a_hook_that_can_abort() {
    let (own, http) = (json!({ "image": "localhost/tools" }), json!({ "url": "https://chat.example" }));
    for what in [json!({ "job": own }), json!({ "http": http })] {
        let times = |on| {
            let spec = &job(&what, on, None)["spec"];
            [&spec["backoffLimit"], &spec["activeDeadlineSeconds"], &spec["template"]["spec"]["activeDeadlineSeconds"]]
                .map(|number| number.as_u64().unwrap())
        };
        assert_eq!(times(Event::PreFailover), [2, 5, 5]);
        assert_eq!(times(Event::PostFailover), [2, 3 * (5 + 60), 5], "includes the backoff between pods");
    }
}

/// Returns the pod of a hook Job whose PodTemplate has this `template`.
async fn pod_of(template: Value) -> Value {
    let (server, what) = (ApiServer::new(), json!({ "podTemplateName": "own" }));
    let mut stored = json!({ "apiVersion": "v1", "kind": "PodTemplate" });
    (stored["metadata"], stored["template"]) = (json!({ "name": "own", "namespace": "prod" }), template);
    server.put("podtemplates", &stored);
    let read = super::template(&server.client(), &key(), &hook(&what)).await.unwrap();
    job(&what, Event::PostFailover, read)["spec"]["template"].clone()
}

#[tokio::test]
async fn pod_template_is_preserved_and_gets_the_event_variables() {
    let mut own = json!({ "name": "own", "image": "localhost/tools", "env": [{ "name": "MODE", "value": "fast" }] });
    own["terminationMessagePolicy"] = json!("File");
    let (labels, notes) = (json!({ "team": "dba", "mysql.baton.dev/hook": "other" }), json!({ "mesh/inject": "no" }));
    let metadata = json!({ "labels": labels, "annotations": notes });
    let spec = json!({ "serviceAccountName": "dba", "containers": [own] });
    let found = pod_of(json!({ "metadata": metadata, "spec": spec })).await;
    let labels = json!({
        "team": "dba",
        "mysql.baton.dev/cluster": "shop",
        "mysql.baton.dev/record": "shop-7",
        "mysql.baton.dev/hook": "ask",
    });
    assert_eq!(found["metadata"], json!({ "labels": labels, "annotations": notes }));
    let pod = &found["spec"];
    assert_eq!((&pod["serviceAccountName"], &pod["securityContext"]), (&json!("dba"), &Value::Null));
    assert_eq!((&pod["restartPolicy"], &pod["activeDeadlineSeconds"]), (&json!("Never"), &json!(5)));
    let env = json!([
        { "name": "BATON_REASON", "value": "$$(BATON_RECORD)" },
        { "name": "BATON_TIMEOUT_SECONDS", "value": "4" },
        { "name": "MODE", "value": "fast" },
    ]);
    assert_eq!(pod["containers"][0]["env"], env);
    assert_eq!(pod["containers"][0]["terminationMessagePolicy"], "FallbackToLogsOnError", "the log tail is reported");
}

#[tokio::test]
async fn pod_template_gets_a_token_only_if_it_asks_for_one() {
    for (spec, token) in [
        (json!({ "containers": [] }), json!(false)),
        (json!({ "containers": [], "automountServiceAccountToken": true }), json!(true)),
        (json!({ "containers": [], "serviceAccountName": "dba" }), Value::Null),
        (json!({ "containers": [], "serviceAccountName": "dba", "automountServiceAccountToken": false }), json!(false)),
    ] {
        let found = pod_of(json!({ "spec": spec })).await;
        assert_eq!(found["spec"]["automountServiceAccountToken"], token, "{spec}");
    }
}

#[test]
fn pod_options_apply_to_every_kind_of_hook() {
    let options = PodOptions {
        placement: Default::default(),
        waiting: 0,
        labels: parse(r#"{"sidecar.istio.io/inject": "false", "mysql.baton.dev/hook": "other"}"#).unwrap(),
        annotations: parse(r#"{"linkerd.io/inject": "disabled"}"#).unwrap(),
        security_context: Some(parse(r#"{"runAsUser": 1234}"#).unwrap()),
        resources: Some(parse(r#"{"limits": {"cpu": "1"}}"#).unwrap()),
        hook_resources: Some(parse(r#"{"requests": {"memory": "1Gi"}}"#).unwrap()),
    };
    let pod = |what: &Value, template| {
        let pod = job_with(Some(options.clone()), what, Event::PostFailover, template)["spec"]["template"].take();
        assert_eq!(pod["metadata"]["labels"]["sidecar.istio.io/inject"], "false", "{what}");
        assert_eq!(pod["metadata"]["labels"]["mysql.baton.dev/hook"], "ask", "{what}");
        pod
    };
    let built_in =
        json!({ "requests": { "cpu": "100m", "memory": "64Mi" }, "limits": { "cpu": "1", "memory": "256Mi" } });
    let context = json!({ "runAsUser": 1234, "runAsNonRoot": true, "seccompProfile": { "type": "RuntimeDefault" } });
    for (what, resources) in [
        (json!({ "http": { "url": "https://chat.example" } }), &built_in),
        (json!({ "sql": { "secretName": "platform", "statement": "SELECT 1" } }), &built_in),
        (json!({ "dns": { "rfc2136": { "server": "ns.example:53", "zone": "example" } } }), &built_in),
        (json!({ "job": { "image": "localhost/tools" } }), &json!({ "requests": { "memory": "1Gi" } })),
    ] {
        let pod = pod(&what, None);
        assert_eq!(pod["metadata"]["annotations"], json!({ "linkerd.io/inject": "disabled" }), "{what}");
        assert_eq!(pod["spec"]["securityContext"], context, "{what}");
        assert_eq!(pod["spec"]["containers"][0]["resources"], *resources, "{what}");
    }
    let template = json!({ "metadata": { "annotations": { "linkerd.io/inject": "enabled" } },
        "spec": { "containers": [{ "name": "own" }] } });
    let pod = pod(&json!({ "podTemplateName": "own" }), Some(serde_json::from_value(template).unwrap()));
    assert_eq!(pod["metadata"]["annotations"], json!({ "linkerd.io/inject": "enabled" }));
    assert!(pod["spec"]["securityContext"].is_null() && pod["spec"]["containers"][0]["resources"].is_null(), "{pod}");
}

/// Expands `$(NAME)` and `$$` as the kubelet does.
fn expanded(text: &str, env: &std::collections::BTreeMap<String, String>) -> String {
    let reference = regex::Regex::new(r"\$\$|\$\(([^)]*)\)").unwrap();
    let value = |found: &regex::Captures<'_>| match found.get(1) {
        None => "$".to_owned(),
        Some(name) => env.get(name.as_str()).cloned().unwrap_or_else(|| found[0].to_owned()),
    };
    reference.replace_all(text, value).into_owned()
}

/// Runs `container` as a `job` hook and from a PodTemplate, with `reason`. Returns its output, which must be the same.
fn output(container: &Value, reason: &str) -> String {
    let (key, run) = (key(), Run { hook: "ask".to_owned(), on: Event::PostFailover });
    let occasion = HookInvocation { key: &key, uid: "uid", record: "shop-7", mark: "7", run: &run };
    let mut container = container.clone();
    (container["name"], container["image"]) = (json!("own"), json!("localhost/tools"));
    let template = serde_json::from_value(json!({ "spec": { "containers": [container] } })).unwrap();
    let kinds = [(json!({ "job": container }), None), (json!({ "podTemplateName": "own" }), Some(template))];
    let [of_job, of_template] = kinds.map(|(what, template)| {
        let pod = match occasion.build(&hook(&what), &[("BATON_REASON", reason.to_owned())], template).work {
            Work::HookContainer(pod) => *pod,
            Work::Owners(template) => template.spec.unwrap(),
            Work::Program(_) => panic!("{what}"),
        };
        let container = &pod.containers[0];
        let mut env = std::collections::BTreeMap::new();
        for variable in container.env.iter().flatten() {
            env.insert(variable.name.clone(), expanded(variable.value.as_deref().unwrap(), &env));
        }
        let words = container.command.iter().chain(&container.args).flatten();
        let words: Vec<_> = words.map(|word| expanded(word, &env)).collect();
        let output = std::process::Command::new(&words[0]).args(&words[1..]).envs(&env).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    });
    assert_eq!(of_job, of_template);
    of_job
}

#[test]
fn a_reference_to_the_reason_never_runs_in_a_shell() {
    let renamed = json!([{ "name": "A", "value": "$(BATON_REASON)" }, { "name": "B", "value": "$(A)" }]);
    let embedded = json!([{ "name": "A", "value": "echo $(BATON_REASON)" }]);
    for container in [
        json!({ "command": ["bash", "-O", "extglob", "-c"], "args": ["echo $(BATON_REASON)"] }),
        json!({ "command": ["sh", "-c", "echo \"$(B)\""], "env": renamed }),
        json!({ "command": ["sh", "-c", "eval \"$A\""], "env": embedded }),
        json!({ "command": ["env", "A=echo $(BATON_REASON)", "sh", "-c", "echo \"$A\" | sh"] }),
        json!({ "command": ["sh", "-c", "eval \"echo '$1'\"", "sh", "$(BATON_REASON)"] }),
    ] {
        // If the shell executes the injected text, `expr` prints 42.
        for reason in ["$(expr 40 + 2)", "`expr 40 + 2`", "a'; expr 40 + 2; echo '", "a\"\nexpr 40 + 2 #"] {
            let output = output(&container, reason);
            assert!(output.contains("expr 40 + 2") && !output.contains("42"), "{container}: {output}");
        }
        assert_eq!(output(&container, "disk full: db-1"), "disk full: db-1\n");
    }
}

#[test]
fn variables_keep_the_exact_reason() {
    let reason = "it's $(BATON_RECORD);\n$$";
    let script = r#"printf %s "$BATON_REASON|$A|" '$$(BATON_REASON)'"#;
    let container = json!({ "command": ["sh", "-c", script], "env": [{ "name": "A", "value": "$(BATON_REASON)" }] });
    assert_eq!(output(&container, reason), format!("{reason}|{reason}|$(BATON_REASON)"));
}
