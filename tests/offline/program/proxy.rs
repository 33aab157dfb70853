//! Tests which connection `kubectl baton` and the operator open when proxy variables are set.

use std::{
    fs,
    io::Read,
    net::TcpListener,
    process::{Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use baton::testing::folder::Folder;

use super::{DEADLINE, KUBECONFIG};

/// The resolver maps this name to 127.0.0.1 without DNS, but the proxy rules do not treat it as a loopback address.
const REMOTE: &str = "127.1";
const PLUGIN: &[&str] = &["kubectl", "status"];
const OPERATOR: &[&str] =
    &["operator", "--health-address=127.0.0.1:0", "--metrics-address=127.0.0.1:0", "--admin-address=127.0.0.1:0"];

/// Runs the program and returns how it first connects: `direct`, `CONNECT` or `SOCKS`. `PROXY` in a value of `env` is
/// replaced with the address of the proxy.
fn route(args: &[&str], host: &str, env: &[(&str, &str)]) -> &'static str {
    let [api, proxy] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let folder = Folder::new().unwrap();
    let (kubeconfig, log) = (folder.path().join("kubeconfig"), folder.path().join("log"));
    let server = format!(r#""https://{host}:{}", "tls-server-name": "api""#, api.local_addr().unwrap().port());
    let authority = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/operator/other-ca.crt");
    let server = format!(r#"{server}, "certificate-authority": "{authority}""#);
    fs::write(&kubeconfig, KUBECONFIG.replace(r#""http://127.0.0.1:1""#, &server)).unwrap();
    let address = proxy.local_addr().unwrap().to_string();
    let mut command = Command::new(env!("CARGO_BIN_EXE_baton"));
    command.args(args).env_clear().env("KUBECONFIG", kubeconfig);
    command.envs(env.iter().map(|(name, value)| (name, value.replace("PROXY", &address))));
    let mut child = command.stdout(Stdio::null()).stderr(fs::File::create(&log).unwrap()).spawn().unwrap();
    let started = Instant::now();
    api.set_nonblocking(true).unwrap();
    proxy.set_nonblocking(true).unwrap();
    let route = loop {
        let exited = child.try_wait().unwrap().is_some();
        if api.accept().is_ok() {
            break Some("direct");
        }
        if let Ok((mut stream, _)) = proxy.accept() {
            let mut first = [0];
            stream.set_read_timeout(Some(DEADLINE)).unwrap();
            break stream.read_exact(&mut first).ok().map(|()| if first == [5] { "SOCKS" } else { "CONNECT" });
        }
        if exited || started.elapsed() > DEADLINE {
            break None;
        }
        sleep(Duration::from_millis(10));
    };
    drop(child.kill());
    child.wait().unwrap();
    route.unwrap_or_else(|| panic!("no connection with {env:?}: {}", fs::read_to_string(log).unwrap()))
}

#[test]
fn proxy_variables_have_the_same_effect_as_in_kubectl() {
    for args in [PLUGIN, OPERATOR] {
        for (host, proxy, no_proxy, expected) in [
            (REMOTE, "http://PROXY", "", "CONNECT"),
            (REMOTE, "PROXY", "", "CONNECT"),
            (REMOTE, "socks5://PROXY", "", "SOCKS"),
            (REMOTE, "http://PROXY", REMOTE, "direct"),
            (REMOTE, "http://PROXY", "localhost,127.0.0.1", "CONNECT"),
            (REMOTE, "http://PROXY", ",127.1,", "direct"),
            (REMOTE, "http://PROXY", ".corp.example,", "CONNECT"),
            ("127.0.0.1", "http://PROXY", "", "direct"),
        ] {
            let env = [("HTTPS_PROXY", proxy), ("NO_PROXY", no_proxy)];
            assert_eq!(route(args, host, &env), expected, "{args:?} to {host} with {env:?}");
        }
    }
}
