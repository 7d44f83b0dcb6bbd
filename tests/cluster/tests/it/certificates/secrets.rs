//! Users' own certificates, as OpenSSL writes them.

use super::{DAY, Site};
use crate::mesh::servers;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::run_ok;
use std::process::Command;

/// The root comes first, with a byte-order mark and CRLF, and the key last.
const FILES: &str = r#"
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=root -keyout root.key -out root.pem
openssl genrsa -traditional -out pkcs1.key 2048
openssl pkey -in pkcs1.key -out pkcs8.key
openssl ecparam -name secp384r1 -genkey -out sec1.key
for form in pkcs1 pkcs8 sec1; do
  openssl req -x509 -key $form.key -CA root.pem -CAkey root.key -subj /CN=$form -addext subjectAltName=DNS:$form.example -out $form.crt
  printf '\357\273\277' | cat - root.pem $form.crt $form.key | sed 's/$/\r/' >$form
done
cat sec1.crt pkcs1.key >mismatch
openssl pkey -in sec1.key -aes128 -passout pass:test | cat - sec1.crt >encrypted
"#;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_secret_is_served_in_each_key_format_or_refused_with_a_reason() {
    let site = Site::new(Cluster::form(1, 0), DAY);
    let (node, dir) = (&site.cluster.hosts[0], site.cluster.world.dir());
    run_ok(Command::new("sh").args(["-ec", FILES]).current_dir(dir));
    for name in ["pkcs1", "pkcs8", "sec1", "mismatch", "encrypted"] {
        node.docker_ok(&["secret", "create", name, dir.join(name).to_str().unwrap()]);
    }
    for form in ["pkcs1", "pkcs8", "sec1"] {
        let labels = [
            format!("--label=shoal.http.host={form}.example"),
            format!("--label=shoal.http.tls=secret:{form}"),
        ];
        servers(&site.cluster, form, 1, &[&labels[0], &labels[1]]);
        site.await_https_by(&format!("{form}.example"), &dir.join("root.pem"));
    }
    for (secret, why) in [
        ("mismatch", "belongs to none"),
        ("encrypted", "passphrase"),
        ("pkcs1", "not for sec1.example"),
    ] {
        let label = format!("--label-add=shoal.http.tls=secret:{secret}");
        let error = node.docker_err(&["service", "update", "-d", &label, "sec1"]);
        assert!(error.contains(why), "{error}");
    }
    assert_eq!(site.pebble.count_in_log("POST /"), 0);
}
