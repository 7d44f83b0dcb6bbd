//! Roots, tokens and unlock keys as users hand them in.

use crate::handshake::issue;
use shoal_node_drivers_certs::{Claims, Identity, ROOT_VALIDITY, Root, Token, UnlockKey};
use shoal_raft_objects::{JoinTokens, Role};
use shoal_tests_mutate::mutations;
use std::time::SystemTime;

fn tokens() -> JoinTokens {
    let [worker, manager] = [(); 2].map(|()| Token::generate(&[1; 32]).text());
    JoinTokens { worker, manager }
}

#[test]
fn a_cross_signed_certificate_is_accepted_under_both_roots() {
    let [old, new, other] = [(); 3].map(|()| Root::create(SystemTime::now()).unwrap());
    let leaf = issue(&new, "n1", Role::Worker).certificate_pem;
    assert!(Identity::verified(&leaf, old.cert_pem()).is_err());
    let chain = leaf + &old.cross_sign(new.cert_pem()).unwrap();
    let accepted = [old, new, other].map(|root| Identity::verified(&chain, root.cert_pem()).is_ok());
    assert_eq!(accepted, [true, true, false]);
}

#[test]
fn unfit_roots_are_refused_with_the_reason() {
    let now = SystemTime::now();
    let (root, old) = (
        Root::create(now).unwrap(),
        Root::create(now - ROOT_VALIDITY).unwrap(),
    );
    for (cert, key, reason) in [
        ("text", "", "could not parse"),
        (&root.cert_pem().repeat(2), "", "multiple certificates"),
        (&issue(&root, "n1", Role::Worker).certificate_pem, "", "CA:TRUE"),
        (old.cert_pem(), "", "expires too soon"),
        (root.cert_pem(), old.key_pem(), "key mismatch"),
        (root.cert_pem(), "text", "unencrypted PEM key"),
    ] {
        let refusal = Root::import(cert, key, now).err().unwrap().to_string();
        assert!(refusal.contains(reason), "{refusal}");
    }
    // Workers are sent the certificate, so a key in the same file must not stay with it.
    let both = [root.key_pem(), root.cert_pem()].concat();
    assert_eq!(
        Root::import(&both, &both, now).unwrap().cert_pem(),
        root.cert_pem()
    );
    mutations(&[root.cert_pem()], 2000, |input| {
        if let Ok(next) = Root::import(&String::from_utf8_lossy(input), "", now) {
            let _ = old.cross_sign(next.cert_pem());
        }
    });
}

#[test]
fn a_derived_token_grants_nothing_once_changed_or_rotated() {
    let known = tokens();
    let claims = Claims {
        labels: [("zone".into(), "a".into())].into(),
        expires: None,
    };
    let token = Token::derive(&known, Role::Worker, &claims).unwrap();
    assert_eq!(token.grants(&known), Some((Role::Worker, claims)));
    let JoinTokens { worker, manager } = tokens();
    assert_eq!(
        token.grants(&JoinTokens {
            worker,
            ..known.clone()
        }),
        None
    );
    assert_eq!(
        token.grants(&JoinTokens {
            manager,
            ..known.clone()
        }),
        None
    );
    mutations(&[token.text(), UnlockKey::generate().text()], 5000, |input| {
        let text = String::from_utf8_lossy(input);
        let granted = Token::parse(&text).is_ok_and(|token| token.grants(&known).is_some());
        assert_eq!(granted, text == token.text());
        assert!(UnlockKey::parse(&text).ok().is_none_or(|key| key.text() == text));
    });
}
