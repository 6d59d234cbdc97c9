//! A container for packaging tests: a root directory with the files, owners and permissions of a real host.

use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::common::run::{RunOutput, program};

/// A shell script that mounts the system directories into the root directory, changes to it and runs `setpriv`. The first three
/// arguments are the root directory, the path of etcdtop in it, and the real path of etcdtop. `setpriv` gets the others.
const ENTER: &str = r#"
set -e
root=$1 installed=$2 etcdtop=$3
shift 3
for directory in usr/lib usr/lib64 lib lib64 proc dev; do
  if [ -L /$directory ]; then
    [ -e $root/$directory ] || cp -P /$directory $root/$directory
  elif [ -d /$directory ]; then
    mkdir -p $root/$directory
    mount --rbind /$directory $root/$directory
  fi
done
mount_file() { mkdir -p "$(dirname "$2")"; : >>"$2"; mount --bind "$1" "$2"; }
mount_file "$(readlink -f /bin/sh)" $root/bin/sh
mount_file /usr/bin/setpriv $root/usr/bin/setpriv
mount_file $etcdtop $root$installed
exec /usr/sbin/chroot $root /usr/bin/setpriv "$@"
"#;

pub struct TestHost {
    root: TempDir,
}

/// How a program is started in the container.
pub struct HostCommand<'a> {
    /// The path of etcdtop in the container.
    pub etcdtop: &'a str,
    /// The capabilities of root, with the names of `setpriv`. `None`: all capabilities.
    pub capabilities: Option<&'a [&'a str]>,
    pub env: Vec<(String, String)>,
}

impl TestHost {
    pub fn new() -> Self {
        let host = Self { root: tempfile::tempdir().unwrap() };
        for directory in ["etc", "root", "tmp", "var/lib"] {
            std::fs::create_dir_all(host.path(directory)).unwrap();
        }
        host
    }

    /// Converts a path in the container to a path on this machine.
    pub fn path(&self, path: impl AsRef<Path>) -> PathBuf {
        self.root.path().join(path.as_ref().strip_prefix("/").unwrap_or(path.as_ref()))
    }

    /// Writes a file with this mode. The owner is set only if the test runs as root.
    pub fn write_file(&self, path: &str, contents: impl AsRef<[u8]>, mode: u32, owner: u32) {
        let file = self.path(path);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(&file, contents).unwrap();
        std::fs::set_permissions(&file, PermissionsExt::from_mode(mode)).unwrap();
        if rustix::process::geteuid().is_root() {
            chown(&file, Some(owner), Some(owner)).unwrap();
        }
    }

    /// Runs a command in the container as root.
    pub fn run(&self, start: &HostCommand<'_>, command: &[&str]) -> RunOutput {
        let namespaces = if rustix::process::geteuid().is_root() { "-m" } else { "-Urm" };
        let mut privileges = vec!["--no-new-privs".to_owned()];
        if let Some(capabilities) = start.capabilities {
            let kept = [&["-all"], capabilities].concat().join(",+");
            privileges.push(format!("--bounding-set={kept}"));
        }
        let output = Command::new("/usr/bin/unshare")
            .args([namespaces, "/bin/sh", "-c", ENTER, "sh"])
            .args([self.root.path(), Path::new(start.etcdtop), &program()])
            .args(privileges)
            .args(command)
            .env_clear()
            .envs(start.env.iter().cloned())
            .output()
            .unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
        let code = output.status.code().unwrap_or(-1);
        RunOutput { code, out: text(output.stdout), err: text(output.stderr) }
    }
}
