//! What a load balancer in front needs.

use crate::clients::*;
use crate::proxy::*;
use crate::tasks::task;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{DigitallySignedStruct, Error, SignatureScheme};
use std::sync::Arc;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

const TEXT: &str = "PROXY TCP4 192.0.2.1 192.0.2.9 5000 80\n";
const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
/// From 192.0.2.2, with a field of padding.
const BINARY: &[u8] = b"\x21\x11\0\x10\xc0\0\x02\x02\xc0\0\x02\x09\0\x01\x01\xbb\x04\0\x01\0";

#[derive(Debug)]
struct Credulous;

impl ServerCertVerifier for Credulous {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ECDSA_NISTP256_SHA256]
    }
}

/// As nginx does by default: it sends no name, and verifies nothing.
async fn nameless(stream: TcpStream) -> TlsStream<TcpStream> {
    let config = rustls::ClientConfig::builder_with_provider(crate::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Credulous))
        .with_no_client_auth();
    let connector = TlsConnector::from(Arc::new(config));
    connector
        .connect("127.0.0.1".try_into().unwrap(), stream)
        .await
        .unwrap()
}

async fn trusting() -> Proxy {
    let mut proxy = Proxy::start(&[task("web")]).await;
    proxy
        .settings(|settings| settings.trusted_proxies = vec!["127.0.0.1/32".into()])
        .await;
    proxy
}

#[tokio::test]
async fn the_health_url_works_by_address_and_hides_no_path_of_a_site() {
    let proxy = Proxy::start(&[task("web")]).await;
    for check in [
        "GET /.shoal/health HTTP/1.1\nHost: 127.0.0.1:8080\n\n",
        "GET /.shoal/health HTTP/1.1\nHost: [::1]\n\n",
        "GET /.shoal/health?now=1 HTTP/1.1\nHost: node1.example\n\n",
        "OPTIONS /.shoal/health HTTP/1.0\n\n",
    ] {
        has(&proxy.raw(check).await, &[" 200 ", "\nok\n"]);
        let mut secure = nameless(open(proxy.https, "").await).await;
        has(&ask(&mut secure, check).await, &[" 200 ", "\nok\n"]);
    }
    has(
        &proxy.get("/.shoal/health").await,
        &["task web: GET /.shoal/health"],
    );
    has(
        &proxy.raw("GET / HTTP/1.1\nHost: 127.0.0.1\n\n").await,
        &[" 404 "],
    );
    for route in ["", "%FF", "/", "unknown.test/", "plain.test"] {
        let question = format!("GET /.shoal/health?route={route} HTTP/1.0\n\n");
        has(&proxy.raw(&question).await, &[" 404 ", "not served"]);
    }
}

#[tokio::test]
async fn a_handshake_without_a_name_shows_no_site_and_is_served_by_host() {
    let proxy = Proxy::start(&[task("web")]).await;
    let mut stream = nameless(open(proxy.https, "").await).await;
    let shown = stream.get_ref().1.peer_certificates().unwrap();
    lacks(&String::from_utf8_lossy(&shown[0]), &[SECURE]);
    let seen = ask(&mut stream, &head("GET", "/", "").replace(PLAIN, SECURE)).await;
    has(&seen, &["task web", "-proto: https>"]);
    has(
        &ask(&mut stream, "GET / HTTP/1.1\nHost: unknown.test\n\n").await,
        &[" 404 "],
    );
}

#[tokio::test]
async fn a_trusted_balancer_names_its_client_in_both_versions() {
    let proxy = trusting().await;
    let forging = head("GET", "/", "X-Forwarded-For: 10.0.0.1\n");
    let seen = proxy.raw(&format!("{TEXT}{forging}")).await;
    has(&seen, &["-for: 192.0.2.1>", "-ip: 192.0.2.1>"]);
    let seen = proxy
        .raw(&format!("PROXY TCP6 2001:db8::1 ::1 1 80\n{forging}"))
        .await;
    has(&seen, &["-for: 2001:db8::1>"]);

    let mut stream = open(proxy.https, "").await;
    for byte in [SIGNATURE, BINARY].concat() {
        stream.write_u8(byte).await.unwrap();
        tokio::time::sleep(std::time::Duration::from_millis(2)).await;
    }
    has(
        &ask(&mut nameless(stream).await, &forging).await,
        &["-for: 192.0.2.2>"],
    );

    // Its own connections, with a header and without.
    for header in [
        &[SIGNATURE, b"\x20\0\0\0"].concat()[..],
        b"PROXY UNKNOWN\r\n",
        b"",
    ] {
        let mut stream = open(proxy.http, "").await;
        stream.write_all(header).await.unwrap();
        has(
            &ask(&mut stream, &head("PROPFIND", "/", "")).await,
            &["-for: 127.0.0.1>"],
        );
    }
}

#[tokio::test]
async fn nobody_else_names_a_client() {
    let get = head("GET", "/", "");
    let untrusting = Proxy::start(&[task("web")]).await;
    has(&untrusting.raw(&format!("{TEXT}{get}")).await, &[" 400 "]);

    let mut proxy = trusting().await;
    let forged = "PROXY TCP4 127.0.0.1 127.0.0.1 1 80\n";
    has(&proxy.raw(&format!("{TEXT}{forged}{get}")).await, &[" 400 "]);
    for header in [
        b"PROXY TCP4 nowhere\r\n".to_vec(),
        format!("PROXY {}", "A".repeat(300)).into_bytes(),
        [SIGNATURE, b"\x21\x11\xff\xff"].concat(),
        [SIGNATURE, b"\x21\x11\0\0"].concat(),
    ] {
        let mut stream = open(proxy.http, "").await;
        stream
            .write_all(&[header, get.clone().into()].concat())
            .await
            .unwrap();
        assert_eq!(rest(&mut stream).await, "");
    }
    let log = proxy.child.stdout.as_mut().unwrap();
    has(&read_until(log, "\n").await, &["PROXY header from 127.0.0.1"]);
    drop(open(proxy.http, "PROXY TCP4").await);
    proxy.until_connections(0).await;
}

#[tokio::test]
async fn a_named_client_has_its_own_limit() {
    let mut proxy = trusting().await;
    proxy
        .settings(|settings| {
            settings.trusted_proxies = vec!["127.0.0.1/32".into()];
            settings.limits.get_or_insert_default().connections = 20;
        })
        .await;
    let (get, mut kept) = (head("GET", "/", ""), Vec::new());
    for _ in 0..17 {
        let mut stream = open(proxy.http, &format!("{TEXT}{get}")).await;
        response(&mut stream).await;
        kept.push(stream);
    }
    assert!(proxy.counters().await.refused_connections > 0);
    let other = TEXT.replace("2.1 ", "2.3 ");
    has(&proxy.raw(&format!("{other}{get}")).await, &["task web"]);
}
