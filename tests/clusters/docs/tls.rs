//! Causes each TLS error in the table of `docs/start/connect.md`, and compares the messages.

use std::path::{Path, PathBuf};

use etcdtop::sandbox::SandboxOptions;

use crate::common::certs::{TestCerts, acceptor};
use crate::common::repository::pages::page;
use crate::common::run::{RunOutput, run, run_blocking};
use crate::support::cluster::TestCluster;

/// Reads the messages in the table.
fn messages() -> Vec<String> {
    let text = page("start/connect.md");
    let at = text.find("| message |").unwrap();
    let rows = text[at..].lines().take_while(|l| l.starts_with('|')).skip(2);
    rows.map(|row| row.split('`').nth(1).unwrap().to_owned()).collect()
}

/// Writes the certificate of an authority with this name. All authorities of `TestCerts` have the same name.
fn authority(directory: &Path, name: &str) -> PathBuf {
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name.push(rcgen::DnType::CommonName, name);
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
    let file = directory.join("another.pem");
    std::fs::write(&file, certificate.pem()).unwrap();
    file
}

/// Adds an expired authority to the trusted ones. Returns a valid certificate from it, and its key.
fn client_of_expired_authority(certs: &TestCerts) -> [String; 2] {
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name.push(rcgen::DnType::CommonName, "expired");
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    params.not_after = rcgen::date_time_ymd(2021, 1, 1);
    let authority_key = rcgen::KeyPair::generate().unwrap();
    let trusted = std::fs::read_to_string(certs.ca()).unwrap();
    std::fs::write(certs.ca(), trusted + &params.self_signed(&authority_key).unwrap().pem()).unwrap();
    let key = rcgen::KeyPair::generate().unwrap();
    let issuer = rcgen::Issuer::new(params, authority_key);
    let certificate = rcgen::CertificateParams::default().signed_by(&key, &issuer).unwrap();
    [("late.crt", certificate.pem()), ("late.key", key.serialize_pem())].map(|(name, pem)| {
        let file = certs.dir.path().join(name);
        std::fs::write(&file, pem).unwrap();
        file.display().to_string()
    })
}

/// Connects to a server with an expired certificate. This is not a real etcd, because etcd does not start with one.
async fn status_with_expired_certificate(certs: &TestCerts) -> RunOutput {
    let pair = certs.issue("expired", &["127.0.0.1"], 2021);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("https://{}", listener.local_addr().unwrap());
    let acceptor = acceptor(&pair);
    let task = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let _ = acceptor.accept(stream).await;
        }
    });
    let ca = certs.ca().display().to_string();
    let output = run_blocking(&["status", "--endpoints", &endpoint, "--cacert", &ca]).await;
    task.abort();
    output
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn tls_messages_match_the_table() {
    let certs = TestCerts::new();
    let [late_cert, late_key] = client_of_expired_authority(&certs);
    let (tls, server) = certs.mutual_tls();
    let spec = SandboxOptions { members: 1, tls: Some(tls), ..SandboxOptions::default() };
    let cluster = TestCluster::start(spec).await;
    let https = cluster.endpoints_text();
    let address = https.trim_start_matches("https://");
    let other = TestCerts::new();
    let old = certs.issue("old-client", &["x"], 2021);
    let path = |p: &Path| p.display().to_string();
    let (ca, cert, key) = (path(&certs.ca()), path(&server.cert), path(&server.key));
    let plain_port = TestCluster::shared_single().await.endpoints_text().replace("http://", "https://");
    let other_authority = path(&authority(certs.dir.path(), "another"));
    let own = ["--cert", &*cert, "--key", &*key];
    let status = |args: &[&str]| {
        let mut all = vec!["status", "--endpoints"];
        all.extend_from_slice(args);
        run(&all)
    };
    let (http, wrong) = (format!("http://{address}"), path(&other.ca()));
    let stranger = other.issue("stranger", &["x"], 2099);
    let (strange_cert, strange_key) = (path(&stranger.cert), path(&stranger.key));
    let (old_cert, old_key) = (path(&old.cert), path(&old.key));
    let outputs = [
        status(&[&http]),
        status(&[&plain_port, "--insecure-skip-tls-verify"]),
        status(&[&https, "--cacert", &other_authority]),
        status(&[&[&*https, "--cacert", &wrong][..], &own].concat()),
        status(&[&[&*https, "--cacert", &ca, "--server-name", "elsewhere"][..], &own].concat()),
        status_with_expired_certificate(&certs).await,
        status(&[&https, "--cacert", &ca]),
        status(&[&https, "--cacert", &ca, "--cert", &strange_cert, "--key", &strange_key]),
        status(&[&https, "--cacert", &ca, "--cert", &old_cert, "--key", &old_key]),
        status(&[&https, "--cacert", &ca, "--cert", &late_cert, "--key", &late_key]),
        status(&[&https, "--cacert", &ca, "--cert", &cert, "--key", &old_key]),
        status(&[&https, "--cacert", &ca, "--cert", &cert]),
    ];
    let messages = messages();
    assert_eq!(messages.len(), outputs.len());
    for (message, output) in messages.iter().zip(&outputs) {
        let message = message.replace("FILE", &old_cert);
        assert!(output.all().contains(&message), "{message:?} is not in the output: {}", output.all());
        let is_usage_error = message.contains("do not match") || message.contains("is not enough");
        assert_eq!(output.code, if is_usage_error { 2 } else { 4 }, "{}", output.all());
    }
}
