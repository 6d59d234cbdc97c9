//! Tests for everything that installs or runs etcdtop: man pages, kubectl plugin, systemd units, manifests and image.
//! Each command line in these files must parse.

mod image;
mod man;
mod plugin;
mod units;

use crate::common::repository::{files, flag, is_setting, name, read, root, seconds, understood};

#[test]
fn invalid_command_lines_fail_the_check() {
    let words = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
    understood(&words("snapshot save --verify full")).unwrap();
    assert!(understood(&words("snapshot save --verify some")).is_err());
    assert!(understood(&words("snapshot save --bogus")).is_err());
    assert_eq!(flag(&words("x --timeout 1h"), "--timeout"), Some("1h"));
    assert_eq!(flag(&words("x --timeout=65min y"), "--timeout"), Some("65min"));
    assert_eq!((seconds("1h"), seconds("65min"), seconds("90")), (3600, 3900, 90));
    assert!(is_setting("ETCDTOP_SNAPSHOT_DIR") && !is_setting("ETCDTOP_SNAPSHOT_DIRECTORY"));
}

/// Each packaging file is on the install pages, and each file on these pages exists.
#[test]
fn install_pages_name_existing_files() {
    for (page, directories) in [
        ("docs/start/install.md", &["assets/kubectl"][..]),
        ("docs/start/kubernetes.md", &[]),
        (
            "docs/guides/automation.md",
            &["assets/kubernetes/base", "assets/kubernetes/secret", "assets/systemd", "assets/cron"],
        ),
        ("docs/guides/prometheus.md", &["assets/prometheus"]),
    ] {
        let text = read(page);
        for file in directories.iter().flat_map(|directory| files(directory)) {
            assert!(text.contains(name(&file)), "{page} does not name {}", file.display());
        }
        for word in text.split(|c: char| c.is_whitespace() || "`()[],;".contains(c)) {
            let is_path = ["assets/", "tools/scripts/", "packaging/", "docs/"]
                .iter()
                .any(|directory| word.starts_with(directory));
            assert!(
                !is_path || root().join(word.trim_end_matches(['.', ':'])).exists(),
                "{word} does not exist"
            );
        }
    }
    assert!(
        read("README.md").contains("docs/start/install.md"),
        "README.md has no link to docs/start/install.md"
    );
}
