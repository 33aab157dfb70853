//! Tests that krew installs the package from `dev/krew.sh` and that the installed kubectl plugin runs.

use std::{fs, path::Path, process::Command};

use baton::testing::{folder::Folder, process::run};
use serde_json::Value;

#[test]
fn krew_installs_the_plugin() {
    let folder = Folder::new().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    fs::write(path("program"), "#!/bin/sh\necho \"$(basename \"$0\") $*\"\n").unwrap();
    let platforms = ["linux-amd64", "linux-arm64", "windows-amd64"].map(|name| format!("{name}={}", path("program")));
    let [first, second, third] = platforms.each_ref().map(String::as_str);
    let pack = concat!(env!("CARGO_MANIFEST_DIR"), "/dev/krew.sh");
    let manifest = run(pack, &["https://example.org/v1/", &path(""), first, second, third]).unwrap();
    fs::write(path("baton.yaml"), &manifest).unwrap();
    // krew accepts any description, but the krew index requires a short one that fits on a line.
    let manifest: Value = serde_saphyr::from_str(&manifest).unwrap();
    let short = manifest["spec"]["shortDescription"].as_str().unwrap();
    assert!(short.len() <= 50 && !short.ends_with('.'), "{short}");
    assert_eq!(manifest["spec"]["version"], format!("v{}", env!("CARGO_PKG_VERSION")));
    assert_eq!(manifest["spec"]["platforms"][2]["bin"], "kubectl-baton.exe");

    let programs = run(concat!(env!("CARGO_MANIFEST_DIR"), "/dev/packages/build.sh"), &[]).unwrap();
    let platform = if cfg!(target_arch = "aarch64") { "linux-arm64" } else { "linux-amd64" };
    let (manifest, archive) = (path("baton.yaml"), path(&format!("kubectl-baton-{platform}.tar.gz")));
    let installed = Command::new(Path::new(programs.trim()).join("krew"))
        .args(["install", "--manifest", &manifest, "--archive", &archive])
        .env("KREW_ROOT", path("krew"))
        .output()
        .unwrap();
    let stderr_text = String::from_utf8_lossy(&installed.stderr);
    assert!(installed.status.success() && stderr_text.contains("Installed plugin: baton"), "{stderr_text}");
    let output = Command::new(path("krew/bin/kubectl-baton")).arg("status").output().unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap(), "kubectl-baton status\n");
    let licence = format!("krew/store/baton/v{}/LICENSE", env!("CARGO_PKG_VERSION"));
    assert!(Path::new(&path(&licence)).exists());
}
