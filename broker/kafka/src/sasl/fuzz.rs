//! A client that sends anything in place of a login.

use broker_core::testing::edits::edited;
use manager_metadata::access::{Mechanism, ScramCredential};

use super::{ClientFirst, Exchange, PlainLogin, ServerNonce, token};

/// Edits the messages of a login, and reads them as a broker does. None may log in: no client has the right proof.
pub fn login(input: &[u8]) {
    let (mut first, mut last) = (b"n,,n=user,r=nonce".to_vec(), b"c=biws,r=nonceserver,p=".to_vec());
    last.extend_from_slice("A".repeat(43).as_bytes());
    last.push(b'=');
    let rest = edited(&mut first, input);
    let _ = PlainLogin::parse(rest);
    let mut shown = b"n,,\x01auth=Bearer eyJhbGciOiJFUzI1NiJ9.eyJzdWIiOiJhbm4ifQ.AAAA\x01\x01".to_vec();
    edited(&mut shown, input);
    assert!(!token::logs_in(&shown), "it logs in without a signature");
    let Ok(first) = ClientFirst::parse(&first) else { return };
    let credential =
        ScramCredential::new(Mechanism::ScramSha256, vec![1; 16], 4096, vec![2; 32], vec![3; 32]);
    let credential = credential.expect("the parts have the right lengths");
    let nonce = ServerNonce::known("server");
    let (exchange, _) = Exchange::begin(Mechanism::ScramSha256, first, credential, &nonce);
    edited(&mut last, rest);
    assert!(exchange.finish(&last).is_err(), "it logs in without the password");
}
