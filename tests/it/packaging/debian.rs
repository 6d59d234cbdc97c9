//! Builds the Debian package, installs it into a temporary directory, runs its programs and removes it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{command, files, in_path, name, read, root, run_successfully};
use crate::support::cluster::program;

/// Builds the package with fast compression.
fn build(directory: &Path) -> PathBuf {
    let package = run_successfully(
        Command::new(root().join("scripts/build-deb"))
            .arg("--binary")
            .arg(program())
            .arg(directory)
            .env_remove("SOURCE_DATE_EPOCH")
            .env("DPKG_DEB_COMPRESSOR_TYPE", "gzip")
            .env("DPKG_DEB_COMPRESSOR_LEVEL", "1"),
    );
    PathBuf::from(package.trim_end())
}

/// A field of the control file.
fn field(package: &Path, name: &str) -> String {
    run_successfully(Command::new("dpkg-deb").arg("--field").arg(package).arg(name)).trim_end().to_owned()
}

#[test]
#[ignore = "make test-rest: dpkg"]
fn package_has_all_files() {
    let directory = tempfile::tempdir().unwrap();
    let package = build(directory.path());
    let version = field(&package, "Version");
    assert_eq!(version.rsplit_once('-').unwrap().0, env!("CARGO_PKG_VERSION"), "packaging/debian/changelog");
    assert!(name(&package).starts_with(&format!("etcdtop_{version}_")), "{}", package.display());
    assert!(field(&package, "Installed-Size").parse::<u64>().unwrap() > 1000);
    let contents = run_successfully(Command::new("dpkg-deb").arg("--contents").arg(&package));
    // Mode, owner and path of each file.
    let entries: Vec<_> = contents
        .lines()
        .map(|line| {
            let words: Vec<_> = line.split_whitespace().collect();
            (words[0], words[1], words[5..].join(" "))
        })
        .collect();
    let mode = |path: &str| entries.iter().find(|(_, _, p)| p == path).map(|(mode, _, _)| *mode);
    for (path, expected) in [
        ("./usr/bin/etcdtop", "-rwxr-xr-x"),
        ("./usr/bin/kubectl-etcdtop -> etcdtop", "lrwxrwxrwx"),
        ("./usr/bin/kubectl_complete-etcdtop", "-rwxr-xr-x"),
        ("./usr/share/man/man1/etcdtop.1.gz", "-rw-r--r--"),
        ("./usr/share/man/man1/etcdtop-snapshot-save.1.gz", "-rw-r--r--"),
        ("./usr/share/man/man1/kubectl-etcdtop.1.gz -> etcdtop.1.gz", "lrwxrwxrwx"),
        ("./usr/share/bash-completion/completions/etcdtop", "-rw-r--r--"),
        ("./usr/share/zsh/vendor-completions/_etcdtop", "-rw-r--r--"),
        ("./usr/share/fish/vendor_completions.d/etcdtop.fish", "-rw-r--r--"),
        ("./usr/share/doc/etcdtop/copyright", "-rw-r--r--"),
        ("./usr/share/doc/etcdtop/changelog.Debian.gz", "-rw-r--r--"),
        ("./usr/share/doc/etcdtop/docs/start/install.md", "-rw-r--r--"),
        ("./usr/share/doc/etcdtop/examples/kubernetes/base/defrag.yaml", "-rw-r--r--"),
        ("./etc/etcdtop/config.toml", "-rw-r--r--"),
        // The administrator may add a password.
        ("./etc/etcdtop/environment", "-rw-r-----"),
    ] {
        assert_eq!(mode(path), Some(expected), "{path} in:\n{contents}");
    }
    for unit in files("assets/systemd").iter().filter(|f| f.extension().is_some()) {
        assert!(mode(&format!("./usr/lib/systemd/system/{}", name(unit))).is_some(), "{}", unit.display());
    }
    for (mode, owner, path) in &entries {
        assert_eq!(*owner, "root/root", "{path}");
        assert!(mode.starts_with('l') || !mode[5..].contains('w'), "other users can write to {path}: {mode}");
        // The package enables no timer, and has no file in /usr/local.
        assert!(!path.contains("timers.target.wants") && !path.starts_with("./usr/local"), "{path}");
    }
    let conffiles =
        run_successfully(Command::new("dpkg-deb").args(["--info"]).arg(&package).arg("conffiles"));
    assert_eq!(
        conffiles.lines().collect::<Vec<_>>(),
        ["/etc/etcdtop/config.toml", "/etc/etcdtop/environment"]
    );
    for script in ["postinst", "prerm", "postrm"] {
        run_successfully(Command::new("sh").arg("-n").arg(root().join("packaging/debian").join(script)));
    }
    assert!(read("packaging/debian/copyright").contains("Permission is hereby granted, free of charge"));
}

/// The dependencies match the symbols that the program uses.
#[test]
#[ignore = "make test-rest: dpkg"]
fn package_depends_on_linked_libraries() {
    let directory = tempfile::tempdir().unwrap();
    let package = build(directory.path());
    let depends = field(&package, "Depends");
    let version_of = |library: &str| {
        depends.split(", ").find_map(|d| d.strip_prefix(&format!("{library} (>= "))?.strip_suffix(')'))
    };
    assert!(version_of("libc6").is_some_and(|v| v.starts_with("2.")), "{depends}");
    let shlibdeps =
        in_path("dpkg-shlibdeps").expect("dpkg-shlibdeps is missing: install the package dpkg-dev");
    let source = tempfile::tempdir().unwrap();
    fs::create_dir(source.path().join("debian")).unwrap();
    fs::write(
        source.path().join("debian/control"),
        "Source: etcdtop\n\nPackage: etcdtop\nArchitecture: any\n",
    )
    .unwrap();
    let expected =
        run_successfully(Command::new(shlibdeps).current_dir(source.path()).arg("-O").arg(program()));
    let expected = expected.trim().strip_prefix("shlibs:Depends=").unwrap();
    assert_eq!(expected.split(", ").count(), depends.split(", ").count(), "{expected}\n{depends}");
    for dependency in expected.split(", ") {
        let (library, min_version) = dependency.strip_suffix(')').unwrap().split_once(" (>= ").unwrap();
        let version = version_of(library).unwrap_or_else(|| panic!("no {library} in {depends}"));
        run_successfully(Command::new("dpkg").args(["--compare-versions", version, "ge", min_version]));
    }
}

