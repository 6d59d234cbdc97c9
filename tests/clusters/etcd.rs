//! A connection logs in again when a change of users has outdated its JWT.

use etcdtop::config::Secret;
use etcdtop::etcd::{ConnectionOptions, Credentials, Dialer};
use etcdtop::keys::{KeyReader, WriteWatcher};
use etcdtop::model::{Endpoint, Revision};
use etcdtop::sandbox::SandboxOptions;
use itertools::Itertools;
use tempfile::NamedTempFile;

use crate::common::certs::TestCerts;
use crate::common::held_call::HeldCall;
use crate::common::proxy::{FaultProxy, endpoints_of};
use crate::common::pty::Pty;
use crate::common::wait_timeout;
use crate::common::watch::PollWatch;
use crate::support::cluster::{TestCluster, test_each_version};

struct JwtCluster {
    cluster: TestCluster,
    name: String,
    _key: NamedTempFile,
}

impl JwtCluster {
    async fn start(options: SandboxOptions) -> Self {
        let key = NamedTempFile::new().unwrap();
        std::fs::write(&key, "secret").unwrap();
        let token = format!("--auth-token=jwt,priv-key={},sign-method=HS256", key.path().display());
        let extra_args = vec![token, "--bcrypt-cost=4".into()];
        let cluster = TestCluster::start(SandboxOptions { members: 1, extra_args, ..options }).await;
        let name = cluster.short_name();
        for line in ["user add root:pw", "user grant-role root root", "auth enable"] {
            cluster.etcdctl(&line.split(' ').collect_vec());
        }
        Self { cluster, name, _key: key }
    }

    fn as_root(&self, line: &str) {
        self.cluster.etcdctl(&line.split(' ').chain(["--user=root:pw"]).collect_vec());
    }

    fn access(&self) -> ConnectionOptions {
        let user = Some(Credentials { name: "root".into(), password: Secret::new("pw") });
        ConnectionOptions { user, ..self.cluster.access().clone() }
    }

    fn dialer(&self) -> Dialer {
        Dialer::new(self.access(), &self.cluster.endpoints()).unwrap()
    }

    fn defragmentations(&self) -> String {
        let metrics = self.cluster.metrics(0).unwrap();
        let count = "etcd_disk_backend_defrag_duration_seconds_count ";
        metrics.lines().find_map(|line| line.strip_prefix(count)).unwrap().to_owned()
    }
}

async fn check_calls(version: &str) {
    let certs = TestCerts::new();
    for tls in [None, Some(certs.mutual_tls().0)] {
        let options = SandboxOptions { tls, version: Some(version.into()), ..SandboxOptions::default() };
        let test = JwtCluster::start(options).await;
        let connection = test.dialer().connect(&test.cluster.endpoints()[0]).await.unwrap();
        let limit = wait_timeout();

        test.as_root("put etcdtop/lock other");
        test.as_root("user add a:pw");
        assert_eq!(connection.lock_value(limit).await.unwrap().as_deref(), Some("other"));

        test.as_root("user add b:pw");
        assert_eq!(connection.hash_kv(Revision(0), limit).await.unwrap().revision, Revision(2));

        test.as_root("user add c:pw");
        let mut snapshot = connection.snapshot(limit).await.unwrap();
        let first = snapshot.next(limit).await.unwrap().unwrap();
        // The magic number of bbolt.
        assert_eq!(first.blob()[16..20], 0xED0C_DAED_u32.to_ne_bytes());
    }
}

test_each_version!(call_is_repeated_after_a_change_of_users, check_calls, guard);

async fn check_watch(version: &str) {
    let options = SandboxOptions { version: Some(version.into()), ..SandboxOptions::default() };
    let test = JwtCluster::start(options).await;
    let proxies = [FaultProxy::to(test.cluster.endpoints_text().replace("http://", "")).await];
    let poller = PollWatch::start(&test.access(), &[Endpoint::parse(&endpoints_of(&proxies)).unwrap()]);
    poller.wait_until("a healthy member", |view| view.healthy_voter_count() == 1).await;
    let reader = KeyReader { poll: poller.poll().handle(), dialer: test.dialer() };
    let mut watcher = WriteWatcher::new(reader, b"");
    // The watch has its own connection, so the user must be added between its login and its call.
    let mut call = HeldCall::new(&proxies, "Watch");
    let add_user = async {
        call.wait().await;
        test.as_root("user add a:pw");
        drop(call);
    };
    tokio::join!(watcher.next_second(), add_user).0.unwrap();
    test.as_root("put a b");
    let count = async { while watcher.next_second().await.unwrap().into_report().total.writes() == 0 {} };
    tokio::time::timeout(wait_timeout(), count).await.unwrap();
}

test_each_version!(watch_starts_after_a_change_of_users, check_watch, guard);

#[tokio::test(flavor = "multi_thread")]
async fn lock_is_respected_after_a_user_was_added_at_the_prompt() {
    let test = JwtCluster::start(SandboxOptions::default()).await;
    let args = ["defrag", "--endpoints", &test.cluster.endpoints_text(), "--user", "root:pw"];
    for (user, is_locked, exit_code) in [("a", false, 0), ("b", true, 3)] {
        let mut p = Pty::etcdtop(120, 40, &args);
        p.wait("Type the cluster name");
        test.as_root(&format!("user add {user}:pw"));
        if is_locked {
            test.as_root("put etcdtop/lock other");
        }
        p.keys(&format!("{}\r", test.name));
        assert_eq!(p.exit().exit_code(), exit_code, "{}", p.screen());
        assert_eq!(test.defragmentations(), "1");
    }
}
