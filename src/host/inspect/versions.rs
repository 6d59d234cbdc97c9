//! Finds the version of etcd that an image or a program has. It runs neither.

use std::io::{BufRead, BufReader, Read};
use std::path::Path;

use crate::model::host::files::release_number;
use crate::os::files;

/// Go lists the modules of a program in it. etcd has this one from 3.5 on.
const API_MODULE: &[u8] = b"dep\tgo.etcd.io/etcd/api/v3\t";
const MAX_PROGRAM_SIZE: u64 = 64 << 20;

/// With a digest, the kubelet ignores the tag.
pub(super) fn image_version(image: &str) -> Option<String> {
    if image.contains('@') {
        return None;
    }
    let (_, tag) = image.rsplit_once(':')?;
    release_number(tag).map(str::to_owned)
}

pub(super) fn program_version(path: &Path) -> Option<String> {
    let program = BufReader::new(files::open(path).ok()?.take(MAX_PROGRAM_SIZE));
    let line = program.split(b'\n').map_while(Result::ok).find(|line| line.starts_with(API_MODULE))?;
    release_number(str::from_utf8(&line[API_MODULE.len()..]).ok()?).map(str::to_owned)
}