#[test]
#[ignore = "make test-rest: dpkg"]
fn package_build_is_reproducible() {
    let directories = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let [one, two] = directories.each_ref().map(|f| fs::read(build(f.path())).unwrap());
    assert!(one == two, "two builds differ");
}

/// The files below a directory, without those in `var`, which belong to dpkg.
fn installed_files(root: &Path) -> Vec<String> {
    let found = run_successfully(Command::new("find").arg(root).args([
        "-mindepth",
        "1",
        "-not",
        "-type",
        "d",
        "-printf",
        "%P\n",
    ]));
    let mut found: Vec<_> = found.lines().filter(|l| !l.starts_with("var/")).map(str::to_owned).collect();
    found.sort();
    found
}

#[test]
#[ignore = "make test-rest: dpkg"]
fn package_installs_runs_and_is_removed_completely() {
    let directory = tempfile::tempdir().unwrap();
    let package = build(directory.path());
    let scratch = directory.path().join("scratch");
    for directory in ["var/lib/dpkg/info", "var/lib/dpkg/updates", "var/lib/dpkg/triggers", "var/log"] {
        fs::create_dir_all(scratch.join(directory)).unwrap();
    }
    for file in ["status", "available"] {
        fs::write(scratch.join("var/lib/dpkg").join(file), "").unwrap();
    }
    let dpkg = |args: &[&str]| {
        run_successfully(
            Command::new("dpkg")
                .arg(format!("--root={}", scratch.display()))
                // The directory has no libc and no programs for dpkg and its scripts. The test can also run without root.
                .args([
                    "--force-depends",
                    "--force-script-chrootless",
                    "--force-bad-path",
                    "--force-not-root",
                ])
                .args(["--no-triggers", "--log=/dev/null"])
                .args(args),
        )
    };
    dpkg(&["--install", package.to_str().unwrap()]);
    let status = fs::read_to_string(scratch.join("var/lib/dpkg/status")).unwrap();
    assert!(status.contains("Status: install ok installed"), "{status}");

    // The installed program runs under both names.
    let bin = scratch.join("usr/bin");
    for name in ["etcdtop", "kubectl-etcdtop"] {
        let version = run_successfully(command(bin.join(name)).arg("--version"));
        assert_eq!(version, format!("etcdtop {}\n", env!("CARGO_PKG_VERSION")));
    }
    let page = Command::new("gzip")
        .args(["-dc"])
        .arg(scratch.join("usr/share/man/man1/etcdtop.1.gz"))
        .output()
        .unwrap();
    assert_eq!(
        String::from_utf8(page.stdout).unwrap(),
        run_successfully(command(bin.join("etcdtop")).arg("man"))
    );
    for (shell, file) in [
        ("bash", "usr/share/bash-completion/completions/etcdtop"),
        ("zsh", "usr/share/zsh/vendor-completions/_etcdtop"),
        ("fish", "usr/share/fish/vendor_completions.d/etcdtop.fish"),
    ] {
        let completions = run_successfully(command(bin.join("etcdtop")).args(["completions", shell]));
        assert!(fs::read_to_string(scratch.join(file)).unwrap() == completions, "{file}");
    }
    run_successfully(
        Command::new("bash").arg("-n").arg(scratch.join("usr/share/bash-completion/completions/etcdtop")),
    );
    let summary = run_successfully(command(bin.join("etcdtop")).args(["replay", "--summary", "-o", "json"]));
    assert!(summary.contains("\"events\""), "{summary}");
    // The included config file is valid.
    let config = scratch.join("etc/etcdtop/config.toml");
    run_successfully(command(bin.join("etcdtop")).args(["config", "show", "--config"]).arg(&config));

    // Changes of the administrator are kept after a new installation and after the removal.
    let environment = scratch.join("etc/etcdtop/environment");
    let written = fs::read_to_string(&environment).unwrap() + "ETCDTOP_CONTEXT=prod\n";
    fs::write(&environment, &written).unwrap();
    dpkg(&["--install", package.to_str().unwrap()]);
    assert_eq!(fs::read_to_string(&environment).unwrap(), written);
    dpkg(&["--remove", "etcdtop"]);
    assert_eq!(installed_files(&scratch), ["etc/etcdtop/config.toml", "etc/etcdtop/environment"]);
    assert_eq!(fs::read_to_string(&environment).unwrap(), written);
    dpkg(&["--purge", "etcdtop"]);
    assert_eq!(installed_files(&scratch), Vec::<String>::new());
    assert!(!scratch.join("etc/etcdtop").exists());
}

/// The version of the package must be that of the program.
#[test]
#[ignore = "make test-rest: dpkg"]
fn package_build_refuses_another_program() {
    let directory = tempfile::tempdir().unwrap();
    let output = Command::new(root().join("scripts/build-deb"))
        .args(["--binary", "/bin/true"])
        .arg(directory.path())
        .output()
        .unwrap();
    assert!(
        !output.status.success() && installed_files(directory.path()).is_empty(),
        "{}",
        super::output_text(&output)
    );
}
