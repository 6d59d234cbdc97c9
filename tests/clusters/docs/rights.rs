//! Checks the table in `docs/guides/permissions.md`: makes each call without a user, with a user without a role, and as root,
//! on every version.

use etcd_client::{
    AlarmAction, AlarmOptions, AlarmType, Client, CompactionOptions, Compare, CompareOp, ConnectOptions,
    DeleteOptions, Error, GetOptions, Txn, TxnOp,
};
use etcdtop::sandbox::SandboxOptions;

use crate::common::repository::pages::page;
use crate::common::wait_timeout;
use crate::support::cluster::{TestCluster, test_each_version};

const VERSIONS: [&str; 4] = ["3.4", "3.5", "3.6", "3.7"];

/// Whether etcd allows a call.
fn is_allowed<T>(response: Result<T, Error>) -> bool {
    match response {
        Ok(_) => true,
        Err(e) => {
            let message = e.to_string();
            let is_refused = message.contains("permission denied") || message.contains("user name is empty");
            // Any other error means that the call is allowed.
            assert!(
                is_refused || message.contains("bad leader transferee") || message.contains("compacted"),
                "{message}"
            );
            !is_refused
        }
    }
}

struct UserClient {
    client: Client,
    /// The id of the member, for alarms.
    member: u64,
}

impl UserClient {
    async fn connect(endpoint: &str, user: Option<(&str, &str)>, member: u64) -> Self {
        let mut options = ConnectOptions::new().with_timeout(wait_timeout());
        if let Some((name, password)) = user {
            options = options.with_user(name, password);
        }
        Self { client: Client::connect([endpoint], Some(options)).await.unwrap(), member }
    }

    /// Makes a call of the table. Returns whether etcd allows it.
    async fn try_call(&mut self, call: &str, revision: i64) -> bool {
        let client = &mut self.client;
        match call {
            "Status" => is_allowed(client.status().await),
            "MemberList" => is_allowed(client.member_list().await),
            "Alarm, list" => is_allowed(client.alarm(AlarmAction::Get, AlarmType::None, None).await),
            // Only a role can read this key. Without a user, this error means that the call is refused.
            "Range" => match client.get("a", Some(GetOptions::new())).await {
                Ok(_) => true,
                Err(e) => e.to_string().contains("permission denied"),
            },
            "LeaseTimeToLive" => is_allowed(client.lease_time_to_live(0, None).await),
            "HashKV" => is_allowed(client.hash_kv(0).await),
            "Snapshot" => match client.snapshot().await {
                Ok(mut stream) => is_allowed(stream.message().await),
                refused => is_allowed(refused),
            },
            "Defragment" => is_allowed(client.defragment().await),
            "Compact" => is_allowed(client.compact(revision, Some(CompactionOptions::new())).await),
            // If the call is allowed, etcd returns that the member does not exist.
            "MoveLeader" => is_allowed(client.maintenance_client().move_leader(1).await),
            "Alarm, disarm" => {
                let mut options = AlarmOptions::new();
                options.with_member(self.member);
                is_allowed(client.alarm(AlarmAction::Deactivate, AlarmType::Nospace, Some(options)).await)
            }
            "Put, Delete" => is_allowed(client.put("etcdtop/proof", "x", None).await),
            "Txn, DeleteRange" => {
                let is_old = Compare::mod_revision("etcdtop/", CompareOp::Less, revision).with_prefix();
                let delete = TxnOp::delete("etcdtop/", Some(DeleteOptions::new().with_prefix()));
                is_allowed(client.txn(Txn::new().when([is_old]).and_then([delete])).await)
            }
            _ => panic!("{call} is not in this test"),
        }
    }
}

/// The rows of the table: a call, and the users that may use it on each version.
fn table() -> Vec<(String, Vec<String>)> {
    let text = page("guides/permissions.md");
    let at = text.find("| call |").unwrap();
    let rows = text[at..].lines().take_while(|l| l.starts_with('|')).skip(2);
    rows.map(|row| {
        let cells: Vec<_> = row.trim_matches('|').split('|').map(|c| c.trim().to_owned()).collect();
        (cells[0].clone(), cells[2..].to_vec())
    })
    .collect()
}

