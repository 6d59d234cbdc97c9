//! Functions for all fuzz targets. When a target starts, it writes its seeds, which come from files of the repository.

pub mod bbolt_file;
pub mod dashboard;
pub mod plain_recording;

use std::fs;
use std::path::{Path, PathBuf};

use clap::Parser;
use etcdtop::cli::{self, Cli, Exit};

/// Writes the first inputs of a target into its corpus directory.
pub fn write_seeds(target: &str, seeds: impl IntoIterator<Item = Vec<u8>>) {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(target);
    fs::create_dir_all(&directory).unwrap();
    for (i, seed) in seeds.into_iter().enumerate() {
        fs::write(directory.join(format!("seed-{i}")), seed).unwrap();
    }
}

/// Creates a temporary directory for the files that etcdtop reads. `tools/scripts/fuzz` removes it.
pub fn directory() -> PathBuf {
    let directory = std::env::temp_dir().join(format!("etcdtop-fuzz-{}", std::process::id()));
    fs::create_dir_all(&directory).unwrap();
    directory
}

/// Selects one of several slow readers for an input. Almost every mutation changes the choice.
pub fn choose<'a, T>(choices: &'a [T], input: &[u8]) -> &'a T {
    let mut checksum = flate2::Crc::new();
    checksum.update(input);
    &choices[checksum.sum() as usize % choices.len()]
}

/// A command of etcdtop that runs for each input.
pub struct FuzzCommand(Cli);

impl FuzzCommand {
    /// Parses the arguments. The command uses an empty config file.
    pub fn new(arguments: &[&str]) -> Self {
        let config = directory().join("empty.toml");
        fs::write(&config, "").unwrap();
        let program = ["etcdtop", "--config", config.to_str().unwrap()];
        Self(Cli::parse_from(program.iter().chain(arguments)))
    }

    pub fn run(&self) -> Exit {
        cli::run(&self.0)
    }
}
