//! Checks the Dockerfile without a container engine: the manifests rely on these properties.

use serde_json::Value;

use crate::common::repository::read;

/// The instructions of the Dockerfile. Lines that end with a backslash are joined.
fn instructions() -> Vec<(String, String)> {
    let mut found: Vec<(String, String)> = Vec::new();
    let mut is_continued = false;
    for line in read("packaging/Dockerfile").lines().filter(|l| !l.trim_start().starts_with('#')) {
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
    // The manifests without root use this user.
    assert_eq!(last_stage("USER"), "65532:65532");
    assert!(read("assets/kubernetes/secret/unprivileged.yaml").contains("runAsUser: 65532"));
    let env = last_stage("ENV");
    for variable in ["XDG_STATE_HOME=/var/lib", "XDG_DATA_HOME=/var/lib", "XDG_CONFIG_HOME=/etc"] {
        assert!(env.contains(variable), "{variable} is missing in: {env}");
    }
    let version = env!("CARGO_PKG_VERSION");
    assert!(last_stage("LABEL").contains(&format!("image.version=\"{version}\"")));
    assert!(read("packaging/drill.Dockerfile").contains(&format!("FROM etcdtop:{version}\n")));
    assert!(read("CHANGELOG.md").contains(&format!("\n## {version} - ")), "the changelog lacks this version");
    for base in ["defrag", "snapshot", "diagnose"] {
        assert!(
            read(format!("assets/kubernetes/base/{base}.yaml"))
                .contains(&format!("image: etcdtop:{version}\n"))
        );
    }
}

#[test]
fn image_and_its_examples_keep_the_snapshots_on_a_volume() {
    const STATE: &str = "/var/lib/etcdtop";
    assert_eq!(last_stage("VOLUME"), STATE);
    for file in ["packaging/Dockerfile", "docs/start/install.md"] {
        let text = read(file).replace("\\\n", "");
        let command = text.lines().find(|line| line.contains("docker run")).unwrap();
        assert!(command.contains(&format!(":{STATE} ")), "{command}");
    }
    let page = read("docs/start/kubernetes.md");
    let yaml = page.split("```yaml\n").nth(1).unwrap().split("```").next().unwrap();
    let pod: Value = serde_saphyr::from_str(yaml).unwrap();
    let find = |list: &Value, field: &str, value: &Value| {
        list.as_array().unwrap().iter().find(|item| item[field] == *value).unwrap().clone()
    };
    let mount = find(&pod["spec"]["containers"][0]["volumeMounts"], "mountPath", &STATE.into());
    assert_eq!(find(&pod["spec"]["volumes"], "name", &mount["name"])["hostPath"]["path"], STATE);
}
