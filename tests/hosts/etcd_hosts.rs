//! Three hosts with the newest etcd, set up like Debian's package, with TLS for clients and peers.

use etcdtop::host::binaries::Binaries;
use itertools::Itertools;
use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};

use crate::host::{Host, HostBuilder, Network, repository_file};
use crate::wait_for;

pub struct EtcdHosts {
    /// The hosts and their members have the names m1, m2 and m3.
    pub hosts: [Host; 3],
    pub authority: Authority,
    pub network: Network,
}

impl EtcdHosts {
    /// Returns when all members are healthy.
    pub fn start() -> Self {
        Self::start_members(3)
    }

    /// Only the first `count` hosts have a member.
    pub fn start_members(count: usize) -> Self {
        Self::start_with("", count)
    }

    /// `settings` are further lines of `/etc/default/etcd`.
    pub fn start_with(settings: &str, count: usize) -> Self {
        Self::start_on(|builder| builder, settings, count)
    }

    /// `prepare` changes each host before it starts.
    pub fn start_on(prepare: fn(HostBuilder) -> HostBuilder, settings: &str, count: usize) -> Self {
        let network = Network::start();
        let binaries = Binaries::find(Some("3.7")).unwrap_or_else(|e| panic!("{e}"));
        let hosts = [1, 2, 3].map(|number| {
            prepare(HostBuilder::new("m", number))
                .program(&binaries.etcd)
                .program(&binaries.etcdctl)
                .program(binaries.etcdutl.as_ref().unwrap())
                .service("etcd", repository_file("tests/hosts/etcd_hosts/etcd.sh"))
                .start(&network)
        });
        let authority = Authority::new();
        let members = &hosts[..count];
        let initial_cluster =
            members.iter().map(|h| format!("{}=https://{}:2380", h.name, h.address)).join(",");
        for host in members {
            install_etcd(host, &authority, &initial_cluster);
            host.run(&format!("echo '{settings}' >>/etc/default/etcd"));
        }
        for host in members {
            host.run("systemctl start etcd");
        }
        wait_until_healthy(members);
        Self { hosts, authority, network }
    }
}

/// Returns the command line of etcdctl for the member of this host.
pub fn etcdctl(host: &Host, arguments: &str) -> String {
    let tls = "--cacert /etc/etcd/ca.crt --cert /etc/etcd/server.crt --key /etc/etcd/server.key";
    // The default timeouts are too short on a busy machine.
    let timeouts = "--dial-timeout 10s --command-timeout 60s";
    format!("etcdctl --endpoints https://{}:2379 {tls} {timeouts} {arguments}", host.address)
}

/// Waits with etcdctl, so that a test can then check the first answer of etcdtop.
pub fn wait_until_healthy(hosts: &[Host]) {
    for host in hosts {
        // With a long timeout, etcdctl would wait longer and longer between its tries to connect.
        let check = etcdctl(host, "endpoint health --dial-timeout 2s --command-timeout 5s");
        wait_for("a healthy member", || host.try_run(&check).into_result());
    }
}

fn install_etcd(host: &Host, authority: &Authority, initial_cluster: &str) {
    let settings = include_str!("etcd_hosts/etcd.env")
        .replace("{name}", &host.name)
        .replace("{address}", &host.address)
        .replace("{initial_cluster}", initial_cluster);
    host.write("/etc/default/etcd", settings);
    host.write("/etc/etcd/ca.crt", &authority.pem);
    authority.issue(host, "/etc/etcd/server");
    authority.issue(host, "/etc/etcd/peer");
    host.run(
        "echo etcd:x:110:110::/var/lib/etcd:/usr/sbin/nologin >>/etc/passwd
         echo etcd:x:110: >>/etc/group
         install -d -m 700 -o etcd -g etcd /var/lib/etcd
         chown etcd: /etc/etcd/*.key
         chmod 600 /etc/etcd/*.key",
    );
}

pub struct Authority {
    pub pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    pub fn new() -> Self {
        Self::valid_until(4096)
    }

    /// The authority expires at the start of `year`.
    pub fn valid_until(year: i32) -> Self {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        params.distinguished_name.push(DnType::CommonName, "etcd-ca");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self { pem: params.self_signed(&key).unwrap().pem(), issuer: Issuer::new(params, key) }
    }

    /// Writes `STEM.crt` and `STEM.key`. The certificate is valid only for the name and the address of this host.
    pub fn issue(&self, host: &Host, stem: &str) {
        self.issue_until(host, stem, 2999);
    }

    /// The certificate expires at the start of `year`.
    pub fn issue_until(&self, host: &Host, stem: &str, year: i32) {
        self.issue_for(host, stem, &[&host.name, &host.address], year);
    }

    /// The certificate is also valid for 127.0.0.1.
    pub fn issue_with_loopback(&self, host: &Host, stem: &str) {
        self.issue_for(host, stem, &[&host.name, &host.address, "127.0.0.1"], 2999);
    }

    pub fn issue_for(&self, host: &Host, stem: &str, names: &[&str], year: i32) {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(names.iter().map(ToString::to_string).collect_vec()).unwrap();
        params.distinguished_name.push(DnType::CommonName, &host.name);
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        host.write(&format!("{stem}.crt"), params.signed_by(&key, &self.issuer).unwrap().pem());
        host.write(&format!("{stem}.key"), key.serialize_pem());
    }
}
