//! Finds the programs that only ignored tests may use.

use std::path::PathBuf;

use etcdtop::host::binaries::cache_directory;

/// Panics unless ignored tests are running. So `make test` cannot depend on this tool, even if the machine has it.
pub fn require_ignored(tool: &str) {
    let runs_ignored = std::env::args().any(|arg| arg == "--ignored" || arg == "--include-ignored");
    assert!(runs_ignored, "make test has no {tool}: mark this test with #[ignore]");
}

/// Searches for a program in `PATH`.
pub fn in_path(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|directory| directory.join(program)).find(|p| p.is_file())
}

/// A program from the cache of `tools/scripts/fetch-tools`, or else from `PATH`.
pub fn tool(program: &str) -> PathBuf {
    require_ignored(program);
    let fetched = cache_directory().join(program).join("bin").join(program);
    if fetched.is_file() {
        return fetched;
    }
    in_path(program).unwrap_or_else(|| {
        panic!("{program} is missing: install it with tools/scripts/fetch-tools {program}")
    })
}
