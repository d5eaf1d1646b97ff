//! What attackers try, and the example of RFC 7677.

use broker_client::security::scram::{Credentials, ScramLogin};
use manager_metadata::access::{Access, Mechanism, ScramCredential, UserName};
use manager_metadata::auth::MAX_MESSAGE_BYTES;
use manager_metadata::auth::scram::{
    DEFAULT_ITERATIONS, SaltedPassword, from_base64, sign, stored_key, to_base64, xor,
};
use proptest::prelude::*;

use super::*;

const SHA256: Mechanism = Mechanism::ScramSha256;
const SALT: &str = "W22ZaJ0SNY7soEsUEjb6gQ==";
/// The messages of RFC 7677, section 3. The password is "pencil".
const FIRST: &str = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
const CHALLENGE: &str =
    "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
const FINAL: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                     p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
const VERDICT: &str = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";

fn credential(mechanism: Mechanism) -> ScramCredential {
    let salt = from_base64(SALT).unwrap();
    let salted = SaltedPassword::new(mechanism, "pencil", &salt, DEFAULT_ITERATIONS);
    salted.credential(salt, DEFAULT_ITERATIONS.get()).unwrap()
}

/// A login of `user` up to the server's first message, as in the RFC.
fn challenged(first: &str) -> (Exchange, String) {
    let nonce = ServerNonce("%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0".to_owned());
    Exchange::begin(SHA256, ClientFirst::parse(first.as_bytes()).unwrap(), credential(SHA256), &nonce)
}

/// What a client with this password answers.
fn answer(challenge: &str, password: &str) -> Vec<u8> {
    let credentials = Credentials::new("user", password);
    let (login, _) = ScramLogin::begin(SHA256, &credentials, "rOprNGfwEbeRWgbNEkqO".to_owned());
    login.answer(challenge).unwrap().message.into_bytes()
}

#[test]
fn the_example_of_rfc_7677_logs_in() {
    let (exchange, challenge) = challenged(FIRST);
    assert_eq!(challenge, CHALLENGE);
    assert_eq!(exchange.finish(FINAL.as_bytes()), Ok((UserName::new("user").unwrap(), VERDICT.to_owned())));
}

/// Programs with such a library were refused, although they knew the password.
#[test]
fn an_old_librdkafka_that_repeats_its_nonce_logs_in() {
    let (exchange, challenge) = challenged(FIRST);
    let unsigned = "c=biws,r=rOprNGfwEbeRWgbNEkqOrOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    let said = format!("{},{challenge},{unsigned}", &FIRST[3..]);
    let salted = SaltedPassword::new(SHA256, "pencil", &from_base64(SALT).unwrap(), DEFAULT_ITERATIONS);
    let client_key = salted.client_key();
    let signature = sign(SHA256, stored_key(SHA256, client_key.as_ref()).as_ref(), said.as_bytes());
    let proof = to_base64(xor(client_key.as_ref(), signature.as_ref()));
    assert!(exchange.finish(format!("{unsigned},p={proof}").as_bytes()).is_ok());
}

#[test]
fn unknown_extensions_are_signed_and_otherwise_ignored() {
    let first = format!("{FIRST},traceid=a=b,tokenauth=false");
    let (exchange, challenge) = challenged(&first);
    let unsigned = format!("{},x=1", FINAL.split_once(",p=").unwrap().0);
    let said = format!("{},{challenge},{unsigned}", &first[3..]);
    let salted = SaltedPassword::new(SHA256, "pencil", &from_base64(SALT).unwrap(), DEFAULT_ITERATIONS);
    let client_key = salted.client_key();
    let signature = sign(SHA256, stored_key(SHA256, client_key.as_ref()).as_ref(), said.as_bytes());
    let proof = to_base64(xor(client_key.as_ref(), signature.as_ref()));
    assert!(exchange.finish(format!("{unsigned},p={proof}").as_bytes()).is_ok());
    assert_eq!(challenged(&first).0.finish(FINAL.as_bytes()), Err(LoginError::Wrong));
}

#[test]
fn a_recorded_login_cannot_be_replayed() {
    let first = ClientFirst::parse(FIRST.as_bytes()).unwrap();
    let nonce = ServerNonce::random().unwrap();
    let (exchange, _) = Exchange::begin(SHA256, first, credential(SHA256), &nonce);
    assert_eq!(
        exchange.finish(FINAL.as_bytes()),
        Err(LoginError::Invalid("the nonce does not belong to this SCRAM exchange"))
    );
}

#[test]
fn the_servers_nonce_is_long_and_always_another_one() {
    let [one, other] = [(); 2].map(|()| ServerNonce::random().unwrap().0);
    assert_eq!(from_base64(&one).unwrap().len(), 24);
    assert_ne!(one, other);
}

#[test]
fn a_changed_last_message_is_refused() {
    let refused = |message: &str| challenged(FIRST).0.finish(message.as_bytes()).unwrap_err();
    let changes = [
        ("a changed nonce", "k0,", "k1,"),
        ("only the client's nonce", "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0", ""),
        ("another channel binding", "biws", "eSws"),
        ("no channel binding", "c=biws,", ""),
        ("a malformed extension", ",p=", ",x,p="),
        ("a truncated proof", "ndVQ=", ""),
        ("an empty proof", "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=", ""),
        ("a proof that is not base64", "dHzb", "dH*b"),
    ];
    for (what, from, to) in changes {
        assert!(FINAL.contains(from), "{what}");
        assert!(matches!(refused(&FINAL.replace(from, to)), LoginError::Invalid(_)), "{what}");
    }
    assert_eq!(refused(&FINAL.replace("dHzb", "dHzc")), LoginError::Wrong, "a changed proof");
    assert_eq!(
        challenged(FIRST).0.finish(&answer(CHALLENGE, "Pencil")).unwrap_err(),
        LoginError::Wrong,
        "another password"
    );
}

