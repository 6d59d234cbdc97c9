//! Clients that list keys in a loop. Each one is a process, so that the Load screen shows it by its name.

use std::ffi::{CString, OsString};
use std::os::unix::process::CommandExt;
use std::process::Stdio;
use std::time::Duration;

use itertools::Itertools;
use tokio::time::sleep;

use crate::etcd::{ConnectionOptions, Dialer};
use crate::lab::error::ActionError::Impossible;
use crate::lab::error::ActionResult;
use crate::model::Endpoint;
use crate::os::runner::KillOnDrop;
use crate::os::set_process_name;
use crate::sandbox::{Sandbox, parse_endpoint};

/// With this hidden first argument, etcdtop is a reader.
pub const READER_ARGUMENT: &str = "__lab-reader";
/// A reader of this prefix gets about 3 MiB per second after [`super::fill_data::fill_with_pods`].
pub(crate) const ALL_PODS: &str = "/registry/pods/";
pub(crate) const ONE_POD: &str = "/registry/pods/shop/web-000";

const LIST_INTERVAL: Duration = Duration::from_millis(200);

/// Starts a reader on the first member. It stops with etcdtop, or when the result is dropped.
pub(crate) fn start(cluster: &Sandbox, name: &str, prefix: &str) -> ActionResult<KillOnDrop> {
    let program = cluster.launcher().ok_or(Impossible("the path of etcdtop is unknown"))?;
    let mut command = cluster.command(program)?;
    command.args([READER_ARGUMENT, name, cluster.members()[0].client.raw(), prefix]);
    command.process_group(0).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    Ok(KillOnDrop::spawn(command)?)
}

/// Reads until the process is killed. `args` are its name, an endpoint and a prefix.
///
/// # Errors
/// Fails if the arguments are not valid.
pub fn reader_main(args: impl Iterator<Item = OsString>) -> ActionResult {
    let Some((name, endpoint, prefix)) = args.flat_map(OsString::into_string).collect_tuple() else {
        return Err(Impossible("a reader needs a name, an endpoint and a prefix"));
    };
    set_process_name(&CString::new(name).unwrap_or_default())?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(list_forever(&parse_endpoint(&endpoint)?, &prefix));
    Ok(())
}

async fn list_forever(endpoint: &Endpoint, prefix: &str) {
    let dialer = Dialer::unchecked(ConnectionOptions::default());
    loop {
        if let Ok(connection) = dialer.connect(endpoint).await {
            while connection.read_and_discard(prefix).await.is_ok() {
                sleep(LIST_INTERVAL).await;
            }
        }
        sleep(LIST_INTERVAL).await;
    }
}
