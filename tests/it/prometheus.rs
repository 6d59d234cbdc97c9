//! What etcdtop sends to a server, and servers that are slow, hostile or not Prometheus.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::sync::{Arc, Mutex};

use etcdtop::model::text::is_dangerous;

use crate::common::certs::{TestCerts, acceptor};
use crate::common::pty::Pty;
use crate::common::run::etcdtop;

const EMPTY: &str = r#"{"status":"success","data":{"resultType":"vector","result":[]}}"#;

/// An HTTP server that keeps the head of each request, in lower case.
struct ScriptedServer {
    url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl ScriptedServer {
    fn start(reply: impl Fn(&str, &mut TcpStream) -> std::io::Result<()> + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let this =
            Self { url: format!("http://{}", listener.local_addr().unwrap()), requests: Arc::default() };
        let (requests, reply) = (Arc::clone(&this.requests), Arc::new(reply));
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let (requests, reply) = (Arc::clone(&requests), Arc::clone(&reply));
                std::thread::spawn(move || {
                    let lines = BufReader::new(&stream)
                        .lines()
                        .map_while(Result::ok)
                        .take_while(|line| !line.is_empty());
                    let head = lines.collect::<Vec<_>>().join("\n").to_lowercase();
                    requests.lock().unwrap().push(head.clone());
                    // etcdtop may close the connection first.
                    let _ = reply(&head, &mut stream);
                });
            }
        });
        this
    }

    /// `status` may be followed by header lines.
    fn answering(status: &str, body: &str) -> Self {
        let reply = format!("HTTP/1.0 {status}\r\n\r\n{body}");
        Self::start(move |_, stream| stream.write_all(reply.as_bytes()))
    }

    fn requests(&self) -> String {
        self.requests.lock().unwrap().join("\n")
    }
}

/// Returns all output of `diagnose` for the fleet, which must end with "unknown".
fn failure(args: &[&str]) -> String {
    let output = etcdtop(&["diagnose", "--all-contexts"]).args(args).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(3), "{text}");
    assert!(!text.contains(|c| c != '\n' && is_dangerous(c)) && !text.contains("s3cret"), "{text}");
    text
}

fn secret_file() -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "s3cret\n").unwrap();
    file
}

