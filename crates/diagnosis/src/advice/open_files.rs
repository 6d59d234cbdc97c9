//! The steps for a member with too many open files, most of which are connections of clients.

use std::net::IpAddr;

use itertools::Itertools;

use super::change::{Change, harmless};
use super::guide::ROLLING_RESTART;
use super::next_step::{NextStep, StepId};
use crate::model::MemberView;
use crate::model::endpoint::parse_urls;
use crate::model::text::shell_quoted;

pub(crate) fn find_client() -> NextStep {
    harmless!("find the client with many connections").by_shell("ss -tnp").with_id(StepId::FindClient)
}

pub(crate) fn repair_client() -> NextStep {
    Change::new("restart it, and have it repaired").only_if("if the client leaks connections")
}

pub(crate) fn raise_limit() -> NextStep {
    Change::new("raise {file_limit}, and restart etcd")
        .by(ROLLING_RESTART)
        .only_if("if the clients need their connections")
}

/// Returns the step that shows the process behind `client`, or `None` if the URL that it uses is unknown.
pub fn find_process(client: IpAddr, m: &MemberView) -> Option<NextStep> {
    let url = parse_urls(&m.client_urls).into_iter().filter(|url| !url.is_loopback()).exactly_one().ok()?;
    let command = format!("ss -tnp dst {}", shell_quoted(&url.host_and_port()));
    Some(harmless!("find the process that has these connections").by_shell(command).on(client.to_string()))
}
