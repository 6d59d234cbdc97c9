//! Looks up the endpoints of `--discovery-srv` while the dashboard is on screen.
//! After a failure the lookup is repeated, and the screen shows the reason.

use std::sync::Arc;
use std::time::Duration;

use color_eyre::{Report, Result};
use jiff::Timestamp;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use crate::config::Settings;
use crate::etcd::ConnectionOptions;
use crate::etcd::discovery::DiscoveryError;
use crate::model::{ClusterEvidence, ClusterView, MemberState, MemberView, UntrustedText};
use crate::poll::PollOptions;

/// The pause between two lookups starts at a second, and doubles up to this.
const MAX_LOOKUP_PAUSE: Duration = Duration::from_secs(30);

/// Returns what to poll as soon as the endpoints are found.
/// After each failure, `views` gets a view with the reason. `now` ends a pause.
/// Fails when another lookup does not help, for example with a certificate that cannot be read.
pub(crate) async fn look_up(
    access: ConnectionOptions,
    settings: Settings,
    views: watch::Sender<Arc<ClusterEvidence>>,
    now: Arc<Notify>,
) -> Result<PollOptions> {
    let domain = settings.selector();
    let options = || PollOptions::discover(&settings, access.clone());
    let show = |error: &Report| drop(views.send_replace(Arc::new(failure_view(&domain, error))));
    repeat(options, show, now).await
}

async fn repeat<T, F: Future<Output = Result<T>>>(
    look_up: impl Fn() -> F,
    show: impl Fn(&Report),
    now: Arc<Notify>,
) -> Result<T> {
    let mut pause = Duration::from_secs(1);
    loop {
        match look_up().await {
            Err(error) if error.is::<DiscoveryError>() => show(&error),
            result => return result,
        }
        let _ = timeout(pause, now.notified()).await;
        pause = (pause * 2).min(MAX_LOOKUP_PAUSE);
    }
}

/// The members are unknown, so the domain has a row instead.
fn failure_view(domain: &str, error: &Report) -> ClusterEvidence {
    let at = Timestamp::now();
    let row = MemberView {
        name: UntrustedText::from(domain),
        state: MemberState::Unreachable,
        detail: Some(UntrustedText::new(error.to_string())),
        ..MemberView::unknown(at)
    };
    ClusterView { members: vec![row], ..ClusterView::empty(at) }.into()
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::ready;

    use color_eyre::eyre::eyre;

    use super::*;
    use crate::testing::assess_cluster;

    #[tokio::test]
    async fn failed_lookup_is_repeated_and_shown() {
        let (now, lookups, shown) = (Arc::new(Notify::new()), Cell::new(0), Cell::new(0));
        let show = |error: &Report| {
            let verdict = assess_cluster(&failure_view("example.com", error));
            assert!(
                verdict.reason.starts_with("example.com is unreachable: --discovery-srv: "),
                "{verdict:?}"
            );
            shown.set(shown.get() + 1);
            now.notify_one();
        };
        let look_up = || {
            lookups.set(lookups.get() + 1);
            let reason = "--discovery-srv: no name server".to_owned();
            let is_found = lookups.get() == 3;
            ready(if is_found { Ok("found") } else { Err(DiscoveryError(reason).into()) })
        };
        assert_eq!(repeat(look_up, show, Arc::clone(&now)).await.unwrap(), "found");
        assert_eq!((lookups.get(), shown.get()), (3, 2));
    }

    #[tokio::test]
    async fn other_errors_end_the_lookup() {
        let look_up = || ready(Err::<(), _>(eyre!("no such certificate")));
        assert!(repeat(look_up, |_| panic!("it is not repeated"), Arc::default()).await.is_err());
    }
}
