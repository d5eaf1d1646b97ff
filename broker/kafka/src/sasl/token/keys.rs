//! The public keys of an identity provider: a JWK set (RFC 7517), and the signatures that it checks (RFC 7518).
//!
//! `ring` verifies the signatures, because `jsonwebtoken` would add a second cryptography library.

use std::fmt::Display;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, EcdsaVerificationAlgorithm, RSA_PKCS1_2048_8192_SHA256,
    RSA_PKCS1_2048_8192_SHA384, RSA_PKCS1_2048_8192_SHA512, RsaPublicKeyComponents, UnparsedPublicKey,
};
use serde::Deserialize;
use serde_json::{Map, Value};

/// The most keys in a set. Providers have two or three.
const MAX_KEYS: usize = 100;

/// The keys with which a provider may sign.
#[derive(Debug, Default)]
pub(super) struct KeySet(Vec<Key>);

#[derive(Debug)]
struct Key {
    id: Option<String>,
    /// The only algorithm for this key, if the provider names one.
    algorithm: Option<String>,
    public: PublicKey,
}

/// A key fits only algorithms of its own kind, so a public key cannot pass for the secret of another algorithm.
#[derive(Debug)]
enum PublicKey {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// The point on the curve.
    P256(Vec<u8>),
    P384(Vec<u8>),
}

/// A key as in RFC 7517 and RFC 7518, section 6. Other members have no meaning for a signature.
#[derive(Deserialize)]
struct Jwk {
    kty: String,
    kid: Option<String>,
    #[serde(rename = "use")]
    purpose: Option<String>,
    alg: Option<String>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

impl KeySet {
    /// Reads a JWK set. Skips keys that are malformed, that sign nothing, or whose type is not supported (RFC 7517,
    /// section 5), so the result can be empty.
    ///
    /// # Errors
    /// A sentence about what is wrong.
    pub(super) fn parse(json: &[u8]) -> Result<Self, String> {
        let no_set = |why: &dyn Display| format!("the file is not a JWK set: {why}");
        let json = flotilla_ops::input::decode(json).map_err(|why| no_set(&why))?;
        let set: Map<String, Value> = serde_json::from_str(&json).map_err(|why| no_set(&why))?;
        let listed =
            set.get("keys").and_then(Value::as_array).ok_or_else(|| no_set(&"it has no list `keys`"))?;

        let readable = listed.iter().filter_map(|key| Jwk::deserialize(key).ok());
        let signing = readable.filter(|key| key.purpose.as_deref().is_none_or(|purpose| purpose == "sig"));
        let keys: Vec<Key> = signing.filter_map(|key| Key::new(&key)).take(MAX_KEYS + 1).collect();

        if keys.len() > MAX_KEYS {
            return Err(format!("the file contains more than {MAX_KEYS} keys"));
        }
        Ok(Self(keys))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether one of these keys has signed the message in this way. `id` names the key, if the signer has named it.
    pub(super) fn have_signed(
        &self,
        algorithm: &str,
        id: Option<&str>,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        let named = self.0.iter().filter(|key| id.is_none() || key.id.as_deref() == id);
        let mut usable = named.filter(|key| key.algorithm.as_deref().is_none_or(|only| only == algorithm));
        usable.any(|key| key.public.has_signed(algorithm, message, signature))
    }
}

impl Key {
    /// `None` if the kind of the key is not known, or a part is missing.
    fn new(jwk: &Jwk) -> Option<Self> {
        let bytes = |part: &Option<String>| decode(part.as_ref()?);
        let point = || Some([vec![4], bytes(&jwk.x)?, bytes(&jwk.y)?].concat());
        let public = match (jwk.kty.as_str(), jwk.crv.as_deref()) {
            ("RSA", _) => {
                let mut n = bytes(&jwk.n)?;
                // Some programs write a number with a zero in front.
                n.drain(..n.iter().take_while(|byte| **byte == 0).count());
                PublicKey::Rsa(RsaPublicKeyComponents { n, e: bytes(&jwk.e)? })
            }
            ("EC", Some("P-256")) => PublicKey::P256(point()?),
            ("EC", Some("P-384")) => PublicKey::P384(point()?),
            _ => return None,
        };
        Some(Self { id: jwk.kid.clone(), algorithm: jwk.alg.clone(), public })
    }
}

/// Reads base64url. Some providers add padding, or use the standard alphabet.
fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=').replace('+', "-").replace('/', "_")).ok()
}

impl PublicKey {
    fn has_signed(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        let on_curve = |point: &[u8], how: &'static EcdsaVerificationAlgorithm| {
            UnparsedPublicKey::new(how, point).verify(message, signature).is_ok()
        };
        let how = match (self, algorithm) {
            (Self::Rsa(_), "RS256") => &RSA_PKCS1_2048_8192_SHA256,
            (Self::Rsa(_), "RS384") => &RSA_PKCS1_2048_8192_SHA384,
            (Self::Rsa(_), "RS512") => &RSA_PKCS1_2048_8192_SHA512,
            (Self::P256(point), "ES256") => return on_curve(point, &ECDSA_P256_SHA256_FIXED),
            (Self::P384(point), "ES384") => return on_curve(point, &ECDSA_P384_SHA384_FIXED),
            _ => return false,
        };
        matches!(self, Self::Rsa(key) if key.verify(how, message, signature).is_ok())
    }
}