pub async fn start_with_authentication(version: &str) -> TestCluster {
    let spec = SandboxOptions { members: 1, version: Some(version.into()), ..SandboxOptions::default() };
    let cluster = TestCluster::start(spec).await;
    for i in 0..12 {
        cluster.etcdctl(&["put", "a", &i.to_string()]);
    }
    for args in
        [&["user", "add", "root:s3cret"][..], &["user", "add", "guest:guest"], &["role", "add", "root"]]
    {
        // Newer versions already have the role root.
        let _ = cluster.try_etcdctl(args);
    }
    for args in [
        &["user", "grant-role", "root", "root"][..],
        &["user", "add", "writer:writes"],
        &["role", "add", "proof"],
        &["role", "grant-permission", "proof", "--prefix=true", "readwrite", "etcdtop/"],
        &["user", "grant-role", "writer", "proof"],
        &["auth", "enable"],
    ] {
        cluster.etcdctl(args);
    }
    cluster
}

/// Compares the table with a cluster. Returns the number of compared rows.
async fn compare_table(version: &'static str) -> usize {
    let cluster = start_with_authentication(version).await;
    let endpoint = cluster.endpoints()[0].raw().to_owned();
    let mut root = UserClient::connect(&endpoint, Some(("root", "s3cret")), 0).await;
    root.member = root.client.status().await.unwrap().header().unwrap().member_id();
    let mut no_user = UserClient::connect(&endpoint, None, root.member).await;
    let mut guest = UserClient::connect(&endpoint, Some(("guest", "guest")), root.member).await;
    let mut writer = UserClient::connect(&endpoint, Some(("writer", "writes")), root.member).await;
    let column = VERSIONS.iter().position(|v| *v == version).unwrap();
    let mut compared = 0;
    for (call, users) in table() {
        let documented = users[column].as_str();
        if call == "`/metrics`" {
            let output = crate::common::run::run_blocking(&[
                "diagnose",
                "--for",
                "12s",
                "-o",
                "json",
                "--user",
                "guest:guest",
                "--endpoints",
                &endpoint,
            ])
            .await;
            assert_eq!(crate::common::run::json(&output)["measured"], true, "{version}: {}", output.all());
            assert_eq!(documented, "anybody");
            continue;
        }
        // Each call uses another revision, because etcd refuses a revision that is already compacted.
        let mut rights = Vec::new();
        for (i, user) in (2..).zip([&mut no_user, &mut guest, &mut root]) {
            if call == "Alarm, disarm" {
                raise_alarm(&mut connect_as_root(&endpoint).await, user.member).await;
            }
            rights.push(user.try_call(&call, i).await);
        }
        let actual = match rights.as_slice() {
            [true, true, true] => "anybody",
            [false, true, true] => "any user",
            [false, false, true] if writer.try_call(&call, 6).await => "its role",
            [false, false, true] => "root",
            _ => panic!("{version} {call}: {rights:?}"),
        };
        assert_eq!(
            documented, actual,
            "{call} on {version}: the table in docs/guides/permissions.md is wrong"
        );
        compared += 1;
    }
    compared
}

async fn connect_as_root(endpoint: &str) -> Client {
    UserClient::connect(endpoint, Some(("root", "s3cret")), 0).await.client
}

async fn raise_alarm(root: &mut Client, member: u64) {
    let mut options = AlarmOptions::new();
    options.with_member(member);
    root.alarm(AlarmAction::Activate, AlarmType::Nospace, Some(options)).await.unwrap();
}

async fn check_table(version: &'static str) {
    let compared = Box::pin(compare_table(version)).await;
    assert!(compared >= 11, "{compared} rows");
}

test_each_version!(rights_match_the_table, check_table, slow);
