//! What each cause means, and what to do about it.

use super::cause::Remedy::{Flags, MayReplace, Membership, NewData, OnHost, OnPeer, OneCluster};
use super::cause::{Cause, CauseKind, CauseRow, Remedy};
use crate::model::Severity::{self, Critical, Note, Warning};

/// Next step for a member that ran out of memory.
pub const MORE_MEMORY: &str = "give it more memory; when it runs, compact and defragment";

const REMOVE_OWN_FLAGS: &str = "undo your own settings for the URLs and certificates of etcd";
const SAME_VERSION: Remedy = OnHost("start the version of etcd that the other members have");
const NEW_ADDRESS: Remedy = Flags(
    "give the host its old address; for a new one, change etcd's URLs and certificates; see how to put a new address into the member list $ etcdtop member update --help",
    "give the host its old address, or replace the member, with its new address in --peer-urls",
);

/// How much the lines of a cause count.
#[derive(Clone, Copy)]
struct Weight {
    kind: CauseKind,
    severity: Severity,
    min_lines: u32,
}

const EXIT: Weight = Weight { kind: CauseKind::Exit, severity: Critical, min_lines: 1 };
const NOTE: Weight = lasting(Note, 1);
const ADVICE: Weight = Weight { kind: CauseKind::Advice, ..NOTE };
const NOISE: Weight = Weight { kind: CauseKind::Noise, ..NOTE };

const fn join(min_lines: u32) -> Weight {
    Weight { kind: CauseKind::Join, severity: Critical, min_lines }
}

const fn lasting(severity: Severity, min_lines: u32) -> Weight {
    Weight { kind: CauseKind::Lasting, severity, min_lines }
}

const fn passing(severity: Severity, min_lines: u32) -> Weight {
    Weight { kind: CauseKind::Passing, severity, min_lines }
}

impl Weight {
    const fn row(self, text: &'static str, remedy: Remedy) -> CauseRow {
        CauseRow { text, remedy, kind: self.kind, severity: self.severity, min_lines: self.min_lines }
    }

    const fn on_host(self, text: &'static str, next: &'static str) -> CauseRow {
        self.row(text, OnHost(next))
    }
}

