//! A new cluster with the slow members of one case.

use std::process::Stdio;
use std::time::Duration;

use color_eyre::Result;
use color_eyre::eyre::{OptionExt, WrapErr, bail, ensure};
use etcd_client::{Client, ConnectOptions};
use etcdtop::lab::{db_directories, watch_new_files};
use etcdtop::sandbox::{Sandbox, SandboxOptions};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::clients::connect;
use super::{Case, Setup};

/// The name of the user and of its role, and its password.
const ROOT: &str = "root";
/// The lab takes the same lock, but on a busy machine etcd is often faster.
const LOCK_HOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tools/staging/services/slow_defrag.c");
const DB_MIB: usize = 1;
/// The part of a stall in which the lock is not held: the copy, and the wait for bbolt's next try, up to 50 ms.
const COPY_TIME: Duration = Duration::from_millis(40);
const WAL_DELAY: Duration = Duration::from_millis(200);

pub struct SlowCluster {
    // Dropped before the member that it traces.
    strace: Option<Child>,
    pub sandbox: Sandbox,
    /// One for each member.
    pub clients: Vec<Client>,
    /// The member whose defragmentation has started last.
    pub stalled_member: watch::Sender<Option<usize>>,
    pub first_leader: usize,
    case: Case,
}

impl SlowCluster {
    pub async fn start(case: Case) -> Result<Self> {
        let options = SandboxOptions {
            launcher: Some(crate::run::program()?.into()),
            is_private: case.setup == Setup::Tls,
            ..SandboxOptions::default()
        };
        let sandbox = Sandbox::start(&options).await?;
        let mut clients = connect_all(&sandbox, None).await?;
        for i in 0..DB_MIB {
            clients[0].put(format!("/f/{i}"), vec![0; 1 << 20], None).await?;
        }
        if case.setup == Setup::Authentication {
            enable_authentication(&mut clients[0]).await?;
            clients = connect_all(&sandbox, Some(ConnectOptions::new().with_user(ROOT, ROOT))).await?;
        }
        let first_leader = leader(&clients).await?;
        let stalled_member = watch::Sender::new(None);
        let mut cluster = Self { strace: None, sandbox, clients, stalled_member, first_leader, case };
        cluster.watch_defragmentations()?;
        if case.setup == Setup::SlowWal {
            cluster.slow_down_wal().await?;
        }
        Ok(cluster)
    }

    /// Returns `None` if the member has its real speed.
    pub fn planned_stall(&self, member: usize) -> Option<Duration> {
        let seconds =
            if member == self.first_leader { self.case.leader_stall } else { self.case.follower_stall };
        (seconds > 0).then_some(Duration::from_secs(seconds))
    }

    /// Stalls the next defragmentation of each slow member.
    pub async fn prepare_stalls(&self) -> Result<()> {
        let program = self.sandbox.directory().join("slow_defragmentation");
        ensure!(
            Command::new("cc").args([LOCK_HOLDER, "-o"]).arg(&program).status().await?.success(),
            "cc failed"
        );
        for (member, directory) in db_directories(&self.sandbox).enumerate() {
            let Some(stall) = self.planned_stall(member) else { continue };
            let mut holder =
                Command::new(&program).arg(directory).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
            let mut lines = BufReader::new(holder.stdout.take().ok_or_eyre("no output")?).lines();
            lines.next_line().await?.ok_or_eyre("the lock holder has exited")?;
            tokio::spawn(async move {
                lines.next_line().await?;
                sleep(stall.saturating_sub(COPY_TIME)).await;
                // `wait` closes the standard input, which releases the lock.
                holder.wait().await
            });
        }
        Ok(())
    }

    fn watch_defragmentations(&self) -> Result<()> {
        for (member, directory) in db_directories(&self.sandbox).enumerate() {
            let stalled_member = self.stalled_member.clone();
            watch_new_files(&directory, move |file| {
                if file.to_string_lossy().contains("db.tmp") {
                    stalled_member.send_replace(Some(member));
                }
            })?;
        }
        Ok(())
    }

    /// Delays each fdatasync of the leader's WAL. A run does not fill the first file.
    async fn slow_down_wal(&mut self) -> Result<()> {
        let leader = &self.sandbox.members()[self.first_leader];
        let wal = self.sandbox.directory().join(&leader.name).join("member/wal");
        let mut strace = Command::new("strace");
        strace.args(["-f", "-qq", "-o", "/dev/null", "-e", "trace=fdatasync", "-e"]);
        strace.arg(format!("inject=fdatasync:delay_enter={}", WAL_DELAY.as_micros()));
        strace.arg("-P").arg(wal.join("0000000000000000-0000000000000000.wal"));
        strace.arg("-p").arg(leader.pid().ok_or_eyre("the leader has exited")?.to_string());
        self.strace = Some(strace.kill_on_drop(true).spawn().wrap_err("cannot start strace")?);
        sleep(Duration::from_secs(1)).await;
        let sent_at = Instant::now();
        for key in ["/a", "/b"] {
            self.clients[self.first_leader].put(key, "x", None).await?;
        }
        ensure!(sent_at.elapsed() >= WAL_DELAY, "strace has not delayed the WAL: it may need root");
        Ok(())
    }

    /// Moves the leader back to the slow member, if necessary.
    pub async fn restore_leader(&self) -> Result<()> {
        let leader = leader(&self.clients).await?;
        if leader != self.first_leader {
            let status = self.clients[self.first_leader].clone().status().await?;
            let id = status.header().ok_or_eyre("no header")?.member_id();
            self.clients[leader].clone().move_leader(id).await?;
            sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    }

    pub async fn term(&self) -> Result<u64> {
        Ok(self.clients[self.first_leader].clone().status().await?.raft_term())
    }

    /// Returns etcdctl's flags for this cluster, which all tools understand.
    pub fn connection_flags(&self) -> Vec<String> {
        let mut flags = vec![format!("--endpoints={}", self.sandbox.endpoints()[0].raw())];
        let tls = &self.sandbox.access().tls;
        for (flag, file) in [("cacert", &tls.cacert), ("cert", &tls.cert), ("key", &tls.key)] {
            flags.extend(file.as_ref().map(|file| format!("--{flag}={}", file.display())));
        }
        if self.case.setup == Setup::Authentication {
            // etcd-defrag does not accept the password in --user.
            flags.extend([format!("--user={ROOT}"), format!("--password={ROOT}")]);
        }
        flags
    }
}

async fn connect_all(sandbox: &Sandbox, options: Option<ConnectOptions>) -> Result<Vec<Client>> {
    let mut clients = Vec::new();
    for member in sandbox.members() {
        clients.push(connect(member.client.raw(), &sandbox.access().tls, options.clone()).await?);
    }
    Ok(clients)
}

async fn enable_authentication(client: &mut Client) -> Result<()> {
    client.role_add(ROOT).await?;
    client.user_add(ROOT, ROOT, None).await?;
    client.user_grant_role(ROOT, ROOT).await?;
    client.auth_enable().await?;
    Ok(())
}

async fn leader(clients: &[Client]) -> Result<usize> {
    for (member, client) in clients.iter().enumerate() {
        let status = client.clone().status().await?;
        if status.header().is_some_and(|header| header.member_id() == status.leader()) {
            return Ok(member);
        }
    }
    bail!("no leader")
}