#[test]
fn each_failure_has_one_line() {
    let series =
        |labels: &str| format!(r#"{{"data":{{"result":[{{"metric":{{{labels}}},"value":[1,"1"]}}]}}}}"#);
    let many = (0..21_000).map(|i| format!(r#"{{"metric":{{"job":"{i}","instance":"a"}},"value":[1,"1"]}}"#));
    let many = format!(r#"{{"data":{{"result":[{}]}}}}"#, many.collect::<Vec<_>>().join(","));
    let partial = series(r#""job":"etcd","instance":"a""#).replacen(
        '{',
        r#"{"warnings":["PromQL info: x","store is down"],"#,
        1,
    );
    for (status, body, line) in [
        ("200 OK", EMPTY, "has no samples of etcd_server_has_leader"),
        ("200 OK", "<html>Grafana</html>", "is not a Prometheus API"),
        ("200 OK", &EMPTY[..40], "is not a Prometheus API"),
        ("200 OK", &series(r#""job":"etcd""#), "have no label instance"),
        ("200 OK", &series(&format!(r#""job":"{}""#, "x".repeat(100_000))), "a series that is too large"),
        ("200 OK", &many, "more clusters than etcdtop can show"),
        ("200 OK", &partial, "warns (store is down), so data may be missing"),
        ("401 Unauthorized", "", "refuses access (401 Unauthorized): check --prometheus-token-file"),
        ("404 Not Found", "", "has no /api/v1/query"),
        ("422 Bad", r#"{"error":"too many\nsamples \u001b[2J"}"#, r"too many\nsamples \x1b[2J"),
    ] {
        // Only the question about the replicas has an answer in the partial response.
        let (reply, is_partial) = (format!("HTTP/1.0 {status}\r\n\r\n{body}"), body == partial);
        let server = ScriptedServer::start(move |head, stream| {
            let is_empty = is_partial && !head.contains("instance%2cpod%29+%28etcd_server_has_leader");
            if is_empty {
                write!(stream, "HTTP/1.0 200 OK\r\n\r\n{EMPTY}")
            } else {
                stream.write_all(reply.as_bytes())
            }
        });
        let text = failure(&["--prometheus", &server.url]);
        assert!(text.matches(line).count() == 1 && text.len() < 900, "{line}: {text}");
    }
    let endless = ScriptedServer::start(|_, stream| {
        stream.write_all(b"HTTP/1.0 200 OK\r\n\r\n")?;
        loop {
            stream.write_all(&vec![b' '; 1 << 20])?;
        }
    });
    let text = failure(&["--prometheus", &endless.url]);
    assert!(text.contains("more than 16 MiB"), "{text}");
    assert!(
        failure(&["--prometheus", "http://127.0.0.1:1"]).contains("check the URL, and that Prometheus runs")
    );
}

#[test]
fn credentials_are_sent_and_follow_no_redirect_to_another_server() {
    let (file, other) = (secret_file(), ScriptedServer::answering("200 OK", EMPTY));
    let file = file.path().to_str().unwrap();
    let to = other.url.clone();
    let server = ScriptedServer::start(move |head, stream| {
        let to = if head.starts_with("get /moved/") { &to } else { "/moved/" };
        write!(stream, "HTTP/1.0 307 Moved\r\nLocation: {to}\r\n\r\n")
    });
    let url = format!("{}/prometheus/", server.url);
    let text =
        failure(&["--prometheus", &url, "--prometheus-token-file", file, "--prometheus-tenant", "team-a"]);
    assert!(text.contains(&format!("redirects to {}", other.url)), "{text}");
    failure(&["--prometheus", &url, "--prometheus-user", "me", "--prometheus-password-file", file]);
    let requests = server.requests();
    let expected = [
        "get /prometheus/api/v1/query?",
        "get /moved/",
        "bearer s3cret\n",
        "x-scope-orgid: team-a",
        "basic bwu6cznjcmv0",
    ];
    assert!(expected.iter().all(|part| requests.contains(part)), "{requests}");
    assert_eq!(other.requests(), "");
    let text = failure(&["--prometheus", "http://192.0.2.1:9090", "--prometheus-token-file", file]);
    assert!(text.contains("not sent in clear text"), "{text}");
    assert!(
        failure(&["--prometheus", "http://me:s3cret@127.0.0.1:1"]).contains("instead of a user in the URL")
    );
}

#[test]
fn proxy_of_the_environment_is_used_except_for_loopback() {
    let proxy = ScriptedServer::answering("200 OK", EMPTY);
    for (url, line) in
        [("http://127.0.0.1:1", "cannot be read"), ("http://prometheus.invalid", "has no samples")]
    {
        let mut command = etcdtop(&["diagnose", "--all-contexts", "--prometheus", url]);
        command.env("HTTP_PROXY", &proxy.url).env_remove("NO_PROXY").env_remove("no_proxy");
        assert!(String::from_utf8_lossy(&command.output().unwrap().stdout).contains(line), "{url}");
    }
    assert!(proxy.requests().starts_with("get http://prometheus.invalid/api/v1/query?"));
}

#[test]
fn credentials_of_the_config_file_go_only_to_its_prometheus() {
    let (token, config) = (secret_file(), tempfile::NamedTempFile::new().unwrap());
    let [own, other] = [(); 2].map(|()| ScriptedServer::answering("200 OK", EMPTY));
    let top =
        format!("prometheus = \"{}\"\nprometheus_token_file = \"{}\"\n", own.url, token.path().display());
    let context = format!("[contexts.a]\nendpoints = [\"a:2379\"]\nprometheus = \"{}\"\n", other.url);
    std::fs::write(&config, top + &context).unwrap();
    for args in [&["--context", "a"][..], &["--prometheus", &other.url], &[]] {
        let replay = ["replay", "--from", "-1h", "--config", config.path().to_str().unwrap()];
        Pty::etcdtop(200, 50, &[&replay, args].concat()).wait("has no samples");
    }
    assert!(
        own.requests().contains("s3cret")
            && other.requests().contains("get /")
            && !other.requests().contains("s3cret")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn certificate_of_the_server_is_verified() {
    let (certs, foreign) = (TestCerts::new(), TestCerts::new());
    let acceptor = acceptor(&certs.issue("server", &["localhost"], 2099));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://localhost:{}", listener.local_addr().unwrap().port());
    let plain = ScriptedServer::answering("200 OK", EMPTY).url.replace("http://", "");
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (acceptor, plain) = (acceptor.clone(), plain.clone());
            tokio::spawn(async move {
                let (mut tls, mut plain) =
                    (acceptor.accept(stream).await?, tokio::net::TcpStream::connect(plain).await?);
                tokio::io::copy_bidirectional(&mut tls, &mut plain).await
            });
        }
    });
    let with =
        |ca: &std::path::Path| failure(&["--prometheus", &url, "--prometheus-cacert", ca.to_str().unwrap()]);
    assert!(with(&certs.ca()).contains("has no samples"));
    assert!(with(&foreign.ca()).contains("check --prometheus-cacert"));
    assert!(with("/no/such--cert".as_ref()).contains("cannot read --prometheus-cacert /no/such--cert"));
}

#[test]
fn credentials_that_a_server_repeats_are_not_printed() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "zq7/Kx9+wv3/jj5\n").unwrap();
    let file = file.path().to_str().unwrap();
    let token = ["--prometheus-token-file", file];
    let basic = ["--prometheus-user", "me", "--prometheus-password-file", file];
    let at_the_cut = format!("{}zq7/Kx9+wv3/jj5", "x".repeat(153));
    for (flags, echo) in [
        (&token[..], "Bearer zq7/Kx9+wv3/jj5"),
        (&token, "zq7/kx9+w..."),
        (&token, "zq7%2FKx9%2Bwv3%2Fjj5"),
        (&token, &at_the_cut),
        (&basic, r"me:zq7\/Kx9+wv3\/jj5"),
        (&basic, "Basic bWU6enE3L0t4OSt3djMvamo1"),
    ] {
        let series = r#"{"metric":{"job":"etcd","instance":"a"},"value":[1,"1"]}"#;
        for (status, body) in [
            ("502 Bad".to_owned(), echo.to_owned()),
            (format!("400 {echo}"), format!(r#"{{"error":"{echo}"}}"#)),
            (format!("302 Found\r\nLocation: http://login.invalid/{echo}"), String::new()),
            ("200 OK".to_owned(), format!(r#"{{"warnings":["{echo}"],"data":{{"result":[{series}]}}}}"#)),
        ] {
            let server = ScriptedServer::answering(&status, &body);
            let output = etcdtop(&["diagnose", "--all-contexts", "--prometheus", &server.url])
                .args(flags)
                .output()
                .unwrap();
            let text = format!("{output:?}");
            assert!(
                !text.contains("zq7")
                    && !text.contains("enE3")
                    && text.contains("may contain the credentials"),
                "{text}"
            );
        }
    }
    for body in [r#"{"error":"too many samples"}"#, "too many samples"] {
        let server = ScriptedServer::answering("422 Bad", body);
        assert!(failure(&[["--prometheus", &server.url], token].concat()).contains("too many samples"));
    }
}

#[test]
fn secret_in_a_refused_url_is_not_printed() {
    let urls = [
        "https://a:1/?token=s3cret",
        "https://a:1#s3cret",
        "https://s3cret@a:1?s3cret",
        "https://a:1?user=me@b&token=s3cret",
        "https://me:s3cret?s3cret@a:1",
        "https://s3cret/s3cret@a:1",
        "a:1?token=s3cret,s3cret",
        "m2:2379,root:#s3cret@m1",
        "a:1?token=s3cret&next=http://b",
    ];
    for (flag, url) in itertools::iproduct!(["--prometheus", "--endpoints", "--metrics-url"], urls) {
        let output = etcdtop(&["config", "show", flag, url]).output().unwrap();
        let text = format!("{output:?}");
        assert!(
            output.status.code() == Some(2) && text.contains("***") && !text.contains("s3cret"),
            "{text}"
        );
    }
}

#[test]
fn password_in_the_prometheus_user_is_not_printed() {
    for format in ["table", "json"] {
        let output =
            etcdtop(&["config", "show", "--prometheus-user", "me:s3cret", "-o", format]).output().unwrap();
        let text = format!("{output:?}");
        assert!(text.contains("me:***") && !text.contains("s3cret"), "{text}");
    }
}

#[test]
fn token_file_that_all_can_read_gets_a_warning() {
    let file = secret_file();
    for (mode, has_warning) in [(0o600, false), (0o644, true)] {
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(mode)).unwrap();
        let mut command =
            etcdtop(&["config", "show", "--prometheus", "https://a", "--prometheus-token-file"]);
        let text = format!("{:?}", command.arg(file.path()).output().unwrap());
        assert_eq!(text.contains("can be read by every user"), has_warning, "{text}");
    }
}