#[test]
fn the_channel_binding_is_that_of_the_first_message() {
    let supports_binding = FIRST.replacen('n', "y", 1);
    let finish = |binding| challenged(&supports_binding).0.finish(FINAL.replace("biws", binding).as_bytes());
    assert!(
        matches!(finish("biws"), Err(LoginError::Invalid(_))),
        "the first message was changed on its way"
    );
    assert_eq!(
        finish("eSws"),
        Err(LoginError::Wrong),
        "the binding is right, and the proof is for another one"
    );
}

#[test]
fn a_malformed_first_message_is_refused() {
    let long = format!("n,,n={},r=x", "a".repeat(MAX_MESSAGE_BYTES));
    let messages = [
        "",
        "n",
        "n,,",
        "n,,n=ann",
        "n,,n=ann,r=",
        "n,,r=x,n=ann",
        "n,,n=,r=x",
        "n,,n=*,r=x",
        "n,,n=a=b,r=x",
        "n,,n=ann,r=x y",
        "n,,m=must,n=ann,r=x",
        "n,,n=ann,r=x,tokenauth=true",
        "n,,n=ann,r=x,",
        "n,,n=ann,r=x,=1",
        "p=tls-unique,,n=ann,r=x",
        "n,a=root,n=ann,r=x",
        &long,
    ];
    for message in messages {
        let refused = ClientFirst::parse(message.as_bytes());
        assert!(matches!(refused, Err(LoginError::Invalid(_))), "{message}: {refused:?}");
    }
    assert_eq!(ClientFirst::parse(b"n,,n=a=2Cb=3Dc,r=x").unwrap().user().as_str(), "a,b=c");
}

#[test]
fn an_unknown_user_gets_the_same_salt_on_every_broker_and_never_gets_in() {
    let (access, ann, bob) =
        (Access::default(), UserName::new("ann").unwrap(), UserName::new("bob").unwrap());
    let decoy = |cluster, user, mechanism| Decoys::new(cluster).credential(&access, user, mechanism);
    for mechanism in Mechanism::ALL {
        let credential = decoy("a", &ann, mechanism);
        assert_eq!(credential, decoy("a", &ann, mechanism));
        assert_ne!(credential.salt(), decoy("a", &bob, mechanism).salt());
        assert_ne!(credential.salt(), decoy("b", &ann, mechanism).salt());
        assert!((24..=26).contains(&credential.salt().len()), "as long as those of Kafka's tools");
    }
    let first = ClientFirst::parse(FIRST.as_bytes()).unwrap();
    let credential = decoy("a", first.user(), SHA256);
    let (exchange, challenge) = Exchange::begin(SHA256, first, credential, &ServerNonce::random().unwrap());
    assert_eq!(exchange.finish(&answer(&challenge, "pencil")), Err(LoginError::Wrong));
}

#[test]
fn plain_checks_the_password_with_the_credential_of_either_mechanism() {
    for mechanism in Mechanism::ALL {
        let check = |message: &[u8]| PlainLogin::parse(message)?.check(mechanism, &credential(mechanism));
        assert_eq!(check(b"\0user\0pencil"), Ok(UserName::new("user").unwrap()));
        assert_eq!(check(b"user\0user\0pencil"), Ok(UserName::new("user").unwrap()));
        assert_eq!(check(b"\0user\0Pencil"), Err(LoginError::Wrong));
        assert_eq!(check(b"\0user\0"), Err(LoginError::Wrong));
        for message in
            [&b"root\0user\0pencil"[..], b"user\0pencil", b"\0user\0pen\0cil", b"\0\0pencil", b"\0u\0\xff"]
        {
            assert!(matches!(check(message), Err(LoginError::Invalid(_))), "{message:?}");
        }
    }
}

#[test]
fn what_a_login_holds_is_never_printed() {
    let login = SaslState::Challenged(SHA256, challenged(FIRST).0);
    let plain = PlainLogin::parse(b"\0user\0pencil").unwrap();
    assert_eq!(
        format!("{login:?} {plain:?}"),
        "Challenged(ScramSha256, Exchange { user: \"user\", .. }) PlainLogin { user: \"user\", .. }"
    );
}

proptest! {
    #[test]
    fn no_bytes_cause_a_panic_or_log_anyone_in(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
        let _ = ClientFirst::parse(&bytes);
        let _ = PlainLogin::parse(&bytes);
        prop_assert!(challenged(FIRST).0.finish(&bytes).is_err());
    }

    #[test]
    fn no_change_of_a_good_message_logs_anyone_in(at in 0..FINAL.len(), byte: u8) {
        let mut message = FINAL.as_bytes().to_vec();
        prop_assume!(message[at] != byte);
        message[at] = byte;
        prop_assert!(challenged(FIRST).0.finish(&message).is_err());
        let mut first = FIRST.as_bytes().to_vec();
        if let Some(changed) = first.get_mut(at) {
            *changed = byte;
        }
        let _ = ClientFirst::parse(&first);
    }
}
