//! A TCP proxy that can cause network faults, also on open connections.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

use super::held_call::{CallReader, SharedHoldRule};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyFault {
    Pass,
    /// Each chunk of data is delayed by this time.
    Delay(Duration),
    /// Connections are accepted, but no data is forwarded.
    Blackhole,
    /// Requests are forwarded, but responses are not.
    DropResponses,
    /// Open and new connections are closed.
    Cut,
    /// New connections are accepted and get no response. Open ones work.
    IgnoreNew,
}

/// A free loopback port, for a server that needs its port before it starts.
pub fn free_port() -> u16 {
    etcdtop::sandbox::free_ports(1).unwrap()[0]
}

/// Proxies through which three members reach each other, and the value for `SandboxOptions::peers`.
pub async fn peer_proxies() -> (Vec<FaultProxy>, Vec<(u16, String)>) {
    let (mut proxies, mut peers) = (Vec::new(), Vec::new());
    for _ in 0..3 {
        let port = free_port();
        let proxy = FaultProxy::to(format!("127.0.0.1:{port}")).await;
        peers.push((port, proxy.address.clone()));
        proxies.push(proxy);
    }
    (proxies, peers)
}

/// The value of `--endpoints` for these proxies.
pub fn endpoints_of(proxies: &[FaultProxy]) -> String {
    proxies.iter().map(|p| p.address.as_str()).collect::<Vec<_>>().join(",")
}

/// A running proxy. It stops when it is dropped.
pub struct FaultProxy {
    pub address: String,
    pub fault: watch::Sender<ProxyFault>,
    pub targets: Arc<OnceLock<Vec<String>>>,
    pub(super) hold_rule: SharedHoldRule,
    pub task: JoinHandle<()>,
}

impl FaultProxy {
    /// Listens on a free loopback port and forwards to `target`.
    pub async fn to(target: String) -> Self {
        let this = Self::without_target().await;
        this.set_target(target);
        this
    }

    /// Listens on a free loopback port and forwards each new connection to the next target.
    pub async fn load_balancer(targets: Vec<String>) -> Self {
        let this = Self::without_target().await;
        this.targets.set(targets).unwrap();
        this
    }

    /// Listens on an address of this host and forwards to `target`.
    pub async fn at(address: &str, target: String) -> Self {
        // The address of a proxy that was just dropped can still be in use for a moment.
        let listener = loop {
            match TcpListener::bind(address).await {
                Ok(listener) => break listener,
                Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        };
        let this = Self::listening(listener);
        this.set_target(target);
        this
    }

    /// Listens before its target is known, so that a member can advertise this address before it starts.
    pub async fn without_target() -> Self {
        Self::listening(TcpListener::bind("127.0.0.1:0").await.unwrap())
    }

    pub fn listening(listener: TcpListener) -> Self {
        let address = listener.local_addr().unwrap().to_string();
        let fault = watch::Sender::new(ProxyFault::Pass);
        let faults = fault.subscribe();
        let targets = Arc::new(OnceLock::<Vec<String>>::new());
        let targets_of_task = Arc::clone(&targets);
        let hold_rule = SharedHoldRule::default();
        let rule_of_task = Arc::clone(&hold_rule);
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            let mut accepted = 0;
            while let Ok((client, _)) = listener.accept().await {
                if let Some(targets) = targets_of_task.get() {
                    connections.spawn(forward(
                        client,
                        targets[accepted % targets.len()].clone(),
                        faults.clone(),
                        CallReader::new(Arc::clone(&rule_of_task)),
                    ));
                    accepted += 1;
                }
            }
        });
        Self { address, fault, targets, hold_rule, task }
    }

    /// Sets the target of a proxy that was started with [`Self::without_target`].
    pub fn set_target(&self, target: String) {
        self.targets.set(vec![target]).unwrap();
    }

    /// Changes the fault for new and open connections.
    pub fn set(&self, fault: ProxyFault) {
        self.fault.send_replace(fault);
    }
}

impl Drop for FaultProxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn forward(client: TcpStream, target: String, faults: watch::Receiver<ProxyFault>, calls: CallReader) {
    let mut cut_faults = faults.clone();
    drop(cut_faults.wait_for(|f| *f != ProxyFault::IgnoreNew).await);
    let cut = async move { cut_faults.wait_for(|f| *f == ProxyFault::Cut).await.map(drop) };
    let relay = async move {
        let server = TcpStream::connect(&target).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let (from_client, to_client) = client.into_split();
        let (from_server, to_server) = server.into_split();
        let requests = pump(from_client, to_server, faults.clone(), &[ProxyFault::Blackhole], Some(calls));
        let responses =
            pump(from_server, to_client, faults, &[ProxyFault::Blackhole, ProxyFault::DropResponses], None);
        tokio::try_join!(requests, responses).map(drop)
    };
    tokio::select! {
        biased;
        _ = cut => {}
        _ = relay => {}
    }
}

async fn pump(
    mut from: tokio::net::tcp::OwnedReadHalf,
    mut to: tokio::net::tcp::OwnedWriteHalf,
    mut faults: watch::Receiver<ProxyFault>,
    blocked_by: &[ProxyFault],
    mut calls: Option<CallReader>,
) -> std::io::Result<()> {
    let mut bytes = vec![0; 32 << 10];
    loop {
        let n = from.read(&mut bytes).await?;
        if n == 0 {
            return to.shutdown().await;
        }
        if let Some(calls) = &mut calls {
            calls.wait_for_release(&bytes[..n]).await?;
        }
        let fault = *faults.borrow();
        if let ProxyFault::Delay(delay) = fault {
            tokio::time::sleep(delay).await;
        }
        // The data is kept, because TCP also delivers it after a network partition.
        // A cut must not release it: this wait can end before the wait that closes the connection.
        let _ = faults.wait_for(|f| !blocked_by.contains(f) && *f != ProxyFault::Cut).await;
        to.write_all(&bytes[..n]).await?;
    }
}
