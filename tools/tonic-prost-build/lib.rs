//! The calls that the build script of etcd-client makes, with protox in place of protoc.

use std::error::Error;

pub struct Builder(tonic_build::Builder);

pub fn configure() -> Builder {
    Builder(tonic_build::configure().codec_path("tonic_prost::ProstCodec"))
}

impl Builder {
    pub fn build_server(self, is_enabled: bool) -> Self {
        Self(self.0.build_server(is_enabled))
    }

    pub fn compile_protos(self, files: &[&str], includes: &[&str]) -> Result<(), Box<dyn Error>> {
        Ok(self.0.compile_fds(protox::compile(files, includes)?)?)
    }
}
