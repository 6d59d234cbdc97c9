//! Reads disk, memory, flags and log of the members that run on this host.
//! Nothing is read until a caller asks for it.

pub(super) mod clients;
pub(super) mod logs;
pub(super) mod reading;

use std::cell::LazyCell;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use itertools::Itertools;
use jiff::Timestamp;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use crate::host::{
    ConnectionReader, ConsumerReader, HostFiles, HostProcess, HostReader, SoughtMember, ValueReader,
    find_processes,
};
use crate::model::host::clients::ClientLoad;
use crate::model::host::usage::HostUsage;
use crate::model::host::{DiskError, HostValue, MemberHost, TIMED_OUT};
use crate::model::{ClusterEvidence, ClusterView, Ordered};
use crate::os::blocking::BlockingState;
use clients::ClientMeter;
use logs::LogPoller;
use reading::{HostDemand, READ_TIMEOUT, RowKey, key_of};

pub(super) type ClientReaders = BlockingState<HashMap<RowKey, (ConnectionReader, ClientMeter)>>;
type ClientReadings = HashMap<RowKey, Arc<HostValue<Vec<ClientLoad>>>>;
type Readings = HashMap<RowKey, Arc<HostValue<MemberHost>>>;

#[derive(Clone, Debug, Default)]
pub(super) struct HostPoller {
    /// Takes the sample for each reading of the members, and for each reading of the process table.
    pub(super) reader: HostReader,
    members: BlockingState<LocalMembers>,
    /// These are apart from `members`, so that the log can be read while the data disk hangs.
    processes: Arc<Mutex<Vec<(RowKey, HostProcess)>>>,
    pub(super) logs: LogPoller,
    readings: Arc<Mutex<Readings>>,
    /// The task that reads the clients owns them, so they disappear with it.
    clients: Arc<Mutex<Weak<ClientReadings>>>,
    /// The same for the usage of all processes.
    pub(super) usage: watch::Sender<Weak<HostValue<HostUsage>>>,
}

impl HostPoller {
    fn readings(&self) -> MutexGuard<'_, Readings> {
        self.readings.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the last readings to a view.
    pub(super) fn attach(&self, evidence: &mut ClusterEvidence) {
        self.logs.attach(evidence);
        self.attach_sample(evidence);
        let readings = self.readings();
        let clients =
            self.clients.lock().unwrap_or_else(PoisonError::into_inner).upgrade().unwrap_or_default();
        for index in 0..evidence.members.len() {
            let Some(key) = key_of(&evidence.members[index]) else { continue };
            let own = evidence.of_mut(index);
            own.host = readings.get(&key).cloned();
            own.clients = clients.get(&key).cloned();
        }
    }

    pub(super) fn attach_sample(&self, evidence: &mut ClusterEvidence) {
        evidence.host_totals = self.reader.totals();
        evidence.host_usage = self.usage.borrow().upgrade();
    }

    /// Uses the processes that [`Self::read`] has found. Views have the clients until the result is dropped.
    pub(super) async fn read_clients(
        &self,
        readers: &ClientReaders,
        evidence: Arc<ClusterEvidence>,
    ) -> Arc<ClientReadings> {
        let processes = self.processes.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let readings = readers.run(READ_TIMEOUT, move |readers| {
            readers.retain(|key, (reader, _)| processes.contains(&(key.clone(), reader.process.clone())));
            let mut readings = ClientReadings::new();
            for (key, process) in processes.into_iter().filter(|(_, process)| process.is_running()) {
                let Some(m) = evidence.members.iter().find(|m| key_of(m).as_ref() == Some(&key)) else {
                    continue;
                };
                let (reader, meter) = readers
                    .entry(key.clone())
                    .or_insert_with(|| (ConnectionReader::new(process), ClientMeter::default()));
                let now = Timestamp::now();
                let mut clients = reader.read(&key.0).map(|connections| meter.measure(now, m, &connections));
                if let Ok(loads) = &mut clients {
                    reader.add_processes(loads);
                }
                readings.insert(key, Arc::new(clients));
            }
            readings
        });
        let readings = Arc::new(readings.await.unwrap_or_default());
        *self.clients.lock().unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(&readings);
        readings
    }

