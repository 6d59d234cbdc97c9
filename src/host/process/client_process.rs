//! Finds the program, the script and the service of a client on this host.
//!
//! An argument can be a password. So only the script of an interpreter is taken: its first argument that is not an
//! option. Only well-known options may come before it. It must have the extension of a script, or be the name of
//! the process.
//!
//! Example: `python3 -u /opt/sync.py --password x` has the script `/opt/sync.py`. `python3 -c CODE a.py` has none.

use std::path::Path;

use super::procfs::HostProcess;
use super::usage::groups::ProcessGroup;
use crate::host::files::{HostFiles, file_name};
use crate::model::UntrustedText;
use crate::model::host::clients::ClientProcess;

/// A version can follow the name.
const INTERPRETERS: [&str; 11] =
    ["bash", "dash", "java", "lua", "node", "perl", "php", "python", "ruby", "sh", "zsh"];
const EXTENSIONS: [&str; 10] = ["bash", "jar", "js", "lua", "mjs", "php", "pl", "py", "rb", "sh"];
/// After another option, the next argument can be its value, or belong to code that is not in a file.
const PLAIN_OPTIONS: [&str; 5] = ["-jar", "-server", "-u", "-w", "-x"];
/// The kernel keeps so many bytes of the name of a process.
const MAX_NAME_BYTES: usize = 15;

pub(super) fn read(process: &HostProcess) -> ClientProcess {
    let program = process.path("exe").read_link().ok();
    ClientProcess {
        program: program.map(|path| path.to_string_lossy().as_ref().into()),
        script: script_of(process),
        parent_script: process.parent().as_ref().and_then(script_of),
        group: ProcessGroup::find(&process.read("cgroup"))
            .map(|group| group.resolve_name(&HostFiles::this())),
    }
}

fn script_of(process: &HostProcess) -> Option<UntrustedText> {
    find_script(&process.name, &process.command_line()).map(UntrustedText::from)
}

fn find_script<'a>(name: &str, command_line: &'a [String]) -> Option<&'a str> {
    let (program, arguments) = command_line.split_first()?;
    let program = file_name(Path::new(program));
    if !INTERPRETERS.contains(&program.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.')) {
        return None;
    }
    let first = arguments.iter().position(|argument| !argument.starts_with('-'))?;
    let is_java_option =
        |option: &str| program == "java" && ["-D", "-X"].iter().any(|start| option.starts_with(start));
    if !arguments[..first]
        .iter()
        .all(|option| PLAIN_OPTIONS.contains(&option.as_str()) || is_java_option(option))
    {
        return None;
    }
    let script = arguments[first].as_str();
    if script.contains(|c: char| c.is_whitespace() || "=:;(".contains(c)) {
        return None;
    }
    let path = Path::new(script);
    let has_extension = path.extension().is_some_and(|own| EXTENSIONS.iter().any(|known| own == *known));
    let gives_name = file_name(path).bytes().take(MAX_NAME_BYTES).eq(name.bytes());
    if has_extension || gives_name { Some(script) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_script_of_an_interpreter_is_taken() {
        for (name, line, expected) in [
            ("python3", "/usr/bin/python3.13|-u|/opt/sync.py|--password|x", Some("/opt/sync.py")),
            ("java", "java|-Dpassword=x.jar|-jar|app.jar|secret", Some("app.jar")),
            (
                "nightly-report-",
                "/bin/sh|/etc/cron.daily/nightly-report-job|x",
                Some("/etc/cron.daily/nightly-report-job"),
            ),
            ("python3", "python3|-|secret.py", None),
            ("python3", "python3|-m|tool|secret.py", None),
            ("python3", "python3|-mtool|secret.py", None),
            ("bash", "bash|-xs|secret.sh", None),
            ("python3", "python3|-X|secret|a.py", None),
            ("bash", "bash|-ec|etcdctl --user root:secret put a < b.sh", None),
            ("etcdctl", "etcdctl|--password|secret.sh", None),
            ("python3", "python3", None),
        ] {
            let line: Vec<_> = line.split('|').map(String::from).collect();
            assert_eq!(find_script(name, &line), expected, "{line:?}");
        }
    }
}
