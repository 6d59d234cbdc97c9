//! The results of the stages of the incident. Each stage makes one value, and the finding stores it.

use crate::advice::next_step::NextStep;
use crate::model::Sentence;
use crate::model::host::clients::ClientName;
use crate::model::host::settings::place::SettingPlace;
use crate::model::host::usage::{ConsumerName, Resource};

/// The service, pod, container or program that is or was the checked cause of a shortage.
#[derive(Clone, Debug, PartialEq)]
pub struct Culprit {
    /// Its identity. Compare this, because two consumers can have the same label.
    pub consumer: ConsumerName,
    /// The displayed name, such as `dd (pid 7)`.
    pub label: String,
    /// Its use, as a sentence. The timeline and recordings have this sentence, and no other consumer.
    pub line: Sentence,
    /// Whether the user must not stop it.
    pub is_essential: bool,
    pub resource: Resource,
}

/// The result of the search for the consumers of a disk, the CPUs or the memory.
#[derive(Clone, Debug, PartialEq)]
pub struct ResourceReport {
    pub resource: Resource,
    /// Whether the cause or the signal of the finding names the resource. Otherwise it is only suspected.
    pub is_proven: bool,
    /// Whether a member of the finding runs on this host. Only such a member has a culprit.
    pub is_on_this_host: bool,
    pub culprit: Option<Culprit>,
    /// What the culprit and the suspects use. These lines stand before those of the rule.
    pub culprit_observations: Vec<Sentence>,
    /// What the host shows without a culprit.
    pub other_observations: Vec<Sentence>,
    /// The consumers in the observations.
    pub consumers: Vec<ConsumerName>,
    /// Which consumers etcdtop cannot see, if an observation says that.
    pub blind_spot: Option<&'static str>,
    /// To stop the culprit, or to look for it.
    pub steps: NextStep,
    /// Whether the disk has much traffic that no consumer explains. It may be fast enough without that.
    pub has_unexplained_traffic: bool,
}

/// The values and files of the settings that a finding is about.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SettingsReport {
    pub observations: Vec<Sentence>,
    /// The limits of the process among them, such as `CPUQuota=10% in FILE`. They follow the line.
    pub limits: Vec<SettingPlace>,
}

/// The source of a load.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LoadReport {
    pub observations: Vec<Sentence>,
    /// The clients in the observations.
    pub clients: Vec<ClientName>,
    /// It follows the line. Empty if the load may be an effect.
    pub top: TopLoad,
    /// The step that shows the process of a top client of which only the address is known.
    pub find_process: Option<NextStep>,
}

/// The client and the requests that cause a load.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopLoad {
    pub client: Option<ClientName>,
    /// Their kind and key range, such as `list /registry/pods/`.
    pub slow_requests: Option<String>,
}

impl TopLoad {
    pub const fn is_empty(&self) -> bool {
        self.client.is_none() && self.slow_requests.is_none()
    }
}
