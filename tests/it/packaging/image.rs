//! Checks the Dockerfile without a container engine: the manifests rely on these properties.

use std::process::Command;

use super::{output_text, read, root};

/// The instructions of the Dockerfile. Lines that end with a backslash are joined.
fn instructions() -> Vec<(String, String)> {
    let mut found: Vec<(String, String)> = Vec::new();
    let mut is_continued = false;
    for line in read("Dockerfile").lines().filter(|l| !l.trim_start().starts_with('#')) {
        let (text, continues) = line.strip_suffix('\\').map_or((line, false), |text| (text, true));
        if is_continued {
            found.last_mut().unwrap().1 += text;
        } else if let Some((word, rest)) = text.split_once(' ') {
            found.push((word.to_owned(), rest.to_owned()));
        }
        is_continued = continues;
    }
    found
}

/// The text of an instruction that is once in the last stage.
fn last_stage(word: &str) -> String {
    let all = instructions();
    let stage = all.iter().rposition(|(w, _)| w == "FROM").unwrap();
    let mut matching = all[stage..].iter().filter(|(w, _)| w == word);
    let (_, text) = matching.next().unwrap_or_else(|| panic!("no {word} in the last stage"));
    assert!(matching.next().is_none(), "{word} is there more than once");
    text.trim().to_owned()
}

#[test]
fn image_matches_the_manifests() {
    let entrypoint: Vec<String> = serde_json::from_str(&last_stage("ENTRYPOINT")).unwrap();
    assert_eq!(
        entrypoint,
        ["/usr/bin/etcdtop"],
        "the manifests only have arguments, so etcdtop must be the entry point"
    );
    // The image contains no shell, loader or library, so the program must be static and at the path of the entry point.
    assert_eq!(last_stage("FROM"), "scratch");
    assert_eq!(last_stage("COPY"), "--from=build /image/ /");
    let build: String = instructions().iter().filter(|(w, _)| w == "RUN").map(|(_, t)| t.as_str()).collect();
    for part in [
        &format!("/image{}", entrypoint[0]),
        "+crt-static",
        "statically linked",
        "--locked",
        "/image/etc/ssl/certs/ca-certificates.crt",
    ] {
        assert!(build.contains(part), "{part} is missing in: {build}");
    }
    // The manifests without root use this user, which must be able to write to the state directory.
    assert_eq!(last_stage("USER"), "65532:65532");
    assert!(build.contains("-o 65532 -g 65532 /image/var/lib/etcdtop"), "{build}");
    assert!(read("assets/kubernetes/secret/unprivileged.yaml").contains("runAsUser: 65532"));
    let env = last_stage("ENV");
    for variable in ["XDG_STATE_HOME=/var/lib", "XDG_DATA_HOME=/var/lib", "XDG_CONFIG_HOME=/etc"] {
        assert!(env.contains(variable), "{variable} is missing in: {env}");
    }
    let version = env!("CARGO_PKG_VERSION");
    assert!(last_stage("LABEL").contains(&format!("image.version=\"{version}\"")));
    assert!(read("packaging/drill.Dockerfile").contains(&format!("FROM etcdtop:{version}\n")));
    for base in ["defrag", "snapshot", "diagnose"] {
        assert!(
            read(format!("assets/kubernetes/base/{base}.yaml"))
                .contains(&format!("image: etcdtop:{version}\n"))
        );
    }
}

#[test]
fn commands_of_the_dockerfile_are_valid_shell() {
    let mut checked = 0;
    for (_, text) in instructions().iter().filter(|(word, _)| word == "RUN") {
        let output = Command::new("sh").args(["-n", "-c", text]).output().unwrap();
        assert!(output.status.success(), "{text}: {}", output_text(&output));
        checked += 1;
    }
    assert!(checked >= 3, "{checked}");
}

/// .dockerignore does not exclude a file that the build needs.
#[test]
fn docker_build_context_has_all_sources() {
    let ignored = read(".dockerignore");
    for needed in
        ["src", "assets", "benches", "tests", "tools", "docs", "Cargo.toml", "Cargo.lock", "README.md"]
    {
        assert!(root().join(needed).exists() && !ignored.lines().any(|l| l == needed), "{needed}");
    }
    assert!(
        ignored.lines().any(|l| l == "target"),
        "the build directory of the host must not be copied into the image"
    );
}
