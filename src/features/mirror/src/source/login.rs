//! Logs in at a source with SASL: PLAIN (RFC 4616) or SCRAM (RFC 5802).

use super::Connection;
use crate::problem::Problem;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ring::{digest, hmac, pbkdf2};
use std::num::NonZeroU32;
use thalweg_kafka::source::{self as wire, Code};
use thalweg_metadata::mirror::SourceLogin;
use thalweg_types::access::{SCRAM_ITERATIONS, ScramMechanism};

pub async fn log_in(connection: &mut Connection, login: &SourceLogin) -> Result<(), Problem> {
    let SourceLogin { mechanism, user, password } = login;
    let subject = format!("the login with {mechanism} at {}", connection.address());
    let refused = |code: Code| Problem::permanent(code.to_string()).about(&subject);
    connection.call(&wire::handshake(mechanism)).await?.map_err(refused)?;
    let Some(mechanism) = ScramMechanism::named(mechanism) else {
        let message = format!("\0{user}\0{password}");
        return connection.call(&wire::authenticate(message.into())).await?.map(drop).map_err(refused);
    };
    let nonce = format!("{:032x}", rand::random::<u128>());
    let first = client_first(user, &nonce);
    let challenge =
        connection.call(&wire::authenticate(format!("n,,{first}").into())).await?.map_err(refused)?;
    let Some(answer) = answer(mechanism, password, &nonce, &first, &challenge) else {
        return Err(Problem::permanent("the broker's challenge is not valid").about(subject));
    };
    let last = connection.call(&wire::authenticate(answer.message)).await?.map_err(refused)?;
    if last.split(|byte| *byte == b',').next() != Some(answer.expected.as_bytes()) {
        return Err(Problem::permanent("the broker does not know the password").about(subject));
    }
    Ok(())
}

/// The client's first message of SCRAM, without its header.
fn client_first(user: &str, nonce: &str) -> String {
    format!("n={},r={nonce}", user.replace('=', "=3D").replace(',', "=2C"))
}

/// The client's final message of SCRAM, and the final message that the server must send.
struct Answer {
    message: Bytes,
    expected: String,
}

/// Answers the server's first message. `None` if that is malformed, or asks for too little or too much work.
fn answer(
    mechanism: ScramMechanism,
    password: &str,
    nonce: &str,
    first: &str,
    challenge: &[u8],
) -> Option<Answer> {
    let challenge = str::from_utf8(challenge).ok()?;
    let mut fields = challenge.split(',');
    let whole_nonce = fields.next()?.strip_prefix("r=").filter(|whole| whole.starts_with(nonce))?;
    let salt = STANDARD.decode(fields.next()?.strip_prefix("s=")?).ok()?;
    let iterations = fields.next()?.strip_prefix("i=")?.parse().ok();
    let iterations = NonZeroU32::new(iterations.filter(|count| SCRAM_ITERATIONS.contains(count))?)?;

    let (signing, deriving) = match mechanism {
        ScramMechanism::Sha256 => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
        ScramMechanism::Sha512 => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
    };
    let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(signing, key), text.as_bytes());
    let mut salted = vec![0; mechanism.key_bytes()];
    pbkdf2::derive(deriving, iterations, &salt, password.as_bytes(), &mut salted);
    let client_key = sign(&salted, "Client Key");
    let stored_key = digest::digest(signing.digest_algorithm(), client_key.as_ref());

    let without_proof = format!("c=biws,r={whole_nonce}");
    let exchange = format!("{first},{challenge},{without_proof}");
    let signature = sign(stored_key.as_ref(), &exchange);
    let proof =
        Vec::from_iter(client_key.as_ref().iter().zip(signature.as_ref()).map(|(key, mask)| key ^ mask));
    Some(Answer {
        message: format!("{without_proof},p={}", STANDARD.encode(proof)).into(),
        expected: format!("v={}", STANDARD.encode(sign(sign(&salted, "Server Key").as_ref(), &exchange))),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
    const WHOLE_NONCE: &str = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";

    fn answer_to(nonce: &str, iterations: &str) -> Option<Answer> {
        let challenge = format!("r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i={iterations}");
        answer(ScramMechanism::Sha256, "pencil", NONCE, &client_first("user", NONCE), challenge.as_bytes())
    }

    #[test]
    fn the_example_of_rfc_7677_is_answered() {
        let answer = answer_to(WHOLE_NONCE, "4096").unwrap();
        assert_eq!(
            answer.message,
            format!("c=biws,r={WHOLE_NONCE},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=")
        );
        assert_eq!(answer.expected, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    }

    #[test]
    fn a_foreign_nonce_and_a_wrong_cost_are_refused() {
        for (nonce, iterations) in [("other", "4096"), (WHOLE_NONCE, "1"), (WHOLE_NONCE, "4000000000")] {
            assert!(answer_to(nonce, iterations).is_none(), "{nonce} {iterations}");
        }
    }
}
