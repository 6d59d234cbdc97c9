//! Renews the token of a connection before it expires, and after etcd has refused it.
//! etcd logs each expired token as a warning, which does not show the client.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use etcd_client::{Channel, Client, Error};
use http::{HeaderMap, HeaderValue, Request};
use http_body_util::BodyExt;
use jiff::Timestamp;
use tokio::time::{Instant, timeout};
use tonic::body::Body;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, service_fn};

use super::channel::StreamChannel;
use super::client::ReadOnly;
use crate::host::log::own_calls::{PendingCall, record_refusal};
use crate::model::units::time_between;
use crate::os::task::spawn;

/// Default of `--auth-token-ttl`. Each call with a simple token starts this time again.
const SIMPLE_TOKEN_TTL: Duration = Duration::from_secs(300);
/// A call needs some time to reach the member.
const MIN_REMAINING_TIME: Duration = Duration::from_millis(250);

/// The token that a connection has sent last. etcd-client keeps it private, so it is read from the requests.
#[derive(Clone, Default)]
pub(super) struct TokenRenewal {
    state: Arc<Mutex<TokenState>>,
    /// When a refused token was last replaced. It is locked during that login.
    replaced_at: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

#[derive(Default)]
struct TokenState {
    token: Option<HeaderValue>,
    /// `None` after the renewal has started.
    lifetime: Option<TokenLifetime>,
}

struct TokenLifetime {
    renew_at: Timestamp,
    expires_at: Timestamp,
}

impl TokenRenewal {
    /// Returns a channel that notes the token of each call, and records the calls that authentication refuses.
    pub(super) fn observe(&self, channel: StreamChannel) -> Channel {
        let renewal = self.clone();
        Channel::Custom(BoxCloneSyncService::new(service_fn(move |request: Request<Body>| {
            let sent_at = Timestamp::now();
            if let Some(token) = request.headers().get("token") {
                renewal.state().note_use(token, sent_at);
            }
            let has_secret =
                request.headers().contains_key("token") || request.uri().path().ends_with("/Authenticate");
            let mut pending = has_secret.then(|| PendingCall::new(sent_at));
            let call = channel.clone().send(request);
            async move {
                let response = call.await?;
                note_status(response.headers(), sent_at);
                // With TLS, etcd sends the status in the trailers.
                Ok::<_, BoxError>(response.map(|body| {
                    Body::new(body.map_frame(move |frame| {
                        if let Some(trailers) = frame.trailers_ref() {
                            note_status(trailers, sent_at);
                        }
                        drop(pending.take());
                        frame
                    }))
                }))
            }
        })))
    }

    /// Waits only if the old token is of no use, because a login needs a quorum.
    /// If the login fails, it is repeated when the member refuses the token.
    pub(super) async fn renew_if_due(&self, client: &ReadOnly<Client>, limit: Duration) {
        let now = Timestamp::now();
        let Some(lifetime) = self.state().lifetime.take_if(|lifetime| lifetime.renew_at <= now) else {
            return;
        };
        let client = Box::new(client.clone());
        let login = spawn(async move { timeout(limit, client.refresh_token()).await });
        if time_between(now, lifetime.expires_at) < MIN_REMAINING_TIME {
            let _ = login.await;
        }
    }

    /// Logs in again, unless that has happened since the refused call was sent.
    /// So parallel calls share one login, which costs the member a password hash.
    pub(super) async fn replace_refused(
        &self,
        client: &ReadOnly<Client>,
        sent_at: Instant,
    ) -> Result<(), Error> {
        let mut replaced_at = self.replaced_at.lock().await;
        if *replaced_at < Some(sent_at) {
            client.refresh_token().await?;
            *replaced_at = Some(Instant::now());
        }
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, TokenState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl TokenState {
    fn note_use(&mut self, token: &HeaderValue, now: Timestamp) {
        let expires_at = match jwt_expiry(token) {
            Some(_) if self.token.as_ref() == Some(token) => return,
            Some(at) => at,
            None => now + SIMPLE_TOKEN_TTL,
        };
        self.token = Some(token.clone());
        // With a clock that is far ahead, each call would log in.
        self.lifetime = if expires_at > now {
            Some(TokenLifetime { renew_at: now + time_between(now, expires_at) / 2, expires_at })
        } else {
            None
        };
    }
}

/// The code of a refusal depends on the call and on the version of etcd, so its message decides.
fn note_status(headers: &HeaderMap, sent_at: Timestamp) {
    let Some(Ok(message)) = headers.get("grpc-message").map(HeaderValue::to_str) else { return };
    if ["auth", "permission", "user"].iter().any(|word| message.contains(word)) {
        record_refusal(sent_at);
    }
}

fn jwt_expiry(token: &HeaderValue) -> Option<Timestamp> {
    let claims = URL_SAFE_NO_PAD.decode(token.to_str().ok()?.split('.').nth(1)?).ok()?;
    let claims: serde_json::Value = serde_json::from_slice(&claims).ok()?;
    Timestamp::from_second(claims["exp"].as_i64()?).ok()
}
