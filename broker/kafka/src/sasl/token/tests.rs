//! The example of RFC 7515, and what attackers try.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE, URL_SAFE_NO_PAD};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::*;

/// A provider with one key on the curve P-256.
pub(crate) struct Provider {
    id: &'static str,
    key: EcdsaKeyPair,
}

impl Provider {
    pub(crate) fn new(id: &'static str) -> Self {
        let (how, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
        let key = EcdsaKeyPair::generate_pkcs8(how, &random).unwrap();
        Self { id, key: EcdsaKeyPair::from_pkcs8(how, key.as_ref(), &random).unwrap() }
    }

    fn jwk(&self) -> Value {
        let point = self.key.public_key().as_ref();
        let [x, y] = [&point[1..33], &point[33..]].map(|part| URL_SAFE_NO_PAD.encode(part));
        json!({"kty": "EC", "crv": "P-256", "x": x, "y": y, "kid": self.id, "use": "sig", "alg": "ES256"})
    }

    fn keys(&self) -> String {
        json!({"keys": [self.jwk()]}).to_string()
    }

    fn sign(&self, header: &Value, claims: &Value) -> String {
        let signed = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = self.key.sign(&SystemRandom::new(), signed.as_bytes()).unwrap();
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    /// The first message of a client whose token is valid for `seconds`.
    pub(crate) fn message(&self, user: &str, seconds: i64) -> String {
        format!("n,,\x01auth=Bearer {}\x01\x01", self.token(user, seconds))
    }

    pub(crate) fn token(&self, user: &str, seconds: i64) -> String {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() as i64;
        let mut claims = claims();
        claims["sub"] = json!(user);
        claims["exp"] = json!(now + seconds);
        self.sign(&json!({"alg": "ES256", "kid": self.id}), &claims)
    }

    /// A broker's view of this provider, whose keys are in `file`.
    pub(crate) fn tokens(&self, file: &Path) -> Arc<Tokens> {
        std::fs::write(file, self.keys()).unwrap();
        Arc::new(Tokens::open(file, rules()).unwrap())
    }
}

fn rules() -> TokenRules {
    let [issuer, audience, user_claim] = ["https://login.example", "flotilla", "sub"].map(str::to_owned);
    TokenRules { issuer, audience, audience_claim: "aud".to_owned(), user_claim }
}

fn claims() -> Value {
    json!({"iss": "https://login.example", "aud": "flotilla", "sub": "ann", "exp": 2000, "nbf": 1000})
}

#[test]
fn the_example_of_rfc_7515_is_signed() {
    let key = json!({"keys": [{"kty": "RSA", "e": "AQAB", "n": "ofgWCuLjybRlzo0tZWJjNiuSfb4p4fAkd_wWJcyQoTbji9k0l8W26mPddxHm\
        fHQp-Vaw-4qPCJrcS2mJPMEzP1Pt0Bm4d4QlL-yRT-SFd2lZS-pCgNMsD1W_YpRPEwOWvG6b32690r2jZ47soMZo9wGzjb_7OMg0LOL-bSf63kpaSHSXn\
        dS5z5rexMdbBYUsLA9e-KXBdQOS-UTo7WTBEMa2R2CapHg665xsmtdVMTBQY4uDZlxvb3qCo5ZwKh9kG4LT6_I5IhlJH7aGhyxXFvUK-DWNmoudF8NAco\
        9_h9iaGNj8q2ethFkMLs91kzk2PAcDTW9gb54h4FRWyuXpoQ"}]});
    let signed = b"eyJhbGciOiJSUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19\
        yb290Ijp0cnVlfQ";
    let signature = "cC4hiUPoj9Eetdgtv3hF80EGrhuB__dzERat0XF9g2VtQgr9PJbu3XOiZj5RZmh7AAuHIm4Bh-0Qc_lF5YKt_O8W2Fp5jujGbds\
        9uJdbF9CUAr7t1dnZcAcQjbKBYNX4BAynRFdiuB--f_nZLgrnbyTyWzO75vRK5h6xBArLIARNPvkSjtQBMHlb1L07Qe7K0GarZRmB_eSN9383LcOLn6_dO\
        --xi12jzDwusC-eOkHWEsqtFZESc6BfI7noOPqvhJ1phCnvWh6IeYI2w9QOYEUipUTI8np6LbgGY9Fs98rqVt5AXLIhWkWywlVmtVrBp0igcN_IoypGlUP\
        QGe77Rw";
    let keys = KeySet::parse(key.to_string().as_bytes()).unwrap();
    let mut signature = URL_SAFE_NO_PAD.decode(signature).unwrap();
    assert!(keys.have_signed("RS256", None, signed, &signature));
    assert!(!keys.have_signed("RS512", None, signed, &signature), "another algorithm");
    assert!(!keys.have_signed("HS256", None, signed, &signature), "the public key is no secret");
    assert!(!keys.have_signed("RS256", Some("other"), signed, &signature), "another key");
    signature[0] ^= 1;
    assert!(!keys.have_signed("RS256", None, signed, &signature));
}

#[test]
fn a_token_logs_its_user_in_until_it_ends() {
    let provider = Provider::new("1");
    let keys = KeySet::parse(provider.keys().as_bytes()).unwrap();
    let token = provider.sign(&json!({"alg": "ES256", "kid": "1"}), &claims());
    let check = |now| rules().check(&keys, &token, Duration::from_secs(now));
    let ann = UserName::new("ann").unwrap();
    assert_eq!(check(1000), Ok((ann, Duration::from_secs(1030))), "clocks may differ by 30 seconds");
    assert_eq!(check(969), Err(LoginError::Invalid("the token is not valid yet")));
    assert_eq!(check(2030), Err(LoginError::Invalid("the token has expired")));
}

#[test]
fn a_token_with_a_flaw_is_refused() {
    let (provider, thief) = (Provider::new("1"), Provider::new("1"));
    let keys = KeySet::parse(provider.keys().as_bytes()).unwrap();
    let header = json!({"alg": "ES256", "kid": "1"});
    let check = |token: &str| rules().check(&keys, token, Duration::from_secs(1500)).map(|(user, _)| user);
    let with = |name: &str, value: Value| {
        let mut claims = claims();
        claims[name] = value;
        provider.sign(&header, &claims)
    };
    assert!(check(&with("aud", json!(["other", "flotilla"]))).is_ok());
    let good = provider.sign(&header, &claims());
    let (signed, _) = good.rsplit_once('.').unwrap();
    let unsigned = URL_SAFE_NO_PAD.encode(r#"{"alg":"none"}"#);
    let flawed = [
        ("of another provider", thief.sign(&header, &claims())),
        ("without a signature", format!("{signed}.")),
        ("that says it needs none", format!("{unsigned}.{}.", signed.split_once('.').unwrap().1)),
        ("with another algorithm", provider.sign(&json!({"alg": "HS256", "kid": "1"}), &claims())),
        ("with another key", provider.sign(&json!({"alg": "ES256", "kid": "2"}), &claims())),
        (
            "with an extension",
            provider.sign(&json!({"alg": "ES256", "crit": ["b64"], "b64": false}), &claims()),
        ),
        ("of another issuer", with("iss", json!("https://evil.example"))),
        ("for another audience", with("aud", json!("shop"))),
        ("for no audience", with("aud", json!(null))),
        ("that never ends", with("exp", json!(null))),
        ("with a text as its end", with("exp", json!("2000"))),
        ("with a text as its beginning", with("nbf", json!("9999"))),
        ("for no user", with("sub", json!(7))),
        ("for all users", with("sub", json!("*"))),
        ("that is none", "a.b".to_owned()),
    ];
    for (what, token) in flawed {
        assert!(matches!(check(&token), Err(LoginError::Invalid(_))), "a token {what}");
    }
}

/// Checks a token that the provider has signed with this header and these claims.
fn check_signed(rules: &TokenRules, header: &Value, claims: &Value) -> Result<(), String> {
    let provider = Provider::new("1");
    let keys = KeySet::parse(provider.keys().as_bytes()).unwrap();

    let checked = rules.check(&keys, &provider.sign(header, claims), Duration::from_secs(1500));
    checked.map(drop).map_err(|why| why.to_string())
}

#[test]
fn another_claim_can_contain_the_audience() {
    let check = |claim: &str, audience: &str| {
        let rules = TokenRules { audience_claim: claim.to_owned(), audience: audience.to_owned(), ..rules() };
        let claims = json!({
            "iss": "https://login.example", "sub": "ann", "exp": 2000, "client_id": "app 1", "scope": "openid queue/use"
        });
        check_signed(&rules, &json!({"alg": "ES256"}), &claims)
    };

    assert_eq!(check("client_id", "app 1"), Ok(()));
    assert_eq!(check("scope", "queue/use"), Ok(()));
    for (claim, audience) in [("client_id", "app"), ("scope", "queue")] {
        assert!(check(claim, audience).unwrap_err().ends_with("the token is for another audience"));
    }
    assert!(check("aud", "app 1").unwrap_err().ends_with("token-audience-claim"));

    let by_client = TokenRules { audience_claim: "client_id".to_owned(), ..rules() };
    assert!(check_signed(&by_client, &json!({"alg": "ES256"}), &claims()).is_err(), "aud does not count");
}

#[test]
fn an_unsupported_algorithm_is_named_as_the_cause() {
    let remedy = "is not supported: let the identity provider sign with RS256, RS384, RS512, ES256 or ES384";

    for (algorithm, subject) in
        [("PS256", "algorithm PS256"), ("EdDSA", "algorithm EdDSA"), ("none", "algorithm")]
    {
        let why = check_signed(&rules(), &json!({"alg": algorithm}), &claims()).unwrap_err();
        assert_eq!(why, format!("authentication failed: the token's {subject} {remedy}"));
    }
}

#[test]
fn unreadable_keys_are_skipped_and_any_base64_is_read() {
    let provider = Provider::new("1");
    let point = provider.key.public_key().as_ref();
    let mut padded = provider.jwk();
    padded["x"] = json!(URL_SAFE.encode(&point[1..33]));
    padded["y"] = json!(STANDARD.encode(&point[33..]));

    let set = json!({"keys": [{}, null, "key", {"kty": "RSA", "kid": 7}, {"kty": "RSA", "n": "!", "e": []}, padded]});
    let keys = KeySet::parse(set.to_string().as_bytes()).unwrap();

    let token = provider.sign(&json!({"alg": "ES256", "kid": "1"}), &claims());
    assert!(rules().check(&keys, &token, Duration::from_secs(1500)).is_ok());
}

#[test]
fn a_key_set_may_begin_with_a_byte_order_mark() {
    let file = format!("\u{feff}{}\r\n", Provider::new("1").keys());
    assert!(KeySet::parse(file.as_bytes()).is_ok());
}

#[test]
fn a_file_without_a_usable_key_is_refused_at_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("keys.json");
    let provider = Provider::new("1");
    let mut for_secrets = provider.jwk();
    for_secrets["use"] = json!("enc");
    let sets = [json!({}), json!([]), json!({"keys": []}), json!({"keys": [{"kty": "oct", "k": "AA"}]})];
    for set in sets.into_iter().chain([json!({"keys": [for_secrets]})]) {
        std::fs::write(&file, set.to_string()).unwrap();
        assert!(Tokens::open(&file, rules()).is_err(), "{set}");
    }
    let many = json!({"keys": vec![provider.jwk(); 101]});
    assert_eq!(
        KeySet::parse(many.to_string().as_bytes()).unwrap_err(),
        "the file contains more than 100 keys"
    );
}

#[tokio::test(start_paused = true)]
async fn new_keys_are_used_and_a_damaged_file_is_not() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("keys.json");
    let (old, new) = (Provider::new("old"), Provider::new("new"));
    let tokens = old.tokens(&file);
    tokio::spawn(tokens.clone().keep_current());

    for (content, accepts_old) in [(new.keys(), false), ("{".to_owned(), false), (old.keys(), true)] {
        std::fs::write(&file, content).unwrap();
        tokio::time::sleep(Duration::from_secs(25)).await;
        assert_eq!((accepts(&tokens, &old).await, accepts(&tokens, &new).await), (accepts_old, !accepts_old));
    }
}

async fn accepts(tokens: &Arc<Tokens>, provider: &Provider) -> bool {
    tokens.check(provider.message("ann", 600).as_bytes()).await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn the_keys_of_a_url_follow_a_rotation_and_outlast_an_outage_and_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (Provider::new("old"), Provider::new("new"));
    let (publish, published) = tokio::sync::watch::channel(Ok(old.keys().into_bytes()));
    let start = |url| {
        let published = published.clone();
        let fetch: FetchKeys = Box::new(move |_| Box::pin(std::future::ready(published.borrow().clone())));
        Arc::new(Tokens::of_url(url, fetch, dir.path().join("cache"), rules()))
    };
    let findings = |tokens: &Tokens| {
        let (mut problems, mut notices) = (Vec::new(), Vec::new());
        tokens.add_findings(&mut problems, &mut notices);
        (problems.len(), notices.len())
    };

    let tokens = start("https://a.example/keys");
    assert!(accepts(&tokens, &old).await);

    publish.send(Ok(new.keys().into_bytes())).unwrap();
    assert!(!accepts(&tokens, &new).await, "unknown keys cause one request in ten seconds");
    tokio::time::advance(Duration::from_secs(10)).await;
    assert!(accepts(&tokens, &new).await && !accepts(&tokens, &old).await);

    publish.send(Err("connection refused".to_owned())).unwrap();
    let restarted = [start("https://a.example/keys"), start("https://b.example/keys")];
    for tokens in &restarted {
        tokio::spawn(tokens.clone().keep_current());
    }
    tokio::time::sleep(Duration::from_secs(25)).await;
    assert!(accepts(&restarted[0], &new).await && !accepts(&restarted[1], &new).await);
    assert_eq!([findings(&restarted[0]), findings(&restarted[1])], [(0, 1), (1, 0)]);
}

/// The keys of a URL whose responses the test publishes.
fn of_url(published: &watch::Receiver<Result<String, String>>, cache: &Path) -> Arc<Tokens> {
    let published = published.clone();
    let fetch: FetchKeys =
        Box::new(move |_| Box::pin(std::future::ready(published.borrow().clone().map(String::into_bytes))));

    Arc::new(Tokens::of_url("https://a.example/keys", fetch, cache.join("cache"), rules()))
}

async fn refusal(tokens: &Arc<Tokens>, provider: &Provider) -> String {
    tokens.check_token(&provider.token("ann", 600)).await.unwrap_err().to_string()
}

#[tokio::test(start_paused = true)]
async fn a_set_without_a_usable_key_withdraws_the_old_keys_also_after_a_restart() {
    for withdrawal in [json!({"keys": []}), json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": "AA"}]})] {
        let dir = tempfile::tempdir().unwrap();
        let provider = Provider::new("1");
        let (publish, published) = watch::channel(Ok(provider.keys()));
        let tokens = of_url(&published, dir.path());
        assert!(accepts(&tokens, &provider).await);

        publish.send(Ok(withdrawal.to_string())).unwrap();
        tokio::time::advance(Duration::from_secs(10)).await;
        tokens.source.refresh().await;
        assert!(!accepts(&tokens, &provider).await);

        let mut problems = Vec::new();
        tokens.add_findings(&mut problems, &mut Vec::new());
        assert!(problems[0].contains("no RSA, P-256 or P-384 signing key"), "{problems:?}");

        publish.send(Err("connection refused".to_owned())).unwrap();
        assert!(!accepts(&of_url(&published, dir.path()), &provider).await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_start_without_keys_is_a_problem_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let (publish, published) = watch::channel(Err("connection refused".to_owned()));
    let tokens = of_url(&published, dir.path());
    let problems = || {
        let mut problems = Vec::new();
        tokens.add_findings(&mut problems, &mut Vec::new());
        problems.concat()
    };
    assert!(problems().contains("has not responded yet"), "{}", problems());

    tokens.source.refresh().await;
    assert!(problems().contains("(connection refused), so it accepts no OAuth token"), "{}", problems());

    publish.send(Ok(Provider::new("1").keys())).unwrap();
    tokio::time::advance(Duration::from_secs(10)).await;
    tokens.source.refresh().await;
    assert_eq!(problems(), "");
}

#[tokio::test(start_paused = true)]
async fn a_token_is_blamed_only_if_the_keys_are_current() {
    let dir = tempfile::tempdir().unwrap();
    let stranger = Provider::new("2");
    let outage = Err("connection refused".to_owned());
    let (publish, published) = watch::channel(outage.clone());
    let tokens = of_url(&published, dir.path());

    for (response, cause) in [
        (outage.clone(), "cannot load any key of the identity provider"),
        (Ok(Provider::new("1").keys()), "the token is not signed by any key"),
        (outage, "cannot load the current keys"),
    ] {
        publish.send_modify(|published| *published = response);
        tokio::time::advance(Duration::from_secs(10)).await;

        let why = refusal(&tokens, &stranger).await;
        assert!(why.contains(cause), "{why}");
    }
}

#[test]
fn a_malformed_message_is_refused() {
    assert_eq!(parse(b"n,,\x01auth=Bearer a.b.c\x01\x01"), Ok((None, "a.b.c")));
    assert_eq!(parse(b"n,a=ann,\x01host=h\x01auth=bearer a.b.c\x01\x01"), Ok((Some("ann"), "a.b.c")));
    let messages = [
        "",
        "n,,",
        "y,,\x01auth=Bearer a\x01\x01",
        "n,,\x01\x01",
        "n,,\x01auth=Basic a\x01\x01",
        "n,,\x01auth=a\x01",
    ];
    for message in messages {
        assert!(parse(message.as_bytes()).is_err(), "{message:?}");
    }
    assert!(parse(&vec![b'a'; MAX_BYTES + 1]).is_err());
}