    /// Uses the processes and disks that [`Self::read`] has found. Views have the usage until the result is dropped.
    pub(super) async fn read_usage(
        &self,
        consumers: &BlockingState<ConsumerReader>,
        evidence: &ClusterEvidence,
    ) -> Arc<HostValue<HostUsage>> {
        let hosts = self.readings().values().filter_map(|host| host.as_ref().clone().ok()).collect_vec();
        let inspected = evidence.local_etcd.as_ref().and_then(|etcd| etcd.pid());
        let members = hosts.iter().map(|host| host.pid).chain(inspected).collect_vec();
        let data_dir = evidence.local_etcd.as_ref().and_then(|etcd| etcd.storage.data_dir.clone());
        let stopped_dir = if hosts.is_empty() { data_dir } else { None };
        let disks = hosts.into_iter().flat_map(|host| host.disk).flat_map(|disk| disk.disks);
        let disks = disks.ordered_by(|a, b| a.number.cmp(&b.number)).dedup().collect_vec();
        let reader = self.reader.clone();
        let usage = consumers.run(READ_TIMEOUT, move |consumers| {
            let sample = reader.read(&HostFiles::this());
            match stopped_dir {
                Some(data_dir) => consumers.read_with_directory(&sample, &members, &data_dir),
                None => consumers.read(&sample, &members, &disks),
            }
        });
        let usage = Arc::new(usage.await.ok_or(TIMED_OUT));
        self.usage.send_replace(Arc::downgrade(&usage));
        usage
    }

    pub(super) async fn read(&self, view: &ClusterView) {
        self.read_values(view, Arc::default()).await;
    }

    /// Reads the values and the logs at the same time.
    pub(super) async fn read_with_logs(&self, evidence: &ClusterEvidence) {
        let searched = Arc::new(Notify::new());
        let logs = async {
            // If the search hangs, the processes of the last one are used.
            let _ = timeout(READ_TIMEOUT, searched.notified()).await;
            self.read_logs(evidence, HostDemand::Findings).await;
        };
        tokio::join!(self.read_values(evidence, Arc::clone(&searched)), logs);
    }

    /// Notifies `searched` when the processes of the members are known.
    async fn read_values(&self, view: &ClusterView, searched: Arc<Notify>) {
        let sought: Vec<_> = view.members.iter().filter_map(SoughtMember::from_view).collect();
        let processes = Arc::clone(&self.processes);
        let reader = self.reader.clone();
        let read = self.members.run(READ_TIMEOUT, move |members| {
            let found = members.find(sought);
            *processes.lock().unwrap_or_else(PoisonError::into_inner) = found;
            searched.notify_one();
            members.read(&reader)
        });
        match read.await {
            Some(readings) => *self.readings() = readings,
            None => {
                for host in self.readings().values_mut().flat_map(Arc::make_mut) {
                    host.disk = Err(DiskError::TimedOut);
                }
            }
        }
    }

    /// Uses the processes that [`Self::read`] has found.
    pub(super) async fn read_logs(&self, evidence: &ClusterEvidence, demand: HostDemand) {
        let processes = self.processes.lock().unwrap_or_else(PoisonError::into_inner).clone();
        self.logs.read(evidence, processes, demand).await;
    }
}

#[derive(Debug, Default)]
struct LocalMembers {
    sought: Vec<SoughtMember>,
    /// The entries are in the order of `sought`. A member on another host has `None`.
    found: Vec<Option<HostValue<ValueReader>>>,
}

impl LocalMembers {
    /// The search reads all of `/proc`, so it is repeated only after a member has changed or its process has
    /// ended.
    fn find(&mut self, sought: Vec<SoughtMember>) -> Vec<(RowKey, HostProcess)> {
        if sought != self.sought || !self.processes().all(HostProcess::is_running) {
            let mut before = std::mem::take(&mut self.found);
            self.found =
                find_processes(&sought).into_iter().map(|p| Some(p?.map(ValueReader::new))).collect();
            for reader in self.found.iter_mut().flatten().flatten() {
                if let Some(old) =
                    before.iter_mut().flatten().flatten().find(|old| old.process == reader.process)
                {
                    reader.take_counters(old);
                }
            }
            self.sought = sought;
        }
        let processes = self.sought.iter().zip(&self.found).filter_map(|(member, found)| {
            Some(((member.endpoint.clone(), member.id), found.as_ref()?.as_ref().ok()?.process.clone()))
        });
        processes.collect()
    }

    fn read(&mut self, host: &HostReader) -> Readings {
        // A host without a member needs no sample.
        let sample = LazyCell::new(|| host.read(&HostFiles::this()));
        let mut readings = Readings::new();
        for (member, found) in self.sought.iter().zip(&mut self.found) {
            let reading = match found {
                Some(Ok(reader)) => Ok(reader.read(&sample)),
                Some(Err(reason)) => Err(*reason),
                None => continue,
            };
            readings.insert((member.endpoint.clone(), member.id), Arc::new(reading));
        }
        readings
    }

    fn processes(&self) -> impl Iterator<Item = &HostProcess> {
        self.found.iter().flatten().flatten().map(|reader| &reader.process)
    }
}
