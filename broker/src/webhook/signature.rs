//! Standard Webhooks `v1` signatures.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hqueue_metadata::SigningSecret;
use ring::hmac;

#[derive(Debug)]
pub(super) struct Signer(Vec<hmac::Key>);

impl Signer {
    pub(super) fn new(secrets: &[SigningSecret]) -> Self {
        Self(secrets.iter().map(|secret| hmac::Key::new(hmac::HMAC_SHA256, secret.key())).collect())
    }

    /// The `webhook-signature` header, with one signature per secret. `None` without secrets.
    pub(super) fn sign(&self, id: &str, timestamp: &[u8], body: &[u8]) -> Option<String> {
        let mut header = String::with_capacity(48 * self.0.len());
        for key in &self.0 {
            let mut mac = hmac::Context::with_key(key);
            [id.as_bytes(), b".", timestamp, b".", body].into_iter().for_each(|part| mac.update(part));
            header.push_str(if header.is_empty() { "v1," } else { " v1," });
            STANDARD.encode_string(mac.sign(), &mut header);
        }
        (!header.is_empty()).then_some(header)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_the_published_test_vector() {
        let secret = format!("whsec_{}", "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").try_into().unwrap();
        let signature = Signer::new(&[secret]).sign("msg_p5jXN8AQM9LWM0D4loKWxJek", b"1614265330", br#"{"test": 2432232314}"#);
        assert_eq!(signature.unwrap(), "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }
}
