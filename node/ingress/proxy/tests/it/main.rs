//! Tests of the program on loopback sockets, with the test in the daemon's place. Real clients are in `tests/proxy`.

mod bad_input;
mod balancers;
mod clients;
mod control;
mod ending;
mod failures;
mod limits;
mod protocols;
mod proxy;
mod retreat;
mod routing;
mod rules;
mod silence;
mod tasks;
mod untidy;

#[expect(deprecated, reason = "ring, as in `shoal_api_tls::provider`")]
fn provider() -> std::sync::Arc<rustls::crypto::CryptoProvider> {
    rustls::crypto::ring::default_provider().into()
}
