//! The cryptography of SCRAM (RFC 5802). Passwords are used as UTF-8, without SASLprep, as in Kafka.

use bytes::Bytes;
use ring::{digest, hmac, pbkdf2};
use std::num::NonZeroU32;
use subtle::ConstantTimeEq;
use thalweg_types::access::{SCRAM_ITERATIONS, ScramKeys, ScramMechanism};

/// The iterations of keys that the broker derives itself. Clients repeat them for each connection.
const ITERATIONS: u32 = *SCRAM_ITERATIONS.start();
/// The length of the salts that the broker chooses, in bytes.
const SALT_BYTES: usize = 16;

fn algorithms(mechanism: ScramMechanism) -> (hmac::Algorithm, pbkdf2::Algorithm) {
    match mechanism {
        ScramMechanism::Sha256 => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
        ScramMechanism::Sha512 => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
    }
}

fn sign(mechanism: ScramMechanism, key: &[u8], message: &[u8]) -> Bytes {
    Bytes::copy_from_slice(hmac::sign(&hmac::Key::new(algorithms(mechanism).0, key), message).as_ref())
}

fn hash(mechanism: ScramMechanism, bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(digest::digest(algorithms(mechanism).0.digest_algorithm(), bytes).as_ref())
}

/// The keys of a password that is hashed already.
pub fn of_salted(mechanism: ScramMechanism, iterations: u32, salt: &[u8], salted: &[u8]) -> ScramKeys {
    ScramKeys {
        mechanism,
        iterations,
        salt: Bytes::copy_from_slice(salt),
        stored_key: hash(mechanism, &sign(mechanism, salted, b"Client Key")),
        server_key: sign(mechanism, salted, b"Server Key"),
    }
}

/// Takes a processor for some milliseconds.
fn derive(mechanism: ScramMechanism, iterations: u32, salt: &[u8], password: &str) -> ScramKeys {
    let (rounds, mut salted) =
        (NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN), vec![0; mechanism.key_bytes()]);
    pbkdf2::derive(algorithms(mechanism).1, rounds, salt, password.as_bytes(), &mut salted);
    of_salted(mechanism, iterations, salt, &salted)
}

/// The keys of a new password. `salt` is random.
pub(super) fn of_password(mechanism: ScramMechanism, salt: [u8; SALT_BYTES], password: &str) -> ScramKeys {
    derive(mechanism, ITERATIONS, &salt, password)
}

/// Whether the keys are those of this password.
pub(super) fn is_password(keys: &ScramKeys, password: &str) -> bool {
    derive(keys.mechanism, keys.iterations, &keys.salt, password).stored_key.ct_eq(&keys.stored_key).into()
}

/// Keys that no proof fits, for a user who has none. The same `secret` and name give the same salt, so the answers
/// do not tell whether the user exists.
pub fn false_keys(mechanism: ScramMechanism, secret: &[u8], user: &str) -> ScramKeys {
    let salt = sign(mechanism, secret, format!("salt of {user}").as_bytes()).slice(..SALT_BYTES);
    let none = Bytes::from(vec![0; mechanism.key_bytes()]);
    ScramKeys { mechanism, iterations: ITERATIONS, salt, stored_key: none.clone(), server_key: none }
}

/// Checks a client's proof over the `message` of an exchange. If it is right, returns the server's signature.
pub(super) fn verify(keys: &ScramKeys, message: &[u8], proof: &[u8]) -> Option<Bytes> {
    let signature = sign(keys.mechanism, &keys.stored_key, message);
    let client_key = Vec::from_iter(proof.iter().zip(&signature).map(|(a, b)| a ^ b));
    let is_right = bool::from(hash(keys.mechanism, &client_key).ct_eq(&keys.stored_key));
    (is_right && proof.len() == signature.len()).then(|| sign(keys.mechanism, &keys.server_key, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(hex: &str) -> Vec<u8> {
        (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
    }

    #[test]
    fn the_example_of_rfc_7677_is_verified() {
        let salt = bytes("5b6d99689d12358eeca04b141236fa81").try_into().unwrap();
        let keys = of_password(ScramMechanism::Sha256, salt, "pencil");
        let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let message = format!(
            "n=user,r=rOprNGfwEbeRWgbNEkqO,r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096,c=biws,r={nonce}"
        );
        let proof = bytes("747cdb65aa56224e2352137e52d7bdcad6a0f738df30782caa69a2cfb0277554");
        let signature = verify(&keys, message.as_bytes(), &proof).unwrap();
        assert_eq!(signature, bytes("eabae24d1062db75a9451ff0b6ea7e98c8546549ff741e672d3251b2397de46e"));
        for wrong in [&proof[..31], &[&proof[..], &[0]].concat(), &[0; 32], &[]] {
            assert_eq!(verify(&keys, message.as_bytes(), wrong), None);
        }
        assert!(is_password(&keys, "pencil") && !is_password(&keys, "pencils"));
    }
}