impl Cause {
    /// Returns the texts and the limits of this cause.
    #[expect(clippy::too_many_lines, reason = "one row for each cause")]
    pub const fn row(self) -> CauseRow {
        match self {
            Self::DiskFull => EXIT.row(
                "its disk is full",
                OnHost("free space on that disk, or enlarge it; delete nothing in the data directory"),
            ),
            Self::DiskFails => EXIT.row(
                "its disk fails or is read-only",
                OnHost("look for disk errors $ dmesg; repair the disk or its mount; if the disk is lost, replace the member"),
            ),
            Self::NoPermission => EXIT.row(
                "it may not use one of its files",
                OnHost("give that file or directory to the user of etcd, with chown -R; check SELinux too"),
            ),
            Self::PortInUse => EXIT.row(
                "another program listens on its port",
                OnHost("find that program $ ss -ltnp; stop it"),
            ),
            Self::AddressMissing => EXIT.row("the host does not have its address", NEW_ADDRESS),
            Self::OutOfMemory => EXIT.row("it has too little memory", OnHost(MORE_MEMORY)),
            Self::TooFewThreads => EXIT.row(
                "it may start too few threads",
                OnHost("raise the limit of tasks for etcd, or stop the program that uses them up"),
            ),
            Self::DataInUse => EXIT.row(
                "another process uses its data directory",
                OnHost("find that process $ lslocks; stop it"),
            ),
            Self::UnfitFileSystem => EXIT.row(
                "its file system lacks locks, mmap or fsync",
                OnHost("move the data directory to a local disk with ext4 or XFS"),
            ),
            Self::WrongPath => EXIT.row(
                "one of its paths leads to the wrong kind of file",
                OnHost("look at that path $ namei -l PATH; then correct the setting, the link or the mount"),
            ),
            Self::UnusableCertificate => EXIT.row(
                "a certificate or its key is not usable",
                OnHost("put back the key and the certificate that belong together, or issue new ones"),
            ),
            Self::NoCertificate => EXIT.row(
                "it has an https URL without a certificate",
                Flags(
                    "set --cert-file and --key-file for clients, and --peer-cert-file and --peer-key-file for peers",
                    REMOVE_OWN_FLAGS,
                ),
            ),
            Self::UnknownFlag => EXIT.row(
                "this version of etcd does not have one of its flags",
                OnHost("remove or rename that flag: etcd's upgrade guide lists the new names"),
            ),
            Self::FlagAndVariable => EXIT.row(
                "a setting is both a flag and a variable",
                OnHost("remove the flag or the variable"),
            ),
            Self::OwnNameUnknown => EXIT.row(
                "it cannot resolve a name in its URLs",
                OnHost("repair DNS: the names of all members must resolve before etcd is ready"),
            ),
            Self::NotInInitialCluster => EXIT.row(
                "its name or peer URL does not match --initial-cluster",
                Flags(
                    "make --name and --initial-advertise-peer-urls equal to its entry in --initial-cluster",
                    "give the host its old name and address, or replace the member",
                ),
            ),
            Self::InvalidSetting => EXIT.row(
                "one of its settings is not valid",
                OnHost("correct that setting"),
            ),
            Self::WrongProgram => EXIT.row(
                "its program is missing, or not for this host",
                OnHost("check the path of etcd, and install the build for this processor"),
            ),
            Self::ServiceSetup => EXIT.row(
                "its service names a user or a path that is missing",
                OnHost("create that user, directory or file, or correct the service"),
            ),
            Self::NewerData => EXIT.row(
                "its data is of a newer etcd",
                OnHost("start the newer version of etcd again, and keep the data"),
            ),
            Self::V2Requests => EXIT.row(
                "its WAL still has requests of the v2 API",
                OnHost("start 3.5 again, and stop all v2 clients; let it save a raft snapshot (lower --snapshot-count); check the upgrade $ etcdtop upgrade-check"),
            ),
            Self::OlderData => EXIT.row(
                "its data is not ready for this version of etcd",
                OnHost("start the previous version again; check the upgrade $ etcdtop upgrade-check"),
            ),
            Self::ClusterVersion => EXIT.row("its version does not fit the cluster", SAME_VERSION),
            Self::NoPeerToJoin => EXIT.row(
                "it has no data, and reaches no other member",
                Flags(
                    "check --data-dir and its mount, then --initial-cluster, peer certificates and firewall",
                    "check the mount of its data, and the firewall; on the server that it joins, check that etcd has an address that this member can reach $ etcdtop member list",
                ),
            ),
            Self::HeadlessService => EXIT.row(
                "its headless service does not list all members",
                OnHost("look for members that are Pending; if there are none, correct clusterDomain of the chart"),
            ),
            Self::NoQuorumToJoin => EXIT.row(
                "its start script finds no healthy cluster",
                OnHost("keep all volumes, and get most of the other members to run first"),
            ),
            Self::Discovery => EXIT.row(
                "it cannot find its cluster by discovery",
                OnHost("check --data-dir, then the discovery service or the SRV records; give each new cluster a new token"),
            ),
            Self::WrongToken => EXIT.row(
                "its server token does not fit the data",
                OnHost("use the token of the server that has created this data"),
            ),
            Self::DuplicateName => EXIT.row(
                "the cluster already has a member with the name of this node",
                MayReplace("if it is a new host, give it another name; if it has lost its data, replace its member"),
            ),
            Self::AlreadyBootstrapped => EXIT.row(
                "its data directory is empty or has no WAL, but the cluster knows it; if a disk is not mounted, mount it",
                NewData,
            ),
            Self::Removed => EXIT.row("it was removed from the cluster", Membership),
            Self::MemberListDiffers => EXIT.row(
                "its --initial-cluster differs from the member list: it was not added, or that flag is wrong",
                NewData,
            ),
            Self::LostEntries => EXIT.row("its data is older than the cluster remembers", NewData),
            Self::DataDiffers => EXIT.row(
                "its data differs from that of another member; first run etcdtop diagnose --hashkv on the others",
                NewData,
            ),
            Self::DbBehindWal => EXIT.row("its db is missing, or older than its WAL", NewData),
            Self::TornWal => EXIT.row(
                "a record of its WAL is half written, or too large for this etcd",
                OnHost("copy the data directory; start the newest patch release of etcd: 3.5.7 and later repair this, and keep all data"),
            ),
            Self::WalNotRepaired | Self::DamagedWal => EXIT.row("its WAL is damaged", NewData),
            Self::DamagedDb => EXIT.row("its db is damaged", NewData),
            Self::MissingFile => EXIT.row(
                "one of its files is missing",
                OnHost("put that file back, or correct its path in the settings"),
            ),
            Self::SuspectData => EXIT.row(
                "its data may be damaged",
                OnHost("copy the data directory, and start etcd again; if the error returns and the others are healthy, replace the member"),
            ),
            Self::FileError => EXIT.row(
                "it cannot read or write its files",
                OnHost("check the owner, the free space and the mount of its data directory; look for disk errors $ dmesg"),
            ),
            Self::DbLocked => join(1).row(
                "another process has locked its db, or the db still loads",
                OnHost("look for that process $ lslocks; if it is another process, stop it; otherwise wait"),
            ),
            Self::AddressChanged => join(1).row(
                "its name or address differs from the member list",
                NEW_ADDRESS,
            ),
            Self::ClusterIdMismatch => join(1).row("it and a peer have different cluster ids", OneCluster),
            Self::PeerCertificateAddress => join(1).row(
                "the peer certificate of another member lacks its address",
                OnPeer("unless NAT or a proxy changes the address, replace that certificate"),
            ),
            Self::PeerCertificateInvalid => join(1).row(
                "the peer certificate of another member is not valid",
                OnPeer("compare the clocks, and check that certificate"),
            ),
            Self::PeerDistrust => join(3).row(
                "it and another member do not trust each other",
                Flags(
                    "use the same --peer-trusted-ca-file on all members, and peer certificates of that CA",
                    "check that both have the certificates of the same cluster",
                ),
            ),
            Self::PeerScheme => join(3).row(
                "only one of two members uses TLS between them",
                Flags(
                    "use the scheme of the member list in --listen-peer-urls of each member",
                    REMOVE_OWN_FLAGS,
                ),
            ),
            Self::PeerVersion => join(1).row("its version does not fit that of another member", SAME_VERSION),
            Self::PeerProxy => join(1).row(
                "it sends to its peers through an HTTP proxy",
                OnHost("add the addresses of all members to NO_PROXY of etcd"),
            ),
            Self::PeerNameUnknown => join(3).row(
                "it cannot resolve the name of another member",
                OnHost("repair DNS, or add the name to /etc/hosts"),
            ),
            Self::TooFewFiles => join(1).row(
                "it may open too few files",
                OnHost("raise {file_limit}, or find the client with many connections"),
            ),
            Self::Corruption => lasting(Critical, 1).on_host(
                "the members have different data",
                "find the member that differs $ etcdtop diagnose --hashkv; replace it",
            ),
            Self::QuotaFull => lasting(Critical, 1).on_host(
                "its db has reached the quota (NOSPACE)",
                "on a host of that cluster, end the alarm $ etcdtop recover nospace; if live keys fill the db, delete some or raise the quota",
            ),
            Self::OwnCertificateInvalid => lasting(Critical, 1).on_host(
                "its own certificate has expired, or a clock is wrong",
                "check the clock, then renew the certificates of etcd",
            ),
            Self::Alarm => passing(Warning, 1).on_host(
                "the cluster has an alarm",
                "connect etcdtop to the cluster: it names the alarm and the repair",
            ),
            Self::SlowDisk => lasting(Warning, 2).on_host(
                "its disk is slow",
                "look for other writers and for limits of that disk (package sysstat) $ iostat -x 1; give etcd an SSD of its own",
            ),
            Self::ManyFiles => lasting(Warning, 1).on_host(
                "it has used 80% of the files that it may open",
                "find the client with many connections, or raise {file_limit}",
            ),
            Self::ClockDrift => lasting(Warning, 2).on_host(
                "its clock differs from that of a peer",
                "synchronize the clocks of all hosts with NTP; if they agree, look for a slow network",
            ),
            Self::ForeignPeer => lasting(Warning, 3).on_host(
                "a member of another cluster sends to its peer port",
                "find the etcd that has this peer URL in its settings or its data; stop it, and keep its data",
            ),
            Self::RemovedPeer => passing(Warning, 20).on_host(
                "a removed or unknown member sends to it",
                "stop the etcd that is not in the member list: it can only join as a new member",
            ),
            Self::WrongPeerUrl => passing(Warning, 20).on_host(
                "a peer URL leads to the wrong member or program",
                "compare the peer URLs in the member list with the addresses and ports of the hosts",
            ),
            Self::PeerRefuses => passing(Warning, 2).on_host(
                "a peer refuses connections",
                "start etcd on that peer; if it runs, check its address in the member list, and the firewall of its peer port",
            ),
            Self::PeerUnreachable => passing(Warning, 2).on_host(
                "it cannot reach a peer",
                "check that the host of that peer is up and has its old address; check the firewall of the peer port",
            ),
            Self::LateHeartbeats => lasting(Warning, 6).on_host(
                "it sends heartbeats late: slow disk or too little CPU",
                "check the disk $ iostat -x 1; check the CPU and its limits $ top; move other work off this host",
            ),
            Self::Stalled => lasting(Warning, 5).on_host(
                "it stalls for seconds",
                "check its disk $ iostat -x 1; check its CPU limit, swap and pauses of the virtual machine",
            ),
            Self::SlowNetwork => passing(Warning, 20).on_host(
                "it drops messages, because a peer is slow or down",
                "check that peer, then packet loss and bandwidth between the members",
            ),
            Self::Overloaded => lasting(Warning, 20).on_host(
                "it gets more requests than it can apply",
                "find the client that writes most, and slow it down; check the disk and the CPU",
            ),
            Self::SnapshotTransfer => passing(Warning, 3).on_host(
                "a snapshot is sent slowly, or does not arrive",
                "check the network and the disk of the receiver; compact and defragment to make the db smaller",
            ),
            Self::PeerLost => passing(Warning, 30).on_host(
                "it loses its connections to a peer",
                "if that peer did not restart, check packet loss, MTU and firewall timeouts between the members",
            ),
            Self::NoLeader => passing(Critical, 3).on_host(
                "it has no leader",
                "most members must run and reach each other on the peer port: check each of them",
            ),
            Self::LeaderChanges => passing(Warning, 8).on_host(
                "the leader changes",
                "if no member restarted, check the disk and the CPU of the old leader, then the network",
            ),
            Self::SlowReads => passing(Warning, 20).on_host(
                "its reads wait for the leader",
                "check the disk and the CPU of the leader, then the network between the members",
            ),
            Self::SlowRequests => lasting(Warning, 50).on_host(
                "its requests are slow",
                "for large reads, make the client read in pages; for small requests, check the disk and the CPU",
            ),
            Self::RequestsTimeOut => passing(Warning, 10).on_host(
                "its requests time out",
                "check that the cluster has a leader, then the disks and the CPU of the members",
            ),
            Self::StartTimesOut => passing(Warning, 1).on_host(
                "it is stopped, because it is not ready in time",
                "etcd is only ready with a quorum: start the other members at the same time; check the peer port",
            ),
            Self::Killed => passing(Warning, 2).on_host(
                "it was killed",
                "look for a lack of memory $ dmesg; if there was none, find the program or the probe that kills it",
            ),
            Self::NotServing => passing(Warning, 10).on_host(
                "its own host cannot connect to it",
                "read the lines of etcd before this one: they say why it does not serve",
            ),
            Self::ChangeRefused => passing(Warning, 30).on_host(
                "it refuses a change of the members",
                "repair or remove the member that is down, or wait for the learner; then try again",
            ),
            Self::ClientCertificate => lasting(Warning, 20).on_host(
                "the certificate of a client or a peer is not valid",
                "compare the clocks, and check the dates and the key usage of the certificate at that address",
            ),
            Self::ClientOfOtherCa => lasting(Warning, 20).on_host(
                "it does not trust the certificate of a client or a peer",
                "give the caller at that address a certificate of the CA of etcd, with a name that etcd allows",
            ),
            Self::ClientDistrusts => lasting(Warning, 20).on_host(
                "a client or a peer rejects its certificate",
                "give the caller the CA of etcd; if it has it, check the dates and the addresses in the certificate of etcd",
            ),
            Self::ClientWithoutCertificate => NOTE.on_host(
                "a client connects without a certificate",
                "give that client a certificate and its key; send probes to the metrics port",
            ),
            Self::ClientScheme => NOTE.on_host(
                "a client connects without TLS",
                "give that client an https URL, the CA of etcd, and a certificate and key if etcd asks for them",
            ),
            Self::ClientProtocol => NOTE.on_host(
                "a client offers no TLS version, cipher or protocol that etcd allows",
                "update that client, or compare its TLS settings with the TLS versions and cipher suites of etcd",
            ),
            Self::LoginFails => NOTE.on_host(
                "a client has a wrong password or an old token",
                "correct the password of that client, or make it log in again",
            ),
            Self::AccessDenied => NOTE.on_host(
                "it denies requests of a client",
                "check the user, the roles and the host name that this client uses",
            ),
            Self::LargeRequest => NOTE.on_host(
                "a request or a response is too large",
                "make that client write smaller values, and read in pages",
            ),
            Self::ManyPings => NOTE.on_host(
                "a client sends too many pings",
                "raise the keepalive time of that client to 10 s or more",
            ),
            Self::CompactionFails => lasting(Warning, 3).on_host(
                "its compaction fails",
                "check the leader and the disk; compact by hand before the db reaches the quota",
            ),
            Self::DefragmentationFails => NOTE.on_host(
                "a defragmentation has failed",
                "check that the disk has space for a copy of the db, and try again",
            ),
            Self::DamagedSnapFile => lasting(Warning, 1).on_host(
                "one of its raft snapshot files is not readable",
                "save a snapshot of the cluster now; look for disk errors $ dmesg",
            ),
            Self::VersionChange => passing(Note, 3).on_host(
                "an upgrade or a downgrade is not finished",
                "bring all members to the same version; see what is missing $ etcdtop upgrade-check",
            ),
            Self::IgnoredTls => ADVICE.on_host(
                "it has certificates, but a URL without TLS",
                "use https in that URL, unless this is intended",
            ),
            Self::IgnoredSetting => ADVICE.on_host(
                "one of its settings is ignored or deprecated",
                "correct or remove that setting before the next upgrade",
            ),
            Self::RiskySetting => ADVICE.on_host(
                "one of its limits is above what etcd recommends",
                "lower that limit, or plan for more memory and slower recovery",
            ),
            Self::Internal => lasting(Warning, 10).on_host(
                "it reports an internal error, or one without a known cause",
                "read the lines before it, and keep the data; try the newest patch release of etcd, or report the error to its project",
            ),
            Self::Noise => NOISE.on_host("nothing is wrong, or another line has the cause", "do nothing"),
        }
    }
}
