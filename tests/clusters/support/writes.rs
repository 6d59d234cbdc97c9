//! Writes keys, for tests that need data or load.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use etcd_client::{Client, KvClient};
use etcdtop::sandbox::Sandbox;

pub async fn client(cluster: &Sandbox) -> Client {
    let endpoints: Vec<_> = cluster.endpoints().iter().map(|e| e.raw().to_owned()).collect();
    Client::connect(endpoints, None).await.unwrap()
}

/// Writes a key and returns its revision, or `None` if the quota is reached. After other errors it repeats the put,
/// because on a busy machine a put can time out or fail during an election.
pub async fn put_unless_full(kv: &mut KvClient, key: &str, value: &[u8]) -> Option<i64> {
    let started_at = Instant::now();
    loop {
        match kv.put(key, value, None).await {
            Ok(response) => return Some(response.header().unwrap().revision()),
            Err(e) if e.to_string().contains("database space exceeded") => return None,
            Err(e) => assert!(started_at.elapsed() < crate::common::wait_timeout(), "{e}"),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Writes `count` values of `bytes` bytes to `keys` different keys, with several requests at a time.
pub async fn puts(client: &Client, count: usize, keys: usize, bytes: usize) {
    const TASKS: usize = 64;
    let mut tasks = tokio::task::JoinSet::new();
    for task in 0..TASKS {
        let mut kv = client.kv_client();
        tasks.spawn(async move {
            let value = vec![b'x'; bytes];
            for i in (task..count).step_by(TASKS) {
                let revision = put_unless_full(&mut kv, &format!("fill/{}", i % keys), &value).await;
                assert!(revision.is_some(), "the quota is reached");
            }
        });
    }
    while let Some(done) = tasks.join_next().await {
        done.unwrap();
    }
}

/// Writes keys in the background until it is dropped. Failed writes are ignored.
pub struct BackgroundPuts(Arc<AtomicBool>);

impl BackgroundPuts {
    pub fn start(client: &Client, tasks: usize) -> Self {
        let is_stopped = Arc::new(AtomicBool::new(false));
        for task in 0..tasks {
            let (mut kv, is_stopped) = (client.kv_client(), Arc::clone(&is_stopped));
            tokio::spawn(async move {
                while !is_stopped.load(Ordering::Relaxed) {
                    let _ = kv.put(format!("writer/{task}"), vec![b'x'; 100], None).await;
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            });
        }
        Self(is_stopped)
    }
}

impl Drop for BackgroundPuts {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
