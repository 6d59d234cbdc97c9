//! Next steps for the etcd of this host.

use std::net::IpAddr;

use itertools::Itertools;

use super::change::{Change, harmless};
use super::next_step::{Means, NextStep};
use crate::model::host::ProcessState;
use crate::model::host::local_etcd::{BlockingProcess, DeniedFile, LocalEtcd};
use crate::model::host::settings::covers;
use crate::model::{Endpoint, MemberView};

/// Returns the look and the repair for a process that has ended without a word.
pub(crate) fn oom_advice() -> NextStep {
    let raise = Change::new("raise its memory limit, or give the host more memory");
    harmless!("look for an OOM kill").by_shell("dmesg").then(raise.only_if("if it was OOM-killed"))
}

impl BlockingProcess {
    /// Another program may be important, so the user must look at it first.
    pub fn advice(&self) -> NextStep {
        let pid = self.pid;
        let is_etcd = self.name.raw() == "etcd";
        let mut next = harmless!("identify the process").by_shell(format!("ps -fp {pid}"));
        if self.state == ProcessState::WaitsForIo {
            next = next
                .then(harmless!("look for disk errors").by_shell("dmesg"))
                .then(Change::new("repair the disk or its mount first").only_if("if there are any"));
        }
        let stop = if is_etcd && self.state == ProcessState::Suspended {
            Change::new("kill that process, which keeps its data").by_shell(format!("kill -9 {pid}"))
        } else if self.port.is_some() {
            Change::new("stop that process, or give it another port")
        } else {
            Change::new("stop that process")
        };
        if is_etcd && self.port.is_some() {
            return next.then(stop.only_if("if it is not the etcd that has your data"));
        }
        next.then(stop.measured())
    }
}

impl LocalEtcd {
    /// Returns the listed and the present peer URL of its row, if a distribution has given it another address
    /// of this host.
    pub(crate) fn address_change(&self, m: &MemberView) -> Option<(Endpoint, Endpoint)> {
        self.installation.kind.layout().launcher.as_ref()?;
        let settings = &self.settings.settings;
        let [old] = m.peer_urls.as_slice() else { return None };
        let old = Endpoint::parse(old.raw()).ok().filter(|url| url.host().parse::<IpAddr>().is_ok())?;
        let urls =
            ["initial-advertise-peer-urls", "listen-peer-urls"].map(|name| settings.urls(name)).concat();
        let mut external = urls.iter().filter(|url| !url.is_loopback());
        let new =
            external.find(|url| url.host().parse().is_ok_and(|ip| settings.addresses.contains(&ip)))?.clone();
        let is_served = urls.iter().any(|url| url.host() == old.host() || covers(url, &old));
        (!is_served).then_some((old, new))
    }
}

impl DeniedFile {
    pub fn advice(&self) -> NextStep {
        let mut next = NextStep::default();
        for same in self.repair.chunk_by(|a, b| a.text == b.text) {
            let command = same.iter().filter_map(|step| step.command.as_ref()).join(" && ");
            let means = if command.is_empty() { Means::Advice } else { Means::Shell(command) };
            next = next.then(Change::new(&same[0].text).by(means).measured());
        }
        next
    }
}
